//! Caches [`CellRows`] within one memory limit per store, with CLOCK eviction.
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::{MappedRwLockReadGuard, Mutex, RwLock, RwLockReadGuard};

use super::rows::CellRows;

#[cfg(test)]
mod tests;

const DEFAULT_LIMIT_BYTES: usize = 128 << 20;
/// A full cache admits one in this many misses. An entry costs several uncached lookups to compute, so admitting all would
/// make a working set above the limit slower than no cache.
const ADMIT_ONE_IN: usize = 16;
/// The cells in the first segment of a [`RowCache`]. Each further segment is twice as large.
const FIRST_SEGMENT: usize = 16;
const SEGMENTS: usize = 24;

/// Blocks the eviction of its cell. Drop it before the next call to the cache.
pub(crate) type CachedRows<'a> = MappedRwLockReadGuard<'a, CellRows>;

/// The memory of all row caches in a store.
#[derive(Debug)]
pub(crate) struct RowBudget {
    limit: AtomicUsize,
    used: AtomicUsize,
    /// Whether there was an eviction since memory was last released.
    is_full: AtomicBool,
    misses: AtomicUsize,
    /// Each cache and its next cell to examine. The clock's hand is in the first one.
    clock: Mutex<VecDeque<(Weak<RowCache>, usize)>>,
}

impl RowBudget {
    pub(crate) fn new() -> Self {
        Self {
            limit: AtomicUsize::new(DEFAULT_LIMIT_BYTES),
            used: AtomicUsize::new(0),
            is_full: AtomicBool::new(false),
            misses: AtomicUsize::new(0),
            clock: Mutex::default(),
        }
    }

    pub(crate) fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    pub(crate) fn set_limit(&self, bytes: usize) {
        self.limit.store(bytes, Relaxed);
        self.is_full.store(false, Relaxed);
        self.evict();
    }

    /// Whether a miss should compute an entry.
    pub(crate) fn admits(&self) -> bool {
        !self.is_full.load(Relaxed)
            || self
                .misses
                .fetch_add(1, Relaxed)
                .is_multiple_of(ADMIT_ONE_IN)
    }

    fn is_exceeded(&self) -> bool {
        self.used() > self.limit.load(Relaxed)
    }

    fn evict(&self) {
        if !self.is_exceeded() {
            return;
        }
        self.is_full.store(true, Relaxed);
        let mut clock = self.clock.lock();
        // The first lap may only clear the reference bits.
        for _ in 0..=2 * clock.len() {
            let Some((cache, hand)) = clock.front_mut() else {
                return;
            };
            if let Some(cache) = cache.upgrade() {
                while *hand < cache.end.load(Relaxed) {
                    if !self.is_exceeded() {
                        return;
                    }
                    cache.age(*hand);
                    *hand += 1;
                }
            }
            *hand = 0;
            clock.rotate_left(1);
        }
    }
}

#[derive(Debug, Default)]
struct Slot {
    rows: RwLock<Option<CellRows>>,
    is_referenced: AtomicBool,
}

/// The rows of a part's cells. All versions of a growing part share one.
#[derive(Debug)]
pub(crate) struct RowCache {
    segments: [OnceLock<Box<[Slot]>>; SEGMENTS],
    /// No cell from this one on is cached.
    end: AtomicUsize,
    budget: Arc<RowBudget>,
}

/// The segment of a cell, and its position there.
fn position(cell: usize) -> (usize, usize) {
    let segment = (cell / FIRST_SEGMENT + 1).ilog2() as usize;
    (segment, cell + FIRST_SEGMENT - (FIRST_SEGMENT << segment))
}

impl RowCache {
    pub(crate) fn new(budget: &Arc<RowBudget>) -> Arc<Self> {
        let cache = Arc::new(Self {
            segments: Default::default(),
            end: AtomicUsize::new(0),
            budget: Arc::clone(budget),
        });
        let mut clock = budget.clock.lock();
        if clock.len() == clock.capacity() {
            clock.retain(|(cache, _)| cache.strong_count() > 0);
        }
        clock.push_back((Arc::downgrade(&cache), 0));
        cache
    }

    fn slot(&self, cell: usize) -> Option<&Slot> {
        let (segment, at) = position(cell);
        self.segments.get(segment)?.get()?.get(at)
    }

    pub(crate) fn get(&self, cell: usize) -> Option<CachedRows<'_>> {
        let slot = self.slot(cell)?;
        slot.is_referenced.store(true, Relaxed);
        RwLockReadGuard::try_map(slot.rows.read(), Option::as_ref).ok()
    }

    /// `None` if the rows were evicted at once.
    pub(crate) fn insert(&self, cell: usize, rows: CellRows) -> Option<CachedRows<'_>> {
        let (segment, at) = position(cell);
        let new_segment = || {
            (0..FIRST_SEGMENT << segment)
                .map(|_| Slot::default())
                .collect()
        };
        let slot = &self.segments.get(segment)?.get_or_init(new_segment)[at];
        self.end.fetch_max(cell + 1, Relaxed);
        slot.rows.write().get_or_insert_with(|| {
            self.budget.used.fetch_add(rows.bytes(), Relaxed);
            rows
        });
        self.budget.evict();
        self.get(cell)
    }

    /// Evicts the cell unless it was read since the last call.
    fn age(&self, cell: usize) {
        if let Some(slot) = self.slot(cell)
            && !slot.is_referenced.swap(false, Relaxed)
            && let Some(rows) = slot.rows.try_write().and_then(|mut rows| rows.take())
        {
            self.budget.used.fetch_sub(rows.bytes(), Relaxed);
        }
    }
}

impl Drop for RowCache {
    fn drop(&mut self) {
        let slots = self
            .segments
            .iter_mut()
            .filter_map(OnceLock::take)
            .flatten();
        for rows in slots.filter_map(|slot| slot.rows.into_inner()) {
            self.budget.used.fetch_sub(rows.bytes(), Relaxed);
            self.budget.is_full.store(false, Relaxed);
        }
    }
}
