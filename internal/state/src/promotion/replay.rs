//! Applies a standby's WAL to its database, or to a copy of it.
//!
//! The commit index on disk lags, so the entries after it have usually been acknowledged to clients. They can also come
//! from a deposed leader, and the files do not show which. The report therefore names both positions.
use std::path::Path;
use std::sync::Arc;

use varve_backend::{Backend, BackendOptions, Engine, copy};
use varve_machine::StartError;
use varve_machine::apply::compat::check_cluster_version;
use varve_machine::apply::conf_change::{learner_count, promoted};
use varve_machine::apply::downgrade::Downgrade;
use varve_mvcc::store::{Store, hash_snapshot};
use varve_proto::etcdserverpb::AlarmType;
use varve_raftnode::membership::{Cluster, Member};
use varve_v2store::Store as V2Store;

use super::report::Recency;
use super::source::Source;
use crate::database::Database;
use crate::layout::SNAP;
use crate::replay::offline::{apply_entries, offline_applier, open_store, without_commits};
use crate::stored_log::is_conf_change;

pub(crate) struct Replayed {
    store: Store,
    pub(crate) v2: V2Store,
    /// The standby as its cluster lists it. It is empty if the standby was removed.
    pub(super) member: Member,
    pub(crate) cluster: Cluster,
    pub(crate) recency: Recency,
}

impl Source {
    /// Verifies every row and replays the WAL in memory.
    pub(crate) fn dry_run(&self, committed_only: bool) -> Result<Replayed, StartError> {
        hash_snapshot(&*self.engine.snapshot()?)?;
        replay(
            self,
            Arc::clone(&self.engine),
            without_commits(),
            committed_only,
        )
    }

    /// Creates the database of `member_dir` from the standby's, and replays the WAL on it.
    pub(crate) fn copy_to(
        &self,
        member_dir: &Path,
        committed_only: bool,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(Database, Replayed), StartError> {
        let database = Database {
            dir: member_dir.join(SNAP),
            ..self.database.clone()
        };
        let engine = database.open()?;
        copy(&*self.engine.snapshot()?, &*engine, progress)?;
        let replayed = replay(self, engine, BackendOptions::manual(), committed_only)?;
        let backend = replayed.store.backend();
        backend.force_commit()?;
        backend.close()?;
        Ok((database, replayed))
    }
}

/// `engine` must have the contents of the source's. All work happens on the calling thread.
fn replay(
    source: &Source,
    engine: Arc<dyn Engine>,
    backend: BackendOptions,
    committed_only: bool,
) -> Result<Replayed, StartError> {
    let store = open_store(Backend::open(engine, backend)?, true)?;
    let mut warnings = source.warnings.clone();
    // The new cluster has other members. A learner only has to be right if it is the standby or becomes a voter.
    let accepted: Vec<_> = promoted(&source.log.conf_changes_where(is_conf_change))
        .chain([source.member_id])
        .collect();
    let verdicts =
        move |_, id, cluster: &Cluster| accepted.contains(&id) || learner_count(cluster) == 0;
    let mut applier = offline_applier(
        store.clone(),
        source.database.clone(),
        source.v2.clone(),
        source.applied.0,
        source.membership.clone(),
        Box::new(verdicts),
    )?;

    // Those that the database already has rebuild the v2 store.
    for entry in source.log.entries(0..source.commit + 1) {
        apply_entries(&mut applier, &[entry?])?;
    }
    let committed_revision = store.revision();
    let uncommitted = source.log.last_index().saturating_sub(source.commit);
    if !committed_only {
        for entry in source.log.entries(source.commit + 1..u64::MAX) {
            apply_entries(&mut applier, &[entry?])?;
        }
    } else if uncommitted > 0 {
        warnings.push(format!("left out {uncommitted} entries that are not known to be committed, but may have been acknowledged"));
    }

    let cluster = applier.parts.cluster.read();
    if let Some(version) = cluster.version() {
        check_cluster_version(applier.local.compat, version, &Downgrade::default())
            .map_err(|error| StartError::Other(error.to_string()))?;
    }
    let member = cluster.member(source.member_id).cloned();
    if cluster.is_removed(source.member_id) {
        warnings
            .push("the member was removed from its cluster, and has no later writes".to_owned());
    } else if member.is_none() {
        return Err(StartError::Other(format!(
            "member {:x} has never caught up: its data ends at index {}, before it was added to the cluster",
            source.member_id, applier.applied
        )));
    }
    for alarm in applier.parts.alarms.list(AlarmType::None) {
        warnings.push(format!(
            "member {:x} has a {} alarm, which blocks writes in the new cluster until you run `varvectl alarm disarm`",
            alarm.member_id, alarm.alarm().as_str_name()
        ));
    }
    let is_replayed = applier.applied > source.log.snapshot_index;
    let term = source.log.term_at(applier.applied).filter(|_| is_replayed);
    let recency = Recency {
        cluster_id: source.cluster_id,
        member_id: source.member_id,
        term: term.unwrap_or(source.applied.1),
        index: applier.applied,
        revision: store.revision(),
        committed_index: source.commit,
        committed_revision,
        warnings,
    };
    let v2 = std::mem::take(&mut *applier.parts.v2.write());
    Ok(Replayed {
        store,
        v2,
        member: member.unwrap_or_default(),
        cluster: cluster.clone(),
        recency,
    })
}
