//! The size of an index without a budget, as a function of its contents. Its memory also depends on the order of the writes, so
//! equal stores would disagree about that.

use std::ops::ControlFlow;

use super::slot::Slot;
use super::{Bounds, Index, KeyParts, Loaded, Order};

/// The least that a row takes in a bbolt file besides its key. An index therefore never counts more than that file.
pub(super) const BYTES_PER_WRITE: u64 = 36;

/// The size of a key and its writes.
///
/// A compaction keeps a tombstone of its own revision until the next one. That does not count, or a full store could not free
/// its newest deletion, because it accepts no further revision.
pub(super) fn of_entry(key_len: usize, slot: &Slot) -> u64 {
    match slot.len() - usize::from(slot.entry(0).is_tombstone()) {
        0 => 0,
        writes => key_len as u64 + writes as u64 * BYTES_PER_WRITE,
    }
}

pub(super) fn len_of(key: KeyParts<'_>) -> usize {
    key.parts().into_iter().map(<[u8]>::len).sum()
}

impl Index {
    /// See [`Store::index_size_bytes`](crate::store::Store::index_size_bytes). It has no meaning for an index with a budget.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Computes the size of an index that was loaded.
    pub(super) fn compute_size(&mut self) -> Loaded<()> {
        self.size_bytes = 0;
        self.tree.walk(
            Bounds::ALL,
            Order::Forward,
            |_| true,
            |entry| {
                self.size_bytes += of_entry(len_of(entry.key), entry.value);
                ControlFlow::Continue(())
            },
        )
    }
}
