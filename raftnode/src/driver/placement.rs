//! Moves leadership to the voter with the highest priority (`docs/adr/0021-two-sites.md`).
//!
//! Members exchange what this needs in the `log_term` of three messages, where Raft and etcd ignore it:
//!
//! | Message | Content |
//! |---|---|
//! | `MsgHeartbeatResp` | The sender's [`Report`] |
//! | `MsgHeartbeat` | The recipient's position in the campaign order, from 1 |
//! | `MsgTimeoutNow` | Whether an operator requested the transfer |
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use varve_proto::raftpb::{Message, MessageType};
use varve_raft::{NONE, StateRole};

use super::Driver;
use super::ranking::Report;
use crate::state_machine::Mitigation;

const AUTOMATIC: u64 = 1;
const REQUESTED: u64 = 2;

/// Election timeouts for which a voter must be fit before it receives leadership.
const PROBATION: u64 = 10;
/// The same under an arbiter. It leaves time to adopt the previous leader's lease times and pass them on.
const ARBITER_PROBATION: u64 = 1;
/// The interval between transfers to one voter doubles up to this many times.
const MAX_DOUBLINGS: u32 = 6;
/// The doublings are reset if the voter still leads after this many election timeouts, or this long after the interval.
const BACKOFF_RESET: u64 = 60;
/// Election timeouts for which an arbiter leaves an election to the others. Each of them campaigns within two.
const ARBITER_DELAY: u64 = 3;
/// Election timeouts for which a transfer without a reason, such as etcd's, counts as an operator's choice.
const UNEXPLAINED_PIN: u64 = 600;
/// Election timeouts between warnings about a blocked transfer.
const WARNING_INTERVAL: u64 = 60;

#[derive(Clone, Copy, Debug, Default)]
struct Backoff {
    doublings: u32,
    began: u64,
    until: u64,
}

/// A term in which this member keeps leadership regardless of priorities, because an operator chose it.
#[derive(Clone, Copy, Debug, Default)]
struct Pin {
    term: u64,
    until: u64,
}

#[derive(Debug, Default)]
pub(super) struct Placement {
    /// Whether this member could lead, as of the last tick.
    is_healthy: bool,
    unreached: u32,
    pub(super) is_retiring: bool,
    /// Whether this leader chose the target of its last transfer.
    pub(super) is_automatic: bool,
    /// This member's index in the last leader's campaign order.
    pub(super) position: Option<usize>,
    /// The tick of the last configuration change.
    pub(super) reconfigured: u64,
    pin: Pin,
    next_warning: u64,
    /// The tick of a fenced leader's next transfer.
    next_fenced_transfer: u64,
    backoffs: BTreeMap<u64, Backoff>,
    withheld_pre_vote: bool,
    /// A candidate's log was behind this member's, so this one may be the only electable voter.
    rejected_pre_vote: bool,
}

