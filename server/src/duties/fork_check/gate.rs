//! Which Raft messages a member with an unconfirmed log accepts, and when the log is confirmed.
//!
//! Unless the member is suspect, these rules only delay a healthy cluster until its voters have been asked once.
//!
//! A member asks each voter for the fingerprint of the last entry that both have committed. Until a quorum has
//! confirmed its log:
//!
//! - It ignores a voter with other entries, and stops if a quorum has them.
//! - It elects no leader that lacks entries which a matching voter has committed. That voter may have committed them
//!   alone.
//! - A *suspect* member hears only from matching voters, and stops if too few can be compared. A member is suspect once
//!   a quorum has had other entries, or if its voters before a correction could commit without a quorum of the real
//!   ones.
use std::collections::{BTreeMap, BTreeSet};

use varve_proto::raftpb::{Message, MessageType};

/// What is known about another voter's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Peer {
    Unasked,
    Down,
    /// It sends Raft messages, but does not respond.
    Failing,
    Etcd,
    Different,
    Compared {
        /// Whether both WALs have the entry at the lower commit index. It is then the same entry.
        matches: bool,
        committed: u64,
        last_index: u64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Open,
    Confirmed,
    Forked,
    /// The member is suspect, and too few voters can be compared.
    Unprovable,
}

#[derive(Debug, Default)]
pub(super) struct Gate {
    id: u64,
    commit: u64,
    last_index: u64,
    is_suspect: bool,
    is_voter: bool,
    peers: BTreeMap<u64, Peer>,
    heard: BTreeSet<u64>,
    /// The highest commit index of a voter that continues this log. It may have committed alone, so a quorum can lack
    /// those entries. No such quorum may elect a leader.
    floor: u64,
}

impl Gate {
    pub(super) fn new(id: u64, commit: u64, last_index: u64, is_suspect: bool) -> Self {
        Self {
            id,
            commit,
            last_index,
            is_suspect,
            ..Self::default()
        }
    }

    pub(super) fn set_voters(&mut self, voters: &[u64]) {
        self.is_voter = voters.contains(&self.id);
        self.peers.retain(|id, _| voters.contains(id));
        for id in voters.iter().filter(|id| **id != self.id) {
            self.peers.entry(*id).or_insert(Peer::Unasked);
        }
    }

    pub(super) fn peer_ids(&self) -> Vec<u64> {
        self.peers.keys().copied().collect()
    }

    /// Whether the peer has sent a message since the last call.
    pub(super) fn take_heard(&mut self, id: u64) -> bool {
        self.heard.remove(&id)
    }

    /// Returns whether asking the peer again would not help.
    pub(super) fn update(&mut self, id: u64, peer: Peer) -> bool {
        if let Some(known) = self.peers.get_mut(&id) {
            *known = match (*known, peer) {
                // Only a match refutes a difference.
                (
                    _,
                    Peer::Compared {
                        matches: true,
                        committed,
                        ..
                    },
                ) => {
                    self.floor = self.floor.max(committed);
                    peer
                }
                (Peer::Different, _) | (Peer::Failing, Peer::Down) => *known,
                (Peer::Compared { .. }, Peer::Down) => Peer::Failing,
                _ => peer,
            };
        }
        self.is_final(peer)
    }

    fn is_final(&self, peer: Peer) -> bool {
        peer == Peer::Etcd
            || matches!(peer, Peer::Compared { committed, .. } if committed >= self.commit)
    }

    fn count(&self, test: impl Fn(Peer) -> bool) -> usize {
        self.peers.values().filter(|peer| test(**peer)).count()
    }

    fn has_asked_all(&self) -> bool {
        self.count(|peer| peer == Peer::Unasked) == 0
    }

    pub(super) fn admits(&mut self, message: &Message) -> bool {
        use MessageType::{
            MsgApp, MsgHeartbeat, MsgPreVote, MsgPreVoteResp, MsgSnap, MsgVote, MsgVoteResp,
        };
        let Some(&peer) = self.peers.get(&message.from) else {
            return !self.is_suspect;
        };
        self.heard.insert(message.from);
        let is_match = matches!(peer, Peer::Compared { matches: true, .. });
        if peer == Peer::Different || self.is_suspect && !is_match {
            return false;
        }
        match (peer, message.r#type()) {
            // A leader may need this member's heartbeat response before it can report its log.
            (Peer::Unasked | Peer::Down, kind) => kind == MsgHeartbeat,
            (Peer::Compared { last_index, .. }, MsgApp | MsgHeartbeat | MsgSnap) => {
                last_index >= self.commit
            }
            (_, MsgPreVote | MsgVote) => self.has_asked_all() && message.index >= self.floor,
            (_, MsgPreVoteResp | MsgVoteResp) => {
                self.has_asked_all() && self.last_index >= self.floor
            }
            _ => true,
        }
    }

    pub(super) fn outcome(&mut self, has_leader: bool) -> Outcome {
        if has_leader {
            // The log grows from here on, and Raft's own rule protects what that leader commits.
            (self.floor, self.last_index) = (0, u64::MAX);
        }
        let own = usize::from(self.is_voter);
        let voters = self.peers.len() + own;
        let quorum = voters / 2 + 1;
        let same = self.count(|peer| {
            self.is_final(peer) && matches!(peer, Peer::Compared { matches: true, .. })
        });
        let unmatched = self.count(|peer| {
            matches!(
                peer,
                Peer::Etcd | Peer::Different | Peer::Compared { matches: false, .. }
            )
        });
        let has_nothing_to_ask = !self.is_suspect && self.count(|peer| !self.is_final(peer)) == 0;
        if self.count(|peer| peer == Peer::Different) >= quorum {
            Outcome::Forked
        } else if self.is_suspect && voters - unmatched < quorum {
            Outcome::Unprovable
        } else if (same + own >= quorum || has_nothing_to_ask)
            && (has_leader || self.peers.is_empty())
        {
            Outcome::Confirmed
        } else {
            Outcome::Open
        }
    }
}

#[cfg(test)]
mod tests;
