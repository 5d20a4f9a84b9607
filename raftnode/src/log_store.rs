//! The raft log as the consensus core reads it: the recent part in memory, the rest in the WAL.
//!
//! Memory holds everything not yet applied (on a learner, up to a limit), and a tail for followers that lag, bounded by bytes
//! (etcd bounds it by entries, so large values make its log large). Entries before that tail, as far as
//! the WAL keeps them for followers, are read back from there. So are the committed entries that a start replays.
//! Written by whoever writes the WAL; the raft thread shortens it.
//!
//! # Invariants
//! 1. `entries` are consecutive; the first has index `base + 1`.
//! 2. `floor <= base`; the WAL has every entry behind `floor`, and `terms` the term of each from `floor` on.
//! 3. `bytes` is the sum of [`entry_size`] over `entries`.
use std::collections::VecDeque;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use parking_lot::{Mutex, RwLock};
use varve_proto::raftpb::{ConfState, Entry, EntryType, HardState, Snapshot, SnapshotMetadata};
use varve_raft::{Storage, StorageError};
use varve_vfs::DynFs;

mod extent;
mod load;
mod terms;
mod wal_tail;

use extent::Extent;
pub(crate) use extent::wal_bytes;
pub(crate) use load::Loader;
use terms::Terms;
use wal_tail::{TailError, WalTail};

#[derive(Debug, Default)]
struct Log {
    hard_state: HardState,
    /// The newest snapshot: its metadata gives index, term and configuration.
    snapshot: Snapshot,
    /// The log begins behind this index.
    floor: u64,
    /// Index just before the first entry in memory.
    base: u64,
    terms: Terms,
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The conf changes after `floor`, up to `base`.
    evicted_changes: VecDeque<Entry>,
    extent: Extent,
    /// The index of the last snapshot that was saved or received since the start, or 0.
    saved_index: u64,
    /// The WAL was released up to this index.
    released_index: u64,
    /// The size of the state, and so of a snapshot transfer.
    state_bytes: u64,
    /// The total size of all entries ever appended.
    appended_bytes: u64,
    /// Entries up to this index show parts of the blocks that a start read the log into.
    borrowed_to: u64,
}

/// A shared handle on the log.
#[derive(Clone, Debug, Default)]
pub struct LogStore {
    log: Arc<RwLock<Log>>,
    /// Without one, the log begins where memory does. Locked before `log`.
    tail: Option<Arc<Mutex<WalTail>>>,
    /// See [`NodeConfig::max_wal_bytes`](crate::NodeConfig::max_wal_bytes).
    max_wal_bytes: Option<u64>,
}

/// The result of [`LogStore::excess`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Excess {
    /// Releasing up to here restores the limit.
    pub(crate) index: u64,
    /// A follower that needs an entry up to here lacks more than the limit plus a snapshot.
    pub(crate) forced_index: u64,
    pub(crate) released_index: u64,
}

/// Bytes an entry keeps in memory: its payload and the struct itself.
fn entry_size(entry: &Entry) -> usize {
    entry.data.as_ref().map_or(0, Bytes::len) + size_of::<Entry>()
}

fn is_conf_change(entry: &Entry) -> bool {
    entry.r#type != EntryType::EntryNormal as i32
}

impl Log {
    fn last(&self) -> u64 {
        self.base + self.entries.len() as u64
    }

    /// Starts over behind a snapshot.
    fn begin(&mut self, snapshot: Snapshot) {
        let SnapshotMetadata { index, term, .. } = snapshot.metadata;
        (self.floor, self.base) = (index, index);
        self.terms = Terms::from(index, term);
        self.entries.clear();
        self.bytes = 0;
        self.evicted_changes.clear();
        self.extent.end_at(index);
        self.snapshot = snapshot;
    }

    fn push(&mut self, entry: Entry) {
        self.bytes += entry_size(&entry);
        self.appended_bytes += entry_size(&entry) as u64;
        self.extent.add(&entry);
        self.terms.push(entry.index, entry.term);
        self.entries.push_back(entry);
    }

