//! Locks a stopped member, and applies its WAL to its database, or to a copy of it.
//!
//! The commit index on disk lags, so the entries after it have usually been acknowledged to clients. They can also come
//! from a deposed leader, and the files do not show which.
use std::path::Path;
use std::sync::Arc;

use varve_archive::Position;
use varve_backend::{Backend, BackendOptions, Engine, copy};
use varve_machine::StartError;
use varve_machine::apply::conf_change::{learner_count, promoted};
use varve_machine::apply::reconcile::Membership;
use varve_mvcc::store::hash_snapshot;
use varve_proto::etcdserverpb::AlarmType;
use varve_raftnode::Bootstrapped;
use varve_raftnode::membership::Cluster;
use varve_v2store::Store as V2Store;

use super::check_version;
use crate::database::Database;
use crate::directory::plan::{Plan, check_pages};
use crate::evidence::{Files, Journal, Objection};
use crate::replay::offline::{
    Recovered, apply_entries, finish_compaction, offline_applier, open_store, without_commits,
};
use crate::stored_log::is_conf_change;

/// The parts of a member's [`Plan`] that a recovery replays.
#[derive(Debug)]
pub(in crate::recover) struct Stopped {
    pub(super) database: Database,
    /// The member's database, or a newer one that it had received but not installed.
    pub(super) engine: Arc<dyn Engine>,
    /// The index and term of the last entry in `engine`.
    applied: (u64, u64),
    /// The v2 store at the Raft snapshot.
    v2: V2Store,
    membership: Membership,
    /// Has the entries after the snapshot.
    log: Bootstrapped,
    warnings: Vec<String>,
    /// Leaves out the entries that are not known to be committed.
    committed_only: bool,
    _lock: Arc<dyn Engine>,
}

impl Stopped {
    /// Returns `None` unless the files are one member's, complete, and not being repaired.
    pub(super) fn open(files: &Files, committed_only: bool) -> Result<Option<Self>, StartError> {
        let mut files = files.clone();
        files.options.lsm.mmap = false;
        files.options.lsm.rewrite_bytes_per_second = None;
        let (Files { fs, dir, .. }, database) = (&files, files.database()?);
        let journal = Journal::read(fs, dir)?;
        // A recovery can accept outvoted data, so that is for the caller to judge.
        let objection = Objection::with_journal(fs, dir, &journal)?;
        let is_trusted = journal.is_corrupt || objection.is_none_or(|it| it == Objection::Outvoted);
        let (true, Some(own)) = (is_trusted && files.has_wal()?, database.inspect()?) else {
            return Ok(None);
        };
        let mut warnings = Vec::new();
        if journal.is_corrupt {
            let path = dir.repair_journal();
            warnings.push(format!(
                "ignored the corrupt repair journal {}",
                path.display()
            ));
        } else if journal.pending.is_some() {
            warnings.push(format!(
                "the member's last run ended with {:?}",
                journal.cause
            ));
        }
        let plan = Plan::read(&files, Some(Arc::clone(&own)))?;
        if let Some(path) = plan.btree_file() {
            check_pages(&plan.database, &path)?;
        }
        if plan.seems_unrelated {
            return Ok(None);
        }
        let Plan { boot, records, .. } = plan;
        if let Some(last) = plan.shortened_to {
            warnings.push(format!(
                "the WAL in {} is older than the database, so any v3 write after index {} and any v2 write after index {last} is missing",
                dir.wal.display(), plan.applied
            ));
        }
        warnings.extend(boot.torn_tail.as_ref().map(ToString::to_string));
        let members = records.resolve_for_new_cluster();
        let own_row = records.rows.cluster.member(boot.node_id).cloned();
        let mut membership = records.into_membership(&members);
        // A v2 store lacks a name that was never published, and the entry that has it is not replayed.
        if let Some(own) = own_row.filter(|_| plan.shortened_to.is_some()) {
            membership.cluster.set_attributes(own.id, own.attributes());
        }
        // The copy's fingerprint must not name the old cluster.
        membership.cluster.cluster_id = 0;
        Ok(Some(Self {
            database,
            engine: plan.engine,
            applied: (plan.applied, plan.applied_term),
            v2: plan.v2,
            membership,
            log: boot,
            warnings,
            committed_only,
            _lock: own,
        }))
    }

