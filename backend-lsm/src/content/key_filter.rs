//! An in-memory Bloom filter over the keys of a closed part. All bits of a key are in one word.
//!
//! Each lookup that misses adds one cell, and the filter is used once it has all of them. No lookup therefore waits for a
//! whole file, and a part without misses, such as one with revisions, needs no memory. Nor does a part whose filter would exceed
//! the store's memory limit.
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::row_cache::{Pin, RowBudget};
use super::rows::hash;

/// 13 bits per key, for about 1% false positives.
const KEYS_PER_WORD: usize = 5;
const BITS_SET: usize = 5;

#[derive(Debug, Default)]
pub(crate) struct KeyFilter {
    complete: OnceLock<Vec<u64>>,
    /// The words so far, and the next cell to add.
    partial: Mutex<(Vec<u64>, usize)>,
    memory: OnceLock<Pin>,
}

/// The word of a key, and its bits there.
fn position(key: &[u8], words: usize) -> (usize, u64) {
    let hash = hash(key);
    let word = ((hash >> 32) * words as u64) >> 32;
    let bits = (hash ^ hash >> 32).wrapping_mul(0xd6e8_feb8_6659_fd93) >> 32;
    let mask = (0..BITS_SET).fold(0, |mask, n| mask | 1 << (bits >> (6 * n) & 63));
    (usize::try_from(word).unwrap_or(0), mask)
}

impl KeyFilter {
    pub(crate) fn may_contain(&self, key: &[u8]) -> bool {
        self.complete.get().is_none_or(|words| {
            let (word, mask) = position(key, words.len());
            words[word] & mask == mask
        })
    }

    /// Adds the next cell of a part. `visit` passes on the keys of that cell, or returns `None` if it is unreadable.
    pub(crate) fn extend(
        &self,
        budget: &Arc<RowBudget>,
        keys: usize,
        cells: usize,
        visit: impl FnOnce(usize, &mut dyn FnMut(&[u8])) -> Option<()>,
    ) {
        let Some(mut partial) = self.partial.try_lock().filter(|partial| partial.1 < cells) else {
            return;
        };
        let (words, next) = &mut *partial;
        if words.is_empty() {
            let len = keys / KEYS_PER_WORD + 1;
            let Some(pin) = budget.pin(len * size_of::<u64>()) else {
                return;
            };
            self.memory.get_or_init(|| pin);
            words.resize(len, 0);
        }
        let visited = visit(*next, &mut |key| {
            let (word, mask) = position(key, words.len());
            words[word] |= mask;
        });
        *next += usize::from(visited.is_some());
        if *next == cells {
            self.complete.get_or_init(|| std::mem::take(words));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_that_exceeds_the_limit_is_not_built() {
        let (filter, budget) = (KeyFilter::default(), Arc::new(RowBudget::new()));
        budget.set_limit(10_000);
        filter.extend(&budget, 10_000, 1, |_, _| Some(()));
        assert!(filter.may_contain(b"key"));
    }

    #[test]
    fn a_filter_rejects_most_missing_keys_once_it_has_every_cell() {
        let (filter, key) = (KeyFilter::default(), |n| format!("user/{n}").into_bytes());
        let passed =
            |keys: std::ops::Range<usize>| keys.filter(|n| filter.may_contain(&key(*n))).count();
        let budget = Arc::new(RowBudget::new());
        for _ in 0..10 {
            filter.extend(&budget, 10_000, 10, |_, _| None);
            assert_eq!(passed(0..20_000), 20_000);
            filter.extend(&budget, 10_000, 10, |cell, add| {
                (0..1000).for_each(|n| add(&key(cell * 1000 + n)));
                Some(())
            });
        }
        assert_eq!(passed(0..10_000), 10_000);
        assert!(passed(10_000..20_000) < 200);
    }
}
