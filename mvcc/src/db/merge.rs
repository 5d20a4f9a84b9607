//! Iteration inside a transaction: its uncommitted writes merged over the committed pairs.

use std::cmp::Ordering;
use std::iter::FusedIterator;

use bytes::{Buf as _, Bytes};
use parking_lot::RwLock;
use varve_backend::Direction;

use super::bounds::Interval;
use super::iter::Iter;
use super::pending::{Pending, PendingIter};
use super::shared::PinnedView;
use super::stored_key::keyspace_of;
use super::write_set::detach;
use crate::error::Result;

/// A double-ended iterator that can peek at both ends.
#[derive(Debug)]
struct Peeking<I: Iterator> {
    inner: I,
    front: Option<I::Item>,
    back: Option<I::Item>,
}

impl<I: DoubleEndedIterator> Peeking<I> {
    fn new(inner: I) -> Self {
        Self {
            inner,
            front: None,
            back: None,
        }
    }

    /// The next item at one end. Taking it out of the slot advances the iterator.
    fn slot(&mut self, direction: Direction) -> &mut Option<I::Item> {
        let (near, far) = match direction {
            Direction::Forward => (&mut self.front, &mut self.back),
            Direction::Backward => (&mut self.back, &mut self.front),
        };
        if near.is_none() {
            let next = match direction {
                Direction::Forward => self.inner.next(),
                Direction::Backward => self.inner.next_back(),
            };
            *near = next.or_else(|| far.take());
        }
        near
    }
}

/// A lazy, double-ended iterator over `(key, value)` pairs that includes a transaction's own writes.
///
/// Writes after its creation do not affect it. It ends after the first error. See [`Transaction::range`](crate::Transaction::range).
#[derive(Debug)]
#[must_use = "iterators are lazy"]
pub struct TransactionIter<'a> {
    committed: Peeking<Iter>,
    writes: Peeking<PendingIter<'a>>,
    failed: bool,
    base: &'a PinnedView,
    pending: &'a RwLock<Pending>,
    /// The version of `pending` that this iterator reads.
    version: u64,
    keys_only: bool,
    interval: Interval,
    /// The last key that each end has returned or skipped.
    passed: [Option<Bytes>; 2],
    /// The bytes to remove from the front of each returned key.
    prefix_len: usize,
}

/// The next key at one end.
enum Step {
    Pair(Result<(Bytes, Bytes)>),
    Deleted(Bytes),
}

impl<'a> TransactionIter<'a> {
    pub(super) fn new(
        base: &'a PinnedView,
        pending: &'a RwLock<Pending>,
        interval: Interval,
    ) -> Self {
        Self {
            committed: Peeking::new(Iter::new(base.clone(), interval.clone())),
            writes: Peeking::new(PendingIter::new(pending, &interval)),
            failed: false,
            base,
            pending,
            version: pending.read_recursive().version(),
            keys_only: false,
            interval,
            passed: [None, None],
            prefix_len: 0,
        }
    }

    pub(super) fn without_prefix(self, prefix_len: usize) -> Self {
        Self { prefix_len, ..self }
    }

    /// See [`Iter::keys_only`].
    pub(super) fn keys_only(mut self) -> Self {
        self.committed.inner = self.committed.inner.keys_only();
        Self {
            keys_only: true,
            ..self
        }
    }

    /// The number of keys that the whole interval has now. It looks up the written keys, and reads no others.
    pub(super) fn count_all(&self) -> Result<usize> {
        let (mut puts, mut replaced) = (0, 0);
        for (key, write) in self.pending.read_recursive().writes().range(&self.interval) {
            if self.interval.is_plain && keyspace_of(key).is_some() {
                continue;
            }
            puts += usize::from(write.value().is_some());
            replaced += usize::from(self.base.contains_key(key)?);
        }
        Ok(Iter::new(self.base.clone(), self.interval.clone()).try_count()? + puts - replaced)
    }

    fn advance(&mut self, direction: Direction) -> Option<Result<(Bytes, Bytes)>> {
        let pending = self.pending.read_recursive();
        // The gaps describe the newest writes.
        let gaps = (pending.version() == self.version).then(|| &pending.writes().gaps);
        let end = usize::from(direction == Direction::Backward);
        // The first and the latest of the deleted keys that this call has passed.
        let mut skipped: Option<(Bytes, Bytes)> = None;
        let record = |skipped: Option<(Bytes, Bytes)>| {
            if let Some((gaps, (a, b))) = gaps.zip(skipped) {
                gaps.add(a.clone().min(b.clone()), a.max(b));
            }
        };
        let mut pair = loop {
            let key = match self.step(direction) {
                Some(Step::Deleted(key)) => key,
                Some(Step::Pair(pair)) => break Some(pair),
                None => break None,
            };
            // The transaction's other iterators skip a gap too, so it must not span a keyspace.
            record(skipped.take_if(|(_, latest)| self.interval.may_omit_between(latest, &key)));
            let far = gaps
                .and_then(|gaps| gaps.containing(&key))
                .map(|gap| <[_; 2]>::from(gap)[1 - end].clone());
            let far = far.unwrap_or_else(|| key.clone());
            self.passed[end] = Some(far.clone());
            if far != key {
                self.seek();
            }
            skipped = Some((skipped.map_or(key, |(first, _)| first), far));
        };
        record(skipped);
        if let Some(Ok((key, _))) = &mut pair {
            self.passed[end] = Some(key.clone());
            key.advance(self.prefix_len);
        }
        pair
    }

    /// Starts again between the keys that the two ends have passed.
    fn seek(&mut self) {
        let mut interval = self.interval.clone();
        for (key, direction) in self
            .passed
            .iter()
            .zip([Direction::Forward, Direction::Backward])
        {
            if let Some(key) = key {
                interval.skip_through(key, direction);
            }
        }
        let rest = Self::new(self.base, self.pending, interval).without_prefix(self.prefix_len);
        *self = if self.keys_only {
            rest.keys_only()
        } else {
            rest
        };
    }

    fn step(&mut self, direction: Direction) -> Option<Step> {
        if self.failed {
            return None;
        }
        let committed = self.committed.slot(direction);
        let written = self.writes.slot(direction);
        // `Less` means that the committed pair comes first.
        let order = match (&*committed, &*written) {
            (Some(Err(_)), _) => {
                self.failed = true;
                Ordering::Less
            }
            (_, None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some(Ok((old, _))), Some((new, _))) => match direction {
                Direction::Forward => old.cmp(new),
                Direction::Backward => old.cmp(new).reverse(),
            },
        };
        match order {
            Ordering::Less => return committed.take().map(Step::Pair),
            Ordering::Equal => *committed = None,
            Ordering::Greater => {}
        }
        let (key, write) = written.take()?;
        Some(match write.into_value() {
            Some(value) => Step::Pair(Ok((detach(key), value))),
            None => Step::Deleted(key),
        })
    }
}

impl Iterator for TransactionIter<'_> {
    type Item = Result<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        self.advance(Direction::Forward)
    }

    /// A new iterator uses the index's subtree counts.
    fn count(self) -> usize {
        let is_new = self.passed == [None, None]
            && !self.failed
            && self.pending.read_recursive().version() == self.version;
        let counted = is_new.then(|| self.count_all().ok()).flatten();
        counted.unwrap_or_else(|| self.fold(0, |count, _| count + 1))
    }

    fn last(mut self) -> Option<Self::Item> {
        self.next_back()
    }
}

impl DoubleEndedIterator for TransactionIter<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.advance(Direction::Backward)
    }
}

impl FusedIterator for TransactionIter<'_> {}
