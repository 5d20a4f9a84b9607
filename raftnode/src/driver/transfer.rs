//! Leadership transfers on request and before a stop.
//!
//! Part of the [`Driver`], on the raft thread.
use std::sync::atomic::Ordering;

use varve_raft::{NONE, NodeId};

use super::Driver;
use crate::error::RequestError;
use crate::event::Done;

/// A transfer that somebody waits for.
pub(super) struct Transfer {
    /// To whom; without a wish anybody will do.
    to: Option<u64>,
    /// The tick after which it has failed.
    deadline: u64,
    done: Done<u64>,
}

impl Transfer {
    fn new(to: Option<u64>, deadline: u64, done: Done<u64>) -> Self {
        Self { to, deadline, done }
    }

    /// Whether the wait is over, given who leads now.
    fn outcome(&self, own: u64, leader: u64, tick: u64) -> Option<Result<u64, RequestError>> {
        let arrived = match self.to {
            Some(to) => leader == to,
            None => leader != NONE && leader != own,
        };
        if arrived {
            return Some(Ok(leader));
        }
        (tick >= self.deadline).then_some(Err(RequestError::TransferTimedOut))
    }

    fn finish(self, outcome: Result<u64, RequestError>) {
        (self.done)(outcome);
    }
}

impl Driver {
    pub(super) fn transfer_leader(&mut self, to: Option<u64>, done: Done<u64>) {
        if !self.has_leader() {
            return done(Err(RequestError::NoLeader));
        }
        if to.is_some_and(|to| to == self.leader) || (to.is_none() && !self.leads()) {
            return done(Ok(self.leader));
        }
        let target = match to {
            Some(to) if self.leads() => self.is_voter(to).then_some(to),
            Some(to) => Some(to),
            None => self.best_successor(),
        };
        self.await_transfer(target, to, done);
    }

    pub(super) fn retire(&mut self, mut successors: Vec<u64>, done: Done<u64>) {
        let is_retry = std::mem::replace(&mut self.placement.is_retiring, true);
        if !self.leads() {
            // An earlier attempt may have started an election that is not over yet.
            let deadline = self.ticks + 2 * self.limits.election_ticks;
            self.transfers.push(Transfer::new(None, deadline, done));
            return self.settle_transfers();
        }
        let stalled = is_retry.then(|| self.raw.basic_status().lead_transferee);
        successors.retain(|id| *id != self.id && Some(*id) != stalled && self.is_voter(*id));
        let target = self.ranking.sorted(successors).first().copied();
        self.await_transfer(target, None, done);
    }

    pub(super) fn begin_transfer(&mut self, target: u64, is_automatic: bool) {
        self.placement.is_automatic = is_automatic;
        self.raw.transfer_leader(target);
    }

    /// Transfers leadership to `target`. `to` is the leader that the caller asked for, if any.
    fn await_transfer(&mut self, target: Option<u64>, to: Option<u64>, done: Done<u64>) {
        let Some(target) = target else {
            return done(Err(RequestError::NoTransferee));
        };
        self.begin_transfer(target, to.is_none());
        // The core gives up after one election timeout; another one may pass before the news is here.
        let deadline = self.ticks + 2 * self.limits.election_ticks;
        self.transfers.push(Transfer::new(to, deadline, done));
    }

    /// Records whether this leader is transferring leadership. The last value stays when it steps down.
    pub(super) fn publish_transfer(&self) {
        if self.leads() {
            let status = self.raw.basic_status();
            let term = if status.lead_transferee == NONE {
                0
            } else {
                status.term
            };
            self.published.transfer_term.store(term, Ordering::Release);
        }
    }

    fn is_voter(&self, id: u64) -> bool {
        let status = self.raw.status();
        NodeId::new(id)
            .and_then(|id| status.progress.get(id))
            .is_some_and(|p| !p.is_learner)
    }

    pub(super) fn settle_transfers(&mut self) {
        let (own, leader, tick) = (self.id, self.leader, self.ticks);
        let mut at = 0;
        while let Some(transfer) = self.transfers.get(at) {
            match transfer.outcome(own, leader, tick) {
                Some(outcome) => self.transfers.swap_remove(at).finish(outcome),
                None => at += 1,
            }
        }
    }
}
