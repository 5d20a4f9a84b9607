//! Applies a stopped member's WAL to its database, or to a copy of it.
//!
//! The commit index on disk lags, so the entries after it have usually been acknowledged to clients. They can also come
//! from a deposed leader, and the files do not show which.
use std::path::Path;
use std::sync::Arc;

use varve_archive::Position;
use varve_backend::{Backend, BackendOptions, Engine, copy};
use varve_machine::StartError;
use varve_machine::apply::compat::check_cluster_version;
use varve_machine::apply::conf_change::{learner_count, promoted};
use varve_machine::apply::downgrade::Downgrade;
use varve_mvcc::store::hash_snapshot;
use varve_proto::etcdserverpb::AlarmType;
use varve_raftnode::membership::Cluster;

use super::Stopped;
use crate::database::Database;
use crate::replay::offline::{
    Recovered, Replayed, apply_entries, finish_compaction, offline_applier, open_store,
    without_commits,
};
use crate::stored_log::is_conf_change;

impl Stopped {
    /// Verifies every row and replays the WAL in memory.
    pub(in crate::recover) fn dry_run(&self) -> Result<Replayed, StartError> {
        hash_snapshot(&*self.engine.snapshot()?)?;
        replay(self, Arc::clone(&self.engine), false)
    }

    /// Copies the database to the directory `snap`, and replays the WAL on it.
    pub(in crate::recover) fn copy_to(
        &self,
        snap: &Path,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(Database, Replayed), StartError> {
        let database = Database {
            dir: snap.to_owned(),
            ..self.database.clone()
        };
        let engine = database.open()?;
        copy(&*self.engine.snapshot()?, &*engine, progress)?;
        Ok((database, replay(self, engine, true)?))
    }
}

/// `engine` is the source's, or a writable copy. All work happens on the calling thread.
fn replay(
    source: &Stopped,
    engine: Arc<dyn Engine>,
    is_copy: bool,
) -> Result<Replayed, StartError> {
    let backend = if is_copy {
        BackendOptions::manual()
    } else {
        without_commits()
    };
    let store = open_store(Backend::open(engine, backend)?, true)?;
    let mut warnings = source.warnings.clone();
    // The new cluster has other members. A learner only has to be right if it is this one or becomes a voter.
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

    let left_out = if source.committed_only {
        source
            .log
            .last_index()
            .saturating_sub(source.log.commit_index())
    } else {
        0
    };
    // Those that the database already has rebuild the v2 store.
    for entry in source
        .log
        .entries(0..source.log.last_index() - left_out + 1)
    {
        apply_entries(&mut applier, &[entry?])?;
        if is_copy {
            finish_compaction(&store)?;
        }
    }
    if left_out > 0 {
        warnings.push(format!("left out {left_out} entries that are not known to be committed, but may have been acknowledged"));
    }

    let cluster = applier.parts.cluster.read();
    if let Some(version) = cluster.version() {
        check_cluster_version(applier.local.compat, version, &Downgrade::default())
            .map_err(|error| StartError::Other(error.to_string()))?;
    }
    if cluster.is_removed(source.member_id) {
        warnings
            .push("the member was removed from its cluster, and has no later writes".to_owned());
    } else if cluster.member(source.member_id).is_none() {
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
    let mut position = Position::from_words([applier.applied, term.unwrap_or(source.applied.1), 0]);
    position.revision = store.revision();
    if is_copy {
        finish_compaction(&store)?;
        store.backend().force_commit()?;
        store.backend().close()?;
    }
    Ok(Replayed {
        recovered: Recovered {
            position,
            warnings,
            ..Recovered::default()
        },
        cluster: cluster.clone(),
        v2: std::mem::take(&mut *applier.parts.v2.write()),
    })
}