impl Driver {
    /// Reads the placement fields of an incoming message, which is not from an earlier term.
    pub(super) fn read_placement(&mut self, message: &Message) {
        let field = message.log_term;
        match message.r#type() {
            MessageType::MsgHeartbeatResp if self.leads() => {
                let report = Report::decode(field);
                self.ranking.heard(message.from, report, self.ticks);
            }
            MessageType::MsgHeartbeat => {
                let position = field.checked_sub(1);
                self.placement.position = position.and_then(|n| usize::try_from(n).ok());
            }
            MessageType::MsgTransferLeader => self.placement.is_automatic = false,
            MessageType::MsgTimeoutNow => {
                let until = match field {
                    REQUESTED => u64::MAX,
                    _ if field == AUTOMATIC || self.is_arbiter() => 0,
                    _ => self.ticks + UNEXPLAINED_PIN * self.limits.election_ticks,
                };
                self.placement.pin = Pin {
                    term: message.term.saturating_add(1),
                    until,
                };
            }
            _ => {}
        }
    }

    /// Sets the placement fields of an outgoing message, and returns whether to send it.
    pub(super) fn write_placement(&mut self, message: &mut Message) -> bool {
        match message.r#type() {
            MessageType::MsgHeartbeatResp => {
                let report = Report {
                    priority: self.published.leader_priority(),
                    is_healthy: self.placement.is_healthy && !self.placement.is_retiring,
                    unreached: self.placement.unreached,
                };
                message.log_term = report.encode();
            }
            MessageType::MsgHeartbeat => {
                let mut order = (1..).zip(&self.ranking.campaign_order);
                message.log_term = order
                    .find(|(_, id)| **id == message.to)
                    .map_or(0, |(n, _)| n);
            }
            MessageType::MsgTimeoutNow if self.placement.is_automatic => {
                message.log_term = AUTOMATIC;
            }
            MessageType::MsgTimeoutNow => message.log_term = REQUESTED,
            MessageType::MsgPreVoteResp if message.reject => {
                self.placement.rejected_pre_vote = true;
            }
            MessageType::MsgPreVote => {
                self.placement.withheld_pre_vote = self.yields_election();
                return !self.placement.withheld_pre_vote;
            }
            _ => {}
        }
        true
    }

    fn is_arbiter(&self) -> bool {
        self.published.leader_priority() == 0
    }

    pub(super) fn is_fenced(&self) -> bool {
        self.published.is_fenced.load(Ordering::Relaxed)
    }

    fn yields_election(&self) -> bool {
        (self.is_arbiter() || self.is_fenced())
            && self.placement.position != Some(0)
            && !self.placement.rejected_pre_vote
            && self.ticks < self.contact.tick + ARBITER_DELAY * self.limits.election_ticks
    }

    /// Called on each tick.
    pub(super) fn place_leader(&mut self) {
        self.placement.is_healthy =
            self.disk.keeps_up() && self.reaches_quorum() && !self.is_fenced();
        self.placement.unreached = self.peer_mask(|id| !self.transport.is_connected(id));
        let status = self.raw.basic_status();
        if self.ticks <= self.contact.tick + 1 && status.lead != NONE {
            self.placement.withheld_pre_vote = false;
            self.placement.rejected_pre_vote = false;
        }
        self.placement.backoffs.retain(|id, backoff| {
            let since = if *id == status.lead {
                backoff.began
            } else {
                backoff.until
            };
            self.ticks < since + BACKOFF_RESET * self.limits.election_ticks
        });
        match status.role {
            StateRole::Leader => {
                self.update_ranking();
                if self.is_fenced() {
                    self.transfer_off_fenced_member();
                } else if !self.is_pinned(status.term) && status.lead_transferee == NONE {
                    self.transfer_by_priority();
                }
            }
            StateRole::PreCandidate
                if self.placement.withheld_pre_vote && !self.yields_election() =>
            {
                let result = self.raw.campaign();
                self.check(result, "failed to start an election");
            }
            _ => {}
        }
    }

    /// A transfer to a voter that reaches no quorum would depose the leader without electing another.
    fn reaches_quorum(&self) -> bool {
        let voters = &self.configuration.voters;
        let is_reached = |id: &&u64| **id == self.id || self.transport.is_connected(**id);
        voters.iter().filter(is_reached).count() > voters.len() / 2
    }

    /// The peers that satisfy `test`, as bits in the order of the configuration.
    fn peer_mask(&self, test: impl Fn(u64) -> bool) -> u32 {
        let members = &self.configuration;
        (members.voters.iter().chain(&members.learners).zip(0..))
            .filter(|(id, _)| **id != self.id && test(**id))
            .fold(0, |mask, (_, bit)| mask | 1_u32.rotate_left(bit))
    }

    /// The peers that follow this leader. A silent connection can take several election timeouts to close.
    fn followers(&self) -> u32 {
        self.peer_mask(|id| match self.ranking.voters.get(&id) {
            Some(voter) => self.ticks <= voter.heard + self.limits.election_ticks,
            None => self.configuration.learners.contains(&id) && self.transport.is_connected(id),
        })
    }

    /// An operator has chosen this member, which already leads.
    pub(super) fn pin_leadership(&mut self) {
        self.placement.pin = Pin {
            term: self.raw.basic_status().term,
            until: u64::MAX,
        };
    }

    fn is_pinned(&self, term: u64) -> bool {
        self.placement.pin.term == term && self.ticks < self.placement.pin.until
    }

    fn transfer_off_fenced_member(&mut self) {
        if self.ticks < self.placement.next_fenced_transfer {
            return;
        }
        let Some(successor) = self.best_successor() else {
            return;
        };
        // A transfer that fails blocks proposals for an election timeout, so attempts are spaced out.
        self.placement.next_fenced_transfer =
            self.ticks + ARBITER_DELAY * self.limits.election_ticks;
        tracing::warn!(
            node = self.id,
            successor = %format_args!("{successor:x}"),
            "transferring leadership because this member's data may be wrong"
        );
        self.begin_transfer(successor, true);
    }

    fn transfer_by_priority(&mut self) {
        let (now, timeout) = (self.ticks, self.limits.election_ticks);
        // A voter does not campaign while it has a conf change to apply, and a failed transfer blocks proposals.
        if self.raw.is_applying_conf_change() || now < self.placement.reconfigured + timeout {
            return;
        }
        let priority = self.published.leader_priority();
        let probation = timeout
            * if self.is_arbiter() {
                ARBITER_PROBATION
            } else {
                PROBATION
            };
        let fit_for = |ticks: u64, reaches: u32| -> Vec<u64> {
            (self.ranking.voters.iter())
                .filter(|(_, voter)| {
                    voter.report.priority > priority && voter.report.unreached & reaches == 0
                })
                .filter(|(_, voter)| voter.fit_since.is_some_and(|since| now >= since + ticks))
                .map(|(id, _)| *id)
                .filter(|id| {
                    self.placement
                        .backoffs
                        .get(id)
                        .is_none_or(|b| now >= b.until)
                })
                .collect()
        };
        let followers = self.followers();
        if fit_for(probation, followers).is_empty() {
            if now >= self.placement.next_warning && !fit_for(probation, 0).is_empty() {
                self.placement.next_warning = now + WARNING_INTERVAL * timeout;
                tracing::warn!(
                    node = self.id,
                    "keeping leadership: no member with a higher priority reaches all of this leader's followers"
                );
            }
            return;
        }
        // Including the voters that are about to qualify saves a second transfer.
        let candidates = fit_for(probation.saturating_sub(self.fitness_ticks()), followers);
        let Some(&successor) = self.ranking.sorted(candidates).first() else {
            return;
        };
        // This member needs another transfer to the same voter only if this one fails or does not last.
        let backoff = self.placement.backoffs.entry(successor).or_default();
        backoff.doublings = (backoff.doublings + 1).min(MAX_DOUBLINGS);
        backoff.began = now;
        backoff.until = now + (probation << backoff.doublings);
        tracing::info!(
            node = self.id,
            successor = %format_args!("{successor:x}"),
            "transferring leadership to a member with a higher priority"
        );
        self.observer.mitigated(Mitigation::PriorityTransfer);
        self.begin_transfer(successor, true);
    }
}
