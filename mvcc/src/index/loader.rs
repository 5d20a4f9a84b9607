//! An index from keys in their order, each with all its writes.

use crate::key_history::Entry;

use super::slot::Slot;
use super::tree::Builder;
use super::{Index, supersedes};

/// Puts together what [`IndexView::visit_histories`](super::IndexView::visit_histories) showed.
#[derive(Debug)]
pub(crate) struct Loader {
    tree: Builder<Slot>,
    /// The keys that have a queue entry, once each.
    keys: Vec<Box<[u8]>>,
    /// The entries of the index's queues, unsorted: a main revision and a position in `keys`.
    superseding: Vec<(i64, usize)>,
    tombstones: Vec<(i64, usize)>,
}

impl Loader {
    pub(crate) fn new() -> Self {
        Self {
            tree: Builder::new(),
            keys: Vec::new(),
            superseding: Vec::new(),
            tombstones: Vec::new(),
        }
    }

    /// Adds a key that is greater than all earlier ones, with its ascending writes and the weight of the newest.
    #[inline]
    pub(crate) fn push(&mut self, key: &[u8], entries: &[Entry], weight: u32) {
        if let [put] = entries
            && !put.is_tombstone()
        {
            return self.tree.push(key, Slot::of(*put), weight);
        }
        self.tree
            .push(key, Slot::with(None, entries.iter().copied()), weight);
        let (mut was_live, position) = (None, self.keys.len());
        self.keys.push(key.into());
        for entry in entries {
            let live = !entry.is_tombstone();
            if !live {
                self.tombstones.push((entry.revision.main, position));
            }
            if supersedes(was_live, live) {
                self.superseding.push((entry.revision.main, position));
            }
            was_live = Some(live);
        }
    }

    /// Adds the keys of `next`. `None` if it has none, or if they do not follow the keys so far.
    pub(crate) fn append(&mut self, next: Self) -> Option<()> {
        let moved = |(main, position)| (main, self.keys.len() + position);
        self.superseding
            .extend(next.superseding.into_iter().map(moved));
        self.tombstones
            .extend(next.tombstones.into_iter().map(moved));
        self.keys.extend(next.keys);
        self.tree.append(next.tree)
    }

    pub(crate) fn finish(self) -> Index {
        let mut index = Index {
            tree: self.tree.finish(),
            ..Index::new()
        };
        for (mut due, queue) in [
            (self.superseding, &mut index.superseding),
            (self.tombstones, &mut index.tombstones),
        ] {
            due.sort_unstable();
            for (main, key) in due {
                queue.push(main, &self.keys[key]);
            }
        }
        index
    }
}
