//! The key index: which revision of which key is visible when.
//!
//! A copy-on-write B+tree whose nodes are in memory or in a file (`pager`). [`Index`] is changed by
//! the write transaction, on the apply thread; [`IndexView`] is a snapshot for readers on any thread,
//! who wait for nobody: neither for writers nor for compaction.
//!
//! # Invariants
//!
//! 1. An entry of the tree weighs what the record of its newest write weighs in an answer
//!    ([`record::weight`](crate::record::weight)), and nothing if that write is a deletion. So how many keys a range has, and how
//!    long an answer with all of them gets, is known in the depth of the tree.
//! 2. Each subtree knows the first compaction that removes anything from it, so a compaction visits only the leaves that
//!    lose something.
//! 3. The index is derived from the `key` bucket. An operation that meets an unreadable node fails, and never returns a
//!    partial result.
//!
//! `tests.rs` compares all of it with a plain list of writes.
//!
//! # Not here
//!
//! Rows and values (`range`, `write`), the deletion of what dies (`compact`), rebuilding (`rebuild`), and what makes the
//! file usable by the next open (`checkpoint`).

use std::ops::ControlFlow;
use std::sync::Arc;

use crate::key_history::{Entry, Found};
use crate::revision::{Revision, RowKey};

mod budget;
mod counts;
mod cursor;
mod keys;
mod order;
mod page;
mod pager;
mod search;
mod slot;
mod span;
#[cfg(test)]
mod tests;
mod tree;

use budget::Usage;
use counts::CountCache;
pub(crate) use cursor::Writes;
pub(crate) use order::by_key;
pub(crate) use page::{Extent, Page, bounded};
pub(crate) use pager::{Ledger, Loaded, Pager, Pin, SLOT_BYTES, SavedTree, Unreadable};
pub(crate) use search::Version;
use slot::Slot;
pub(crate) use span::Span;
use tree::Tree;
pub(crate) use tree::{Bounds, KeyParts, LocatorSet, Order, Subtree};

/// More than the memory that a write adds besides its key: an entry in a half-full leaf, or a new history.
const WRITE_BYTES: usize = 96;

/// The index, as the writer has it.
#[derive(Debug)]
pub(crate) struct Index {
    tree: Tree<Slot>,
    counts: Arc<CountCache>,
    usage: Usage,
}

/// The index as it was when the view was taken.
#[derive(Clone, Debug)]
pub(crate) struct IndexView {
    tree: Tree<Slot>,
    counts: Arc<CountCache>,
}

/// A write as the `key` bucket has it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row<'a> {
    pub key: &'a [u8],
    pub entry: Entry,
    /// What the record weighs, 0 for a deletion.
    pub weight: u32,
}

/// The put that a write has overwritten or deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Replaced {
    pub revision: Revision,
    /// The size of its record in a response.
    pub weight: u32,
}

impl Replaced {
    fn of(last: Entry, weight: u32) -> Option<Self> {
        let revision = last.found()?.revision;
        Some(Self { revision, weight })
    }
}

impl Index {
    /// An empty index that stays in memory.
    pub(crate) fn new() -> Self {
        Self::empty(&Pager::new(None, None))
    }

    pub(crate) fn empty(pager: &Arc<Pager>) -> Self {
        Self::with_root(pager, None)
    }

    /// The index that a checkpoint has saved. Without a budget, this loads all of it.
    pub(crate) fn open(pager: &Arc<Pager>, root: &Arc<Page>) -> Loaded<Self> {
        let index = Self::with_root(pager, Some(Arc::clone(root)));
        match pager.budget() {
            Some(_) => index.tree.load_root()?,
            None => index.tree.load_all()?,
        }
        Ok(index)
    }

    fn with_root(pager: &Arc<Pager>, root: Option<Arc<Page>>) -> Self {
        Self {
            usage: Usage::new(pager.budget(), root.is_some()),
            tree: Tree::new(pager.ledger().pin(pager), root),
            counts: Arc::default(),
        }
    }

    pub(crate) fn pager(&self) -> &Arc<Pager> {
        &self.tree.pin.pager
    }

    /// A snapshot. It copies no nodes.
    pub(crate) fn view(&self) -> IndexView {
        IndexView {
            tree: self.tree.clone(),
            counts: Arc::clone(&self.counts),
        }
    }

