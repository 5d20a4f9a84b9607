//! The key index: which revision of which key is visible when.
//!
//! A copy-on-write B+tree whose nodes are in memory or in a file (`pager`). [`Index`] is changed by
//! the write transaction, on the apply thread; [`IndexView`] is a snapshot for readers on any thread,
//! who wait for nobody: neither for writers nor for compaction.
//!
//! An index with a budget can have a *side tree* in the same file, for old versions (`history`) and for the keys of each
//! lease (`leases`).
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
mod garbage;
mod history;
mod keys;
mod leases;
mod order;
mod page;
mod pager;
mod search;
mod size;
mod slot;
mod span;
#[cfg(test)]
mod tests;
mod tree;

use budget::Usage;
use counts::CountCache;
pub(crate) use garbage::Garbage;
pub(crate) use history::Writes;
pub(crate) use leases::Attachment;
pub(crate) use order::by_key;
pub(crate) use page::{Extent, Page, bounded};
pub(crate) use pager::{Ledger, Loaded, Pager, Pin, SLOT_BYTES, SavedTree, Unreadable};
pub(crate) use search::Version;
use slot::Slot;
pub(crate) use span::Span;
pub(crate) use tree::{Bounds, KeyParts, LocatorSet, Order, Subtree};
use tree::{Tree, Value as _};

/// More than the memory that a write adds besides its key: an entry in a half-full leaf, or a new history.
const WRITE_BYTES: usize = 96;

/// The index, as the writer has it.
#[derive(Debug)]
pub(crate) struct Index {
    tree: Tree<Slot>,
    side: Option<Tree<Slot>>,
    counts: Arc<CountCache>,
    usage: Usage,
    size_bytes: u64,
    pub garbage: Garbage,
    /// A dropped transaction has left writes after the newest revision, so the live counts are not that revision's.
    pub has_abandoned_writes: bool,
}

/// The index as it was when the view was taken.
#[derive(Clone, Debug)]
pub(crate) struct IndexView {
    tree: Tree<Slot>,
    side: Option<Tree<Slot>>,
    counts: Arc<CountCache>,
    pub has_abandoned_writes: bool,
}

/// A write as the `key` bucket has it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row<'a> {
    pub key: &'a [u8],
    pub entry: Entry,
    /// What the record weighs, 0 for a deletion.
    pub weight: u32,
    pub lease: i64,
}

/// The put that a write has overwritten or deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Replaced {
    pub revision: Revision,
    /// The size of its record in a response.
    pub weight: u32,
    /// See [`Found::unleased`].
    pub unleased: bool,
}

impl Replaced {
    fn of(last: Entry, weight: u32) -> Option<Self> {
        let Found {
            revision, unleased, ..
        } = last.found()?;
        Some(Self {
            revision,
            weight,
            unleased,
        })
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
    pub(crate) fn open(pager: &Arc<Pager>, saved: &SavedTree, garbage: Garbage) -> Loaded<Self> {
        let mut index = Self::with_root(pager, Some(Arc::clone(&saved.root)));
        index.garbage = garbage;
        if saved.side.is_some() {
            let side = Tree::new(Arc::clone(&index.tree.pin), saved.side.clone());
            pager.verified(pager.budget())?;
            index.side.insert(side).load_root()?;
        }
        match pager.budget() {
            Some(_) => index.tree.load_root()?,
            None => index.tree.load_all().and_then(|()| index.compute_size())?,
        }
        Ok(index)
    }

    fn with_root(pager: &Arc<Pager>, root: Option<Arc<Page>>) -> Self {
        Self {
            usage: Usage::new(pager.budget().is_some() && root.is_some()),
            size_bytes: 0,
            side: None,
            garbage: Garbage::default(),
            has_abandoned_writes: false,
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
            side: self.side.clone(),
            counts: Arc::clone(&self.counts),
            has_abandoned_writes: self.has_abandoned_writes,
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
            self.size_bytes += size::BYTES_PER_WRITE;
            let replaced = slot
                .write_at(i64::MAX)
                .and_then(|last| Replaced::of(last, weight));
            slot.pushed(Entry::tombstone(revision(&whole, replaced)))
        })
    }

