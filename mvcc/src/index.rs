//! The key index: which revision of which key is visible when.
//!
//! A copy-on-write B+tree in memory, rebuilt from the `key` bucket on opening. [`Index`] is changed by
//! the write transaction, on the apply thread; [`IndexView`] is a snapshot for readers on any thread,
//! who wait for nobody: neither for writers nor for compaction.
//!
//! # Invariants
//!
//! 1. An entry of the tree weighs what the record of its newest write weighs in an answer
//!    ([`record::weight`](crate::record::weight)), and nothing if that write is a deletion. So how many keys a range has, and how
//!    long an answer with all of them gets, is known in the depth of the tree.
//! 2. Every revision that some later revision made useless waits in one of two queues, in the order
//!    in which compactions reach it: a compaction touches the keys that lose something and no others.
//!
//! `tests.rs` compares all of it with a plain list of writes.
//!
//! # Not here
//!
//! Rows and values (`range`, `write`), and the deletion of what dies (`compact`).

use std::ops::ControlFlow;
use std::sync::Arc;

use crate::key_history::{Entry, Found};
use crate::revision::{Revision, RowKey};

mod counts;
mod cursor;
mod due;
mod keys;
mod loader;
mod order;
mod search;
mod slot;
#[cfg(test)]
mod tests;
mod tree;

use counts::CountCache;
use due::DueQueue;
pub(crate) use loader::Loader;
pub(crate) use search::Version;
use slot::{Compacted, Slot};
use tree::Tree;
pub(crate) use tree::{Bounds, KeyParts, Order, Span, Subtree};

/// The index, as the writer has it.
#[derive(Debug)]
pub(crate) struct Index {
    tree: Tree<Slot>,
    counts: Arc<CountCache>,
    /// Main revisions that superseded an older revision of a key.
    superseding: DueQueue,
    /// Main revisions of tombstones.
    tombstones: DueQueue,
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

/// A key of the index with everything that it knows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct History<'t, 'e> {
    pub key: KeyParts<'t>,
    /// All writes, oldest first.
    pub entries: &'e [Entry],
    /// What the record of the newest weighs, 0 for a deletion.
    pub weight: u32,
}

/// The keys that a store was opened with.
pub(crate) struct Indexed {
    pub index: Index,
    /// The newest main revision of a write.
    pub newest: i64,
}

impl Index {
    pub(crate) fn new() -> Self {
        Self {
            tree: Tree::new(),
            counts: Arc::default(),
            superseding: DueQueue::default(),
            tombstones: DueQueue::default(),
        }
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
        key: &[u8],
        revision: Revision,
        unleased: bool,
        record: impl FnOnce(Found) -> u32,
    ) {
        self.write(key, |last| {
            let entry = match last {
                Some(last) => last.next_put(revision),
                None => Entry::put(revision, revision.main, 1),
            };
            let entry = entry.with_unleased(unleased);
            let found = entry.found().expect("it is a put");
            Some((entry, record(found)))
        });
    }

    /// Adds a deletion. False, and no change, when there is nothing to delete.
    pub(crate) fn tombstone(&mut self, key: &[u8], revision: Revision) -> bool {
        let written = self.write(key, |last| {
            let live = last.is_some_and(|last| !last.is_tombstone());
            live.then(|| (Entry::tombstone(revision), 0))
        });
        written.is_some()
    }

    /// Deletes the live keys in `bounds`, in ascending order. `revision` receives each key and assigns its revision.
    pub(crate) fn tombstone_range(
        &mut self,
        bounds: Bounds<'_>,
        mut revision: impl FnMut(&[u8]) -> Revision,
    ) {
        let mut whole = Vec::new();
        self.tree.retire(bounds, &mut |key, slot| {
            key.copy_to(&mut whole);
            let revision = revision(&whole);
            self.tombstones.push(revision.main, &whole);
            self.superseding.push(revision.main, &whole);
            slot.pushed(Entry::tombstone(revision))
        });
    }

