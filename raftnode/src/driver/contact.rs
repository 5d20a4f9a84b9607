//! Tracks contact with the leader, and the lag of a serving learner.
//!
//! Heartbeats do not prove that a learner is current: its acknowledgements may be lost, or it may apply too slowly. It
//! therefore runs a linearizable read at intervals. A completed read proves that it has everything committed before the
//! read began.
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Driver;
use crate::status::nanos;

/// Bounds the memory of reads that cannot complete.
const MAX_PENDING_PROBES: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct Contact {
    /// When this member last led or heard from a leader.
    pub(super) tick: u64,
    next_probe: u64,
}

impl Driver {
    pub(super) fn heard_from_leader(&mut self) {
        self.contact.tick = self.ticks;
        (self.published.contact_at).store(nanos(self.now), Ordering::Relaxed);
    }

    /// Called on each tick.
    pub(super) fn watch_contact(&mut self) {
        if self.leads() {
            self.heard_from_leader();
        } else if self.published.is_serving_learner()
            && self.ticks > self.contact.tick + self.limits.election_ticks
        {
            // A voter forgets its leader when it campaigns, which a learner never does.
            self.raw.forget_leader();
        } else if self.ticks >= self.contact.next_probe {
            self.probe_lag();
        }
    }

    pub(super) fn probe_lag(&mut self) {
        if !self.published.is_serving_learner()
            || !self.has_leader()
            || Arc::strong_count(&self.published.current_at) > MAX_PENDING_PROBES
        {
            return;
        }
        self.contact.next_probe = self.ticks + self.limits.election_ticks / 2;
        let (published, began) = (Arc::clone(&self.published), nanos(self.now));
        let current_at = Arc::clone(&published.current_at);
        let applied = Box::new(move || {
            current_at.fetch_max(began, Ordering::SeqCst);
        });
        self.start_round(vec![Box::new(move |result| {
            if let Ok(index) = result {
                published.applied.when(index, applied);
            }
        })]);
    }
}
