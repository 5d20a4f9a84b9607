//! The log at a start. Committed entries stay in the WAL, and are read again when they are needed.
use std::ops::Range;
use std::path::Path;

use varve_proto::raftpb::{Entry, Snapshot};
use varve_vfs::DynFs;

use super::wal_tail::{TailError, WalTail};
use super::{Log, LogStore, is_conf_change};
use crate::error::{Error, Result};

/// The memory for committed entries. A short log is thus read only once.
const LOADED_BYTES: usize = 1 << 20;
/// [`LogStore::stream`] reads this many bytes at a time.
const PAGE_BYTES: u64 = 1 << 20;

/// Builds a [`LogStore`] from the entry records of a WAL.
pub(crate) struct Loader {
    log: Log,
    commit: u64,
}

impl Loader {
    /// `commit` is the WAL's last commit index. Later entries stay in memory, because a leader may replace them.
    pub(crate) fn new(snapshot: Snapshot, commit: u64) -> Self {
        let mut log = Log::default();
        log.begin(snapshot);
        Self { log, commit }
    }

    /// Takes the next entry, which replaces the earlier ones from its index on.
    pub(crate) fn add(&mut self, entry: Entry) {
        let log = &mut self.log;
        let from = entry.index.max(log.floor + 1);
        if from <= log.last() {
            log.truncate(from);
        }
        if entry.index == from {
            log.push(entry);
        }
        while log.bytes > LOADED_BYTES && log.base < self.commit && !log.entries.is_empty() {
            log.pop_front();
        }
    }

    pub(crate) fn finish(mut self) -> LogStore {
        self.log.borrowed_to = self.log.last();
        self.log.own_entries();
        let store = LogStore::default();
        *store.log.write() = self.log;
        store
    }
}

impl LogStore {
    pub(crate) fn conf_changes_where(&self, test: impl Fn(&Entry) -> bool) -> Vec<Entry> {
        let log = self.log.read();
        let all = log.evicted_changes.iter().chain(&log.entries);
        all.filter(|entry| is_conf_change(entry) && test(entry))
            .cloned()
            .collect()
    }

    /// The entries within `range`, from memory or from the WAL in `dir`. The stream ends after an error.
    pub(crate) fn stream(
        &self,
        fs: &DynFs,
        dir: &Path,
        range: Range<u64>,
    ) -> impl Iterator<Item = Result<Entry>> {
        let log = self.log.read();
        let (mut next, end) = (
            range.start.max(log.floor + 1),
            range.end.min(log.last() + 1),
        );
        drop(log);
        let mut tail = WalTail::new(fs.clone(), dir.to_owned());
        let mut page = Vec::new().into_iter();
        std::iter::from_fn(move || {
            if next >= end {
                return None;
            }
            if page.len() == 0 {
                match self.page(&mut tail, next..end) {
                    Ok(entries) => page = entries.into_iter(),
                    Err(error) => {
                        next = end;
                        return Some(Err(error));
                    }
                }
            }
            next += 1;
            page.next().map(Ok)
        })
    }

    /// The first entries of `range`, which is within the log.
    fn page(&self, tail: &mut WalTail, range: Range<u64>) -> Result<Vec<Entry>> {
        let base = self.log.read().base;
        if range.start > base {
            let entries = varve_raft::Storage::entries(self, range, PAGE_BYTES);
            return entries.map_err(|error| Error::Raft(error.to_string()));
        }
        self.read_evicted(tail, range.start..range.end.min(base + 1), PAGE_BYTES)
            .map_err(|error| match error {
                TailError::Wal(error) => error.into(),
                missing @ TailError::Missing { .. } => Error::Raft(missing.to_string()),
            })
    }
}
