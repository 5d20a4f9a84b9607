//! The commit that wrote each page in use, which shows without a search that a page belongs to a snapshot.
//!
//! A commit updates the table before it is published. A page that is not marked free, and was written no later than a
//! registered reader's commit, is therefore part of that commit, and cannot be reused or truncated under the reader.
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::freelist::Run;

const FREE: u64 = u64::MAX;

#[derive(Clone)]
pub(crate) struct Generations(Arc<[AtomicU64]>);

impl std::fmt::Debug for Generations {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Generations").finish_non_exhaustive()
    }
}

impl Generations {
    /// For a file that was opened at the commit `txid`.
    pub(crate) fn new(txid: u64, pages: u64, free: impl Iterator<Item = Run>) -> Self {
        let table = Self((0..pages).map(|_| AtomicU64::new(txid)).collect());
        let metas = Run { start: 0, len: 2 };
        table.set(free.chain([metas]), FREE);
        table
    }

    /// If the table has to grow, older snapshots keep the old one, which stays valid for them.
    pub(crate) fn commit(&mut self, txid: u64, pages: u64, written: &[Run], freed: &[Run]) {
        if pages > self.0.len() as u64 {
            self.0 = (0..pages + pages / 4)
                .map(|page| AtomicU64::new(self.get(page)))
                .collect();
        }
        self.set(written.iter().copied(), txid);
        self.set(freed.iter().copied(), FREE);
    }

    /// The commit that wrote `page`, if the page is known to be part of the commit `txid`.
    #[inline]
    pub(crate) fn within(&self, page: u64, txid: u64) -> Option<u64> {
        Some(self.get(page)).filter(|written| *written != FREE && *written <= txid)
    }

    fn get(&self, page: u64) -> u64 {
        self.slot(page).map_or(FREE, |slot| slot.load(Relaxed))
    }

    fn slot(&self, page: u64) -> Option<&AtomicU64> {
        self.0.get(usize::try_from(page).ok()?)
    }

    fn set(&self, runs: impl Iterator<Item = Run>, generation: u64) {
        let pages = runs.flat_map(|run| run.start..run.end());
        for slot in pages.filter_map(|page| self.slot(page)) {
            slot.store(generation, Relaxed);
        }
    }
}
