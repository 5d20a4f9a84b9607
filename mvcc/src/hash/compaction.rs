//! The hashes that compactions leave (`docs/adr/0027-compaction-hashes.md`).
//!
//! Such a hash covers the old rows that the compaction keeps, and then all rows since the previous compaction. Only the
//! second part has rows that the compaction deletes. The first can therefore be read later, until the next compaction.

use std::collections::VecDeque;

use bytes::Bytes;
use parking_lot::Mutex;
use varve_backend::{Direction, View};

use super::{HashKv, append_row};
use crate::error::Result;
use crate::rebuild::rows_between;
use crate::revision::{Revision, RowKey};
use crate::schema::KEY;

/// Compaction hashes that are remembered.
pub(crate) const REMEMBERED: usize = 10;

/// A smaller store is read in milliseconds, which is not worth losing a hash.
const MIN_DEFERRED_BYTES: u64 = 4 << 20;

#[derive(Debug, Default)]
pub(crate) struct CompactionHashes(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// By ascending revision.
    newest: VecDeque<HashKv>,
    /// The newest compaction's revision and hasher, if it skipped the old rows.
    partial: Option<Partial>,
    defers: bool,
    /// The compactions that read all rows nevertheless.
    expected: usize,
}

impl CompactionHashes {
    pub(crate) fn defer(&self) {
        self.0.lock().defers = true;
    }

    pub(crate) fn expect_requests(&self) {
        self.0.lock().expected = REMEMBERED;
    }

    /// The hasher for the compaction after the one at `previous`.
    pub(crate) fn hasher(&self, previous: i64, store_bytes: u64) -> CompactionHasher {
        let mut state = self.0.lock();
        let is_partial = state.defers
            && state.expected == 0
            && previous > 0
            && store_bytes >= MIN_DEFERRED_BYTES;
        state.expected = state.expected.saturating_sub(1);
        CompactionHasher::new(previous, is_partial)
    }

    /// Records the result of the compaction at `at`. Returns its hash if that is complete.
    pub(crate) fn finish(&self, hasher: CompactionHasher, at: i64) -> Option<u32> {
        self.0.lock().partial = hasher.is_partial.then_some(Partial { at, hasher });
        let hash = (!hasher.is_partial).then_some(hasher.hash)?;
        self.store(hasher.result(hash, at));
        Some(hash)
    }

    pub(crate) fn store(&self, hash: HashKv) {
        let newest = &mut self.0.lock().newest;
        if let Err(at) = newest.binary_search_by_key(&hash.hash_revision, |old| old.hash_revision) {
            newest.insert(at, hash);
        }
        if newest.len() > REMEMBERED {
            newest.pop_front();
        }
    }

    pub(crate) fn get(&self, revision: i64) -> Option<HashKv> {
        let state = self.0.lock();
        let mut all = state.newest.iter().copied();
        all.find(|hash| hash.hash_revision == revision)
    }

    pub(crate) fn partial(&self, revision: i64) -> Option<Partial> {
        let partial = self.0.lock().partial;
        partial.filter(|partial| partial.at == revision)
    }

    pub(crate) fn all(&self) -> Vec<HashKv> {
        self.0.lock().newest.iter().copied().collect()
    }

    pub(crate) fn clear(&self) {
        let mut state = self.0.lock();
        (state.newest, state.partial) = (VecDeque::new(), None);
    }
}

/// The hash of a compaction, fed with every row up to its revision that it does not skip, ascending.
///
/// etcd leaves nothing out when nothing is kept. That cannot be: the compaction's own revision was
/// made by a write, and its last row stays.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CompactionHasher {
    previous: i64,
    /// Whether it skips the rows up to `previous`.
    is_partial: bool,
    hash: u32,
    /// The size of the hashed rows.
    bytes: usize,
}

impl CompactionHasher {
    fn new(previous: i64, is_partial: bool) -> Self {
        let start = if is_partial { &[] } else { KEY.as_bytes() };
        Self {
            previous,
            is_partial,
            hash: crc32c::crc32c(start),
            bytes: 0,
        }
    }

    pub(crate) fn skips(&self, row: RowKey) -> bool {
        self.is_partial && row.revision.main <= self.previous
    }

    /// Where the scan starts.
    pub(crate) fn first_row(&self) -> Bytes {
        let first = || RowKey::put(Revision::new(self.previous + 1, 0)).encode();
        self.is_partial.then(first).unwrap_or_default()
    }

    pub(crate) fn add(&mut self, row: RowKey, key: &[u8], value: &[u8], dies: bool) {
        let main = row.revision.main;
        let left_out = (dies && main <= self.previous) || (row.tombstone && main == self.previous);
        if !left_out {
            self.hash = append_row(self.hash, key, value);
            self.bytes = self.bytes.wrapping_add(key.len() + value.len());
        }
    }

    fn result(&self, hash: u32, at: i64) -> HashKv {
        HashKv {
            hash,
            compact_revision: self.previous,
            hash_revision: at,
            current_revision: at,
        }
    }
}

/// A finished compaction whose hash lacks the old rows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Partial {
    at: i64,
    hasher: CompactionHasher,
}

impl Partial {
    /// Reads the old rows from a view in which no later compaction has started. `None` if `proceed` returns false.
    pub(crate) fn complete(
        self,
        view: &View,
        proceed: &dyn Fn() -> bool,
    ) -> Result<Option<HashKv>> {
        let (new, mut old) = (
            self.hasher,
            CompactionHasher::new(self.hasher.previous, false),
        );
        let mut rows = view.scan(KEY, &rows_between(None, new.previous), Direction::Forward)?;
        while let Some((key, value)) = rows.next()? {
            if !proceed() {
                return Ok(None);
            }
            old.add(RowKey::decode(&key)?, &key, &value, false);
        }
        let hash = crc32c::crc32c_combine(old.hash, new.hash, new.bytes);
        Ok(Some(new.result(hash, self.at)))
    }
}
