//! Caches [`CellRows`] within one memory limit per store, with CLOCK eviction.
//!
//! Index pages and key filters count toward the same limit. They may use half of it, and stay until their file is deleted.
//!
//! # The engine's memory
//!
//! | Structure | Size | Limit |
//! |---|---|---|
//! | Row cache | 10 B per record | 128 MiB per store (`LsmEngine::set_row_cache_limit`), or 32 MiB in a `Db`. A lookup in an uncached cell verifies whole blocks. |
//! | Index pages of 128 cells | 24 or 32 B per cell | Half of the row cache, shared with the filters. Further pages are read and verified on every use. |
//! | Bloom filters | 13 bits per key | The same half. |
//! | Decompressed blocks | | `cache_bytes` |
//! | Memtables | 96 B per record, plus its key and value | Twice `memory_bytes`, plus the commits in progress. Further commits wait for a flush, which can follow a merge, unless it meets a shortage. |
//! | Index of the unsealed logs | 32 B per cell | 0.8% of their size |
//! | Directories of index pages and row cache slots | Up to 2 B per cell that was read | 0.05% of the store |
//! | Deletion bitmaps | 1 bit per record, in chunks with a deleted one | |
//! | Dictionaries | 60 KiB for each distinct one that was read | |
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::{MappedRwLockReadGuard, Mutex, RwLock, RwLockReadGuard};

use super::rows::CellRows;

#[cfg(test)]
mod tests;

const DEFAULT_LIMIT_BYTES: usize = 128 << 20;
/// A full cache admits one in this many misses. An entry costs several uncached lookups to compute, so admitting all would
/// make a working set above the limit slower than no cache.
const ADMIT_ONE_IN: usize = 16;
/// The cells that share a [`Slot`].
const SLOT_CELLS: usize = u32::BITS as usize;
/// The slots in the first segment of a [`RowCache`]. Each further segment is twice as large.
const FIRST_SEGMENT: usize = 4;
const SEGMENTS: usize = 24;

/// Prevents changes to its slot. These never wait, so a thread may hold several.
pub(crate) type CachedRows<'a> = MappedRwLockReadGuard<'a, CellRows>;

/// The memory of all row caches in a store.
#[derive(Debug)]
pub(crate) struct RowBudget {
    limit: AtomicUsize,
    used: AtomicUsize,
    /// The sum of all [`Pin`]s.
    pinned: AtomicUsize,
    /// Whether there was an eviction since memory was last released.
    is_full: AtomicBool,
    misses: AtomicUsize,
    /// Each cache and its next slot to examine. The clock's hand is in the first one.
    clock: Mutex<VecDeque<(Weak<RowCache>, usize)>>,
}

