//! How far the members of the cluster are, as their leader sees it.
use varve_raft::{ProgressState, RawNode, StateRole, Storage};

/// The result of [`Node::progress`](crate::Node::progress).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterProgress {
    /// The known leader's ID, or 0.
    pub leader: u64,
    /// Current Raft term.
    pub term: u64,
    /// This member's vote in the current term, or 0.
    pub vote: u64,
    /// The Raft role: `Leader`, `Follower`, `Candidate` or `PreCandidate`.
    pub role: &'static str,
    /// The target of a leadership transfer, or 0.
    pub transferee: u64,
    /// Index of the last entry in the leader's log; 0 unless this member leads.
    pub last_index: u64,
    /// The members, ascending by ID, this one included; empty unless this member leads.
    pub members: Vec<MemberProgress>,
}

/// The replication progress of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberProgress {
    /// The member's ID.
    pub id: u64,
    /// The highest index known to match the leader's log.
    pub matched: u64,
    /// The next index to send.
    pub next: u64,
    /// Whether it was heard from within the last election timeout. Always true of the leader.
    pub recent_active: bool,
    /// Whether the member is a learner.
    pub is_learner: bool,
    /// Whether a snapshot transfer is in progress.
    pub awaits_snapshot: bool,
    /// Whether appends are pipelined, as opposed to probing.
    pub is_replicating: bool,
}

impl ClusterProgress {
    /// The progress of one member.
    pub fn member(&self, id: u64) -> Option<&MemberProgress> {
        self.members.iter().find(|m| m.id == id)
    }

    /// Whether a learner can be promoted. As in etcd's `isLearnerReady`, it must have 90% of the leader's log.
    pub fn is_ready_to_vote(&self, learner: u64, leader: u64) -> bool {
        let (Some(learner), Some(leader)) = (self.member(learner), self.member(leader)) else {
            return false;
        };
        u128::from(learner.matched) * 10 >= u128::from(leader.matched) * 9
    }

    pub(crate) fn of<S: Storage>(raw: &RawNode<S>) -> Self {
        let status = raw.status();
        let members: Vec<_> = status
            .progress
            .iter()
            .map(|(id, progress)| MemberProgress {
                id: id.get(),
                matched: progress.matched.get(),
                next: progress.next.get(),
                recent_active: progress.recent_active || id.get() == status.basic.id,
                is_learner: progress.is_learner,
                awaits_snapshot: matches!(progress.state, ProgressState::Snapshot { .. }),
                is_replicating: progress.state == ProgressState::Replicate,
            })
            .collect();
        let own = members.iter().find(|m| m.id == status.basic.id);
        Self {
            leader: status.basic.lead,
            term: status.basic.term,
            vote: status.basic.vote,
            role: match status.basic.role {
                StateRole::Follower => "Follower",
                StateRole::Candidate => "Candidate",
                StateRole::Leader => "Leader",
                StateRole::PreCandidate => "PreCandidate",
            },
            transferee: status.basic.lead_transferee,
            last_index: own.map_or(0, |m| m.next.saturating_sub(1)),
            members,
        }
    }
}