    /// Removes the entries from `from` on, which is after `floor`.
    fn truncate(&mut self, from: u64) {
        while let Some(old) = self.entries.pop_back_if(|old| old.index >= from) {
            self.bytes -= entry_size(&old);
        }
        self.evicted_changes.retain(|old| old.index < from);
        self.base = self.base.min(from - 1);
        self.terms.truncate(from);
        self.extent.end_at(from - 1);
    }

    fn pop_front(&mut self) {
        if let Some(entry) = self.entries.pop_front() {
            self.bytes -= entry_size(&entry);
            self.base = entry.index;
            if is_conf_change(&entry) {
                // Its data may be part of a large buffer.
                let data = entry.data.as_deref().map(Bytes::copy_from_slice);
                self.evicted_changes.push_back(Entry { data, ..entry });
            }
        }
    }

    /// Copies what is left of the log a start read, so that a tail does not keep in memory what was read
    /// around it.
    fn own_entries(&mut self) {
        let borrowed_to = std::mem::take(&mut self.borrowed_to);
        let borrowed = self.entries.iter_mut().filter(|e| e.index <= borrowed_to);
        for data in borrowed.filter_map(|entry| entry.data.as_mut()) {
            *data = BytesMut::from(&**data).freeze();
        }
    }

    fn raise_floor(&mut self, index: u64) {
        self.floor = self.floor.max(index);
        self.terms.drop_before(self.floor);
        let floor = self.floor;
        self.evicted_changes.retain(|change| change.index > floor);
    }

    fn compact_to(&mut self, index: u64) {
        while self.base < index && !self.entries.is_empty() {
            self.pop_front();
        }
        self.raise_floor(index);
    }
}

impl LogStore {
    /// The log as read from disk: the snapshot it starts from, the hard state and the entries after
    /// the snapshot.
    pub fn new(snapshot: Snapshot, hard_state: HardState, entries: Vec<Entry>) -> Self {
        let store = Self::default();
        {
            let mut log = store.log.write();
            log.hard_state = hard_state;
            log.begin(snapshot);
        }
        store.append(&entries);
        let last = store.log.read().last();
        store.log.write().borrowed_to = last;
        store
    }

    /// Enables reading evicted entries back from the WAL in `wal_dir`.
    #[must_use]
    pub fn reading_back(mut self, fs: DynFs, wal_dir: PathBuf) -> Self {
        self.tail = Some(Arc::new(Mutex::new(WalTail::new(fs, wal_dir))));
        self
    }

    /// Sets the limit for [`excess`](Self::excess).
    #[must_use]
    pub(crate) fn limited_to(mut self, max_wal_bytes: u64) -> Self {
        self.max_wal_bytes = Some(max_wal_bytes);
        let mut log = self.log.write();
        let last = log.last();
        log.extent.resolve(max_wal_bytes, last);
        drop(log);
        self
    }

    /// Adds entries, replacing any with the same or a later index.
    pub fn append(&self, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        let mut log = self.log.write();
        let next = log.last() + 1;
        assert!(
            first.index <= next,
            "entry {} would leave a gap after {}",
            first.index,
            next - 1
        );
        // A trimmed entry cannot be replaced: it would still be read back from the WAL under its old term.
        for entry in entries.iter().take_while(|entry| entry.index <= log.base) {
            assert!(
                entry.index <= log.floor || log.terms.get(entry.index) == Some(entry.term),
                "entry {} was trimmed before it was committed",
                entry.index
            );
        }
        let base = log.base;
        if first.index < next {
            log.truncate(first.index.max(base + 1));
        }
        for entry in entries.iter().filter(|e| e.index > base) {
            log.push(entry.clone());
        }
    }

    pub(crate) fn set_initial_conf_state(&self, conf_state: ConfState) {
        self.log.write().snapshot.metadata.conf_state = conf_state;
    }