    /// Adds a put. `record` is told what it becomes, and says what its record weighs.
    pub(crate) fn put(
        &mut self,
        (key, value): (&[u8], &[u8]),
        revision: Revision,
        unleased: bool,
        record: impl FnOnce(Found) -> u32,
    ) -> Loaded<Option<Replaced>> {
        self.write(key, |last| {
            let entry = match last {
                Some(last) => last.next_put(revision),
                None => Entry::put(revision, revision.main, 1),
            };
            let entry = entry.with_unleased(unleased).with_value(value);
            let found = entry.found().expect("it is a put");
            Some((entry, record(found)))
        })
    }

    /// Adds a deletion. `None`, and no change, when there is nothing to delete.
    pub(crate) fn tombstone(&mut self, key: &[u8], revision: Revision) -> Loaded<Option<Replaced>> {
        self.write(key, |last| {
            let live = last.is_some_and(|last| !last.is_tombstone());
            live.then(|| (Entry::tombstone(revision), 0))
        })
    }

    /// Deletes the live keys in `bounds`, in ascending order. `revision` receives each key and assigns its revision.
    /// After an error, the keys that it received are deleted, and the others are not.
    pub(crate) fn tombstone_range(
        &mut self,
        bounds: Bounds<'_>,
        mut revision: impl FnMut(&[u8], Option<Replaced>) -> Revision,
    ) -> Loaded<()> {
        let mut whole = Vec::new();
        self.tree.retire(bounds, &mut |key, slot, weight| {
            key.copy_to(&mut whole);
            self.usage.grow(WRITE_BYTES);
            let replaced = slot
                .write_at(i64::MAX)
                .and_then(|last| Replaced::of(last, weight));
            slot.pushed(Entry::tombstone(revision(&whole, replaced)))
        })
    }

    /// Adds writes read back from the `key` bucket. The writes of each key ascend, and follow those that it has.
    /// After an error, drop the index.
    pub(crate) fn restore(&mut self, rows: &[Row<'_>]) -> Loaded<()> {
        let keys: Vec<&[u8]> = rows.iter().map(|row| row.key).collect();
        let order = by_key(&keys);
        let key_of = |row: u32| keys[row as usize];
        let groups: Vec<&[u32]> = order.chunk_by(|a, b| key_of(*a) == key_of(*b)).collect();
        let each: Vec<&[u8]> = groups.iter().map(|group| key_of(group[0])).collect();
        let key_bytes: usize = each.iter().map(|key| key.len()).sum();
        self.usage.grow(key_bytes + rows.len() * WRITE_BYTES);
        self.tree.merge(&each, &mut |number, was| {
            let group = groups[number];
            let weight = rows[group[group.len() - 1] as usize].weight;
            let entries = group.iter().map(|row| rows[*row as usize].entry);
            (Slot::with(was.map(|(slot, _)| slot), entries), weight)
        })
    }

    /// Adds the write that `next` makes of the newest one so far, with its weight. Returns the put that it replaces.
    /// An error comes before that call.
    fn write(
        &mut self,
        key: &[u8],
        next: impl FnOnce(Option<Entry>) -> Option<(Entry, u32)>,
    ) -> Loaded<Option<Replaced>> {
        let (place, was) = self.tree.find(key)?;
        let mut replaced = None;
        let (slot, weight) = match was {
            None => {
                let Some((entry, weight)) = next(None) else {
                    return Ok(None);
                };
                self.usage.grow(key.len());
                (Slot::of(entry), weight)
            }
            Some((slot @ Slot::One(one), weighed)) => {
                replaced = Replaced::of(one.entry(), weighed);
                let Some((entry, weight)) = next(Some(one.entry())) else {
                    return Ok(None);
                };
                (slot.pushed(entry), weight)
            }
            Some((Slot::Many(history, due), weighed)) => {
                let mut versions = history.lock();
                replaced = Replaced::of(versions.last(), weighed);
                let Some((entry, weight)) = next(Some(versions.last())) else {
                    return Ok(None);
                };
                versions.push(entry);
                // Only the two oldest writes decide when a key is due.
                let new_due = (versions.len() == 2).then(|| slot::due_of_history(&versions));
                drop(versions);
                // If the key stays live, the nodes need no copy.
                if let Some(found) = entry.found().filter(|_| weighed != 0 && new_due.is_none()) {
                    let main = entry.revision.main;
                    self.tree
                        .update(&place, main, found.version, (weighed, weight));
                    self.usage.grow(WRITE_BYTES / 2);
                    return Ok(replaced);
                }
                let slot = Slot::Many(Arc::clone(history), new_due.unwrap_or(*due));
                (slot, weight)
            }
        };
        self.usage.grow(WRITE_BYTES);
        self.tree.insert_at(&place, key, slot, weight);
        Ok(replaced)
    }

    /// Forgets a part of what a compaction at `at` removes: touches at most `limit` keys and adds the rows that die to
    /// `dead`, each key's at once. True when nothing is left to do.
    ///
    /// Until then readers at `at` or later already find what they will find afterwards.
    pub(crate) fn compact_some(
        &mut self,
        at: i64,
        limit: usize,
        dead: &mut Vec<RowKey>,
    ) -> Loaded<bool> {
        self.tree
            .prune(at, limit, &mut |slot| slot.compacted(at, dead))
    }

    /// The version of `key` visible at main revision `at`.
    pub(crate) fn get(&self, key: &[u8], at: i64) -> Loaded<Option<Found>> {
        Ok(self.tree.get(key, |slot, _, _| slot.get(at))?.flatten())
    }

    /// Number of keys visible now in `bounds`.
    pub(crate) fn count_live(&self, bounds: Bounds<'_>) -> Loaded<usize> {
        Ok(self.tree.live(bounds, usize::MAX)?.count)
    }

    /// Number of keys, deleted ones included.
    pub(crate) fn keys(&self) -> usize {
        self.tree.counts().keys
    }
}

/// For the infallible methods of a [`Store`](crate::Store), whose index has no budget. A `Db` must not call those.
pub(crate) fn resident<T>(read: Loaded<T>) -> T {
    read.expect("an index without a budget has all nodes in memory")
}

impl IndexView {
    pub(crate) fn pager(&self) -> &Arc<Pager> {
        &self.tree.pin.pager
    }

