//! The one ranking of possible leaders: health first, then priority (`docs/adr/0021-two-sites.md`).
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use varve_raft::ProgressState;

use super::Driver;
use crate::status::DEFAULT_LEADER_PRIORITY;

/// What a follower reports about itself in each heartbeat response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Report {
    pub(super) priority: u16,
    pub(super) is_healthy: bool,
}

impl Report {
    const UNHEALTHY: u64 = 1 << 16;

    /// A healthy member with the default priority encodes as zero, which is also what etcd sends.
    pub(super) fn encode(self) -> u64 {
        let health = if self.is_healthy { 0 } else { Self::UNHEALTHY };
        u64::from(self.priority ^ DEFAULT_LEADER_PRIORITY) | health
    }

    pub(super) fn decode(field: u64) -> Self {
        let [low, high, ..] = field.to_le_bytes();
        Self {
            priority: u16::from_le_bytes([low, high]) ^ DEFAULT_LEADER_PRIORITY,
            is_healthy: field & Self::UNHEALTHY == 0,
        }
    }
}

/// A leader's view of another voter. Times are ticks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Voter {
    pub(super) report: Report,
    pub(super) heard: u64,
    /// Since when it has been connected, caught up and healthy.
    pub(super) fit_since: Option<u64>,
}

/// What a leader has learned about the other voters in its term.
#[derive(Debug, Default)]
pub(super) struct Ranking {
    pub(super) voters: BTreeMap<u64, Voter>,
    /// The commit index at each of the last ticks, oldest first.
    commits: VecDeque<u64>,
    /// The order in which the other voters campaign if this leader's process dies.
    pub(super) campaign_order: Vec<u64>,
}

impl Ranking {
    pub(super) fn heard(&mut self, id: u64, report: Report, tick: u64) {
        let fit_since = self.voters.get(&id).and_then(|voter| voter.fit_since);
        let voter = Voter {
            report,
            heard: tick,
            fit_since: fit_since.filter(|_| report.is_healthy),
        };
        self.voters.insert(id, voter);
    }

    /// Sorts `ids`, best first. Equals keep their order.
    pub(super) fn sorted(&self, mut ids: Vec<u64>) -> Vec<u64> {
        ids.sort_by_key(|id| {
            let voter = self.voters.get(id);
            Reverse(voter.map(|voter| (voter.fit_since.is_some(), voter.report.priority)))
        });
        ids
    }
}

impl Driver {
    /// How many ticks a fit voter may be silent or behind. A transfer has twice as long to complete.
    pub(super) fn fitness_ticks(&self) -> u64 {
        (self.limits.election_ticks / 2).max(2)
    }

    /// Called on each tick of a leader.
    pub(super) fn update_ranking(&mut self) {
        let window = self.fitness_ticks();
        let (status, ranking) = (self.raw.status(), &mut self.ranking);
        ranking.commits.push_back(status.basic.commit);
        if ranking.commits.len() as u64 > window {
            ranking.commits.pop_front();
        }
        let goal = ranking.commits.front().copied().unwrap_or_default();
        let mut others = Vec::new();
        for (id, progress) in status.progress.iter() {
            if id.get() == self.id || progress.is_learner {
                continue;
            }
            others.push(id.get());
            if let Some(voter) = ranking.voters.get_mut(&id.get()) {
                let is_fit = voter.report.is_healthy
                    && self.ticks <= voter.heard + window
                    && progress.state == ProgressState::Replicate
                    && progress.matched.get() >= goal;
                voter.fit_since = is_fit.then_some(voter.fit_since.unwrap_or(self.ticks));
            }
        }
        ranking.voters.retain(|id, _| others.contains(id));
        ranking.campaign_order = ranking.sorted(others);
    }

    /// The best of the other voters that respond. Among equals, it is the one with the longest log.
    pub(super) fn best_successor(&self) -> Option<u64> {
        let status = self.raw.status();
        // The core clears `recent_active` at each quorum check.
        let is_fit = |id| (self.ranking.voters.get(&id)).is_some_and(|v| v.fit_since.is_some());
        let mut voters: Vec<_> = (status.progress.iter())
            .map(|(id, progress)| (id.get(), progress))
            .filter(|(id, p)| *id != self.id && !p.is_learner && (p.recent_active || is_fit(*id)))
            .collect();
        voters.sort_by_key(|(_, p)| (p.state != ProgressState::Replicate, Reverse(p.matched)));
        let ids = voters.into_iter().map(|(id, _)| id).collect();
        self.ranking.sorted(ids).first().copied()
    }
}
