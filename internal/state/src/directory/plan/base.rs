//! Moves the start of the replay forward, in memory, if the Raft snapshot on disk is missing or unusable.
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use varve_backend::{Backend, BackendOptions, Direction, Engine, KeyRange, MemoryEngine};
use varve_machine::StartError;
use varve_machine::apply::conf_change::{conf_state, preview};
use varve_machine::apply::reconcile::{Membership, Records};
use varve_machine::apply::stored_cluster::Rows;
use varve_machine::apply::v2::changes_v2;
use varve_mvcc::schema;
use varve_proto::raftpb::{Entry, Snapshot, SnapshotMetadata};
use varve_raftnode::Bootstrapped;
use varve_raftnode::membership::Cluster;
use varve_snap::Snapshotter;
use varve_v2store::Store as V2Store;
use varve_vfs::DynFs;
use varve_wal::outline::{FIRST_TERM, Outline};

use crate::database::Database;
use crate::evidence::snapshot_files;
use crate::layout::DataDir;
use crate::replay::offline::{apply_entries, offline_applier, open_store};
use crate::stored_log::{v2_store, v2_store_of};

/// What [`start_at_database`] found in the part of the log that it skipped.
#[derive(Default)]
pub(super) struct Skipped {
    pub(super) shortened_to: Option<u64>,
    pub(super) had_other_voters: bool,
}

/// Starts the log at a restore's snapshot, even if its file is gone.
///
/// The restored keys are not in the WAL. Any database that replays it from index 1, here or on a new member, would lack them.
pub(super) fn start_after_restore(
    fs: &DynFs,
    dir: &DataDir,
    boot: &mut Bootstrapped,
) -> Result<(), StartError> {
    let beginning = || Outline::beginning(fs, &dir.wal).map_err(varve_raftnode::Error::from);
    if boot.snapshot_index > 0 || beginning()?.restored_at().is_none() {
        return Ok(());
    }
    // The snapshot held only the initial members, which the entries of the first term add.
    let initial = boot.conf_changes_where(|entry| entry.term == FIRST_TERM);
    if let Some(last) = initial.last() {
        let cluster = preview(Cluster::new(boot.cluster_id, boot.node_id), &initial, None);
        let v2 = with_members(V2Store::new(), &cluster)?;
        boot.skip_applied(last.index, conf_state(&cluster), v2.to_json().into())?;
    }
    Ok(())
}

/// Marks the entries in the database as committed. If the WAL ends before them, or its snapshot has no voters, the log
/// starts at the database's `index` instead, with the members in `rows`. etcd records no voters if it began the WAL over a
/// restored database.
pub(super) fn start_at_database(
    boot: &mut Bootstrapped,
    dir: &DataDir,
    database: &Database,
    rows: &Rows,
    index: u64,
    term: u64,
) -> Result<Skipped, StartError> {
    let is_shortened = boot.lacks_entry(index, term);
    let lacks_voters = boot.snapshot.is_some() && boot.conf_state.voters.is_empty();
    if !is_shortened {
        boot.note_committed(index);
        if !lacks_voters {
            return Ok(Skipped::default());
        }
    }
    let mut v2 = v2_store(boot)?;
    if lacks_voters {
        v2 = with_members(v2, &rows.cluster)?;
    }
    let mut entries = Vec::new();
    for entry in boot.entries(0..index.saturating_add(1)) {
        let entry = entry?;
        if changes_v2(&entry) {
            let data = entry.data.as_deref().map(Bytes::copy_from_slice);
            entries.push(Entry { data, ..entry });
        }
    }
    let snapshot = boot.snapshot.clone().unwrap_or_default();
    let records = Records::new(rows.clone(), &snapshot.metadata, &v2, &entries)?;
    let had_other_voters = records.are_unrelated();

    // A later leader may have replaced the uncommitted end of a shortened WAL, unless there was no other voter, or the
    // database's last entry is from the same leader.
    let is_sole_voter = conf_state(&records.logged).voters == [boot.node_id];
    let is_same_leader = boot.term_at(boot.last_index()) == Some(term);
    let last = if index > boot.last_index() && (is_sole_voter || is_same_leader) {
        boot.last_index()
    } else {
        boot.commit_index()
    };
    entries.retain(|entry| entry.index <= last);
    let v2 = match unrecorded_v2(&database.fs, dir, last + 1..=index, boot.node_id)? {
        Some(newer) => newer,
        None => replay_v2(v2, &entries, records, database)?,
    };
    let v2 = with_members(v2, &rows.cluster)?;

    let (conf_state, data) = (conf_state(&rows.cluster), v2.to_json().into());
    if is_shortened {
        let term = term.max(boot.term());
        boot.restart_at(Snapshot {
            data: Some(data),
            metadata: SnapshotMetadata {
                conf_state,
                index,
                term,
            },
        });
    } else {
        boot.skip_applied(index, conf_state, data)?;
    }
    Ok(Skipped {
        shortened_to: is_shortened.then_some(last),
        had_other_voters,
    })
}

