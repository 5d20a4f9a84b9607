//! A stepped member that archives.
use std::path::Path;
use std::sync::Arc;

use varve_archive::{Archiver, Clock, Local, Policy, Repository, Writer};
use varve_mvcc::Store;
use varve_raftnode::{StateMachine, Transport};
use varve_state::StartError;
use varve_state::data_dir::DataDir;
use varve_vfs::DynFs;

use super::open::DATA_DIR;
use super::{Member, Settings, V2Store};
use crate::duties::archive::ArchiveTap;

impl Member {
    /// Like [`Member::open`], with an archiver whose tasks the caller runs. `nonce` must differ for each start.
    pub fn open_archived(
        fs: &DynFs,
        settings: &Settings,
        transport: Arc<dyn Transport>,
        (repository, policy): (Repository, Policy),
        clock: Arc<dyn Clock>,
        nonce: u64,
        wrap: impl FnOnce(Box<dyn StateMachine>, &Store, &V2Store) -> Box<dyn StateMachine>,
    ) -> Result<(Self, Archiver), StartError> {
        let mut installed = None;
        let member = Self::open(fs, settings, transport, |inner, store, v2| {
            let (state, tap) = ArchiveTap::install(wrap(inner, store, v2), store, v2, clock);
            installed = Some(tap);
            state
        })?;
        let tap = installed.expect("a successful open wraps the state machine");
        let writer = Writer::new(
            member.cluster().cluster_id,
            settings.id,
            &format!("m{}", settings.id),
            "",
        );
        let dir = DataDir::new(Path::new(DATA_DIR), None);
        let local = Local::new(writer, fs.clone(), dir.root.join("member"), dir.wal, nonce);
        let source = tap.source(member.node(), member.cluster().max_learners, nonce);
        Ok((
            member,
            Archiver::new(repository, policy, local, tap.recorder, source),
        ))
    }
}
