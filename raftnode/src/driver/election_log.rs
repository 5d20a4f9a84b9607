//! Logs elections with etcd's messages. They are derived from the core's status, so the core itself logs nothing.
use std::fmt::Arguments;

use varve_proto::raftpb::{Message, MessageType};
use varve_raft::{BasicStatus, NONE, StateRole};

/// The state that was last logged.
#[derive(Default)]
pub(super) struct ElectionLog {
    role: StateRole,
    term: u64,
    leader: u64,
    /// Whether the pre-vote round that the current `Ready` starts is already logged.
    round_logged: bool,
}

impl ElectionLog {
    /// Logs what has changed since the last call.
    pub(super) fn observe(&mut self, status: &BasicStatus) {
        let BasicStatus {
            id,
            term,
            lead,
            role,
            ..
        } = *status;
        if (role, term) != (self.role, self.term) {
            match role {
                StateRole::Follower => log(format_args!("{id:x} became follower at term {term}")),
                StateRole::PreCandidate => {
                    pre_vote_round(id, term);
                    self.round_logged = true;
                }
                StateRole::Candidate => {
                    if self.role != StateRole::PreCandidate {
                        election_started(id, term.saturating_sub(1));
                    }
                    log(format_args!("{id:x} became candidate at term {term}"));
                }
                StateRole::Leader => log(format_args!("{id:x} became leader at term {term}")),
            }
        }
        match (self.leader, lead) {
            (old, new) if old == new => {}
            (NONE, new) => log(format_args!(
                "raft.node: {id:x} elected leader {new:x} at term {term}"
            )),
            (old, NONE) => log(format_args!(
                "raft.node: {id:x} lost leader {old:x} at term {term}"
            )),
            (old, new) => log(format_args!(
                "raft.node: {id:x} changed leader from {old:x} to {new:x} at term {term}"
            )),
        }
        (self.role, self.term, self.leader) = (role, term, lead);
    }

    /// Logs a repeated pre-vote round, which changes neither the role nor the term.
    pub(super) fn observe_messages(&mut self, id: u64, messages: &[Message]) {
        let is_pre_vote = |message: &Message| message.r#type == MessageType::MsgPreVote as i32;
        if !std::mem::take(&mut self.round_logged)
            && self.role == StateRole::PreCandidate
            && messages.iter().any(is_pre_vote)
        {
            pre_vote_round(id, self.term);
        }
    }
}

fn election_started(id: u64, term: u64) {
    log(format_args!(
        "{id:x} is starting a new election at term {term}"
    ));
}

fn pre_vote_round(id: u64, term: u64) {
    election_started(id, term);
    log(format_args!("{id:x} became pre-candidate at term {term}"));
}

fn log(message: Arguments<'_>) {
    tracing::info!(logger = "raft", "{message}");
}
