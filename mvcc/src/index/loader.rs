//! An index from keys in their order, each with all its writes.

use crate::key_history::Entry;

use super::slot::Slot;
use super::{Index, supersedes};

/// Puts together what [`IndexView::visit_histories`](super::IndexView::visit_histories) showed.
#[derive(Debug)]
pub(crate) struct Loader {
    index: Index,
    /// The keys that have a queue entry, once each.
    keys: Vec<Box<[u8]>>,
    /// The entries of the index's queues, unsorted: a main revision and a position in `keys`.
    superseding: Vec<(i64, usize)>,
    tombstones: Vec<(i64, usize)>,
}

impl Loader {
    pub(crate) fn new() -> Self {
        Self {
            index: Index::new(),
            keys: Vec::new(),
            superseding: Vec::new(),
            tombstones: Vec::new(),
        }
    }

    /// Adds keys that ascend and are greater than all before. Each has at least one write, these ascend, and the newest
    /// has its weight.
    pub(crate) fn add(&mut self, keys: &[(&[u8], &[Entry], u32)]) {
        let only_keys: Vec<&[u8]> = keys.iter().map(|(key, ..)| *key).collect();
        self.index.tree.merge(&only_keys, &mut |number, _| {
            let (_, entries, weight) = keys[number];
            (Slot::with(None, entries.iter().copied()), weight)
        });
        for (key, entries, _) in keys {
            let mut was_live = None;
            let position = self.keys.len();
            if entries.len() > 1 || entries.iter().any(Entry::is_tombstone) {
                self.keys.push((*key).into());
            }
            for entry in *entries {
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
    }

    pub(crate) fn finish(mut self) -> Index {
        for (mut due, queue) in [
            (self.superseding, &mut self.index.superseding),
            (self.tombstones, &mut self.index.tombstones),
        ] {
            due.sort_unstable();
            for (main, key) in due {
                queue.push(main, &self.keys[key]);
            }
        }
        self.index
    }
}
