//! Elects a new leader without waiting for the timeout when the leader's process is gone.
//!
//! This only starts a pre-vote sooner. Members that still hear from the leader ignore it, so a false report is harmless.
use std::time::Duration;

use varve_raft::NONE;

use super::Driver;
use crate::state_machine::Mitigation;

/// Survivors campaign in the order of the leader's ranking, or else of their IDs, this many per tick, to avoid a split vote.
const SLOTS_PER_TICK: u32 = 4;

/// A series of pre-votes. They repeat because another survivor may not have noticed the failure yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failover {
    term: u64,
    next: Duration,
    interval: Duration,
    /// The tick from which the ordinary election timeout takes over.
    last_tick: u64,
}

impl Driver {
    pub(super) fn peer_down(&mut self, id: u64) {
        let status = self.raw.basic_status();
        // A leader without the extensions renews leases on the assumption that no successor is elected early.
        if !self.limits.pre_vote
            || status.lead != id
            || id == self.id
            || !self.raw.leader_has_extensions()
        {
            return;
        }
        tracing::warn!(
            node = self.id,
            leader = %format_args!("{id:x}"),
            "the leader's process is gone; not waiting for the election timeout"
        );
        self.observer.mitigated(Mitigation::EarlyElection);
        self.raw.forget_leader();
        let mut survivors = self
            .raw
            .status()
            .config
            .voters
            .ids()
            .iter()
            .map(varve_raft::NodeId::get)
            .collect::<Vec<_>>();
        survivors.retain(|voter| *voter != id);
        let slots = |count: usize| {
            self.limits.tick / SLOTS_PER_TICK * u32::try_from(count).unwrap_or(u32::MAX)
        };
        self.failover = survivors
            .iter()
            .position(|voter| *voter == self.id)
            .map(|by_id| {
                self.placement
                    .position
                    .filter(|rank| *rank < survivors.len())
                    .unwrap_or(by_id)
            })
            .map(|rank| Failover {
                term: status.term,
                next: self.now + slots(rank),
                interval: slots(survivors.len()),
                last_tick: self.ticks + self.limits.election_ticks,
            });
    }

    pub(crate) fn next_campaign(&self) -> Option<Duration> {
        self.failover.map(|failover| failover.next)
    }

    pub(crate) fn campaign_if_due(&mut self) {
        let Some(failover) = &mut self.failover else {
            return;
        };
        let status = self.raw.basic_status();
        if status.lead != NONE || status.term != failover.term || self.ticks >= failover.last_tick {
            self.failover = None;
        } else if self.now >= failover.next {
            failover.next = self.now + failover.interval;
            let result = self.raw.campaign();
            self.check(result, "failed to start an election");
        }
    }
}
