//! Iteration inside a transaction: its uncommitted writes merged over the committed pairs.

use std::cmp::Ordering;
use std::iter::FusedIterator;

use bytes::Bytes;
use varve_backend::Direction;

use super::iter::Iter;
use super::write_set::WriteRange;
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
/// It ends after the first error. See [`Transaction::range`](crate::Transaction::range).
#[derive(Debug)]
#[must_use = "iterators are lazy"]
pub struct TransactionIter<'a> {
    committed: Peeking<Iter>,
    writes: Peeking<WriteRange<'a>>,
    failed: bool,
}

impl<'a> TransactionIter<'a> {
    pub(super) fn new(committed: Iter, writes: WriteRange<'a>) -> Self {
        Self {
            committed: Peeking::new(committed),
            writes: Peeking::new(writes),
            failed: false,
        }
    }

    fn advance(&mut self, direction: Direction) -> Option<Result<(Bytes, Bytes)>> {
        while !self.failed {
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
                Ordering::Less => return committed.take(),
                Ordering::Equal => *committed = None,
                Ordering::Greater => {}
            }
            let (key, write) = written.take()?;
            if let Some(value) = write.value() {
                return Some(Ok((key.clone(), value.clone())));
            }
        }
        None
    }
}

impl Iterator for TransactionIter<'_> {
    type Item = Result<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        self.advance(Direction::Forward)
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
