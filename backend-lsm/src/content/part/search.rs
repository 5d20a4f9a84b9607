//! Chooses which cells to read when the index cannot tell them apart.
//!
//! The index has eight bytes of each cell's first key, which are the same for all rows of a large transaction. The rest
//! of such a key is a counter that starts at zero and has few gaps, so the search interpolates between the counters
//! and record numbers that it knows. Other keys, and counters that do not converge, are bisected.
use std::ops::Range;

use varve_backend::Result;

use crate::content::index::Finder;
use crate::format::cells::head;

/// The search bisects after this many probes.
const MAX_INTERPOLATIONS: u32 = 6;

/// A known record.
#[derive(Clone, Copy, Debug)]
struct Point {
    counter: i64,
    ordinal: i64,
}

/// Finds the last cell whose first key is not greater than `key`. The result never depends on the guesses.
#[derive(Debug)]
pub(super) struct CellSearch<'a> {
    cells: &'a Finder<'a>,
    key: &'a [u8],
    /// The result is one of these cells, or the one before them.
    unprobed: Range<usize>,
    /// The two latest points, the newer one last. `None` to bisect.
    line: Option<[Point; 2]>,
    probes: u32,
}

impl<'a> CellSearch<'a> {
    /// `first_key` is that of the part.
    pub(super) fn new(cells: &'a Finder<'a>, first_key: &[u8], key: &'a [u8]) -> Result<Self> {
        let candidates = cells.candidates(key)?;
        let mut search = Self {
            cells,
            key,
            unprobed: candidates.start + 1..candidates.end,
            line: None,
            probes: 0,
        };
        if search.unprobed.len() > 1 {
            let origin = match search.counter(first_key) {
                Some(counter) if candidates.start == 0 => search.point(0, counter),
                _ => search.point(search.unprobed.start, 0),
            };
            search.line = origin.map(|origin| {
                let (counter, ordinal) = (origin.counter + 1, origin.ordinal + 1);
                [Point { counter, ordinal }, origin]
            });
        }
        Ok(search)
    }

    /// The last bytes of `other` as a small number, if the bytes before them are those of the key.
    fn counter(&self, other: &[u8]) -> Option<i64> {
        let start = self.cells.head_end().max(self.key.len().saturating_sub(8));
        let width = self.key.len().checked_sub(start).filter(|n| *n > 0)?;
        let counter = u32::try_from(head(other, start) >> (8 * (8 - width))).ok()?;
        (other.get(..start)? == &self.key[..start]).then_some(counter.into())
    }

    fn point(&self, cell: usize, counter: i64) -> Option<Point> {
        let ordinal = self.cells.spot(cell).ok()??.ordinal.into();
        Some(Point { counter, ordinal })
    }

    fn interpolate(&self) -> Option<usize> {
        let [old, new] = self.line.filter(|_| self.probes < MAX_INTERPOLATIONS)?;
        let distance = (self.counter(self.key)? - new.counter)
            .checked_mul(new.ordinal - old.ordinal)?
            .checked_div(new.counter - old.counter)?;
        let ordinal = new.ordinal.saturating_add(distance).max(0);
        let ordinal = u32::try_from(ordinal).unwrap_or(u32::MAX);
        self.cells.holding(ordinal).ok()
    }

    /// The cell whose first key to [`report`](Self::report) next, or `None` once the result is known.
    pub(super) fn next_probe(&self) -> Option<usize> {
        let Range { start, end } = self.unprobed;
        (start < end).then(|| {
            let guess = self.interpolate().unwrap_or(start.midpoint(end));
            guess.clamp(start, end - 1)
        })
    }

    /// Narrows the search, and returns whether `cell` can hold the key. A cell without records has no first key.
    pub(super) fn report(&mut self, cell: usize, first_key: Option<&[u8]>) -> bool {
        self.probes += 1;
        let point = first_key.and_then(|key| self.point(cell, self.counter(key)?));
        self.line = self.line.zip(point).map(|([old, new], point)| {
            [
                if point.counter == new.counter {
                    old
                } else {
                    new
                },
                point,
            ]
        });
        let can_hold = first_key.is_none_or(|first| first <= self.key);
        if can_hold {
            self.unprobed.start = cell + 1;
        } else {
            self.unprobed.end = cell;
        }
        can_hold
    }

    /// The last cell that is known not to start after the key.
    pub(super) const fn best(&self) -> usize {
        self.unprobed.start - 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::content::index::Index;
    use crate::format::cells::Spot;

    const ROWS_PER_CELL: usize = 6;

    fn row(main: u64, sub: u64) -> Vec<u8> {
        [&main.to_be_bytes()[..], b"_", &sub.to_be_bytes()].concat()
    }

    /// Checks the result for each key, and returns the cells that 100 lookups read on average.
    fn reads_per_100(keys: &[Vec<u8>]) -> usize {
        let first_key = |cell: usize| &keys[cell * ROWS_PER_CELL][..];
        let mut index = Index::default();
        for at in (0..keys.len()).step_by(ROWS_PER_CELL) {
            let spot = Spot {
                offset: at as u64 * 10_000,
                len: 0,
                ordinal: u32::try_from(at).unwrap(),
            };
            // Without a common prefix, as in the logs of earlier releases.
            index.push(&[], &keys[at], &keys[at], spot);
        }
        let cells = index.finder();
        let mut reads = 0;
        for (at, key) in keys.iter().enumerate() {
            let mut search = CellSearch::new(&cells, &keys[0], key).unwrap();
            let mut probes = Vec::new();
            while let Some(cell) = search.next_probe() {
                probes.push(cell);
                search.report(cell, Some(first_key(cell)));
            }
            assert_eq!(search.best(), at / ROWS_PER_CELL);
            assert!(probes.len() <= 17, "{probes:?}");
            reads += 1 + probes
                .iter()
                .take_while(|cell| **cell != search.best())
                .count();
        }
        reads * 100 / keys.len()
    }

    #[test]
    fn interpolation_finds_the_rows_of_large_transactions() {
        let rows = |subs: Range<u64>| {
            (1..3).flat_map(move |main| subs.clone().map(move |sub| (main, sub)))
        };
        let dense: Vec<_> = rows(0..3000).map(|(main, sub)| row(main, sub)).collect();
        assert_eq!(reads_per_100(&dense), 100);
        assert_eq!(reads_per_100(&dense[1200..]), 100);
        assert!(reads_per_100(&dense[3..]) < 150);

        let is_kept = |key: &&Vec<u8>| {
            crc32fast::hash(&crc32fast::hash(key).wrapping_mul(0x9e37_79b9).to_le_bytes()) % 5 < 2
        };
        let thinned: Vec<_> = dense.iter().filter(is_kept).cloned().collect();
        assert!(reads_per_100(&thinned) < 350);
    }

    #[test]
    fn irregular_keys_are_found() {
        let cubes: Vec<_> = (0..1500).map(|n| row(1, n * n * n)).collect();
        reads_per_100(&cubes);
        let text = (0..3000).map(|n| format!("users/name/{n}").into_bytes());
        reads_per_100(&Vec::from_iter(
            text.collect::<std::collections::BTreeSet<_>>(),
        ));
    }
}