    /// Adds writes read back from the `key` bucket, which are newer than all before, ascending.
    pub(crate) fn restore(&mut self, rows: &[Row<'_>]) {
        let keys: Vec<&[u8]> = rows.iter().map(|row| row.key).collect();
        let order = order::by_key(&keys);
        let key_of = |row: u32| keys[row as usize];
        let groups: Vec<&[u32]> = order.chunk_by(|a, b| key_of(*a) == key_of(*b)).collect();
        let each: Vec<&[u8]> = groups.iter().map(|group| key_of(group[0])).collect();
        let (mut superseding, mut tombstones) = (Vec::new(), Vec::new());
        self.tree.merge(&each, &mut |number, was| {
            let mut was_live = was.map(|(_, weight)| weight != 0);
            let group = groups[number];
            let weight = rows[group[group.len() - 1] as usize].weight;
            let entries = group.iter().map(|row| {
                let entry = rows[*row as usize].entry;
                let live = !entry.is_tombstone();
                if !live {
                    tombstones.push(*row);
                }
                if supersedes(was_live, live) {
                    superseding.push(*row);
                }
                was_live = Some(live);
                entry
            });
            let slot = Slot::with(was.map(|(slot, _)| slot), entries);
            (slot, weight)
        });
        for (rows_of, queue) in [
            (superseding, &mut self.superseding),
            (tombstones, &mut self.tombstones),
        ] {
            // The queues are in the order of revisions, the walk was in that of keys.
            let mut rows_of = rows_of;
            rows_of.sort_unstable();
            for row in rows_of {
                let Row { key, entry, .. } = rows[row as usize];
                queue.push(entry.revision.main, key);
            }
        }
    }

    /// Adds the write that `next` makes of the newest one so far, if it makes one, with its weight.
    fn write(
        &mut self,
        key: &[u8],
        next: impl FnOnce(Option<Entry>) -> Option<(Entry, u32)>,
    ) -> Option<Entry> {
        let (place, was) = self.tree.find(key);
        let was_live = was.map(|(_, weight)| weight != 0);
        let (entry, weight, slot) = match was {
            None => {
                let (entry, weight) = next(None)?;
                (entry, weight, Some(Slot::of(entry)))
            }
            Some((slot @ Slot::One(one), _)) => {
                let (entry, weight) = next(Some(one.entry()))?;
                (entry, weight, Some(slot.pushed(entry)))
            }
            Some((slot @ Slot::Many(history), weighed)) => {
                let mut versions = history.lock();
                let (entry, weight) = next(Some(versions.last()))?;
                versions.push(entry);
                drop(versions);
                match entry.found().filter(|_| weighed != 0) {
                    // The key stays live, so the nodes need no copy.
                    Some(found) => {
                        let main = entry.revision.main;
                        self.tree
                            .update(&place, main, found.version, (weighed, weight));
                        (entry, weight, None)
                    }
                    None => (entry, weight, Some(slot.clone())),
                }
            }
        };
        let live = !entry.is_tombstone();
        if let Some(slot) = slot {
            self.tree.insert_at(&place, key, slot, weight);
        }
        let main = entry.revision.main;
        if !live {
            self.tombstones.push(main, key);
        }
        if supersedes(was_live, live) {
            self.superseding.push(main, key);
        }
        Some(entry)
    }

    /// Forgets a part of what a compaction at `at` removes: touches at most `limit` queued keys and
    /// adds the rows that die to `dead`, in no order. True when nothing is left to do.
    ///
    /// Until then readers at `at` or later already find what they will find afterwards.
    pub(crate) fn compact_some(&mut self, at: i64, limit: usize, dead: &mut Vec<RowKey>) -> bool {
        let mut touched = Vec::new();
        while touched.len() < limit {
            let due = self.superseding.pop_if(|main| main <= at);
            // A tombstone at the compaction's own revision stays until the next one.
            let due = due.or_else(|| self.tombstones.pop_if(|main| main < at));
            let Some(key) = due else { break };
            touched.push(key);
        }
        let done = touched.len() < limit;
        if done {
            self.superseding.shrink();
            self.tombstones.shrink();
        }
        touched.sort_unstable();
        touched.dedup();
        for key in touched {
            self.compact_key(&key, at, dead);
        }
        done
    }

    fn compact_key(&mut self, key: &[u8], at: i64, dead: &mut Vec<RowKey>) {
        let (place, Some((slot, weight))) = self.tree.find(key) else {
            // An earlier compaction already left the key with nothing.
            return;
        };
        match slot.compacted(at, dead) {
            Compacted::Same => {}
            Compacted::Left(left) => self.tree.insert_at(&place, key, left, weight),
            Compacted::Gone => self.tree.remove_at(&place),
        }
    }

    /// The version of `key` visible at main revision `at`.
    pub(crate) fn get(&self, key: &[u8], at: i64) -> Option<Found> {
        self.tree.get(key)?.0.get(at)
    }

    /// Number of keys visible now in `bounds`.
    pub(crate) fn count_live(&self, bounds: Bounds<'_>) -> usize {
        self.tree.live(bounds, usize::MAX).count
    }

    /// Memory of the index in bytes: tree, histories and queues. Walks all of it.
    pub(crate) fn memory_bytes(&self) -> usize {
        let mut sum = self.tree.heap_bytes();
        let bounds = Bounds {
            start: b"",
            end: None,
        };
        self.tree.visit(bounds, &mut |_, slot, _| {
            sum += slot.heap_bytes();
            ControlFlow::Continue(())
        });
        sum + self.superseding.heap_bytes() + self.tombstones.heap_bytes()
    }
}

/// Whether a write makes the one before it (if there was one) useless to later readers. A put after a
/// tombstone does not: the tombstone has its own time to die.
fn supersedes(was_live: Option<bool>, live: bool) -> bool {
    was_live.is_some_and(|was_live| was_live || !live)
}

impl IndexView {
    /// The version of `key` visible at main revision `at`.
    pub(crate) fn get(&self, key: &[u8], at: i64) -> Option<Found> {
        self.tree.get(key)?.0.get(at)
    }

