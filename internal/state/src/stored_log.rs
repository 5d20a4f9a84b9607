//! Opens a member's WAL at the point that its database allows, and reads the membership from it.
use varve_backend::Engine;
use varve_mvcc::schema;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{Entry, EntryType};
use varve_proto::walpb;
use varve_raftnode::Bootstrapped;
use varve_v2store::Store as V2Store;
use varve_vfs::DynFs;
use varve_wal::{RecordKind, Wal, WalOptions};

use crate::apply::conf_change::{has_listed, promoted};
use crate::apply::reconcile::Records;
use crate::apply::stored_cluster::Rows;
use crate::database::{Database, consistent_index};
use crate::directory::layout::DataDir;
use crate::error::StartError;
use crate::log_check::LogCheck;

/// The term of the last applied entry, or 0 if the database does not record it.
pub fn applied_term(engine: &dyn Engine) -> Result<u64, StartError> {
    let term = engine
        .snapshot()?
        .get(schema::META, schema::META_TERM.as_bytes())?;
    Ok(term
        .and_then(|term| term[..].try_into().ok())
        .map_or(0, u64::from_be_bytes))
}

/// Opens the WAL. From storage version 3.6 on, the database holds the entire state, so `.snap` files are optional;
/// etcd 3.8 does not write them.
pub fn open_wal(
    fs: &DynFs,
    dir: &DataDir,
    database: &Database,
    engine: &dyn Engine,
    options: WalOptions,
) -> Result<Bootstrapped, StartError> {
    let is_durable = is_durable(dir, database, engine)?;
    Ok(varve_raftnode::open_with_durable_state(
        fs, &dir.wal, &dir.snap, options, is_durable,
    )?)
}

/// Like [`open_wal`], but only conf changes keep their data.
pub fn open_wal_outline(
    fs: &DynFs,
    dir: &DataDir,
    database: &Database,
    engine: &dyn Engine,
    options: WalOptions,
) -> Result<Bootstrapped, StartError> {
    let is_durable = is_durable(dir, database, engine)?;
    Ok(varve_raftnode::open_outline(
        fs, &dir.wal, &dir.snap, options, is_durable,
    )?)
}

/// Returns a test for whether the snapshot at an index needs no `.snap` file.
fn is_durable<'a>(
    dir: &'a DataDir,
    database: &'a Database,
    engine: &dyn Engine,
) -> Result<impl Fn(u64) -> bool + use<'a>, StartError> {
    let self_contained_index = |engine: &dyn Engine| match engine
        .snapshot()?
        .get(schema::META, schema::META_STORAGE_VERSION.as_bytes())?
    {
        Some(_) => consistent_index(engine),
        None => Ok(0),
    };
    let durable_index = self_contained_index(engine)?;
    Ok(move |index| {
        index <= durable_index
            || database
                .open_read_only(&dir.received_db(index))
                .and_then(|received| self_contained_index(&received))
                .is_ok_and(|received_index| index <= received_index)
    })
}

/// The v2 store of the Raft snapshot that the log starts from.
pub fn v2_store(boot: &Bootstrapped) -> Result<V2Store, StartError> {
    let data = boot.snapshot.as_ref().and_then(|s| s.data.as_ref());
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
    (fs, dir): (&DynFs, &DataDir),
    boot: &Bootstrapped,
    rows: Rows,
    v2: &V2Store,
    applied: u64,
) -> Result<Records, StartError> {
    let changes = boot.entries_where(is_conf_change);
    let (old, new) = changes.split_at(changes.partition_point(|entry| entry.index <= applied));
    let snapshot = boot.snapshot.as_ref().map(|s| s.metadata.clone());
    let mut records = Records::new(rows, &snapshot.unwrap_or_default(), v2, old)?;
    records.add_later_changes(new);
    let is_in_doubt = !records.agree()
        || promoted(new).any(|id| !has_listed(&records.logged, id))
        || !LogCheck::read(fs, dir, boot)?.is_confirmed();
    if is_in_doubt && let Some(mut all) = changes_up_to_snapshot(fs, dir, boot)? {
        all.extend(changes);
        records.add_whole_log(&all, applied);
    }
    Ok(records)
}

fn is_conf_change(entry: &Entry) -> bool {
    entry.r#type() == EntryType::EntryConfChange
}

/// The conf changes that the snapshot covers, if the WAL has every entry from index 1 to the snapshot's.
fn changes_up_to_snapshot(
    fs: &DynFs,
    dir: &DataDir,
    boot: &Bootstrapped,
) -> Result<Option<Vec<Entry>>, StartError> {
    if boot.snapshot_index == 0 {
        return Ok(Some(Vec::new()));
    }
    let read = || {
        // The term of each entry, from index 0 on.
        let (mut changes, mut terms) = (Vec::<Entry>::new(), vec![0]);
        let has = |terms: &[u64], index, term| {
            usize::try_from(index).is_ok_and(|index| terms.get(index) == Some(&term))
        };
        for record in Wal::open_all_read_only(fs, &dir.wal)?.records()? {
            let record = record?;
            if record.kind == RecordKind::Snapshot {
                // A snapshot from the leader replaces entries, but they stay in the WAL.
                let snapshot = walpb::Snapshot::decode(record.data);
                if !snapshot.is_ok_and(|snapshot| has(&terms, snapshot.index, snapshot.term)) {
                    break;
                }
            } else if record.kind == RecordKind::Entry {
                let Ok(entry) = Entry::decode(record.data) else {
                    break;
                };
                match usize::try_from(entry.index) {
                    Ok(index) if index <= terms.len() => terms.truncate(index),
                    _ => break,
                }
                terms.push(entry.term);
                changes.truncate(changes.partition_point(|change| change.index < entry.index));
                if is_conf_change(&entry) {
                    // The entry shares a large buffer with its neighbors.
                    let data = entry.data.as_deref().map(bytes::Bytes::copy_from_slice);
                    changes.push(Entry { data, ..entry });
                }
                if has(&terms, boot.snapshot_index, boot.snapshot_term()) {
                    return Ok(Some(changes));
                }
            }
        }
        Ok(None)
    };
    match read() {
        Err(error @ (varve_wal::Error::Io { .. } | varve_wal::Error::IoAt { .. })) => {
            Err(varve_raftnode::Error::from(error).into())
        }
        // A start does not need the old segments, so their corruption only means that there is no proof.
        result => Ok(result.unwrap_or_default()),
    }
}