    /// Adds writes read back from the `key` bucket. The writes of each key ascend, and follow those that it has.
    /// After an error, drop the index.
    pub(crate) fn restore(&mut self, rows: &[Row<'_>]) -> Loaded<()> {
        if self.is_paged() && self.pager().is_read_only() {
            // A merge would load a leaf for each row, and none could be evicted again. Single writes use the leaves' buffers.
            for row in rows {
                self.write(row.key, |_| Some((row.entry, row.weight)))?;
            }
            let last = rows.chunk_by(|a, b| a.key == b.key).filter_map(<[_]>::last);
            return last
                .filter(|row| row.lease != 0)
                .try_for_each(|row| self.attach(row.lease, row.key, row.entry.revision));
        }
        let keys: Vec<&[u8]> = rows.iter().map(|row| row.key).collect();
        let order = by_key(&keys);
        let key_of = |row: u32| keys[row as usize];
        let groups: Vec<&[u32]> = order.chunk_by(|a, b| key_of(*a) == key_of(*b)).collect();
        let each: Vec<&[u8]> = groups.iter().map(|group| key_of(group[0])).collect();
        let key_bytes: usize = each.iter().map(|key| key.len()).sum();
        self.usage.grow(key_bytes + rows.len() * WRITE_BYTES);
        let last_of = |group: &[u32]| &rows[group[group.len() - 1] as usize];
        let (has_budget, mut segments) = (self.pager().budget().is_some(), Vec::new());
        let (live_before, weight_before) = (self.tree.counts().live, self.tree.weight());
        self.tree.merge(&each, &mut |number, was| {
            let entries = groups[number].iter().map(|row| rows[*row as usize].entry);
            let size_of_entry = |slot: &Slot| size::of_entry(each[number].len(), slot);
            let before = was.map_or(0, |(slot, _)| size_of_entry(slot));
            let mut slot = Slot::with(was.map(|(slot, _)| slot), entries);
            self.size_bytes += size_of_entry(&slot) - before;
            if has_budget {
                slot = history::cut(each[number], slot, &mut segments);
            }
            (slot, last_of(groups[number]).weight)
        })?;
        if !has_budget {
            return Ok(());
        }
        let added: u64 = rows.iter().map(|row| u64::from(row.weight)).sum();
        let newest = rows.iter().map(|row| row.entry.revision.main).max();
        self.add_garbage(
            live_before + rows.len() - self.tree.counts().live,
            weight_before + added - self.tree.weight(),
            newest.unwrap_or(0),
        );
        for row in groups.into_iter().map(last_of).filter(|row| row.lease != 0) {
            self.attach(row.lease, row.key, row.entry.revision)?;
        }
        segments
            .into_iter()
            .try_for_each(|(key, segment)| self.put_side(&key, segment))
    }

    /// Records that main revision `main` has made rows obsolete.
    ///
    /// Each counts at least as an average row. Otherwise, small ones could pile up beside large values that compress well.
    pub(crate) fn add_garbage(&mut self, rows: usize, bytes: u64, main: i64) {
        let average = self.live_bytes() / self.tree.counts().live.max(1) as u64;
        self.garbage.add(
            bytes.max(average.saturating_mul(rows as u64)),
            main,
            self.live_bytes(),
        );
    }

    pub(crate) fn live_bytes(&self) -> u64 {
        self.tree.weight()
    }

    /// Inserts or replaces an entry of the side tree. It weighs 1 if it is live.
    fn put_side(&mut self, key: &[u8], slot: Slot) -> Loaded<()> {
        let side = self
            .side
            .get_or_insert_with(|| Tree::new(Arc::clone(&self.tree.pin), None));
        let (is_live, bytes) = (
            !slot.entry(slot.len() - 1).is_tombstone(),
            slot.heap_bytes(),
        );
        if !side.put(key, slot, is_live.into())?.is_buffered() {
            self.usage.grow(WRITE_BYTES + key.len() + bytes);
        }
        Ok(())
    }

    /// Adds the write that `next` makes of the newest one so far, with its weight. Returns the put that it replaces.
    /// An error comes before that call.
    fn write(
        &mut self,
        key: &[u8],
        next: impl FnOnce(Option<Entry>) -> Option<(Entry, u32)>,
    ) -> Loaded<Option<Replaced>> {
        let stored_revision = self.tree.stored_revision;
        let (has_budget, stored) = (self.pager().budget().is_some(), &mut None);
        let (place, was) = match self.tree.find(key) {
            Some(found) => found,
            None => {
                let (place, was) = stored.insert(self.tree.find_stored(key)?);
                (*place, was.as_ref().map(|(slot, weight)| (slot, *weight)))
            }
        };
        let (mut replaced, mut grown) = (None, WRITE_BYTES);
        let with_key =
            |is_first: bool| size::BYTES_PER_WRITE + u64::from(is_first) * key.len() as u64;
        let (slot, weight) = match was {
            None => {
                let Some((entry, weight)) = next(None) else {
                    return Ok(None);
                };
                grown += key.len();
                self.size_bytes += with_key(true);
                (Slot::of(entry), weight)
            }
            Some((slot @ Slot::One(one), weighed)) => {
                replaced = Replaced::of(one.entry(), weighed);
                let Some((entry, weight)) = next(Some(one.entry())) else {
                    return Ok(None);
                };
                self.size_bytes += with_key(replaced.is_none());
                (slot.pushed(entry), weight)
            }
            Some((slot @ Slot::Many(history, due), weighed)) => {
                let mut versions = history.lock();
                if has_budget && versions.len() >= history::SEGMENT_WRITES {
                    drop(versions);
                    let mut segments = Vec::new();
                    let newest = history::cut(key, slot.clone(), &mut segments);
                    for (key, segment) in segments {
                        self.put_side(&key, segment)?;
                    }
                    self.tree.insert_at(&place, key, newest, weighed);
                    return self.write(key, next);
                }
                replaced = Replaced::of(versions.last(), weighed);
                let Some((entry, weight)) = next(Some(versions.last())) else {
                    return Ok(None);
                };
                self.size_bytes += with_key(replaced.is_none() && versions.len() == 1);
                versions.push(entry);
                // Only the two oldest writes decide when a key is due.
                let new_due = (versions.len() == 2).then(|| slot::due_of_history(&versions));
                drop(versions);
                // If the key stays live, the nodes need no copy. That update shows only in their stamps, so a page of the same
                // revision would still pass for them.
                let main = entry.revision.main;
                let is_in_place = weighed != 0
                    && new_due.is_none()
                    && main > stored_revision
                    && !place.is_buffered();
                if let Some(found) = entry.found().filter(|_| is_in_place) {
                    self.tree
                        .update(&place, main, found.version, (weighed, weight));
                    self.usage.grow(WRITE_BYTES / 2);
                    return Ok(replaced);
                }
                let slot = Slot::Many(Arc::clone(history), new_due.unwrap_or(*due));
                (slot, weight)
            }
        };
        if !place.is_buffered() {
            self.usage.grow(grown);
        }
        self.tree.insert_at(&place, key, slot, weight);
        Ok(replaced)
    }

    /// Forgets a part of what a compaction at `at` removes: touches at most `limit` keys and adds the rows that die to
    /// `dead`, each key's from the oldest on. True when nothing is left to do.
    ///
    /// Until then readers at `at` or later already find what they will find afterwards.
    pub(crate) fn compact_some(
        &mut self,
        at: i64,
        limit: usize,
        dead: &mut Vec<RowKey>,
    ) -> Loaded<bool> {
        if !self.compact_side(at, limit, dead)? {
            return Ok(false);
        }
        self.tree.prune(at, limit, &mut |key, slot| {
            let size_of_entry = |slot: &Slot| size::of_entry(size::len_of(key), slot);
            let left = slot.compacted(at, dead);
            let freed = size_of_entry(slot) - left.as_ref().map_or(0, size_of_entry);
            self.size_bytes = self.size_bytes.saturating_sub(freed);
            left
        })
    }

    /// [`compact_some`](Self::compact_some) for the side tree. True if there was nothing to do.
    pub(crate) fn compact_side(
        &mut self,
        at: i64,
        limit: usize,
        dead: &mut Vec<RowKey>,
    ) -> Loaded<bool> {
        if let Some(side) = self.side.as_mut().filter(|side| side.is_due(at)) {
            side.prune(at, limit, &mut |key, slot| {
                // Otherwise, it is the tombstone of an attachment, which has no row.
                let is_segment =
                    key.parts().into_iter().flatten().next() == Some(&history::SEGMENT);
                is_segment.then(|| history::compact_segment(slot, at, dead))?
            })?;
            self.side.take_if(|side| side.counts().keys == 0);
            return Ok(false);
        }
        Ok(true)
    }

    /// Removes the remains of a compacted key that [`IndexView::stale_separators`] has found.
    pub(crate) fn renew_separator(&mut self, tree: usize, key: &[u8]) -> Loaded<()> {
        self.trees()
            .nth(tree)
            .map_or(Ok(()), |tree| tree.renew_separator(key))
    }

    /// The version of `key` visible at main revision `at`.
    pub(crate) fn get(&self, key: &[u8], at: i64) -> Loaded<Option<Found>> {
        Ok(write_at(&self.tree, self.side.as_ref(), key, at)?.and_then(|write| write.found()))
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

#[inline]
fn write_at(
    tree: &Tree<Slot>,
    side: Option<&Tree<Slot>>,
    key: &[u8],
    at: i64,
) -> Loaded<Option<Entry>> {
    let found = tree.get(key, |slot, _, _| {
        history::write_at(side, KeyParts::whole(key), slot, at)
    });
    found?.unwrap_or(Ok(None))
}

/// For the infallible methods of a [`Store`](crate::store::Store), whose index has no budget. A `Db` must not call those.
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
        let trees: Vec<_> = [&self.tree].into_iter().chain(&self.side).collect();
        tree::flush(&trees, revision, ledger)
    }

    /// The version of `key` visible at main revision `at`.
    pub(crate) fn get(&self, key: &[u8], at: i64) -> Loaded<Option<Found>> {
        Ok(self.write_at(key, at)?.and_then(|write| write.found()))
    }

    /// Reads all nodes, and visits the places where they have the remains of a compacted key: a tree's number and a key.
    pub(crate) fn stale_separators(
        &self,
        mut visit: impl FnMut(usize, &[u8]) -> Loaded<()>,
    ) -> Loaded<()> {
        let mut trees = [&self.tree].into_iter().chain(&self.side).enumerate();
        trees.try_for_each(|(number, tree)| tree.stale_separators(&mut |key| visit(number, key)))
    }

    /// The newest write of `key` whose main revision is at most `at`.
    pub(crate) fn write_at(&self, key: &[u8], at: i64) -> Loaded<Option<Entry>> {
        write_at(&self.tree, self.side.as_ref(), key, at)
    }

    /// The put that is visible at main revision `at`, for an entry of the main tree.
    #[inline]
    fn put_at(&self, key: KeyParts<'_>, slot: &Slot, at: i64) -> Loaded<Option<Entry>> {
        Ok(history::write_at(self.side.as_ref(), key, slot, at)?
            .filter(|write| !write.is_tombstone()))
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

    /// Whether main revision `at` deleted and recreated every key that is visible at it. Revision `at - 1` must be readable.
    pub(crate) fn all_recreated_at(&self, at: i64) -> Loaded<bool> {
        let (mut created, mut has_older) = (Vec::<Vec<u8>>::new(), false);
        let found = |version: Version<'_>| {
            has_older = version.found.created < at;
            if has_older {
                return ControlFlow::Break(());
            }
            created.push(version.key.parts().concat());
            ControlFlow::Continue(())
        };
        self.search(Bounds::ALL, at, Order::Forward, |_| true, found)?;
        for key in created {
            if self.get(&key, at - 1)?.is_none() {
                return Ok(false);
            }
        }
        Ok(!has_older)
    }
}
