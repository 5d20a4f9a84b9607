//! Key ranges in which every key is overdue, or deleted by a transaction. Iterators skip them in one step, so that taking
//! the first key of a queue again and again stays linear.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

/// Disjoint ranges, as their last key by their first. Iterators add to them through a shared reference.
#[derive(Debug, Default)]
pub(super) struct Gaps(Mutex<BTreeMap<Bytes, Bytes>>);

fn containing(gaps: &BTreeMap<Bytes, Bytes>, key: &Bytes) -> Option<(Bytes, Bytes)> {
    let (first, last) = gaps.range::<Bytes, _>(..=key).next_back()?;
    (key <= last).then(|| (first.clone(), last.clone()))
}

impl Gaps {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Bytes, Bytes>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The first and last key of the gap that contains `key`.
    pub(super) fn containing(&self, key: &Bytes) -> Option<(Bytes, Bytes)> {
        containing(&self.lock(), key)
    }

    /// Records that no key from `first` to `last` exists. Returns the gap that now contains them.
    pub(super) fn add(&self, mut first: Bytes, mut last: Bytes) -> (Bytes, Bytes) {
        let mut gaps = self.lock();
        while let Some((start, end)) = gaps.range::<Bytes, _>(..=&last).next_back()
            && *end >= first
        {
            let (start, end) = (start.clone(), end.clone());
            gaps.remove(&start);
            (first, last) = (first.min(start), last.max(end));
        }
        gaps.insert(first.clone(), last.clone());
        (first, last)
    }

    /// Splits the gap around `key`, which exists again.
    pub(super) fn remove_key(
        &mut self,
        key: &Bytes,
        neighbors: impl FnOnce() -> [Option<Bytes>; 2],
    ) {
        let gaps = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        if let Some((first, last)) = containing(gaps, key) {
            gaps.remove(&first);
            let [before, after] = neighbors();
            gaps.extend(
                before
                    .filter(|before| *before >= first)
                    .map(|before| (first, before)),
            );
            gaps.extend(
                after
                    .filter(|after| *after <= last)
                    .map(|after| (after, last)),
            );
        }
    }
}
