//! The commit that wrote each page in use, which shows without a search that a page belongs to a snapshot.
//!
//! A commit updates the table before it is published. A page that has a generation, and was written no later than a
//! registered reader's commit, is therefore part of that commit, and cannot be reused or truncated under the reader.
//!
//! The table starts empty. A page from before opening gets its generation when a search first finds a row in it.
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::freelist::Run;
use crate::sparse::Sparse;

const CHUNK_PAGES: usize = 512;
/// Other slots hold a transaction ID plus one.
const UNKNOWN: u64 = 0;
const FREE: u64 = u64::MAX;

#[derive(Clone)]
pub(crate) struct Generations {
    chunks: Arc<Sparse<[AtomicU64; CHUNK_PAGES]>>,
    opened_at: u64,
}

impl std::fmt::Debug for Generations {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Generations").finish_non_exhaustive()
    }
}

impl Generations {
    /// For a file that was opened at the commit `txid`.
    pub(crate) fn new(txid: u64) -> Self {
        Self {
            chunks: Arc::new(Sparse::new()),
            opened_at: txid,
        }
    }

    pub(crate) fn commit(&self, txid: u64, written: &[Run], freed: &[Run]) {
        for (runs, value) in [(written, txid.saturating_add(1)), (freed, FREE)] {
            let pages = runs.iter().flat_map(|run| run.start..run.end());
            for slot in pages.filter_map(|page| self.slot(page)) {
                slot.store(value, Relaxed);
            }
        }
    }

    /// Records that a registered reader's tree has `page`. Unless a commit has written or freed it, it dates from before
    /// opening.
    pub(crate) fn confirm(&self, page: u64) {
        if let Some(slot) = self.slot(page).filter(|slot| slot.load(Relaxed) == UNKNOWN) {
            let old = self.opened_at.saturating_add(1);
            // If this fails, a commit has freed the page, or another reader was first.
            let (Ok(_) | Err(_)) = slot.compare_exchange(UNKNOWN, old, Relaxed, Relaxed);
        }
    }

    /// The commit that wrote `page`, if the page is known to be part of the commit `txid`.
    #[inline]
    pub(crate) fn within(&self, page: u64, txid: u64) -> Option<u64> {
        let page = usize::try_from(page).ok()?;
        let value = self.chunks.get(page / CHUNK_PAGES)?[page % CHUNK_PAGES].load(Relaxed);
        let written = value.checked_sub(1)?;
        (value != FREE && written <= txid).then_some(written)
    }

    fn slot(&self, page: u64) -> Option<&AtomicU64> {
        let page = usize::try_from(page).ok()?;
        let new = || Box::new([const { AtomicU64::new(UNKNOWN) }; CHUNK_PAGES]);
        Some(&self.chunks.get_or_init(page / CHUNK_PAGES, new)[page % CHUNK_PAGES])
    }
}
