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
    /// Whether an answer of this revision may be shown.
    pub(super) fn admits(&self, revision: i64) -> bool {
        self.0.fetch_max(revision, Order::Relaxed) <= revision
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
        let admitted = [3, 5, 4, 5, 6].map(|revision| ordering.admits(revision));
        assert_eq!(admitted, [true, true, false, true, true]);
    }
}
