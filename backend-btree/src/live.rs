//! The pages that the newest commit uses, as a bitmap that every allocation and release is checked against.
//!
//! The set starts as the complement of the freelist. The file's contents change it only through
//! [`LivePages::find_invalid_free`], so a corrupt file causes an error there and cannot trigger an assertion.
use crate::freelist::Run;

#[cfg(test)]
mod tests;

#[derive(Debug, Default)]
pub(crate) struct LivePages {
    words: Vec<u64>,
    count: u64,
}

/// The index and mask of each word that has a part of `run`.
fn masks(run: Run) -> impl Iterator<Item = (usize, u64)> {
    (run.start / 64..run.end().div_ceil(64)).map(move |word| {
        let below = run.start.saturating_sub(word * 64);
        let above = (word * 64 + 64).saturating_sub(run.end());
        let mask = (u64::MAX << below) & (u64::MAX >> above);
        (usize::try_from(word).unwrap_or(usize::MAX), mask)
    })
}

impl LivePages {
    /// All pages below `high_water` except the meta pages and `free`.
    pub(crate) fn new(high_water: u64, free: impl Iterator<Item = Run>) -> Self {
        let mut live = Self::default();
        live.insert(Run {
            start: 2,
            len: high_water - 2,
        });
        free.for_each(|run| live.remove(run));
        live
    }

    /// The pages in `words` after `changes`, each of which adds or removes a run. Pages past the words are ignored.
    pub(crate) fn restore(mut words: Vec<u64>, changes: &[(Run, bool)]) -> Self {
        let limit = words.len() as u64 * 64;
        for (run, is_live) in changes.iter().filter(|(run, _)| run.start < limit) {
            let len = run.len.min(limit - run.start);
            for (at, mask) in masks(Run { len, ..*run }) {
                words[at] = if *is_live {
                    words[at] | mask
                } else {
                    words[at] & !mask
                };
            }
        }
        let count = words.iter().map(|word| u64::from(word.count_ones())).sum();
        Self { words, count }
    }

    /// Bit `i` of word `w` is set if page `64 * w + i` is live.
    pub(crate) fn words(&self) -> &[u64] {
        &self.words
    }

    /// The maximal runs below `high_water` that are neither live nor meta pages.
    pub(crate) fn gaps(&self, high_water: u64) -> Vec<Run> {
        // The first page from `page` on whose bit is set in the words XORed with `flip`.
        let next = |mut page: u64, flip: u64| {
            while page < high_water {
                let word = self.word(usize::try_from(page / 64).unwrap_or(usize::MAX));
                match (word ^ flip) >> (page % 64) {
                    0 => page = (page / 64 + 1) * 64,
                    bits => return high_water.min(page + u64::from(bits.trailing_zeros())),
                }
            }
            high_water
        };
        let (mut gaps, mut start) = (Vec::new(), next(2, u64::MAX));
        while start < high_water {
            let len = next(start, 0) - start;
            gaps.push(Run { start, len });
            start = next(start + len, u64::MAX);
        }
        gaps
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// The page after the last live one.
    pub(crate) fn end(&self) -> u64 {
        let last = self.words.iter().rposition(|word| *word != 0);
        last.map_or(0, |at| {
            (at as u64 + 1) * 64 - u64::from(self.words[at].leading_zeros())
        })
    }

    pub(crate) fn contains(&self, page: u64) -> bool {
        self.overlaps(Run {
            start: page,
            len: 1,
        })
    }

    pub(crate) fn overlaps(&self, run: Run) -> bool {
        masks(run).any(|(at, mask)| self.word(at) & mask != 0)
    }

    fn covers(&self, run: Run) -> bool {
        masks(run).all(|(at, mask)| self.word(at) & mask == mask)
    }

    fn word(&self, at: usize) -> u64 {
        self.words.get(at).copied().unwrap_or(0)
    }

    /// Sorts `freed`, and returns a run that overlaps another one or is not live.
    pub(crate) fn find_invalid_free(&self, freed: &mut [Run]) -> Option<Run> {
        freed.sort_unstable_by_key(|run| run.start);
        let mut end = 0;
        freed
            .iter()
            .copied()
            .find(|run| run.start < std::mem::replace(&mut end, run.end()) || !self.covers(*run))
    }

    pub(crate) fn commit(&mut self, written: &[Run], freed: &[Run]) {
        for run in written {
            self.insert(*run);
        }
        for run in freed {
            self.remove(*run);
        }
    }

    fn insert(&mut self, run: Run) {
        assert!(!self.overlaps(run), "{run:?} has two owners");
        for (at, mask) in masks(run) {
            if at >= self.words.len() {
                self.words.resize(at + 1, 0);
            }
            self.words[at] |= mask;
        }
        self.count += run.len;
    }

    fn remove(&mut self, run: Run) {
        assert!(self.covers(run), "{run:?} is freed twice");
        for (at, mask) in masks(run) {
            self.words[at] &= !mask;
        }
        self.count -= run.len;
    }
}
