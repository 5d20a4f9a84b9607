//! Checks that a leader backs off from a member that cannot store its snapshots.
use std::collections::{BTreeMap, BTreeSet};

use super::World;
use crate::check::{Checked, Property, Violation};
use crate::cluster::TICK;

/// The checked pauses stay below the leader's longest one.
const MAX_DOUBLINGS: u32 = 6;

#[derive(Debug, Default)]
pub(super) struct Backoff {
    /// The slots that reject every snapshot until the faults end.
    pub(super) rejecting: BTreeSet<u64>,
    /// The time of the first rejection and their number, by sender, term and receiving member.
    rejections: BTreeMap<(u64, u64, u64), (u64, u32)>,
}

impl World<'_> {
    pub(super) fn rejects_snapshots(&self, id: u64) -> bool {
        self.healing.is_none() && self.backoff.rejecting.contains(&id)
    }

    /// The first failure is retried at once. The pause after the second is at least a tick, and then doubles.
    pub(super) fn check_backoff(&mut self, from: u64, term: u64, to: u64) -> Checked {
        let (now, key) = (self.now(), (from, term, to));
        let (first, count) = self.backoff.rejections.entry(key).or_insert((now, 0));
        *count += 1;
        self.stats.snapshots_rejected += 1;
        // This is half of the sum of the pauses, because a tick may follow a failure at once.
        let least = count
            .checked_sub(4)
            .map_or(0, |doublings| TICK << doublings.min(MAX_DOUBLINGS));
        let elapsed = now - *first;
        if elapsed < least {
            let what = format!(
                "{from} does not back off: member {to:x} has rejected {count} snapshots in {elapsed} ms"
            );
            return Err(Violation::new(Property::Recovery, what));
        }
        Ok(())
    }
}
