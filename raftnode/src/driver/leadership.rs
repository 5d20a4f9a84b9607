//! Confirmation of leadership through ReadIndex rounds.
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Driver;
use crate::event::Done;

impl Driver {
    /// This process did not run for at least an election timeout: others may have elected a leader
    /// meanwhile. What rests on leading without asking anybody waits until a quorum has confirmed it.
    pub(crate) fn was_paused(&mut self) {
        if self.is_sole_voter() {
            return;
        }
        self.published.is_confirmed.store(false, Ordering::SeqCst);
        let published = Arc::clone(&self.published);
        let confirm: Done<u64> = Box::new(move |answer| {
            if answer.is_ok() {
                published.is_confirmed.store(true, Ordering::SeqCst);
            }
        });
        if self.leads() {
            self.start_round(vec![confirm]);
        }
    }

    pub(super) fn start_round(&mut self, reads: Vec<Done<u64>>) {
        if reads.is_empty() {
            return;
        }
        if let Some(context) = self.reads.begin(reads, self.ticks) {
            self.raw.read_index(context);
        }
    }

    /// Lets about one round of `reads` per tick refresh `Published::has_recent_quorum`.
    pub(super) fn track_quorum(&self, reads: &mut Vec<Done<u64>>) {
        if reads.is_empty()
            || !self.leads()
            || self
                .published
                .quorum_age()
                .is_some_and(|age| age < self.limits.tick)
        {
            return;
        }
        let (published, began) = (Arc::clone(&self.published), self.now);
        // It comes first, so that the readers see its effect.
        reads.insert(
            0,
            Box::new(move |result| {
                if result.is_ok() {
                    published.quorum_confirmed(began);
                }
            }),
        );
    }
}
