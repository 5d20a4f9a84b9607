//! Index lookups for lazy iterators: scans in either direction, and a key's writes by position.

use std::cmp::Ordering;
use std::ops::{ControlFlow, Range};

use varve_backend::Direction;

use super::IndexView;
use super::pager::Loaded;
use super::slot::Slot;
use super::tree::{Bounds, KeyParts, LazyLocator, Order, Subtree};
use crate::key_history::Entry;
use crate::revision::Revision;

/// The writes of one key. Later writes, compactions and evictions do not affect them.
#[derive(Debug)]
pub(crate) struct Writes {
    slot: Slot,
    /// The positions that [`entry`](Self::entry) accepts, oldest first.
    pub positions: Range<usize>,
    /// What the newest record weighs.
    pub weight: u32,
}

impl Writes {
    pub(crate) fn entry(&self, position: usize) -> Entry {
        self.slot.entry(position)
    }

    pub(crate) fn position_of(&self, revision: Revision) -> Option<usize> {
        let Range { mut start, mut end } = self.positions;
        while start < end {
            let middle = start.midpoint(end);
            match self.entry(middle).revision.cmp(&revision) {
                Ordering::Less => start = middle + 1,
                Ordering::Greater => end = middle,
                Ordering::Equal => return Some(middle),
            }
        }
        None
    }
}

impl IndexView {
    /// Passes the put of `key` that is visible at revision `at`, and its locator, to `read`.
    #[inline]
    pub(crate) fn locate<T>(
        &self,
        key: &[u8],
        at: i64,
        read: impl FnOnce(&Entry, LazyLocator<'_>) -> T,
    ) -> Loaded<Option<T>> {
        let read = |slot: &Slot, _, locator: LazyLocator<'_>| {
            slot.put_at(at).map(|put| read(&put, locator))
        };
        Ok(self.tree.get(key, read)?.flatten())
    }

    /// Calls `f` with each key in `bounds` that exists at revision `at`, until it breaks.
    ///
    /// `f` also receives the key's put, its locator and a size estimate: the size of its newest record.
    pub(crate) fn scan(
        &self,
        bounds: Bounds<'_>,
        at: i64,
        direction: Direction,
        mut f: impl FnMut(KeyParts<'_>, &Entry, LazyLocator<'_>, u32) -> ControlFlow<()>,
    ) -> Loaded<()> {
        let order = match direction {
            Direction::Forward => Order::Forward,
            Direction::Backward => Order::Backward,
        };
        let enter = |subtree: &Subtree| subtree.may_exist_at(at);
        self.tree
            .walk(bounds, order, enter, |entry| match entry.value.put_at(at) {
                Some(put) => f(entry.key, &put, entry.locator, entry.weight),
                None => ControlFlow::Continue(()),
            })
    }

    /// The writes of `key` up to revision `at` that survive a compaction at `compacted`.
    ///
    /// A view taken during a compaction can still list writes whose rows are already deleted, which is why those are
    /// excluded.
    pub(crate) fn writes(&self, key: &[u8], compacted: i64, at: i64) -> Loaded<Option<Writes>> {
        self.tree.get(key, |slot, weight, _| Writes {
            slot: slot.clone(),
            positions: slot.positions(compacted, at),
            weight,
        })
    }

    /// The number of all keys' [`writes`](Self::writes). This reads every node that is not in memory.
    pub(crate) fn count_writes(&self, compacted: i64, at: i64) -> Loaded<usize> {
        let mut count = 0;
        self.tree.walk(
            Bounds::ALL,
            Order::Forward,
            |_| true,
            |entry| {
                count += entry.value.positions(compacted, at).len();
                ControlFlow::Continue(())
            },
        )?;
        Ok(count)
    }
}
