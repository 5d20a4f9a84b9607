//! Page checksums, which bbolt's format has no room for.
//!
//! The table in memory has the CRC-32 of each run of pages at its first page, and zero at its other pages. `file` stores
//! it next to the database. An entry changes only while its page is free, so readers of any commit can share the table.
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use crate::freelist::Run;

pub(crate) mod file;

/// The checksum of a run; never zero.
pub(crate) fn checksum(bytes: &[u8]) -> u32 {
    crc32fast::hash(bytes).max(1)
}

/// A run of pages and its checksum.
pub(crate) type RunChecksum = (Run, u32);

#[derive(Clone)]
pub(crate) struct Table(Arc<[AtomicU32]>);

impl std::fmt::Debug for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Table")
            .field("pages", &self.0.len())
            .finish()
    }
}

impl Table {
    pub(crate) fn new(pages: u64) -> Self {
        Self((0..pages).map(|_| AtomicU32::new(0)).collect())
    }

    /// This table, or a larger copy if it has no room for `pages`.
    pub(crate) fn with_room_for(&self, pages: u64) -> Self {
        if pages <= self.0.len() as u64 {
            return self.clone();
        }
        Self(
            (0..pages + pages / 4)
                .map(|page| AtomicU32::new(self.get(page)))
                .collect(),
        )
    }

    fn slot(&self, page: u64) -> Option<&AtomicU32> {
        self.0.get(usize::try_from(page).ok()?)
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

    fn entries(&self, pages: u64) -> impl Iterator<Item = RunChecksum> {
        (0..pages)
            .map(|start| (Run { start, len: 1 }, self.get(start)))
            .filter(|(_, checksum)| *checksum != 0)
    }
}
