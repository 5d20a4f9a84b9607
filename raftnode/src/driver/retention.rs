//! Keeps the WAL for followers that would otherwise need one snapshot after another under load.
//!
//! `catch_up_entries` is a fraction of a second at a high write rate, and a member that has received a large snapshot
//! can need more than the fixed hold of `outgoing`. Two rules extend them. Both cost disk space only, within the
//! limit of `release_excess`:
//! - The receiver of a snapshot keeps the entries it lacks for as long as its lag shrinks from one period to the next.
//! - While the log grows fast, a follower that is being replicated to may lag by up to a third of a period.
use std::collections::BTreeMap;

use crate::progress::{ClusterProgress, MemberProgress};

#[cfg(test)]
mod tests;

/// Neither rule applies to this many entries or fewer. `catch_up_entries` alone decides there.
const FEW_ENTRIES: u64 = 5000;

/// How often the last index is sampled in a period.
const SAMPLES_PER_PERIOD: u64 = 6;

#[derive(Debug)]
struct Receiver {
    /// Its lag at the last review.
    lag: u64,
    review_tick: u64,
}

#[derive(Debug)]
pub(super) struct Retention {
    period_ticks: u64,
    receivers: BTreeMap<u64, Receiver>,
    /// The last index at the two latest samples, the older one first.
    samples: Option<(u64, u64)>,
}

impl Retention {
    pub(super) fn new(period_ticks: u64) -> Self {
        Self {
            period_ticks,
            receivers: BTreeMap::new(),
            samples: None,
        }
    }

    pub(super) fn snapshot_delivered(&mut self, to: u64, tick: u64) {
        let receiver = Receiver {
            lag: u64::MAX,
            review_tick: tick + self.period_ticks,
        };
        self.receivers.insert(to, receiver);
    }

    /// Call this on every tick. `progress` is called only when a review is due.
    pub(super) fn tick(
        &mut self,
        tick: u64,
        last_index: u64,
        progress: impl Fn() -> ClusterProgress,
    ) {
        let (_, newer) = *self.samples.get_or_insert((last_index, last_index));
        if tick.is_multiple_of(self.period_ticks.div_ceil(SAMPLES_PER_PERIOD)) {
            self.samples = Some((newer, last_index));
        }
        self.receivers.retain(|id, receiver| {
            if tick < receiver.review_tick {
                return true;
            }
            let matched = progress().member(*id).map(|member| member.matched);
            let lag = matched.map_or(0, |matched| last_index.saturating_sub(matched));
            receiver.review_tick = tick + self.period_ticks;
            let before = std::mem::replace(&mut receiver.lag, lag);
            FEW_ENTRIES < lag && lag < before
        });
    }

    /// The highest index up to which the log may be released.
    pub(super) fn limit(&self, progress: &ClusterProgress) -> u64 {
        let recent = self
            .samples
            .map(|(older, _)| older)
            .filter(|older| progress.last_index.saturating_sub(*older) > FEW_ENTRIES);
        let needs = |member: &MemberProgress| {
            if self.receivers.contains_key(&member.id) {
                return Some(member.matched);
            }
            let recent = recent.filter(|_| member.is_replicating)?;
            Some(member.matched.max(recent))
        };
        let needed = progress.members.iter().filter_map(needs);
        needed.min().unwrap_or(u64::MAX)
    }
}