    /// Verifies every row and replays the WAL in memory.
    pub(super) fn dry_run(&self) -> Result<Recovered, StartError> {
        hash_snapshot(&*self.engine.snapshot()?)?;
        self.replay(
            Backend::open(Arc::clone(&self.engine), without_commits())?,
            false,
        )
    }

    /// The database that [`Self::copy_to`] creates.
    pub(in crate::recover) fn database_in(&self, snap: &Path) -> Database {
        Database {
            dir: snap.to_owned(),
            ..self.database.clone()
        }
    }

    /// Copies the database to the directory `snap`, and replays the WAL on it.
    pub(in crate::recover) fn copy_to(
        &self,
        snap: &Path,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Recovered, StartError> {
        let engine = self.database_in(snap).open()?;
        copy(&*self.engine.snapshot()?, &*engine, progress)?;
        let mut replayed = self.replay(Backend::open(engine, BackendOptions::manual())?, true)?;
        // The plan has shown them.
        replayed.warnings.clear();
        Ok(replayed)
    }

    /// `backend` is on the member's engine, or on a writable copy. All work happens on the calling thread.
    fn replay(&self, backend: Backend, is_copy: bool) -> Result<Recovered, StartError> {
        let (store, log) = (open_store(backend, true)?, &self.log);
        let (member_id, mut warnings) = (log.node_id, self.warnings.clone());
        // The new cluster has other members. A learner only has to be right if it is this one or becomes a voter.
        let accepted: Vec<_> = promoted(&log.conf_changes_where(is_conf_change))
            .chain([member_id])
            .collect();
        let verdicts =
            move |_, id, cluster: &Cluster| accepted.contains(&id) || learner_count(cluster) == 0;
        let mut applier = offline_applier(
            store.clone(),
            self.database.clone(),
            self.v2.clone(),
            self.applied.0,
            self.membership.clone(),
            Box::new(verdicts),
        )?;

        let uncommitted = log.last_index().saturating_sub(log.commit_index());
        let left_out = if self.committed_only { uncommitted } else { 0 };
        // Those that the database already has rebuild the v2 store.
        for entry in log.entries(0..log.last_index() - left_out + 1) {
            apply_entries(&mut applier, &[entry?])?;
            if is_copy {
                finish_compaction(&store)?;
            }
        }
        if left_out > 0 {
            warnings.push(format!("left out {left_out} entries that are not known to be committed, but may have been acknowledged"));
        }

        let cluster = applier.parts.cluster.read().clone();
        check_version(cluster.version())?;
        if cluster.is_removed(member_id) {
            warnings.push(
                "the member was removed from its cluster, and has no later writes".to_owned(),
            );
        } else if cluster.member(member_id).is_none() {
            return Err(StartError::Other(format!(
                "member {member_id:x} has never caught up: its data ends at index {}, before it was added to the cluster",
                applier.applied
            )));
        }
        for alarm in applier.parts.alarms.list(AlarmType::None) {
            warnings.push(format!(
                "member {:x} has a {} alarm, which blocks writes in the new cluster until you run `varvectl alarm disarm`",
                alarm.member_id, alarm.alarm().as_str_name()
            ));
        }
        let is_replayed = applier.applied > log.snapshot_index;
        let term = log.term_at(applier.applied).filter(|_| is_replayed);
        let mut position =
            Position::from_words([applier.applied, term.unwrap_or(self.applied.1), 0]);
        position.revision = store.revision();
        if is_copy {
            finish_compaction(&store)?;
            store.backend().force_commit()?;
            store.backend().close()?;
        }
        Ok(Recovered {
            position,
            warnings,
            members: Some(cluster),
            v2: std::mem::take(&mut *applier.parts.v2.write()),
            ..Recovered::default()
        })
    }
}
