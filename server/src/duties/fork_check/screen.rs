//! Holds a peer's Raft messages until its history is known, and drops those of another history.
//!
//! To Raft, a held message is one that the network has delayed.
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use varve_proto::prost::Message as _;
use varve_proto::raftpb::{Message, MessageType};

use super::lineage::Relation;
use crate::peers::callers::is_from_leader;
use crate::seeded::RecoveryBug;

/// Raft repeats the messages that exceed these limits.
const MAX_HELD: usize = 256;
const MAX_HELD_MESSAGE_BYTES: usize = 256 << 10;
/// A message can name any sender. Further ones are not screened.
const MAX_SENDERS: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Screen {
    /// The members that an earlier run knew. A restore may have replaced them since.
    former: BTreeSet<u64>,
    /// Whether an operator began this history, so that any sender may be left over from the one before.
    pub(super) holds_all: bool,
    /// Whether a snapshot of unproven lineage has been admitted.
    pub(super) took_foreign_snapshot: bool,
    /// Never [`Relation::Doubtful`].
    relations: BTreeMap<u64, Relation>,
    /// The undecided peers that have sent something, and whether they have since the last [`retry`](Self::retry).
    waiting: BTreeMap<u64, bool>,
    /// The peers whose report of this member's removal was not accepted.
    pub(super) removals: BTreeSet<u64>,
    /// A peer of another history that has removed this member, and can serve without it.
    pub(super) removed_by: Option<u64>,
    /// The last leader whose message was dropped because it has another history.
    pub(super) other_leader: Option<u64>,
    held: VecDeque<Message>,
    has_news: bool,
}

impl Screen {
    pub(super) fn new(former: BTreeSet<u64>, holds_all: bool) -> Self {
        Self {
            former,
            holds_all,
            ..Self::default()
        }
    }

    /// Whether to act on what the peer sends. If that is undecided, the peer is [`waiting`](Self::waiting).
    pub(super) fn trusts(&mut self, id: u64) -> bool {
        if let Some(relation) = self.relation(id) {
            return relation != Relation::Different;
        }
        let has_room = self.relations.len() + self.waiting.len() < MAX_SENDERS;
        if self.former.contains(&id) || self.holds_all && has_room {
            self.has_news |= self.waiting.insert(id, true).is_none();
        }
        !self.is_waiting(id)
    }

    /// A restore revives IDs that the old cluster had removed, so only a restored member has reason to doubt a removal.
    pub(super) fn accepts_removal(&mut self, id: u64) -> bool {
        if RecoveryBug::RemovalDiscarded.is_enabled() {
            return self.trusts(id);
        }
        let is_accepted = !self.holds_all || self.trusts(id);
        self.has_news |= !is_accepted && self.removals.insert(id);
        is_accepted
    }

    pub(super) fn admits(&mut self, message: &Message) -> bool {
        if self.trusts(message.from) {
            if message.r#type() == MessageType::MsgSnap
                && self.relation(message.from) != Some(Relation::Same)
            {
                (self.took_foreign_snapshot, self.has_news) = (true, true);
            }
            return true;
        }
        if !self.is_waiting(message.from) && is_from_leader(message) {
            self.other_leader = Some(message.from);
        }
        if self.is_waiting(message.from) && message.encoded_len() <= MAX_HELD_MESSAGE_BYTES {
            if self.held.len() == MAX_HELD {
                self.held.pop_front();
            }
            self.held.push_back(message.clone());
        }
        false
    }

    /// Returns the peer's held messages, which the caller offers again. A doubt changes nothing.
    pub(super) fn update(&mut self, id: u64, relation: Relation) -> VecDeque<Message> {
        if relation == Relation::Doubtful {
            return VecDeque::new();
        }
        if relation != Relation::Different {
            self.removals.remove(&id);
        }
        let before = self.relations.insert(id, relation);
        self.has_news |= relation == Relation::Different && before != Some(relation);
        self.waiting.remove(&id);
        let (released, kept) = self.held.drain(..).partition(|message| message.from == id);
        self.held = kept;
        released
    }

    pub(super) fn relation(&self, id: u64) -> Option<Relation> {
        self.relations.get(&id).copied()
    }

    /// Discards the peer's messages after it has failed to respond, because the next response may be another process's.
    /// Returns whether it has sent any since the last call.
    pub(super) fn retry(&mut self, id: u64) -> bool {
        self.held.retain(|message| message.from != id);
        self.waiting.get_mut(&id).is_some_and(std::mem::take)
    }

    pub(super) fn stop_waiting(&mut self, id: u64) {
        self.waiting.remove(&id);
    }

    pub(super) fn is_waiting(&self, id: u64) -> bool {
        self.waiting.contains_key(&id)
    }

    /// The peers that have sent something and are undecided.
    pub(super) fn waiting(&self) -> BTreeSet<u64> {
        self.waiting.keys().copied().collect()
    }

    /// Whether a peer has begun to wait, has turned out to differ or has sent a foreign snapshot since the last call.
    pub(super) fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.has_news)
    }
}

#[cfg(test)]
mod tests;
