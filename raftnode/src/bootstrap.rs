//! From a directory to a member that can start: a new log, or what an earlier run left.
//!
//! Runs before any thread. Source of the order of steps: etcd `server/etcdserver/bootstrap.go`.
use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use varve_proto::etcdserverpb::Metadata;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{
    ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState, Snapshot, SnapshotMetadata,
};
use varve_proto::walpb;
use varve_raft::Storage as _;
use varve_snap::Snapshotter;
use varve_vfs::DynFs;
use varve_wal::outline::{End, Outline, Tail};
use varve_wal::{Appender, Wal, WalOptions};

use crate::error::{Error, Result};
use crate::log_store::{Loader, LogStore};
use crate::membership::{Member, cluster_id, to_json};

mod force_new;

/// A member's state on disk, opened and locked.
#[derive(Debug)]
pub struct Bootstrapped {
    /// This member's ID.
    pub node_id: u64,
    /// The cluster's ID.
    pub cluster_id: u64,
    /// Whether the WAL was just created.
    pub is_new: bool,
    /// The Raft snapshot that the log starts from, if there is one.
    pub snapshot: Option<Snapshot>,
    /// The snapshot's index, or 0 if there is none.
    pub snapshot_index: u64,
    /// The configuration at the snapshot.
    pub conf_state: ConfState,
    /// If set, `conf_state` is the configuration at this later index.
    configured_at: Option<u64>,
    /// The incomplete write that opening the WAL discarded.
    #[doc(hidden)]
    pub torn_tail: Option<Tail>,
    pub(crate) log: LogStore,
    pub(crate) hard_state: HardState,
    pub(crate) appender: Appender,
    pub(crate) snapshotter: Snapshotter,
    pub(crate) fs: DynFs,
    pub(crate) wal_dir: PathBuf,
}

impl Bootstrapped {
    /// Index of the last entry in the log.
    pub fn last_index(&self) -> u64 {
        self.log.last_index().unwrap_or(self.snapshot_index)
    }

    /// Term of the entry at the snapshot's index, 0 without one.
    pub fn snapshot_term(&self) -> u64 {
        self.snapshot.as_ref().map_or(0, |s| s.metadata.term)
    }

    /// Whether the WAL is empty, as after an interrupted first start.
    /// [`write_initial_members`](Self::write_initial_members) completes the bootstrap.
    pub fn is_unfinished(&self) -> bool {
        self.snapshot.is_none() && self.last_index() == 0 && self.hard_state == HardState::default()
    }

    /// Bootstraps a new cluster's WAL with one committed conf change per member.
    ///
    /// # Errors
    /// A write error, or [`Error::NotInitialMember`] if the WAL was created for another member or cluster, for
    /// example to join a running one.
    pub fn write_initial_members(&mut self, members: &[Member]) -> Result<()> {
        check_initial(members, self.node_id, self.cluster_id, &self.wal_dir)?;
        self.write_restored_members(members)
    }

    /// Like [`write_initial_members`](Self::write_initial_members), for a restored cluster whose ID is not derived
    /// from its members alone. Create the WAL without members first.
    pub fn write_restored_members(&mut self, members: &[Member]) -> Result<()> {
        let derived_id = cluster_id(members.iter().map(|member| member.id));
        check_initial(members, self.node_id, derived_id, &self.wal_dir)?;
        let entries = initial_entries(members);
        let state = HardState {
            term: 1,
            vote: 0,
            commit: entries.len() as u64,
        };
        self.appender.save(Some(&state), &entries, true)?;
        self.log = LogStore::new(Snapshot::default(), state, entries);
        self.hard_state = state;
        Ok(())
    }

    /// Resumes the log after a state machine that is ahead of a truncated WAL.
    ///
    /// It writes a snapshot record at the state's index. Otherwise, new entries would reuse indexes and be skipped
    /// as already applied. Use it only if this member is the sole voter, because it has lost entries that it
    /// acknowledged.
    ///
    /// # Errors
    /// The snapshot or its record could not be written. The directory remains usable.
    pub fn continue_behind(
        &mut self,
        index: u64,
        term: u64,
        conf_state: ConfState,
        data: Bytes,
    ) -> Result<()> {
        let metadata = SnapshotMetadata {
            conf_state,
            index,
            term,
        };
        let snapshot = Snapshot {
            data: Some(data),
            metadata,
        };
        self.save_snapshot(&snapshot)?;
        self.restart_at(snapshot);
        Ok(())
    }