    /// The newest write of `key` whose main revision is at most `at`.
    pub(crate) fn write_at(&self, key: &[u8], at: i64) -> Option<Entry> {
        self.tree.get(key)?.0.write_at(at)
    }

    /// Number of keys, deleted ones included.
    pub(crate) fn keys(&self) -> usize {
        self.tree.counts().keys
    }

    /// Number of keys visible now.
    pub(crate) fn live_keys(&self) -> usize {
        self.tree.counts().live
    }

    /// Number of keys visible now in `bounds`: the depth of the tree, not the length of the range.
    pub(crate) fn count_live(&self, bounds: Bounds<'_>) -> usize {
        self.tree.live(bounds, usize::MAX).count
    }

    /// The number and total weight of the live keys in `bounds`. Weights can be newer than the view.
    pub(crate) fn size(&self, bounds: Bounds<'_>) -> (usize, u64) {
        let live = self.tree.live(bounds, usize::MAX);
        (live.count, live.weight)
    }

    /// What the first `limit` keys visible in `bounds` weigh at main revision `now`, that of the view: costs the depth of
    /// the tree, too. `None` if the writer has gone on since and changed what keys weigh.
    pub(crate) fn weight(&self, bounds: Bounds<'_>, limit: usize, now: i64) -> Option<u64> {
        let live = self.tree.live(bounds, limit);
        (self.tree.reweighed() <= now).then_some(live.weight)
    }

    /// Calls `f` with every key from `start` on, in order, until it breaks.
    pub(crate) fn visit_histories<'t>(
        &'t self,
        start: &[u8],
        f: &mut dyn FnMut(History<'t, '_>) -> ControlFlow<()>,
    ) {
        let mut entries = Vec::new();
        let bounds = Bounds { start, end: None };
        self.tree.visit(bounds, &mut |key, slot, weight| {
            entries.clear();
            slot.list(&mut entries);
            f(History {
                key,
                entries: &entries,
                weight,
            })
        });
    }

    /// Whether any key at all is visible at main revision `at`.
    pub(crate) fn any_at(&self, at: i64) -> bool {
        let mut any = false;
        let bounds = Bounds {
            start: b"",
            end: None,
        };
        self.search(
            bounds,
            at,
            Order::Forward,
            |_| true,
            |_| {
                any = true;
                ControlFlow::Break(())
            },
        );
        any
    }
}
