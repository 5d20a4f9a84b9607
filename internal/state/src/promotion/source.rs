//! Locks a standby, and keeps the parts of its [`Plan`] that a promotion replays.
use std::sync::Arc;
use std::time::Duration;

use varve_backend::{Engine, ErrorKind};
use varve_machine::StartError;
use varve_machine::apply::reconcile::Membership;
use varve_raftnode::Bootstrapped;
use varve_v2store::Store as V2Store;
use varve_vfs::DynFs;

use crate::database::{Database, EngineOptions};
use crate::directory::plan::{Plan, check_pages};
use crate::evidence::{Files, Journal, Objection};
use crate::layout::{DataDir, unusable};

#[derive(Debug)]
pub(crate) struct Source {
    pub(crate) database: Database,
    /// The member's database, or a newer one that it had received but not installed.
    pub(crate) engine: Arc<dyn Engine>,
    pub(super) cluster_id: u64,
    pub(super) member_id: u64,
    /// The index and term of the last entry in `engine`.
    pub(super) applied: (u64, u64),
    /// The last index that is known to be committed.
    pub(super) commit: u64,
    /// The v2 store at the Raft snapshot.
    pub(super) v2: V2Store,
    pub(super) membership: Membership,
    /// Has the entries after the snapshot.
    pub(super) log: Bootstrapped,
    pub(super) warnings: Vec<String>,
    _lock: Arc<dyn Engine>,
}

impl Source {
    pub(crate) fn open(fs: &DynFs, dir: &DataDir, lock_wait: Duration) -> Result<Self, StartError> {
        fs.metadata(&dir.snap).map_err(unusable(&dir.snap))?;
        let mut options = EngineOptions::default();
        (options.btree.lock_wait, options.lsm.lock_wait) = (lock_wait, lock_wait);
        (options.btree.mmap, options.lsm.mmap) = (false, false);
        (options.lsm.background, options.lsm.rewrite_bytes_per_second) = (false, None);
        let database = Database::find(fs, &dir.snap, None, options)?;
        let mut warnings = Vec::from_iter(check_repair_journal(fs, dir)?);
        let own = lock(&database)?;
        if !varve_raftnode::has_wal(fs, &dir.wal)? {
            return Err(StartError::LogLost(format!(
                "there is no WAL in {}; if the member ran with --wal-dir, pass --source-wal-dir",
                dir.wal.display()
            )));
        }

        let files = Files {
            options: database.options.clone(),
            ..Files::new(fs.clone(), dir.clone())
        };
        let plan = Plan::read(&files, Some(Arc::clone(&own)))?;
        if let Some(path) = plan.btree_file() {
            check_pages(&plan.database, &path)?;
        }
        if plan.seems_unrelated {
            return Err(StartError::Mismatch {
                path: database.path(),
                what: "the WAL does not belong to this database; check --source-wal-dir".to_owned(),
            });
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
        Ok(Self {
            database,
            engine: plan.engine,
            cluster_id: boot.cluster_id,
            member_id: boot.node_id,
            applied: (plan.applied, plan.applied_term),
            commit: boot.commit_index(),
            v2: plan.v2,
            membership,
            log: boot,
            warnings,
            _lock: own,
        })
    }
}

fn lock(database: &Database) -> Result<Arc<dyn Engine>, StartError> {
    match database.inspect() {
        Err(StartError::Backend(error)) if matches!(error.kind(), ErrorKind::Locked { .. }) => {
            Err(StartError::Other(format!(
                "{} is in use; stop the member first",
                database.path().display()
            )))
        }
        opened => opened?.ok_or_else(|| StartError::DatabaseBehind {
            path: database.path(),
            what: "the database is missing".to_owned(),
        }),
    }
}

/// Fails if the server's repair journal shows that intact files cannot be trusted. Otherwise it may return a warning.
fn check_repair_journal(fs: &DynFs, dir: &DataDir) -> Result<Option<String>, StartError> {
    let (journal, path) = (Journal::read(fs, dir)?, dir.repair_journal());
    if journal.is_corrupt {
        let path = path.display();
        return Ok(Some(format!("ignored the corrupt repair journal {path}")));
    }
    // A recovery can accept outvoted data, so that is for the caller to judge.
    let objection = Objection::with_journal(fs, dir, &journal)?;
    if let Some(objection) = objection.filter(|it| *it != Objection::Outvoted) {
        let what = objection.refusal();
        return Err(StartError::Mismatch { path, what });
    }
    let finding = journal.pending.map(|_| &journal.cause);
    Ok(finding.map(|cause| format!("the member's last run ended with {cause:?}")))
}