    /// Like [`continue_behind`](Self::continue_behind), but writes nothing.
    #[doc(hidden)]
    pub fn restart_at(&mut self, snapshot: Snapshot) {
        let SnapshotMetadata { index, term, .. } = snapshot.metadata;
        if term > self.hard_state.term {
            (self.hard_state.term, self.hard_state.vote) = (term, 0);
        }
        (self.hard_state.commit, self.snapshot_index) = (index, index);
        self.conf_state = snapshot.metadata.conf_state.clone();
        self.log = LogStore::new(snapshot.clone(), self.hard_state, Vec::new());
        self.snapshot = Some(snapshot);
    }

    /// Makes [`restart_at`](Self::restart_at) durable. No node may start before that.
    #[doc(hidden)]
    pub fn save_restart(&mut self) -> Result<()> {
        let snapshot = self.snapshot.clone().unwrap_or_default();
        self.save_snapshot(&snapshot)
    }

    /// Records a snapshot that was fetched from another member. Its database must already be durable. Entries after the
    /// snapshot stay in the WAL; open the directory again to continue.
    ///
    /// # Errors
    /// The snapshot or the WAL could not be written. A crash at any step leaves a directory that opens.
    pub fn install_snapshot(mut self, snapshot: &Snapshot) -> Result<()> {
        self.save_snapshot(snapshot)?;
        Ok(self.appender.close()?)
    }

    fn save_snapshot(&mut self, snapshot: &Snapshot) -> Result<()> {
        let SnapshotMetadata {
            index,
            term,
            conf_state,
        } = snapshot.metadata.clone();
        self.snapshotter.save(snapshot)?;
        self.appender.save_snapshot(&walpb::Snapshot {
            index,
            term,
            conf_state: Some(conf_state),
        })?;
        // The record takes effect only with this commit index. In the other order, a crash would leave a commit index
        // that the log does not reach.
        let mut state = self.hard_state;
        state.commit = state.commit.max(index);
        if term > state.term {
            (state.term, state.vote) = (term, 0);
        }
        self.appender.save(Some(&state), &[], true)?;
        Ok(())
    }

    /// Starts the replay after `index`, as if there were a snapshot with `conf_state` and `data` at that index.
    /// The caller's durable state must include all entries up to it. Nothing is written to disk.
    ///
    /// # Errors
    /// [`Error::Raft`] if `index` is before the current snapshot or past the end of the WAL.
    pub fn skip_applied(&mut self, index: u64, conf_state: ConfState, data: Bytes) -> Result<()> {
        let out_of_range = |e| Error::Raft(format!("applied index {index}: {e}"));
        let term = self.log.term(index).map_err(out_of_range)?;
        self.note_committed(index);
        let snapshot = Snapshot {
            data: Some(data),
            metadata: SnapshotMetadata {
                conf_state: conf_state.clone(),
                index,
                term,
            },
        };
        self.log.skip_to(snapshot.clone());
        self.snapshot = Some(snapshot);
        self.snapshot_index = index;
        self.conf_state = conf_state;
        Ok(())
    }

    /// Starts Raft with the configuration at `index`, the state machine's durable index. All entries are still
    /// replayed, but the state machine must not pass conf changes up to `index` to Raft.
    #[doc(hidden)]
    pub fn set_configuration(&mut self, index: u64, conf_state: ConfState) {
        self.note_committed(index);
        self.log.set_initial_conf_state(conf_state.clone());
        (self.configured_at, self.conf_state) = (Some(index), conf_state);
    }

    /// The conf changes after the snapshot that pass `test`, including uncommitted ones.
    #[doc(hidden)]
    pub fn conf_changes_where(&self, test: impl Fn(&Entry) -> bool) -> Vec<Entry> {
        self.log.conf_changes_where(test)
    }

    /// The entries after the snapshot that are within `range`, including uncommitted ones. Most are read from the WAL, and
    /// share large buffers, so copy the data of those that you keep.
    #[doc(hidden)]
    pub fn entries(&self, range: Range<u64>) -> impl Iterator<Item = Result<Entry>> {
        self.log.stream(&self.fs, &self.wal_dir, range)
    }

    /// Marks entries up to `index` as committed, because the durable state contains them. The commit index in the
    /// WAL is not synced separately, so it can lag after a crash.
    pub fn note_committed(&mut self, index: u64) {
        let committed = index.min(self.last_index());
        if committed > self.hard_state.commit {
            self.hard_state.commit = committed;
            self.log.set_hard_state(self.hard_state);
        }
    }

    /// The term of the hard state or the snapshot, whichever is higher.
    pub fn term(&self) -> u64 {
        self.hard_state.term
    }

    /// The term of the entry at `index`, if the log has it.
    #[doc(hidden)]
    pub fn term_at(&self, index: u64) -> Option<u64> {
        self.log.term(index).ok()
    }

    /// The recovered commit index.
    pub fn commit_index(&self) -> u64 {
        self.hard_state.commit.max(self.snapshot_index)
    }

