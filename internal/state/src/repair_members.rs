//! Lets an operator choose between the two records of the membership in a stopped member's directory.
use std::time::Duration;

use varve_backend::Batch;
use varve_machine::StartError;
use varve_machine::apply::conf_change::{allows_fork, conf_state};
use varve_machine::apply::stored_cluster::Rows;
use varve_raftnode::membership::Cluster;
use varve_snap::Snapshotter;
use varve_vfs::DynFs;
use varve_wal::WalOptions;

use crate::database::{Database, EngineOptions, consistent_index};
use crate::evidence::applied_term;
use crate::layout::{DataDir, unusable};
use crate::log_check::LogCheck;
use crate::read_only::ReadOnlyFs;
use crate::stored_log::{membership_records, open_wal, v2_store};

/// A record of the membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Record {
    Raft,
    Database,
}

/// The records before any change.
#[derive(Debug)]
pub struct Found {
    pub raft: Cluster,
    pub database: Cluster,
    /// The members that a start would use, if it needs no decision.
    pub resolved: Option<Cluster>,
}

/// Reads both records, and overwrites the other one with `keep`. `trust_log` skips the next comparison with the peers.
///
/// Each write is atomic, and the log is marked before the list changes, so the command is safe to interrupt and repeat.
pub fn repair_members(
    fs: &DynFs,
    dir: &DataDir,
    keep: Option<Record>,
    trust_log: bool,
    lock_wait: Duration,
) -> Result<Found, StartError> {
    let other = |error: &dyn std::fmt::Display| StartError::Other(error.to_string());
    let mut options = EngineOptions::default();
    (options.btree.lock_wait, options.lsm.lock_wait) = (lock_wait, lock_wait);
    options.lsm.background = false;
    fs.metadata(&dir.snap).map_err(unusable(&dir.snap))?;
    let database = Database::find(fs, &dir.snap, None, options)?;
    let engine = database.inspect()?;
    let engine = engine.ok_or_else(|| other(&"the database is missing"))?;
    if !varve_raftnode::has_wal(fs, &dir.wal)? {
        return Err(other(
            &"there is no WAL; if the member runs with --wal-dir, pass it here too",
        ));
    }
    let dry_run = ReadOnlyFs::dry_run(fs.clone(), &dir.snap).map_err(unusable(&dir.snap))?;
    let options = WalOptions {
        prefill: false,
        inline_pipeline: true,
        ..WalOptions::default()
    };
    let mut boot = open_wal(&dry_run, dir, &database, &*engine, options)?;
    let index = consistent_index(&*engine)?;
    if index < boot.snapshot_index || boot.lacks_entry(index, applied_term(&*engine)?) {
        return Err(other(
            &"the WAL does not continue the database; start the member to see the steps for this state",
        ));
    }
    boot.note_committed(index);
    let (rows, mut v2) = (Rows::of_snapshot(&*engine.snapshot()?)?, v2_store(&boot)?);
    let records = membership_records(&dry_run, dir, &boot, rows, &v2, index)?;
    let found = Found {
        raft: records.members(&conf_state(&records.logged)),
        database: records.members(&conf_state(&records.rows.cluster)),
        resolved: records.resolve().map(|state| records.members(&state)),
    };
    if records.are_unrelated() && (trust_log || keep.is_some()) {
        return Err(other(
            &"the database lists none of the WAL's voters; check --wal-dir, or start the member with --force-new-cluster",
        ));
    }
    let kept = keep.filter(|_| !records.agree()).map(|keep| match keep {
        Record::Raft => &found.raft,
        Record::Database => &found.database,
    });
    if kept.is_some_and(|kept| kept.member(boot.node_id).is_none()) {
        return Err(other(&format_args!(
            "that list does not include this member, {:x}",
            boot.node_id
        )));
    }
    if trust_log {
        LogCheck::ConfirmedTo(boot.commit_index()).write(fs, dir, boot.node_id)?;
    }
    let Some(kept) = kept else { return Ok(found) };
    if !trust_log && allows_fork(&conf_state(&found.raft), &conf_state(kept)) {
        LogCheck::Suspect.write(fs, dir, boot.node_id)?;
    }
    match boot.snapshot.take() {
        Some(mut snapshot) if keep == Some(Record::Database) => {
            // Replaying the conf changes after the snapshot on the later list changes nothing.
            kept.complete_v2(&mut v2).map_err(|error| other(&error))?;
            snapshot.data = Some(v2.to_json().into());
            snapshot.metadata.conf_state = conf_state(kept);
            let saved = Snapshotter::new(fs.clone(), &dir.snap).save(&snapshot);
            saved.map_err(|error| other(&error))?;
        }
        _ => {
            let mut batch = Batch::new();
            for (bucket, key, value) in records.rows.changes_to(kept) {
                match value {
                    Some(value) => batch.put(bucket, key, value),
                    None => batch.delete(bucket, key),
                }
            }
            drop(engine);
            let engine = database.open()?;
            if consistent_index(&*engine)? != index {
                return Err(other(&"the database has changed; stop the member first"));
            }
            engine.commit(&batch)?;
            engine.prepare_reopening();
        }
    }
    Ok(found)
}
