//! Locks a stopped member, and keeps the parts of its [`Plan`] that a recovery replays.
mod replay;

use std::sync::Arc;

use varve_backend::Engine;
use varve_machine::StartError;
use varve_machine::apply::reconcile::Membership;
use varve_raftnode::Bootstrapped;
use varve_v2store::Store as V2Store;

use crate::database::Database;
use crate::directory::plan::{Plan, check_pages};
use crate::evidence::{Files, Journal, Objection};

#[derive(Debug)]
pub(in crate::recover) struct Stopped {
    pub(super) database: Database,
    /// The member's database, or a newer one that it had received but not installed.
    pub(super) engine: Arc<dyn Engine>,
    member_id: u64,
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
        (
            files.options.lsm.mmap,
            files.options.lsm.rewrite_bytes_per_second,
        ) = (false, None);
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
            member_id: boot.node_id,
            applied: (plan.applied, plan.applied_term),
            v2: plan.v2,
            membership,
            log: boot,
            warnings,
            committed_only,
            _lock: own,
        }))
    }
}