    /// Whether the WAL is older than a state machine that has applied the entry with this index and term. Such a WAL
    /// ends before the index, or has an uncommitted entry of an earlier term there.
    #[doc(hidden)]
    pub fn lacks_entry(&self, index: u64, term: u64) -> bool {
        index > self.last_index()
            || index > self.commit_index() && self.log.term(index).is_ok_and(|own| own < term)
    }
}

/// Whether the directory contains a WAL.
pub fn has_wal(fs: &DynFs, wal_dir: &Path) -> Result<bool> {
    Ok(Wal::exists(fs, wal_dir)?)
}

/// Creates a WAL with one committed conf change per initial member. Every member of a new cluster must pass the
/// same list.
///
/// To join a running cluster, pass no members. The node then waits for the leader to send it the configuration.
///
/// # Errors
/// [`Error::LogExists`] if the directory already has a WAL, or [`Error::NotInitialMember`] if the IDs do not match
/// the members.
pub fn create(
    fs: &DynFs,
    wal_dir: &Path,
    snap_dir: &Path,
    members: &[Member],
    node_id: u64,
    cluster_id: u64,
    options: WalOptions,
) -> Result<Bootstrapped> {
    if has_wal(fs, wal_dir)? {
        return Err(Error::LogExists {
            dir: wal_dir.to_owned(),
        });
    }
    if !members.is_empty() {
        check_initial(members, node_id, cluster_id, wal_dir)?;
    }
    let metadata = Metadata {
        node_id,
        cluster_id,
    }
    .encode_to_vec();
    let appender = Wal::create(fs, wal_dir, &metadata, options)?;
    let mut boot = Bootstrapped {
        node_id,
        cluster_id,
        is_new: true,
        snapshot: None,
        snapshot_index: 0,
        conf_state: ConfState::default(),
        configured_at: None,
        torn_tail: None,
        log: LogStore::default(),
        hard_state: HardState::default(),
        appender,
        snapshotter: Snapshotter::new(fs.clone(), snap_dir),
        fs: fs.clone(),
        wal_dir: wal_dir.to_owned(),
    };
    // A member that joins a running cluster begins with nothing: its log comes from the leader.
    if !members.is_empty() {
        boot.write_initial_members(members)?;
    }
    Ok(boot)
}

/// Loads the newest snapshot recorded in the WAL, and checks the entries after it. Committed entries stay on disk until
/// the node replays them, so the memory does not depend on the WAL's size. As in etcd, a torn tail is repaired once.
///
/// # Errors
/// The WAL or the snapshot is unusable. WAL corruption is reported with its file and offset, and is left unchanged.
pub fn open(
    fs: &DynFs,
    wal_dir: &Path,
    snap_dir: &Path,
    options: WalOptions,
) -> Result<Bootstrapped> {
    open_with_durable_state(fs, wal_dir, snap_dir, options, |_| false)
}