/// The v2 store of this member's newest intact `.snap` file within `lost`, the applied entries that the WAL lacks. The
/// WAL has lost the record of such a snapshot with them.
fn unrecorded_v2(
    fs: &DynFs,
    dir: &DataDir,
    lost: RangeInclusive<u64>,
    member: u64,
) -> Result<Option<V2Store>, StartError> {
    let snapshotter = Snapshotter::new(fs.clone(), &dir.snap);
    let mut names = snapshot_files(fs, dir)?;
    names.retain(|name| lost.contains(&name.index));
    names.sort_by_key(|name| name.index);
    for name in names.iter().rev() {
        let snapshot = match snapshotter.read(&dir.snap.join(name.to_string())) {
            Err(error) if error.is_corruption() => continue,
            read => read.map_err(varve_raftnode::Error::from)?,
        };
        let members = &snapshot.metadata.conf_state;
        if members.voters.contains(&member) || members.learners.contains(&member) {
            return v2_store_of(Some(&snapshot)).map(Some);
        }
    }
    Ok(None)
}

/// The v2 store is not in the database, so skipped entries must still reach it. The state machine applies them, because
/// the members' own writes also advance the indexes that clients have seen.
fn replay_v2(
    v2: V2Store,
    entries: &[Entry],
    records: Records,
    database: &Database,
) -> Result<V2Store, StartError> {
    // Entries up to the durable index change nothing else, so an empty store will do.
    let backend = Backend::open(Arc::new(MemoryEngine::new()), BackendOptions::manual())?;
    let mut applier = offline_applier(
        open_store(backend, true)?,
        database.clone(),
        v2,
        u64::MAX,
        Membership::for_v2_replay(records),
        Box::new(|_, _, _: &Cluster| false),
    )?;
    apply_entries(&mut applier, entries)?;
    Ok(std::mem::take(&mut *applier.parts.v2.write()))
}

fn with_members(mut v2: V2Store, cluster: &Cluster) -> Result<V2Store, StartError> {
    cluster.complete_v2(&mut v2).map_err(|error| {
        StartError::Other(format!(
            "failed to record the members in the v2 store: {error}"
        ))
    })?;
    Ok(v2)
}

/// Whether the database has keys, although the WAL's entries up to `applied` only add the initial members.
pub(super) fn has_unlogged_keys(
    engine: &dyn Engine,
    boot: &Bootstrapped,
    applied: u64,
) -> Result<bool, StartError> {
    let last = applied.min(boot.last_index());
    if last == boot.snapshot_index || boot.term_at(last) != Some(FIRST_TERM) {
        return Ok(false);
    }
    let snapshot = engine.snapshot()?;
    let mut keys = snapshot.scan(schema::KEY, &KeyRange::all(), Direction::Forward)?;
    Ok(keys.next()?.is_some())
}
