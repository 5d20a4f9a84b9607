//! In-memory key filters and row checksums, computed from verified blocks when a cell is first searched.
//!
//! With them, a lookup reads only the row that it returns, and nothing for a missing key. The row is verified on every
//! read, because the kernel may reload a mapped page at any time.
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// The memory that one store spends on this. Cells beyond it are read and verified in full.
const LIMIT_BYTES: usize = 128 << 20;
/// The cells in the first segment of a [`RowCache`]. Each further segment is twice as large.
const FIRST_SEGMENT: usize = 16;
const SEGMENTS: usize = 24;

/// The bytes that the row caches of a store use.
type Budget = Arc<AtomicUsize>;

/// A row's key length, key and value within its cell.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row {
    pub(crate) start: u16,
    pub(crate) len: u16,
    pub(crate) checksum: u32,
}

#[derive(Debug)]
pub(crate) struct CellRows {
    pub(crate) first_key: Box<[u8]>,
    /// The [`fingerprint`] of each key.
    pub(crate) fingerprints: Box<[u16]>,
    /// Empty if the cell is compressed, or too large for a [`Row`].
    pub(crate) rows: Box<[Row]>,
}

impl CellRows {
    /// The positions at which the key may be.
    pub(crate) fn candidates(&self, key: &[u8]) -> impl Iterator<Item = usize> {
        let wanted = fingerprint(key);
        // `contains` uses vector instructions.
        let chunks = (0..).step_by(32).zip(self.fingerprints.chunks(32));
        chunks
            .filter(move |(_, chunk)| chunk.contains(&wanted))
            .flat_map(|(first, chunk)| (first..).zip(chunk))
            .filter_map(move |(at, found)| (*found == wanted).then_some(at))
    }

    fn bytes(&self) -> usize {
        size_of::<Self>()
            + self.first_key.len()
            + size_of_val(&*self.fingerprints)
            + size_of_val(&*self.rows)
    }
}

/// A hash that is never stored. A collision only costs the read of a row.
pub(crate) fn fingerprint(key: &[u8]) -> u16 {
    let mix =
        |hash: u64, word: u64| (hash.rotate_left(29) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let (words, rest) = key.as_chunks();
    let rest = rest
        .iter()
        .fold(1, |word, byte| word << 8 | u64::from(*byte));
    let hash = words
        .iter()
        .map(|word| u64::from_be_bytes(*word))
        .fold(0, mix);
    (mix(hash, rest) >> 48) as u16
}

type Segment = Box<[OnceLock<CellRows>]>;

/// The rows of a part's cells. All versions of a growing part share one.
#[derive(Debug)]
pub(crate) struct RowCache {
    segments: [OnceLock<Segment>; SEGMENTS],
    bytes: AtomicUsize,
    budget: Budget,
}

/// The segment of a cell, and its position there.
fn position(cell: usize) -> (usize, usize) {
    let segment = (cell / FIRST_SEGMENT + 1).ilog2() as usize;
    (segment, cell + FIRST_SEGMENT - (FIRST_SEGMENT << segment))
}

impl RowCache {
    pub(crate) fn new(budget: &Budget) -> Self {
        Self {
            segments: Default::default(),
            bytes: AtomicUsize::new(0),
            budget: Arc::clone(budget),
        }
    }

    pub(crate) fn get(&self, cell: usize) -> Option<&CellRows> {
        let (segment, at) = position(cell);
        self.segments.get(segment)?.get()?[at].get()
    }

    pub(crate) fn has_room(&self) -> bool {
        self.budget.load(Relaxed) < LIMIT_BYTES
    }

    pub(crate) fn insert(&self, cell: usize, rows: CellRows) -> Option<&CellRows> {
        let (segment, at) = position(cell);
        let new_segment = || {
            (0..FIRST_SEGMENT << segment)
                .map(|_| OnceLock::new())
                .collect()
        };
        let slot = &self.segments.get(segment)?.get_or_init(new_segment)[at];
        Some(slot.get_or_init(|| {
            self.bytes.fetch_add(rows.bytes(), Relaxed);
            self.budget.fetch_add(rows.bytes(), Relaxed);
            rows
        }))
    }
}

impl Drop for RowCache {
    fn drop(&mut self) {
        self.budget.fetch_sub(*self.bytes.get_mut(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(count: usize) -> CellRows {
        CellRows {
            first_key: Box::default(),
            fingerprints: vec![0; count].into(),
            rows: Box::default(),
        }
    }

    #[test]
    fn each_cell_has_its_own_slot() {
        let cache = RowCache::new(&Budget::default());
        for cell in 0..1000 {
            assert!(cache.get(cell).is_none());
            cache.insert(cell, rows(cell));
        }
        assert!((0..1000).all(|cell| cache.get(cell).unwrap().fingerprints.len() == cell));
    }

    #[test]
    fn dropping_a_cache_returns_its_memory_to_the_store() {
        let budget = Budget::default();
        let (first, second) = (RowCache::new(&budget), RowCache::new(&budget));
        first.insert(0, rows(LIMIT_BYTES / 2));
        assert!(!second.has_room());
        drop(first);
        assert!(second.has_room());
    }

    #[test]
    fn neighboring_revisions_rarely_collide() {
        let key =
            |main: u64, sub: u64| [&main.to_be_bytes()[..], b"_", &sub.to_be_bytes()].concat();
        for keys in [|n| (n, 0), |n| (7, n)].map(|of: fn(u64) -> (u64, u64)| (0..256).map(of)) {
            let distinct: std::collections::BTreeSet<_> = keys
                .map(|(main, sub)| fingerprint(&key(main, sub)))
                .collect();
            assert!(distinct.len() >= 250, "{}", distinct.len());
        }
    }
}