    /// Begins the log after `snapshot`, which is at one of its entries and need not be on disk.
    pub(crate) fn skip_to(&self, snapshot: Snapshot) {
        let mut log = self.log.write();
        log.compact_to(snapshot.metadata.index);
        log.snapshot = snapshot;
    }

    pub(crate) fn set_state_bytes(&self, bytes: u64) {
        self.log.write().state_bytes = bytes;
    }

    /// Records the hard state that was written to the WAL.
    pub fn set_hard_state(&self, hard_state: HardState) {
        self.log.write().hard_state = hard_state;
    }

    /// Records the newest snapshot; entries stay until [`release_to`](Self::release_to). One that is older
    /// than a snapshot received meanwhile changes nothing.
    pub fn set_snapshot(&self, snapshot: Snapshot) {
        let mut log = self.log.write();
        log.saved_index = log.saved_index.max(snapshot.metadata.index);
        if snapshot.metadata.index > log.snapshot.metadata.index {
            log.snapshot = snapshot;
        }
    }

    /// Replaces the log with a received snapshot.
    pub fn restore(&self, snapshot: Snapshot) {
        if let Some(tail) = &self.tail {
            tail.lock().clear();
        }
        let mut log = self.log.write();
        log.saved_index = snapshot.metadata.index;
        log.begin(snapshot);
    }

    /// Compacts the log up to `index`, but not past the snapshot. Followers that need those entries receive the
    /// snapshot instead. Returns the index up to which the WAL may be released.
    pub fn release_to(&self, index: u64) -> u64 {
        let mut log = self.log.write();
        let snapshot_index = log.snapshot.metadata.index;
        log.compact_to(index.min(snapshot_index));
        // A start needs the withheld entries after the snapshot.
        let (floor, released) = (log.floor, log.floor.min(snapshot_index));
        log.released_index = released;
        log.extent.release_to(released);
        drop(log);
        if let Some(tail) = &self.tail {
            tail.lock().release_to(floor);
        }
        released
    }

    /// The part of the WAL that exceeds its limit and can be released, once the last snapshot has been applied.
    pub(crate) fn excess(&self, applied: u64) -> Option<Excess> {
        let (log, limit) = (self.log.read(), self.max_wal_bytes?);
        let index_for = |limit| log.extent.excess_index(limit).min(log.saved_index);
        let excess = Excess {
            index: index_for(limit),
            forced_index: index_for(limit.saturating_add(log.state_bytes)),
            released_index: log.released_index,
        };
        (applied >= log.saved_index && excess.index > log.released_index).then_some(excess)
    }

    /// Whether the entries after `applied` take `allowance` bytes more than the WAL may keep for any purpose.
    pub(crate) fn is_full_after(&self, applied: u64, allowance: u64) -> bool {
        let log = self.log.read();
        let bytes = log.extent.bytes_after(applied);
        let beyond = bytes.saturating_sub(log.state_bytes.saturating_add(allowance));
        self.max_wal_bytes.is_some_and(|limit| beyond > limit)
    }

    /// Compacts the log up to the applied entry `index`, without waiting for a snapshot. The WAL keeps the entries.
    pub(crate) fn withhold_to(&self, index: u64) {
        self.log.write().compact_to(index);
    }

    /// Evicts entries up to `applied` from memory until at most `keep_bytes` remain.
    pub fn trim(&self, applied: u64, keep_bytes: usize) {
        if self.log.read().bytes <= keep_bytes {
            return;
        }
        let mut log = self.log.write();
        while log.bytes > keep_bytes && log.entries.front().is_some_and(|e| e.index <= applied) {
            log.pop_front();
        }
        if log.borrowed_to > 0 {
            log.own_entries();
        }
        if self.tail.is_none() {
            let base = log.base;
            log.raise_floor(base);
        }
    }

    /// The memory used by the entries, in bytes.
    pub fn bytes(&self) -> usize {
        self.log.read().bytes
    }

    pub(crate) fn appended_bytes(&self) -> u64 {
        self.log.read().appended_bytes
    }