    /// Writes the changed nodes as of `revision`, that of the view, and returns their size. The ledger must have been
    /// locked before the writer's lock was released.
    pub(crate) fn flush(&self, revision: i64, ledger: &mut Ledger) -> std::io::Result<u64> {
        self.tree.flush(revision, ledger)
    }

    /// The version of `key` visible at main revision `at`.
    pub(crate) fn get(&self, key: &[u8], at: i64) -> Loaded<Option<Found>> {
        Ok(self.tree.get(key, |slot, _, _| slot.get(at))?.flatten())
    }

    /// The newest write of `key` whose main revision is at most `at`.
    pub(crate) fn write_at(&self, key: &[u8], at: i64) -> Loaded<Option<Entry>> {
        Ok(self
            .tree
            .get(key, |slot, _, _| slot.write_at(at))?
            .flatten())
    }

    /// Number of keys visible now.
    pub(crate) fn live_keys(&self) -> usize {
        self.tree.counts().live
    }

    /// Number of keys visible now in `bounds`: the depth of the tree, not the length of the range.
    pub(crate) fn count_live(&self, bounds: Bounds<'_>) -> Loaded<usize> {
        Ok(self.tree.live(bounds, usize::MAX)?.count)
    }

    /// The number and total weight of the live keys in `bounds`. Weights can be newer than the view.
    pub(crate) fn size(&self, bounds: Bounds<'_>) -> Loaded<(usize, u64)> {
        let live = self.tree.live(bounds, usize::MAX)?;
        Ok((live.count, live.weight))
    }

    /// What the first `limit` keys visible in `bounds` weigh at main revision `now`, that of the view: costs the depth of
    /// the tree, too. `None` if the writer has gone on since and changed what keys weigh.
    pub(crate) fn weight(&self, bounds: Bounds<'_>, limit: usize, now: i64) -> Loaded<Option<u64>> {
        let live = self.tree.live(bounds, limit)?;
        Ok((self.tree.reweighed() <= now).then_some(live.weight))
    }

    /// Whether any key at all is visible at main revision `at`.
    pub(crate) fn any_at(&self, at: i64) -> Loaded<bool> {
        let mut any = false;
        let found = |_: Version<'_>| {
            any = true;
            ControlFlow::Break(())
        };
        self.search(Bounds::ALL, at, Order::Forward, |_| true, found)?;
        Ok(any)
    }
}