/// Like [`open`], for a state machine that persists its own state and so does not depend on `.snap` files.
///
/// A snapshot record in the WAL that has no `.snap` file is used if `is_durable` returns true for its index,
/// meaning that the caller's state includes all entries up to it. Such a snapshot has no data.
///
/// # Errors
/// The same as [`open`].
pub fn open_with_durable_state(
    fs: &DynFs,
    wal_dir: &Path,
    snap_dir: &Path,
    options: WalOptions,
    is_durable: impl Fn(u64) -> bool,
) -> Result<Bootstrapped> {
    let snapshotter = Snapshotter::new(fs.clone(), snap_dir);
    // This comes first, because opening the WAL erases everything after the last readable record.
    let (outline, end) = Outline::read(fs, wal_dir)?;
    let torn_tail = match end {
        End::Clean => None,
        End::Corrupt(error) => return Err(error.into()),
        End::Hole(tail) if !options.unsafe_no_fsync => return Err(tail.error().into()),
        End::Torn(tail) | End::Hole(tail) => Some(tail),
    };
    if !options.unsafe_no_fsync {
        outline.check_header()?;
    }
    // A crash explains this tail, but so does a zeroed sector, and then its entries were acknowledged.
    if let Some(tail) = torn_tail.as_ref().filter(|tail| tail.has_commit)
        && has_room_for_copy(fs, wal_dir, options)
        && let Err(error) = tail.save(fs)
    {
        tracing::warn!(%error, "failed to keep a copy of the torn end of the WAL");
    }
    let known: Vec<_> = outline.valid_snapshots().cloned().collect();
    let from_file = snapshotter.load_newest_valid(&known)?;
    let file_index = from_file.as_ref().map_or(0, |s| s.metadata.index);
    let snapshot = known
        .iter()
        .filter(|record| record.index > file_index && is_durable(record.index))
        .filter_map(|record| {
            Some(SnapshotMetadata {
                conf_state: record.conf_state.clone()?,
                index: record.index,
                term: record.term,
            })
        })
        .max_by_key(|metadata| metadata.index)
        .map(|metadata| Snapshot {
            data: None,
            metadata,
        })
        .or(from_file);
    let metadata = snapshot.as_ref().map_or_default(|s| s.metadata.clone());
    let start = walpb::Snapshot {
        index: metadata.index,
        term: metadata.term,
        conf_state: None,
    };
    let base = snapshot.clone().unwrap_or_default();
    let read_all = || -> varve_wal::Result<_> {
        let mut loader = Loader::new(base.clone(), outline.state.commit);
        let reader = Wal::open(fs, wal_dir, &start, options)?;
        let (replay, appender) = reader.read_each(|entry| loader.add(entry))?;
        Ok((replay, appender, loader.finish()))
    };
    let (replay, appender, mut log) = match read_all() {
        Err(error) if error.is_repairable() => {
            tracing::warn!(%error, "repairing torn write at the end of the WAL");
            Wal::repair(fs, wal_dir)?;
            read_all()?
        }
        result => result?,
    };
    let own = Metadata::decode(replay.metadata).map_err(|source| Error::Metadata {
        dir: wal_dir.to_owned(),
        source,
    })?;
    let mut hard_state = replay.hard_state.unwrap_or_default();
    // The snapshot has superseded uncommitted entries of an earlier term. With them, the log would seem older than it is.
    let first = metadata.index + 1;
    if first > hard_state.commit && log.term(first).is_ok_and(|term| term < metadata.term) {
        log = LogStore::new(base, hard_state, Vec::new());
    }
    // A snapshot from another member raises the commit index over the entries that it replaces.
    let contradicts = |record: &&walpb::Snapshot| {
        record.index >= first && log.term(record.index).is_ok_and(|term| term != record.term)
    };
    if let Some(record) = known.iter().find(contradicts) {
        return Err(Error::SupersededEntries {
            dir: wal_dir.to_owned(),
            index: record.index,
        });
    }
    let last = log.last_index().unwrap_or(metadata.index);
    if hard_state.commit > last {
        return Err(Error::CommitPastEnd {
            dir: wal_dir.to_owned(),
            commit: hard_state.commit,
            last,
        });
    }
    // The state record in a log that was released may be older than the snapshot.
    hard_state.commit = hard_state.commit.max(metadata.index);
    hard_state.term = hard_state.term.max(metadata.term);
    log.set_hard_state(hard_state);
    Ok(Bootstrapped {
        node_id: own.node_id,
        cluster_id: own.cluster_id,
        is_new: false,
        snapshot_index: metadata.index,
        conf_state: metadata.conf_state,
        configured_at: None,
        torn_tail,
        snapshot,
        log,
        hard_state,
        appender,
        snapshotter,
        fs: fs.clone(),
        wal_dir: wal_dir.to_owned(),
    })
}

/// A log begins with the members of the cluster that it belongs to, one of which is its own.
fn check_initial(members: &[Member], node_id: u64, cluster: u64, dir: &Path) -> Result<()> {
    let ids = members.iter().map(|m| m.id);
    if members.iter().any(|m| m.id == node_id) && cluster_id(ids) == cluster {
        return Ok(());
    }
    Err(Error::NotInitialMember {
        dir: dir.to_owned(),
        node_id,
        cluster_id: cluster,
    })
}

/// The log of a new cluster, as etcd's raft writes it: members ascending by id, term 1.
fn initial_entries(members: &[Member]) -> Vec<Entry> {
    let mut members: Vec<&Member> = members.iter().collect();
    members.sort_unstable_by_key(|m| m.id);
    (1..)
        .zip(members)
        .map(|(index, member)| {
            let change = ConfChange {
                id: 0,
                r#type: ConfChangeType::ConfChangeAddNode as i32,
                node_id: member.id,
                context: Some(to_json(member).into_bytes().into()),
            };
            Entry {
                r#type: EntryType::EntryConfChange as i32,
                term: 1,
                index,
                data: Some(change.encode_to_vec().into()),
            }
        })
        .collect()
}

/// etcd needs no space for such a tail, so its copy must leave plenty for the member.
fn has_room_for_copy(fs: &DynFs, wal_dir: &Path, options: WalOptions) -> bool {
    const SEGMENTS: u64 = 4;
    let dir = fs.open(wal_dir, varve_vfs::OpenOptions::read_only());
    let available = dir.and_then(|dir| varve_vfs::available_bytes(&*dir));
    let available = available.ok().flatten().unwrap_or(u64::MAX);
    let is_short = available / SEGMENTS < options.segment_size_bytes;
    if is_short {
        tracing::warn!("the disk is too full to keep a copy of the torn end of the WAL");
    }
    !is_short
}
