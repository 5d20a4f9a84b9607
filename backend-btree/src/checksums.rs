//! Page checksums, which bbolt's format has no room for.
//!
//! The table in memory has the CRC-32 of each run of pages at its first page, and a `prefix` or zero at its other pages.
//! `file` stores it next to the database. An entry changes only while its page is free, so readers of any commit can share
//! the table. Lookups use the finer checksums in `groups`, which exist only in memory.
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use crate::freelist::Run;
use groups::GroupCache;

pub(crate) mod file;
pub(crate) mod groups;
mod meta_copy;
pub(crate) mod prefix;
mod stamp;
#[cfg(test)]
mod tests;

/// The checksum of a run; never zero.
pub(crate) fn checksum(bytes: &[u8]) -> u32 {
    crc32fast::hash(bytes).max(1)
}

/// A run of pages and its checksum. Entries for runs of no pages hold prefixes and other fields.
pub(crate) type RunChecksum = (Run, u32);

#[derive(Clone)]
pub(crate) struct Table {
    runs: Arc<[AtomicU32]>,
    /// One bit per page, which is set if its slot holds a prefix.
    prefixes: Arc<[AtomicU64]>,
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
            prefixes: (0..pages.div_ceil(64)).map(|_| AtomicU64::new(0)).collect(),
            groups: Arc::new(GroupCache::new()),
        }
    }

    /// This table, or a larger copy if it has no room for `pages`.
    pub(crate) fn with_room_for(&self, pages: u64) -> Self {
        if pages <= self.runs.len() as u64 {
            return self.clone();
        }
        let pages = pages + pages / 4;
        let bits = |page| self.prefix_bits(page).map_or(0, |bits| bits.load(Relaxed));
        Self {
            runs: (0..pages)
                .map(|page| AtomicU32::new(self.get(page)))
                .collect(),
            prefixes: (0..pages.div_ceil(64))
                .map(|word| AtomicU64::new(bits(word * 64)))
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

    fn prefix_bits(&self, page: u64) -> Option<&AtomicU64> {
        self.prefixes.get(usize::try_from(page / 64).ok()?)
    }

    fn prefix(&self, page: u64) -> Option<u32> {
        let is_prefix = self.prefix_bits(page)?.load(Relaxed) >> (page % 64) & 1 == 1;
        is_prefix.then(|| self.get(page))
    }

    /// Whether a run starts at `page`, or did before it was freed.
    pub(crate) fn starts_run(&self, page: u64) -> bool {
        self.get(page) != 0 && self.prefix(page).is_none()
    }

    /// Pages past the end of the table are ignored. Only one thread may call this at a time.
    pub(crate) fn set(&self, (run, checksum): RunChecksum) {
        let end = run.start.saturating_add(run.len);
        for page in run.start..end.min(self.runs.len() as u64) {
            self.store(page, if page == run.start { checksum } else { 0 }, false);
        }
        for (page, prefix) in prefix::decode((run, checksum)) {
            self.store(page, prefix, true);
        }
    }

    fn store(&self, page: u64, value: u32, is_prefix: bool) {
        if let Some((slot, bits)) = self.slot(page).zip(self.prefix_bits(page)) {
            let others = bits.load(Relaxed) & !(1 << (page % 64));
            bits.store(others | u64::from(is_prefix) << (page % 64), Relaxed);
            slot.store(value, Relaxed);
        }
    }

    /// Whether `bytes` are known to be the intact `pages` of `run`. False if their prefixes are missing.
    pub(crate) fn pages_match(&self, run: Run, pages: Range<u64>, bytes: &[u8]) -> bool {
        let before = if pages.start == run.start {
            Some(0)
        } else {
            self.prefix(pages.start)
        };
        let after = if pages.end == run.end() {
            Some(self.get(run.start))
        } else {
            self.prefix(pages.end)
        };
        before.zip(after).is_some_and(|(before, after)| {
            let mut crc = crc32fast::Hasher::new_with_initial(before);
            crc.update(bytes);
            crc.finalize() == after
        })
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
        let mut pages = 0..pages;
        std::iter::from_fn(move || {
            loop {
                let start = pages.next()?;
                if self.starts_run(start) {
                    return Some((Run { start, len: 1 }, self.get(start)));
                }
                let second = self.prefix(start + 1);
                let entry = |first| prefix::entry(start, first, second.unwrap_or(0));
                if let Some(entry) = self.prefix(start).and_then(entry) {
                    pages.start += u64::from(second.is_some());
                    return Some(entry);
                }
            }
        })
    }
}
