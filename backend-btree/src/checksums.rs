//! Page checksums, which bbolt's format has no room for.
//!
//! The table in memory has the CRC-32 of each run of pages at its first page, and zero at its other pages. `file` stores
//! it next to the database. An entry changes only while its page is free, so readers of any commit can share the table.
//! Lookups use the finer checksums in `groups`, which exist only in memory.
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use crate::freelist::Run;
use groups::GroupCache;

pub(crate) mod file;
pub(crate) mod groups;
mod meta_copy;
mod stamp;
#[cfg(test)]
mod tests;

/// The checksum of a run; never zero.
pub(crate) fn checksum(bytes: &[u8]) -> u32 {
    crc32fast::hash(bytes).max(1)
}

/// A run of pages and its checksum.
pub(crate) type RunChecksum = (Run, u32);

#[derive(Clone)]
pub(crate) struct Table {
    runs: Arc<[AtomicU32]>,
    groups: Arc<GroupCache>,
}

impl std::fmt::Debug for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Table")
            .field("pages", &self.runs.len())
            .finish_non_exhaustive()
    }
}

impl Table {
    pub(crate) fn new(pages: u64) -> Self {
        Self {
            runs: (0..pages).map(|_| AtomicU32::new(0)).collect(),
            groups: Arc::new(GroupCache::new()),
        }
    }

    /// This table, or a larger copy if it has no room for `pages`.
    pub(crate) fn with_room_for(&self, pages: u64) -> Self {
        if pages <= self.runs.len() as u64 {
            return self.clone();
        }
        Self {
            runs: (0..pages + pages / 4)
                .map(|page| AtomicU32::new(self.get(page)))
                .collect(),
            groups: Arc::clone(&self.groups),
        }
    }

    fn slot(&self, page: u64) -> Option<&AtomicU32> {
        self.runs.get(usize::try_from(page).ok()?)
    }

    pub(crate) fn get(&self, page: u64) -> u32 {
        self.slot(page).map_or(0, |slot| slot.load(Relaxed))
    }

    /// Pages past the end of the table are ignored.
    pub(crate) fn set(&self, (run, checksum): RunChecksum) {
        let slots =
            (run.start..run.start.saturating_add(run.len)).map_while(|page| self.slot(page));
        for (position, slot) in slots.enumerate() {
            slot.store(if position == 0 { checksum } else { 0 }, Relaxed);
        }
    }

    /// Ties a group's checksum to the current contents of `page`. The multiplication keeps the two CRCs, which are
    /// linear, from canceling out.
    fn group_entry(&self, page: u64, checksum: u32) -> u32 {
        checksum ^ self.get(page).wrapping_mul(0x9e37_79b1)
    }

    /// Records the checksum of a group of elements in a node that was verified in full.
    pub(crate) fn cache_group(&self, page: u64, group: usize, checksum: u32) {
        self.groups
            .set(page, group, self.group_entry(page, checksum));
    }

    /// Whether the group had this checksum when its node was verified in full.
    #[inline]
    pub(crate) fn group_matches(&self, page: u64, group: usize, checksum: u32) -> bool {
        self.groups.get(page, group) == Some(self.group_entry(page, checksum))
    }

    /// Loads the entries of `page` into the CPU cache, so that these misses overlap with those of the page itself.
    #[inline]
    pub(crate) fn preload(&self, page: u64) {
        std::hint::black_box(self.group_matches(page, 0, 0));
    }

    fn entries(&self, pages: u64) -> impl Iterator<Item = RunChecksum> {
        (0..pages)
            .map(|start| (Run { start, len: 1 }, self.get(start)))
            .filter(|(_, checksum)| *checksum != 0)
    }
}
