//! Keeps a member that started with an empty log out of every quorum, until that is proven to be safe.
//!
//! Such a member cannot tell whether it is new, or has lost votes and entries that it acknowledged. One of these proofs lets a
//! peer's messages reach the core:
//!
//! | Peer | Proof |
//! |---|---|
//! | A candidate in a cluster's first election | Neither has an entry from an elected leader, and this member has seen no sign of one. |
//! | A leader | It answers a ReadIndex request, which this member does not help to confirm. A deposed leader cannot do that. |
//! | A leader or a candidate with an even number of voters | Half of the voters have campaigned or led, and none has a later log. Every quorum includes one of these *witnesses*. |
//!
//! The last lets a second voter restore the quorum. Heartbeats and vote requests have the number of witnesses that the sender's
//! configuration needs in their `vote` field, which Raft and etcd ignore.
//!
//! The abstention ends with a vote in the first election, or once the log has the read index and an entry of the leader's term.
//! The hard state records both the abstention and its end, so a restart changes neither.
//!
//! # Limits
//!
//! - An odd number of voters that has no quorum without this member stays down, even if the member is new.
//! - A wiped member that reaches only members that have never had a leader takes their election for a cluster's first.
//! - If the other of two voters is etcd or Varve 0.5, and has not applied the addition of a third, this member votes. Writes
//!   that only it and the third had are lost.
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use varve_proto::raftpb::{Entry, Message, MessageType};
use varve_raft::{Abstention, NONE, Storage as _, UNKNOWN_VOTE};

use super::Driver;

/// Only a bootstrap or a restore writes entries in this term.
const FIRST_TERM: u64 = 1;
/// Election timeouts before the first warning, and between warnings.
const FIRST_WARNING: u64 = 2;
const WARNING_INTERVAL: u64 = 10;

#[derive(Debug, Default)]
pub(super) struct Proofs {
    /// The context of the ReadIndex requests. No earlier process has used it.
    context: Bytes,
    next_request: u64,
    /// Leaders from this term on have every committed entry.
    proven_term: Option<u64>,
    read_index: u64,
    /// Whether the leader's log is known to begin with the same state as this member's.
    shares_origin: bool,
    /// The append or snapshot that waits for the proof.
    held: Option<Message>,
    /// The last term and index of each voter that has campaigned.
    witnesses: BTreeMap<u64, (u64, u64)>,
    /// The number of voters that a peer lists, for those whose messages do not say how many witnesses they need.
    voter_counts: BTreeMap<u64, usize>,
    next_warning: u64,
}

impl Proofs {
    pub(super) fn new(context: u64) -> Self {
        Self {
            context: Bytes::copy_from_slice(&context.to_be_bytes()),
            ..Self::default()
        }
    }

    pub(super) fn count_voters(&mut self, peer: u64, voters: usize) {
        self.voter_counts.insert(peer, voters);
    }

    /// Whether this many witnesses suffice in the configuration of the sender of a heartbeat or a vote request.
    fn are_enough(&self, witnesses: usize, message: &Message) -> bool {
        if message.vote != 0 {
            return witnesses as u64 >= message.vote;
        }
        let voters = self.voter_counts.get(&message.from);
        voters.is_some_and(|voters| voters.is_multiple_of(2) && witnesses >= voters / 2)
    }

    fn prove(&mut self, term: u64) {
        self.proven_term = Some(self.proven_term.map_or(term, |old| old.min(term)));
    }

    fn is_proven(&self, term: u64) -> bool {
        self.proven_term.is_some_and(|proven| term >= proven)
    }

    fn admits_candidate(&mut self, request: &Message) -> bool {
        // It may have lost its log too.
        if request.log_term <= FIRST_TERM {
            return false;
        }
        let last = (request.log_term, request.index);
        self.witnesses.insert(request.from, last);
        let witnesses = self.witnesses.values().filter(|other| **other <= last);
        let is_admitted = self.are_enough(witnesses.count(), request);
        if is_admitted && request.r#type() == MessageType::MsgVote {
            self.prove(request.term);
        }
        is_admitted
    }

    /// A snapshot is too expensive to give up for an append.
    fn hold(&mut self, message: Message) {
        let rank = |it: &Message| (it.term, it.snapshot.is_some());
        if (self.held.as_ref()).is_none_or(|held| rank(held) <= rank(&message)) {
            self.held = Some(message);
        }
    }
}

impl Driver {
    pub(super) fn begin_abstention(&mut self) {
        let is_empty =
            self.raw.basic_status().term <= FIRST_TERM && matches!(self.log.first_index(), Ok(1));
        if is_empty || self.raw.abstention().is_some() {
            self.abstain(Some(if self.raw.last_position().0 <= FIRST_TERM {
                Abstention::Founding
            } else {
                Abstention::CatchingUp
            }));
        }
    }

    pub(crate) fn abstain(&mut self, abstention: Option<Abstention>) {
        if abstention != self.raw.abstention() {
            self.proofs.next_warning = self.ticks + FIRST_WARNING * self.limits.election_ticks;
        }
        self.raw.set_abstention(abstention);
        (self.published.abstains).store(abstention.is_some(), Ordering::Relaxed);
    }

