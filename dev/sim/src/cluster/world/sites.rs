//! Checks that serving learners are never silently stale, and that leadership settles on the best voter.
use std::collections::VecDeque;

use varve_proto::raftpb::{Message, MessageType};

use super::{World, at};
use crate::check::{Checked, Property, Violation};
use crate::cluster::{FaultBug, TICK};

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
}

impl World<'_> {
    fn election_timeout(&self) -> u64 {
        self.plan.settings.numbers.election_ticks * TICK
    }

    /// Whether member `id` keeps a require-leader watch open. A serving learner that does must not lag.
    pub(super) fn keeps_watch(&mut self, id: u64) -> Result<bool, Violation> {
        let (now, max_lag) = (self.queue.now(), MAX_LAG * self.election_timeout());
        let applied = &mut self.sites.applied;
        applied.push_back((now, self.ledger.lock().last()));
        let mut required = 0;
        while let Some((_, index)) = applied.pop_front_if(|(time, _)| *time + max_lag <= now) {
            required = index;
        }
        let slot = &mut self.slots[at(id)];
        let Some(running) = slot.running.as_mut().filter(|running| {
            slot.paused_until <= now && running.member.node().published().is_serving_learner()
        }) else {
            return Ok(true);
        };
        running.advance_to(now);
        if running.member.is_stale() && self.plan.bug != Some(FaultBug::WatchOutlivesPartition) {
            self.stats.stale_watches += 1;
            return Ok(false);
        }
        let index = running.member.node().status().applied;
        if index < required {
            let what = format!(
                "learner {id} keeps a stale watch open: it is at index {index}, and {required} was applied {max_lag} ms ago"
            );
            return Err(Violation::new(Property::Watch, what));
        }
        Ok(true)
    }

    /// Implements [`FaultBug::LearnerReadWithoutIndex`], and returns whether `message` was consumed.
    pub(super) fn answers_read_locally(&self, message: &Message) -> bool {
        let Some(running) = &self.slots[at(message.from)].running else {
            return false;
        };
        let status = running.member.node().status();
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
        running.member.node().receive(response).is_ok()
    }

    pub(super) fn is_leadership_settled(&self) -> bool {
        self.sites.is_settled || self.plan.settings.priorities.is_none()
    }

    /// Called at each look after the faults, until leadership has settled.
    pub(super) fn check_placement(&mut self) -> Checked {
        let (now, reign, timeout) = (self.queue.now(), self.reign(), self.election_timeout());
        if reign != self.sites.reign.0 {
            self.sites.reign = (reign, now);
        }
        let priority = |id| self.plan.settings.priority_of(id);
        let is_best = reign.is_some_and(|(_, leader)| {
            let mut members = self.members_of(leader);
            self.sites.chosen.contains(&leader)
                || members.all(|(id, is_learner)| is_learner || priority(id) <= priority(leader))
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
