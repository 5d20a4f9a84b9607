//! The state of a node that may have lost its log, and what other nodes can prove to it.

use std::ops::ControlFlow;

use varve_proto::raftpb::{ConfChangeType, Entry};

use crate::confchange::decode_conf_change;
use crate::ids::NodeId;
use crate::raft::Raft;
use crate::role::Role;
use crate::storage::Storage;

/// The vote in the hard state of a node that abstains. No member has this ID, so any implementation that loads it grants no
/// vote in that term.
pub const UNKNOWN_VOTE: u64 = u64::MAX;

/// Limits a node that started with an empty log, and so may have forgotten votes and acknowledged entries.
///
/// The caller decides which vote requests and leaders it passes to such a node, and when the abstention ends. From term 2 on,
/// the hard state has [`UNKNOWN_VOTE`], with which a node restarts as [`CatchingUp`](Self::CatchingUp).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Abstention {
    /// The cluster may be new. The node campaigns, but always with a pre-vote.
    Founding,
    /// The cluster has had a leader. The node does not campaign.
    CatchingUp,
}

impl<S: Storage> Raft<S> {
    pub(crate) fn set_abstention(&mut self, abstention: Option<Abstention>) {
        self.abstention = abstention;
        self.config.pre_vote = self.configured_pre_vote || abstention == Some(Abstention::Founding);
        match abstention {
            Some(Abstention::CatchingUp) if !matches!(self.role, Role::Follower { .. }) => {
                self.become_follower(self.term, None);
            }
            Some(_) => {}
            // It may have voted in this term, so it supports no candidate but the winner.
            None => {
                let own = self.vote.filter(|vote| vote.get() != UNKNOWN_VOTE);
                self.vote = own.or(self.leader_id());
            }
        }
    }

    /// A node that is still in its first term needs no record, because its log shows that.
    pub(super) fn stored_vote(&self) -> u64 {
        if self.abstention.is_some() && self.term.get() > 1 {
            UNKNOWN_VOTE
        } else {
            NodeId::number(self.vote)
        }
    }

    pub(crate) fn witnesses_needed(&self) -> u64 {
        let config = &self.tracker.config;
        let voters = config.voters.ids().len() as u64;
        if !config.voters.contains(self.id) {
            return voters + 1;
        }
        if voters.is_multiple_of(2)
            && !config.voters.is_joint()
            && !self.may_have_other_quorum(voters)
        {
            voters / 2
        } else {
            voters
        }
    }

    /// Whether a conf change that this node has not applied may have let others commit without half of these voters.
    fn may_have_other_quorum(&self, voters: u64) -> bool {
        let last = self.log.last_index();
        let last = (self.role.leader()).map_or(last, |it| it.pending_conf_index.min(last));
        let matters = |entry: &Entry| match decode_conf_change(entry) {
            Ok(None) => false,
            // Each of two voters is in every quorum until there is a third, or until it is removed.
            Ok(Some(change)) if voters == 2 => {
                (change.changes.iter()).any(|it| it.r#type() == ConfChangeType::ConfChangeAddNode)
            }
            Ok(Some(_)) | Err(_) => true,
        };
        let mut found = false;
        let unapplied = self.log.applied().next()..last.next();
        let scanned = (self.log).scan(unapplied, self.log.max_applying_size(), |entries| {
            found = entries.iter().any(matters);
            if found {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        });
        found || scanned.is_err()
    }
}