    /// Reads entries up to `base`.
    fn read_evicted(
        &self,
        tail: &mut WalTail,
        range: Range<u64>,
        max_size: u64,
    ) -> Result<Vec<Entry>, TailError> {
        let term_of = |index| self.log.read().terms.get(index);
        let mut entries = tail.read(range.start, range.end, max_size, term_of)?;
        // etcd's `--force-new-cluster` overwrites entries with conf changes of the same term, and the WAL yields the former.
        for change in &self.log.read().evicted_changes {
            if let Ok(at) = entries.binary_search_by_key(&change.index, |entry| entry.index) {
                entries[at].clone_from(change);
            }
        }
        Ok(entries)
    }

    /// Entries that are in the WAL only.
    fn read_back(&self, lo: u64, hi: u64, max_size: u64) -> Result<Vec<Entry>, StorageError> {
        let Some(tail) = &self.tail else {
            return Err(StorageError::Compacted);
        };
        let read = self.read_evicted(&mut tail.lock(), lo..hi, max_size);
        read.map_err(|error| {
            // A follower that lags is no reason to stop: it gets a snapshot instead.
            tracing::warn!(from = lo, to = hi, %error, "failed to read old entries from the WAL");
            let mut log = self.log.write();
            let base = log.base;
            log.raise_floor(base);
            StorageError::Compacted
        })
    }
}

impl Storage for LogStore {
    fn initial_state(&self) -> Result<(HardState, ConfState), StorageError> {
        let log = self.log.read();
        Ok((log.hard_state, log.snapshot.metadata.conf_state.clone()))
    }

    fn entries(&self, range: Range<u64>, max_size: u64) -> Result<Vec<Entry>, StorageError> {
        let Range { start: lo, end: hi } = range;
        let log = self.log.read();
        if lo <= log.floor {
            return Err(StorageError::Compacted);
        }
        if hi > log.last() + 1 {
            return Err(StorageError::Unavailable);
        }
        if lo <= log.base {
            let hi = hi.min(log.base + 1);
            drop(log);
            return self.read_back(lo, hi, max_size);
        }
        let skip = usize::try_from(lo - log.base - 1).map_err(|_| StorageError::Unavailable)?;
        let take = usize::try_from(hi - lo).map_err(|_| StorageError::Unavailable)?;
        let mut size = 0u64;
        let mut out = Vec::with_capacity(take.min(1024));
        for entry in log.entries.iter().skip(skip).take(take) {
            size += varve_proto::prost::Message::encoded_len(entry) as u64;
            if size > max_size && !out.is_empty() {
                break;
            }
            out.push(entry.clone());
        }
        Ok(out)
    }

    fn has_conf_change(&self, range: Range<u64>) -> Option<bool> {
        let log = self.log.read();
        let first = log
            .entries
            .partition_point(|entry| entry.index < range.start);
        let mut candidates = log.evicted_changes.iter().chain(log.entries.range(first..));
        Some(candidates.any(|entry| is_conf_change(entry) && range.contains(&entry.index)))
    }

    fn term(&self, index: u64) -> Result<u64, StorageError> {
        let log = self.log.read();
        if index > log.last() {
            return Err(StorageError::Unavailable);
        }
        log.terms.get(index).ok_or(StorageError::Compacted)
    }

    fn last_index(&self) -> Result<u64, StorageError> {
        Ok(self.log.read().last())
    }

    fn first_index(&self) -> Result<u64, StorageError> {
        Ok(self.log.read().floor + 1)
    }

    /// The newest snapshot, without its data, or one at the beginning of the log where that lies behind
    /// it. Whoever sends it puts the state of a later index in its place.
    fn snapshot(&self) -> Result<Snapshot, StorageError> {
        let log = self.log.read();
        let mut metadata = log.snapshot.metadata.clone();
        if metadata.index < log.floor {
            metadata.index = log.floor;
            metadata.term = log.terms.get(log.floor).unwrap_or_default();
        }
        Ok(Snapshot {
            data: None,
            metadata,
        })
    }
}

#[cfg(test)]
mod tests;
