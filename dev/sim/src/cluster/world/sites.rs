//! Checks that serving learners are never silently stale, and that leadership settles on the best voter.
use std::collections::VecDeque;

use varve_proto::raftpb::{Message, MessageType};

use super::World;
use crate::check::{Checked, Property, Violation};
use crate::cluster::TICK;

/// Election timeouts by which the member behind a require-leader watch may lag, if it is a learner.
const MAX_LAG: u64 = 5;
/// Election timeouts without a leader change that count as settled. It exceeds a successor's probation.
const SETTLED: u64 = 13;
/// Election timeouts after the last fault within which leadership must settle.
const MAX_SETTLING: u64 = 80;

#[derive(Debug, Default)]
pub(super) struct Sites {
    /// The time and the highest index that any member had applied then, oldest first.
    applied: VecDeque<(u64, u64)>,
    /// The members that an operator moved leadership to.
    pub(super) chosen: Vec<u64>,
    /// The term and leader at the last look, and since when.
    reign: (Option<(u64, u64)>, u64),
    is_settled: bool,
    /// When a watching client last received something or reconnected.
    pub(super) last_watch_activity: u64,
}

impl World<'_> {
    fn election_timeout(&self) -> u64 {
        self.plan.settings.numbers.election_ticks * TICK
    }

    /// A serving learner that keeps a require-leader watch open must not lag.
    pub(super) fn check_watch_lag(&mut self, id: u64) -> Checked {
        let (now, max_lag, last) = (
            self.now(),
            MAX_LAG * self.election_timeout(),
            self.ledger(id).last(),
        );
        let applied = &mut self.sites.applied;
        applied.push_back((now, last));
        let mut required = 0;
        while let Some((_, index)) = applied.pop_front_if(|(time, _)| *time + max_lag <= now) {
            required = index;
        }
        let learner = self
            .member(id)
            .filter(|member| member.node().published().is_serving_learner());
        match learner.map(|learner| learner.node().status().applied) {
            Some(index) if index < required => {
                let what = format!(
                    "learner {id} keeps a stale watch open: it is at index {index}, and {required} was applied {max_lag} ms ago"
                );
                Err(Violation::new(Property::Watch, what))
            }
            _ => Ok(()),
        }
    }

    /// Implements `FaultBug::LearnerReadWithoutIndex`, and returns whether `message` was consumed.
    pub(super) fn answers_read_locally(&self, from: u64, message: &Message) -> bool {
        let Some(member) = self.member(from) else {
            return false;
        };
        let status = member.node().status();
        if !status.is_learner || message.r#type() != MessageType::MsgReadIndex {
            return false;
        }
        let response = Message {
            r#type: MessageType::MsgReadIndexResp.into(),
            from: message.to,
            to: message.from,
            term: status.term,
            index: status.applied,
            ..message.clone()
        };
        member.node().receive(response).is_ok()
    }

    pub(super) fn is_leadership_settled(&self) -> bool {
        self.sites.is_settled || self.plan.settings.priorities.is_none()
    }

    /// Called at each look after the faults, until leadership has settled.
    pub(super) fn check_placement(&mut self) -> Checked {
        let (now, reign, timeout) = (self.queue.now(), self.reign(1), self.election_timeout());
        if reign != self.sites.reign.0 {
            self.sites.reign = (reign, now);
        }
        let priority = |id| self.plan.settings.priority_of(id);
        let is_best = reign.is_some_and(|(_, leader)| {
            let mut members = self.members_of(leader).into_iter();
            self.sites.chosen.contains(&leader)
                || members.all(|member| {
                    member.is_learner || member.slot.map(priority) <= Some(priority(leader))
                })
        });
        let age = now - self.sites.reign.1;
        self.sites.is_settled = is_best && age >= SETTLED * timeout;
        self.stats.placements += u64::from(self.sites.is_settled);
        if self
            .healing
            .is_some_and(|since| now > since + MAX_SETTLING * timeout)
        {
            let what =
                format!("leadership does not settle on the best voter: {reign:?} for {age} ms");
            return Err(Violation::new(Property::Recovery, what));
        }
        Ok(())
    }
}
