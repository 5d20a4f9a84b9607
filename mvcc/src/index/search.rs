//! Range queries that use the tree's stamps to visit only the subtrees that can match.

use std::ops::ControlFlow;

use super::IndexView;
use super::slot::Slot;
use super::tree::{Bounds, KeyParts, Order, Subtree, Visited};
use crate::key_history::Found;
use crate::revision::RowKey;

/// A key and its version at the revision of a search.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Version<'t> {
    pub key: KeyParts<'t>,
    pub found: Found,
    /// Ascends with the key. Comparable with [`Subtree::position`] in the same view.
    pub position: usize,
}

impl Subtree {
    /// Whether any of its keys may exist at revision `at`.
    pub(super) fn may_exist_at(&self, at: i64) -> bool {
        self.span.oldest <= at && (self.live > 0 || self.span.flipped > at)
    }
}

impl IndexView {
    /// Calls `each` with the keys in `bounds` that exist at revision `at` until it breaks, except in subtrees that
    /// `enter` rejects.
    pub(crate) fn search<'t>(
        &'t self,
        bounds: Bounds<'_>,
        at: i64,
        order: Order<'_>,
        mut enter: impl FnMut(&Subtree) -> bool,
        mut each: impl FnMut(Version<'t>) -> ControlFlow<()>,
    ) {
        let enter = |subtree: &Subtree| subtree.may_exist_at(at) && enter(subtree);
        let each = |entry: Visited<'t, Slot>| match entry.value.get(at) {
            Some(found) => each(Version {
                key: entry.key,
                found,
                position: entry.position,
            }),
            None => ControlFlow::Continue(()),
        };
        self.tree.walk(bounds, order, enter, each);
    }

    /// The rows of the keys in `bounds` with a main revision in `first..=last`, ascending.
    ///
    /// `None` if finding them takes more than `budget` keys and rows.
    pub(crate) fn changes(
        &self,
        bounds: Bounds<'_>,
        first: i64,
        last: i64,
        budget: usize,
    ) -> Option<Vec<RowKey>> {
        let (mut rows, mut left) = (Vec::new(), Some(budget));
        let enter =
            |subtree: &Subtree| subtree.span.written >= first && subtree.span.oldest <= last;
        self.tree.walk(bounds, Order::Forward, enter, |entry| {
            let before = rows.len();
            entry.value.rows(first, last, left.unwrap_or(0), &mut rows);
            left = left.and_then(|left| left.checked_sub(1 + rows.len() - before));
            left.map_or(ControlFlow::Break(()), |_| ControlFlow::Continue(()))
        });
        left?;
        rows.sort_unstable();
        Some(rows)
    }

    /// The first `limit` rows of `key` with a main revision in `first..=last`.
    pub(crate) fn next_changes(
        &self,
        key: &[u8],
        first: i64,
        last: i64,
        limit: usize,
    ) -> Vec<RowKey> {
        let mut rows = Vec::new();
        if let Some((slot, _)) = self.tree.get(key) {
            slot.rows(first, last, limit, &mut rows);
        }
        rows
    }
}