    /// The cluster has had a leader.
    pub(super) fn stop_founding(&mut self) {
        if self.raw.abstention().is_some() {
            self.abstain(Some(Abstention::CatchingUp));
        }
    }

    /// Passes a message to the core of an abstaining member, if it has a proof.
    pub(super) fn step_abstaining(&mut self, message: Message) {
        use MessageType as T;

        let is_answer = |it: &Entry| it.data.as_ref() == Some(&self.proofs.context);
        let is_founding = self.raw.abstention() == Some(Abstention::Founding);
        match message.r#type() {
            // The core only tells such a sender that its term is over.
            _ if message.term != 0 && message.term < self.raw.basic_status().term => {
                self.step_core(message);
            }
            T::MsgVote | T::MsgPreVote if is_founding && message.log_term <= FIRST_TERM => {
                self.step_core(message);
            }
            T::MsgVote | T::MsgPreVote => {
                self.stop_founding();
                if self.proofs.admits_candidate(&message) {
                    self.step_core(message);
                }
            }
            T::MsgApp | T::MsgHeartbeat | T::MsgSnap => self.screen_leader(message),
            T::MsgReadIndexResp if message.entries.iter().any(is_answer) => {
                if !self.proofs.is_proven(message.term) {
                    self.proofs.read_index = message.index;
                    self.proofs.prove(message.term);
                }
                self.step_held();
            }
            T::MsgTimeoutNow => {}
            _ => self.step_core(message),
        }
        self.end_abstention_if_safe();
    }

    fn screen_leader(&mut self, message: Message) {
        self.stop_founding();
        let is_heartbeat = message.r#type() == MessageType::MsgHeartbeat;
        if is_heartbeat && self.proofs.are_enough(1, &message) {
            self.proofs.prove(message.term);
        }
        if self.proofs.is_proven(message.term) {
            self.step_held();
            return self.follow(message);
        }
        if self.ticks >= self.proofs.next_request {
            self.proofs.next_request = self.ticks + 1;
            self.send(vec![Message {
                r#type: MessageType::MsgReadIndex.into(),
                from: self.id,
                to: message.from,
                entries: vec![Entry {
                    data: Some(self.proofs.context.clone()),
                    ..Entry::default()
                }],
                ..Message::default()
            }]);
        }
        if !is_heartbeat {
            self.proofs.hold(message);
        }
    }

    fn step_held(&mut self) {
        let held = self.proofs.held.take();
        if let Some(message) = held.filter(|it| self.proofs.is_proven(it.term)) {
            self.follow(message);
        }
    }

    /// A restore writes the same first entries as a bootstrap, over other data. So until this member knows that the leader's log
    /// replays from an empty state, it asks for index 1. The leader of a restored cluster responds with a snapshot.
    fn follow(&mut self, message: Message) {
        let is_append = message.r#type() == MessageType::MsgApp;
        self.proofs.shares_origin |= match message.r#type() {
            MessageType::MsgApp => message.index == 0,
            // The leader has this member's acknowledgement, and does not go back before it.
            MessageType::MsgHeartbeat => message.commit > 0,
            _ => false,
        };
        if !is_append || self.proofs.shares_origin || self.raw.last_position().0 != FIRST_TERM {
            return self.step_core(message);
        }
        self.send(vec![Message {
            r#type: MessageType::MsgAppResp.into(),
            from: self.id,
            to: message.from,
            term: message.term,
            index: message.index,
            reject: true,
            ..Message::default()
        }]);
    }

    /// The new hard state is written with the entries or after them, and before any response.
    fn end_abstention_if_safe(&mut self) {
        let (status, (last_term, last_index)) = (self.raw.basic_status(), self.raw.last_position());
        let is_safe = if self.raw.abstention() == Some(Abstention::Founding) {
            ![NONE, UNKNOWN_VOTE].contains(&status.vote)
        } else {
            status.lead != NONE && last_term == status.term && last_index >= self.proofs.read_index
        };
        if is_safe {
            self.abstain(None);
            self.proofs = Proofs::default();
        }
    }

    /// Called on each tick.
    pub(super) fn watch_abstention(&mut self) {
        if self.raw.abstention() != Some(Abstention::CatchingUp) {
            return;
        }
        let timeout = self.limits.election_ticks;
        // A member that does not campaign would otherwise keep a leader that is gone.
        if self.has_leader() && self.ticks > self.contact.tick + 2 * timeout {
            self.raw.forget_leader();
        }
        if !self.has_leader() && self.ticks >= self.proofs.next_warning {
            self.proofs.next_warning = self.ticks + WARNING_INTERVAL * timeout;
            tracing::warn!(
                node = self.id,
                advice = "start the other voters. If they are permanently lost, recover the cluster from a member that has its \
                          data, which loses the writes that it lacks",
                "this member started with an empty log, so it does not vote until it has caught up with a leader that has a \
                 quorum without it"
            );
        }
    }

    /// Tells abstaining recipients how many witnesses they need.
    pub(super) fn write_witnesses_needed(&self, messages: &mut [Message]) {
        use MessageType as T;

        let mut needed = None;
        for message in messages {
            if matches!(
                message.r#type(),
                T::MsgHeartbeat | T::MsgPreVote | T::MsgVote
            ) {
                message.vote = *needed.get_or_insert_with(|| self.raw.witnesses_needed());
            }
        }
    }
}
