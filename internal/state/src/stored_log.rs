//! Opens a member's WAL at the point that its database allows, and reads the membership from it.
use varve_backend::Engine;
use varve_machine::StartError;
use varve_machine::apply::conf_change::{has_listed, promoted};
use varve_machine::apply::reconcile::Records;
use varve_machine::apply::stored_cluster::Rows;
use varve_mvcc::schema;
use varve_proto::raftpb::{Entry, EntryType, Snapshot};
use varve_raftnode::Bootstrapped;
use varve_v2store::Store as V2Store;
use varve_vfs::DynFs;
use varve_wal::WalOptions;

use crate::database::{Database, consistent_index};
use crate::evidence::{Depth, LogScan};
use crate::layout::DataDir;
use crate::log_check::LogCheck;

/// Opens the WAL. From storage version 3.6 on, the database holds the entire state, so `.snap` files are optional;
/// etcd 3.8 does not write them.
pub fn open_wal(
    fs: &DynFs,
    dir: &DataDir,
    database: &Database,
    engine: &dyn Engine,
    options: WalOptions,
) -> Result<Bootstrapped, StartError> {
    let self_contained_index = |engine: &dyn Engine| match engine
        .snapshot()?
        .get(schema::META, schema::META_STORAGE_VERSION.as_bytes())?
    {
        Some(_) => consistent_index(engine),
        None => Ok(0),
    };
    let durable_index = self_contained_index(engine)?;
    let is_durable = |index| {
        index <= durable_index
            || database
                .open_read_only(&dir.received_db(index))
                .and_then(|received| self_contained_index(&received))
                .is_ok_and(|received_index| index <= received_index)
    };
    Ok(varve_raftnode::open_with_durable_state(
        fs, &dir.wal, &dir.snap, options, is_durable,
    )?)
}

/// The v2 store of the Raft snapshot that the log starts from.
pub fn v2_store(boot: &Bootstrapped) -> Result<V2Store, StartError> {
    v2_store_of(boot.snapshot.as_ref())
}

pub(crate) fn v2_store_of(snapshot: Option<&Snapshot>) -> Result<V2Store, StartError> {
    let data = snapshot.and_then(|s| s.data.as_ref());
    match data.filter(|d| !d.is_empty()) {
        Some(json) => V2Store::from_json(json).map_err(|e| {
            StartError::Other(format!(
                "failed to parse the v2 store in the .snap file: {e}"
            ))
        }),
        None => Ok(V2Store::new()),
    }
}

/// Reads the records of the membership at `applied`, the database's index. It reads the WAL before the snapshot only if
/// they are in doubt, or were written by another program.
pub fn membership_records(
    fs: &DynFs,
    dir: &DataDir,
    boot: &Bootstrapped,
    rows: Rows,
    v2: &V2Store,
    applied: u64,
) -> Result<Records, StartError> {
    let changes = boot.conf_changes_where(is_conf_change);
    let (old, new) = changes.split_at(changes.partition_point(|entry| entry.index <= applied));
    let snapshot = boot.snapshot.as_ref().map(|s| s.metadata.clone());
    let mut records = Records::new(rows, &snapshot.unwrap_or_default(), v2, old)?;
    records.add_later_changes(new);
    let is_in_doubt = !LogCheck::read(fs, dir, boot)?.is_confirmed()
        || !records.agree()
        || promoted(new).any(|id| !has_listed(&records.logged, id));
    if is_in_doubt {
        // A start does not need the old segments, so their corruption only means that there is no proof.
        let (index, term) = (boot.snapshot_index, boot.snapshot_term());
        let mut all = Vec::new();
        if index > 0 {
            let scan = LogScan::read(fs, &dir.wal, Depth::Prefix { index, term });
            let scan = scan.map_err(varve_raftnode::Error::from)?;
            if !scan.covers(0, index) || scan.at(index).is_none_or(|last| last.term != term) {
                return Ok(records);
            }
            all = scan.changes;
        }
        all.extend(changes);
        records.add_whole_log(&all, applied);
    }
    Ok(records)
}

pub fn is_conf_change(entry: &Entry) -> bool {
    entry.r#type() == EntryType::EntryConfChange
}
