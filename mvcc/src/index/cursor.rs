//! Index lookups for lazy iterators: scans in either direction, and a key's writes by position.

use std::ops::{ControlFlow, Range};

use varve_backend::Direction;

use super::IndexView;
use super::slot::Slot;
use super::tree::{Bounds, KeyParts, LazyLocator, Order, Subtree};
use crate::key_history::Entry;
use crate::revision::Revision;

impl IndexView {
    /// The row of `key` at revision `at`, and its locator.
    pub(crate) fn locate(&self, key: &[u8], at: i64) -> Option<(Revision, LazyLocator<'_>)> {
        let (slot, locator) = self.tree.get_located(key)?;
        Some((slot.get(at)?.revision, locator))
    }

    /// Calls `f` with each key in `bounds` that exists at revision `at`, until it breaks.
    ///
    /// `f` also receives the key's row, its locator and a size estimate: the size of its newest record.
    pub(crate) fn scan<'t>(
        &'t self,
        bounds: Bounds<'_>,
        at: i64,
        direction: Direction,
        mut f: impl FnMut(KeyParts<'t>, Revision, LazyLocator<'t>, u32) -> ControlFlow<()>,
    ) {
        let order = match direction {
            Direction::Forward => Order::Forward,
            Direction::Backward => Order::Backward,
        };
        let enter = |subtree: &Subtree| subtree.may_exist_at(at);
        self.tree
            .walk(bounds, order, enter, |entry| match entry.value.get(at) {
                Some(found) => f(entry.key, found.revision, entry.locator, entry.weight),
                None => ControlFlow::Continue(()),
            });
    }

    /// Positions of the writes of `key` up to revision `at` that survive a compaction at `compacted`.
    ///
    /// A view's histories are append-only, so positions are stable. A view taken during a compaction can
    /// still list writes whose rows are already deleted, which is why those are excluded.
    pub(crate) fn write_positions(&self, key: &[u8], compacted: i64, at: i64) -> Range<usize> {
        match self.tree.get(key) {
            None => 0..0,
            Some((Slot::One(one), _)) => {
                usize::from(one.entry().dies_as_newest(compacted))..usize::from(one.main() <= at)
            }
            Some((Slot::Many(history), _)) => {
                let history = history.lock();
                history.dying_at(compacted)..history.up_to(at)
            }
        }
    }

    /// The write of `key` at one of its [`write_positions`](Self::write_positions).
    pub(crate) fn write_at_position(&self, key: &[u8], position: usize) -> Option<Entry> {
        Some(match self.tree.get(key)?.0 {
            Slot::One(one) => one.entry(),
            Slot::Many(history) => history.lock().entry(position),
        })
    }
}
