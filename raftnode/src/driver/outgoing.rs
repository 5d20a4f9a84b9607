//! Snapshot transfers to other members: how long the log is kept for them, and when a failed one is retried.
//!
//! A receiver continues after the snapshot that it gets. If the log were released up to a newer one meanwhile, it would
//! need yet another snapshot, and so on forever under load. etcd's `releaseDelayAfterSnapshot` has the same purpose.
//!
//! Raft starts another transfer as soon as it learns of a failure, so backing off means reporting the failure late.
use std::collections::BTreeMap;

/// A run of failures ends after this many times the longest pause without one.
const FORGET_FACTOR: u64 = 4;

#[derive(Debug, Default)]
struct Failures {
    count: u32,
    /// The end of the pause after the last one.
    retry_tick: u64,
    is_reported: bool,
}

#[derive(Debug)]
pub(super) struct OutgoingSnapshots {
    /// The transfers in progress, with the tick at which each began.
    began: BTreeMap<u64, u64>,
    failures: BTreeMap<u64, Failures>,
    /// The log is kept until this tick.
    hold_until: u64,
    /// Also the longest pause, because quorum may need the receiver.
    hold_ticks: u64,
}

impl OutgoingSnapshots {
    pub(super) fn new(hold_ticks: u64) -> Self {
        Self {
            began: BTreeMap::new(),
            failures: BTreeMap::new(),
            hold_until: 0,
            hold_ticks,
        }
    }

    pub(super) fn begin(&mut self, to: u64, tick: u64) {
        self.began.insert(to, tick);
        // Raft has moved on without the report, which must not end this transfer.
        if let Some(failures) = self.failures.get_mut(&to) {
            failures.is_reported = true;
        }
    }

    /// Returns whether a transfer was in progress.
    pub(super) fn delivered(&mut self, to: u64, tick: u64) -> bool {
        let is_known = self.began.remove(&to).is_some();
        if is_known {
            self.hold_until = tick + self.hold_ticks;
            self.failures.remove(&to);
        }
        is_known
    }

    /// The first failure is retried at once. The pause after the second is as long as that attempt, and then doubles.
    pub(super) fn failed(&mut self, to: u64, tick: u64) {
        let Some(began) = self.began.remove(&to) else {
            return;
        };
        let (took, failures) = ((tick - began).max(1), self.failures.entry(to).or_default());
        let pause = failures.count.checked_sub(1).map_or(0, |doublings| {
            let pause = took.saturating_mul(2_u64.saturating_pow(doublings));
            pause.min(self.hold_ticks)
        });
        *failures = Failures {
            count: failures.count.saturating_add(1),
            retry_tick: tick + pause,
            is_reported: false,
        };
    }

    /// The members whose failure Raft should now learn of.
    pub(super) fn due_failures(&mut self, tick: u64) -> Vec<u64> {
        let mut due = Vec::new();
        self.failures.retain(|id, failures| {
            if tick >= failures.retry_tick && !std::mem::replace(&mut failures.is_reported, true) {
                due.push(*id);
            }
            self.began.contains_key(id)
                || tick <= failures.retry_tick + FORGET_FACTOR * self.hold_ticks
        });
        due
    }

    /// Whether the log must be kept as it is.
    pub(super) fn hold(&self, tick: u64) -> bool {
        !self.began.is_empty() || tick < self.hold_until
    }
}

#[cfg(test)]
mod tests;
