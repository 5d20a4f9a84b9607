//! `--experimental-serializable-ordering`: a client never sees an older state than before.
//!
//! Members lag by different amounts, and a serializable read is answered by any of them. An answer older than the newest
//! one seen is thrown away, and the next member is asked.
use std::sync::atomic::{AtomicI64, Ordering as Order};

use varve_rpc::{Code, Status};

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

    /// Attempts at a read.
    pub(super) fn attempts(members: usize) -> usize {
        ROUNDS * members.max(1)
    }

    /// What a client is told when all members lag.
    pub(super) fn violated() -> Status {
        Status::new(
            Code::Unknown,
            "etcdclient: no cluster members have a revision higher than the previously received revision",
        )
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
    fn a_concurrent_read_does_not_make_a_response_stale() {
        let ordering = Ordering::default();
        let floor = ordering.floor();
        assert!(ordering.admits(5, floor));
        assert!(ordering.admits(4, floor));
        assert_eq!(ordering.floor(), 5);
    }
}
