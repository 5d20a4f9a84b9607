//! Finds the database and the entries that a start of the standby would use, without changing its files.
use std::sync::Arc;
use std::time::Duration;

use varve_backend::{Engine, ErrorKind};
use varve_proto::raftpb::{Entry, Snapshot};
use varve_proto::walpb;
use varve_raftnode::Error as LogError;
use varve_vfs::DynFs;
use varve_wal::{SegmentSalvage, Wal, WalOptions};

use crate::database::{Database, EngineOptions, consistent_index};
use crate::directory::evidence::{Journal, check_pairing};
use crate::directory::layout::{DataDir, unusable};
use crate::directory::read_only::ReadOnlyFs;
use crate::engine_kind::EngineKind;
use crate::error::StartError;
use crate::stored_log::{applied_term, open_wal};

#[derive(Debug)]
pub(super) struct Source {
    pub(super) database: Database,
    /// The member's database, or a newer one that it had received but not installed.
    pub(super) engine: Arc<dyn Engine>,
    pub(super) cluster_id: u64,
    pub(super) member_id: u64,
    /// The index and term of the last entry in `engine`.
    pub(super) applied: (u64, u64),
    /// The last index that is known to be committed.
    pub(super) commit: u64,
    /// The Raft snapshot, which is empty if the log starts at index 1.
    pub(super) snapshot: Snapshot,
    /// The entries after the snapshot.
    pub(super) entries: Vec<Entry>,
    pub(super) warnings: Vec<String>,
    _lock: Arc<dyn Engine>,
}

impl Source {
    pub(super) fn open(fs: &DynFs, dir: &DataDir, lock_wait: Duration) -> Result<Self, StartError> {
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

        let dry_run = ReadOnlyFs::dry_run(fs.clone(), &dir.snap).map_err(unusable(&dir.snap))?;
        let options = WalOptions {
            prefill: false,
            inline_pipeline: true,
            ..WalOptions::default()
        };
        let mut log = open_wal(&dry_run, dir, &database, &*own, options)?;
        let engine = newest_database(&dry_run, dir, &database, &own, log.snapshot_index)?;
        check_pairing(&dry_run, dir, &*engine, &log)?;
        let applied = (
            consistent_index(&*engine)?.max(log.snapshot_index),
            applied_term(&*engine)?.max(log.snapshot_term()),
        );
        let mut last_index = log.last_index();
        database.check_unused_file(&*own, last_index.max(applied.0))?;
        if log.lacks_entry(applied.0, applied.1) {
            // A later leader may have replaced the uncommitted end of such a WAL.
            last_index = log.commit_index();
            warnings.push(format!(
                "the WAL in {} is older than the database, so any v3 write after index {} and any v2 write after index {last_index} is missing",
                dir.wal.display(), applied.0
            ));
        }
        let (cluster_id, member_id) = (log.cluster_id, log.node_id);
        let commit = log.commit_index().max(applied.0);
        let snapshot = log.snapshot.take().unwrap_or_default();
        drop(log);

        let start = walpb::Snapshot {
            index: snapshot.metadata.index,
            term: snapshot.metadata.term,
            conf_state: None,
        };
        let wal = Wal::open_read_only(&dry_run, &dir.wal, &start).map_err(LogError::from)?;
        if let Some((_, path)) = wal.segments().last() {
            let mut records = SegmentSalvage::open(fs, path).map_err(LogError::from)?;
            if let Some(gap) = records.find_map(Result::err) {
                warnings.push(format!(
                    "{} is torn at offset {}, as after a power failure; that record and {} readable ones after it are left out",
                    path.display(), gap.bytes.start, records.flatten().count()
                ));
            }
        }
        let mut entries = wal.read_all().map_err(LogError::from)?.entries;
        entries.retain(|entry| entry.index <= last_index);
        Ok(Self {
            database,
            engine,
            cluster_id,
            member_id,
            applied,
            commit,
            snapshot,
            entries,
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

/// Returns the database that contains the Raft snapshot at `snapshot_index`.
fn newest_database(
    dry_run: &DynFs,
    dir: &DataDir,
    database: &Database,
    own: &Arc<dyn Engine>,
    snapshot_index: u64,
) -> Result<Arc<dyn Engine>, StartError> {
    // A file that etcd wrote has no checksums, and a scan could miss rows in a broken tree.
    let check = |path: &std::path::Path| {
        let unlocked = Database {
            fs: dry_run.clone(),
            ..database.clone()
        };
        let first = unlocked
            .open_read_only(path)?
            .check()
            .errors
            .into_iter()
            .next();
        first.map_or(Ok(()), |error| Err(StartError::from(error)))
    };
    let index = consistent_index(&**own)?;
    let received = dir.received_db(snapshot_index);
    if index < snapshot_index && dry_run.exists(&received).map_err(unusable(&received))? {
        check(&received)?;
        return Ok(Arc::new(database.open_read_only(&received)?));
    }
    if index < snapshot_index {
        return Err(StartError::DatabaseBehind {
            path: database.path(),
            what: format!(
                "the database is at raft index {index}, but the WAL continues a snapshot at {snapshot_index}"
            ),
        });
    }
    if database.kind == EngineKind::Btree {
        check(&database.path())?;
    }
    Ok(Arc::clone(own))
}

/// Fails if the server's repair journal shows that intact files cannot be trusted. Otherwise it may return a warning.
fn check_repair_journal(fs: &DynFs, dir: &DataDir) -> Result<Option<String>, StartError> {
    let (journal, path) = (Journal::read(fs, dir)?, dir.repair_journal());
    if journal.is_corrupt {
        let path = path.display();
        return Ok(Some(format!("ignored the corrupt repair journal {path}")));
    }
    if let Some(what) = journal.objection() {
        let what = what.to_owned();
        return Err(StartError::Mismatch { path, what });
    }
    let finding = journal.pending.map(|_| &journal.cause);
    Ok(finding.map(|cause| format!("the member's last run ended with {cause:?}")))
}
