//! Limits the rows that one commit of a compaction makes the engine copy.
//!
//! A copy-on-write engine copies a node to delete a row from it, and can reuse the old node only after the commit. One
//! commit of scattered deletions could therefore double the store. Adjacent deletions copy little, and need no limit.

use std::sync::Arc;

use varve_backend::bbolt::ELEMENT_LEN;
use varve_backend::{Backend, Engine};

/// A commit may copy this fraction of the store, which also bounds the extra commits of one compaction.
const STORE_DIVISOR: u64 = 24;
/// A commit has about this many bytes of overhead, so smaller ones would not save space.
const MIN_BYTES: u64 = 16 << 10;

/// An estimate of the bytes that the uncommitted deletions copy.
#[derive(Default)]
pub(super) struct Copies {
    bytes: u64,
    /// The size of the surviving rows since the last dead one.
    surviving: usize,
    /// The size of the largest of them, which may share a node with the next dead row.
    largest: usize,
    /// The backend's number of commits when the count began.
    commits: u64,
}

/// Counts the rows of one step, in key order.
pub(super) struct Counter<'a> {
    copies: &'a mut Copies,
    engine: Arc<dyn Engine>,
    /// Computed when a deletion first copies anything.
    limit: Option<u64>,
}

impl Copies {
    /// There is no limit while the compactor `is_behind`: waiting for commits would let history take more space than it saves.
    pub(super) fn counter(&mut self, backend: &Backend, is_behind: bool) -> Counter<'_> {
        // In a large store, the backend's own commits are frequent enough.
        let commits = backend.commit_stats().commits;
        if std::mem::replace(&mut self.commits, commits) != commits {
            self.bytes = 0;
        }
        Counter {
            copies: self,
            engine: backend.engine(),
            limit: is_behind.then_some(u64::MAX),
        }
    }
}

impl Counter<'_> {
    pub(super) fn add(&mut self, row_bytes: usize, dies: bool) {
        let copies = &mut *self.copies;
        if !dies {
            copies.surviving += row_bytes + ELEMENT_LEN;
            copies.largest = copies.largest.max(row_bytes);
        } else if copies.surviving > 0 {
            let copied = |bytes| self.engine.bytes_copied_by_delete(bytes);
            let node = copied(row_bytes).max(copied(std::mem::take(&mut copies.largest)));
            copies.bytes += std::mem::take(&mut copies.surviving).min(node) as u64;
            if node > 0 && self.limit.is_none() {
                self.limit = Some(MIN_BYTES.max(self.engine.sizes().in_use_bytes / STORE_DIVISOR));
            }
        }
    }

    /// Counts surviving rows that were not read, and are assumed to have `row_bytes` each.
    pub(super) fn add_unread(&mut self, rows: u64, row_bytes: usize) {
        let rows = usize::try_from(rows).unwrap_or(usize::MAX);
        let bytes = rows.saturating_mul(row_bytes + ELEMENT_LEN);
        self.copies.surviving = self.copies.surviving.saturating_add(bytes);
    }

    pub(super) fn is_full(&self) -> bool {
        self.limit.is_some_and(|limit| self.copies.bytes >= limit)
    }

    /// Commits the deletions if they have reached the limit.
    pub(super) fn finish(self, backend: &Backend) {
        if self.is_full() {
            self.copies.bytes = 0;
            // This commit only saves space. The one that ends the compaction reports any failure.
            drop(backend.commit_or_defer());
        }
    }
}
