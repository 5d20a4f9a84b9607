//! `--experimental-serializable-ordering`: a client never sees an older state than before.
//!
//! Members lag by different amounts, and a serializable read is answered by any of them. An answer older than the newest
//! one seen is thrown away, and the next member is asked. If all of them lag, the read becomes linearizable.
use std::sync::atomic::{AtomicI64, Ordering as Order};

/// Rounds over all members until none is taken to be new enough: etcd's number.
const ROUNDS: usize = 5;

/// The newest revision any client has seen.
#[derive(Debug, Default)]
pub(super) struct Ordering(AtomicI64);

impl Ordering {
    /// The oldest revision that a read starting now may return. Concurrent reads may finish in any order.
    pub(super) fn floor(&self) -> i64 {
        self.0.load(Order::Relaxed)
    }

    /// Records a response's revision, and returns whether a read with this floor may return it.
    pub(super) fn admits(&self, revision: i64, floor: i64) -> bool {
        self.0.fetch_max(revision, Order::Relaxed);
        revision >= floor
    }

    /// Serializable attempts at a read.
    pub(super) fn attempts(members: usize) -> usize {
        ROUNDS * members.max(1)
    }

    /// Records the revision of a linearizable read with this floor. A lower one means that the cluster was restored.
    pub(super) fn confirm(&self, revision: i64, floor: i64) {
        if !self.admits(revision, floor) {
            // If the floor has changed meanwhile, another read has a later view.
            let _changed = self
                .0
                .compare_exchange(floor, revision, Order::Relaxed, Order::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Ordering;

    #[test]
    fn revisions_never_go_back() {
        let ordering = Ordering::default();
        let admitted = [3, 5, 4, 5, 6].map(|revision| ordering.admits(revision, ordering.floor()));
        assert_eq!(admitted, [true, true, false, true, true]);
    }

    #[test]
    fn only_a_restore_lowers_the_floor() {
        let ordering = Ordering::default();
        ordering.confirm(9, 0);
        ordering.confirm(8, 0);
        assert_eq!(ordering.floor(), 9);
        ordering.confirm(3, 9);
        ordering.confirm(2, 9);
        assert_eq!(ordering.floor(), 3);
    }

    #[test]
    fn a_concurrent_read_does_not_make_a_response_stale() {
        let ordering = Ordering::default();
        let floor = ordering.floor();
        assert!(ordering.admits(5, floor));
        assert!(ordering.admits(4, floor));
        assert_eq!(ordering.floor(), 5);
    }
}