impl RowBudget {
    pub(crate) fn new() -> Self {
        Self {
            limit: AtomicUsize::new(DEFAULT_LIMIT_BYTES),
            used: AtomicUsize::new(0),
            pinned: AtomicUsize::new(0),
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

    /// Accounts for memory that cannot be evicted, if it fits.
    pub(crate) fn pin(self: &Arc<Self>, bytes: usize) -> Option<Pin> {
        let most = self.limit.load(Relaxed) / 2;
        let add = |pinned: usize| pinned.checked_add(bytes).filter(|sum| *sum <= most);
        self.pinned.try_update(Relaxed, Relaxed, add).ok()?;
        self.evict();
        let budget = Arc::clone(self);
        Some(Pin { budget, bytes })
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
        let limit = self.limit.load(Relaxed);
        self.used() > limit.saturating_sub(self.pinned.load(Relaxed))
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

/// Memory that counts toward the limit until this is dropped.
#[derive(Debug)]
pub(crate) struct Pin {
    budget: Arc<RowBudget>,
    bytes: usize,
}

impl Drop for Pin {
    fn drop(&mut self) {
        self.budget.pinned.fetch_sub(self.bytes, Relaxed);
    }
}

type Entries = [Option<CellRows>; SLOT_CELLS];

/// Neighboring cells. Without entries, it needs less than a byte for each.
#[derive(Debug, Default)]
struct Slot {
    entries: RwLock<Option<Box<Entries>>>,
    /// A bit for each cell that was read since the clock's last visit.
    referenced: AtomicU32,
}

/// Removes the entries whose bit in `kept` is clear, and returns the freed bytes.
fn clear(slot: &mut Option<Box<Entries>>, kept: u32) -> usize {
    let Some(entries) = slot else { return 0 };
    let cleared = entries.iter_mut().zip(0..u32::BITS);
    let cleared = cleared.filter(|(_, bit)| kept >> bit & 1 == 0);
    let freed = cleared.filter_map(|(rows, _)| Some(rows.take()?.bytes()));
    let freed = freed.sum();
    if entries.iter().any(Option::is_some) {
        return freed;
    }
    *slot = None;
    freed + size_of::<Entries>()
}

/// The rows of a part's cells. All versions of a growing part share one.
#[derive(Debug)]
pub(crate) struct RowCache {
    segments: [OnceLock<Box<[Slot]>>; SEGMENTS],
    /// No slot from this one on has entries.
    end: AtomicUsize,
    budget: Arc<RowBudget>,
}

/// The segment of a slot, and its position there.
fn position(slot: usize) -> (usize, usize) {
    let segment = (slot / FIRST_SEGMENT + 1).ilog2() as usize;
    (segment, slot + FIRST_SEGMENT - (FIRST_SEGMENT << segment))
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

    fn slot(&self, number: usize) -> Option<&Slot> {
        let (segment, at) = position(number);
        self.segments.get(segment)?.get()?.get(at)
    }

    pub(crate) fn get(&self, cell: usize) -> Option<CachedRows<'_>> {
        let (slot, at) = (self.slot(cell / SLOT_CELLS)?, cell % SLOT_CELLS);
        if slot.referenced.load(Relaxed) & 1 << at == 0 {
            slot.referenced.fetch_or(1 << at, Relaxed);
        }
        RwLockReadGuard::try_map(slot.entries.read(), |all| all.as_ref()?[at].as_ref()).ok()
    }

    /// `None` if the rows were evicted at once, or another thread is using the slot.
    pub(crate) fn insert(&self, cell: usize, rows: CellRows) -> Option<CachedRows<'_>> {
        let (segment, at) = position(cell / SLOT_CELLS);
        let new_segment = || {
            (0..FIRST_SEGMENT << segment)
                .map(|_| Slot::default())
                .collect()
        };
        let slot = &self.segments.get(segment)?.get_or_init(new_segment)[at];
        self.end.fetch_max(cell / SLOT_CELLS + 1, Relaxed);
        let used = &self.budget.used;
        // The reader of a neighboring cell may be waiting for the disk.
        let mut entries = slot.entries.try_write()?;
        let all = entries.get_or_insert_with(|| {
            used.fetch_add(size_of::<Entries>(), Relaxed);
            Box::default()
        });
        all[cell % SLOT_CELLS].get_or_insert_with(|| {
            used.fetch_add(rows.bytes(), Relaxed);
            rows
        });
        drop(entries);
        self.budget.evict();
        self.get(cell)
    }

    /// Evicts the cells of a slot that were not read since the last call.
    fn age(&self, number: usize) {
        if let Some(slot) = self.slot(number)
            && let Some(mut entries) = slot.entries.try_write()
        {
            let freed = clear(&mut entries, slot.referenced.swap(0, Relaxed));
            self.budget.used.fetch_sub(freed, Relaxed);
        }
    }
}

impl Drop for RowCache {
    fn drop(&mut self) {
        let segments = self.segments.iter_mut().filter_map(OnceLock::take);
        let slots = segments.flatten();
        let freed = slots.map(|mut slot| clear(slot.entries.get_mut(), 0)).sum();
        if freed > 0 {
            self.budget.used.fetch_sub(freed, Relaxed);
            self.budget.is_full.store(false, Relaxed);
        }
    }
}
