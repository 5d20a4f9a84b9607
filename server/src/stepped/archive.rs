//! A stepped member that archives.
use std::sync::Arc;

use varve_archive::{Archiver, Clock, Policy, Repository};
use varve_machine::StartError;
use varve_mvcc::store::Store;
use varve_raftnode::{StateMachine, Transport};
use varve_vfs::DynFs;

use super::{Member, Settings, V2Store};
use crate::duties::archive::ArchiveTap;
use crate::start::archiving::archiver;

impl Member {
    /// Like [`Member::open`], with an archiver whose tasks the caller runs. `nonce` must differ for each start.
    pub fn open_archived(
        fs: &DynFs,
        settings: &Settings,
        transport: Arc<dyn Transport>,
        archive: (Repository, Policy),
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
        let archiver = archiver(member.core(), archive, tap, [nonce; 2]);
        Ok((member, archiver))
    }
}
