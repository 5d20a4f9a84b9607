//! The times at which leases may be due, soonest first.
//!
//! A lease has at most one entry, and stores its time so that the entry can be moved or removed. A stored time without
//! an entry is harmless.

use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(super) struct Deadlines(BTreeSet<(u64, i64)>);

impl Deadlines {
    /// Moves the lease's entry from `stored_ms` to `at_ms`, or adds one.
    pub(super) fn schedule(&mut self, id: i64, stored_ms: &mut u64, at_ms: u64) {
        self.remove(id, std::mem::replace(stored_ms, at_ms));
        self.0.insert((at_ms, id));
    }

    pub(super) fn remove(&mut self, id: i64, stored_ms: u64) {
        self.0.remove(&(stored_ms, id));
    }

    /// Removes the soonest entry if it is due, and returns its lease.
    pub(super) fn pop_due(&mut self, now_ms: u64) -> Option<i64> {
        self.next_due().filter(|at_ms| *at_ms <= now_ms)?;
        self.0.pop_first().map(|(_, id)| id)
    }

    pub(super) fn next_due(&self) -> Option<u64> {
        self.0.first().map(|(at_ms, _)| *at_ms)
    }
}
