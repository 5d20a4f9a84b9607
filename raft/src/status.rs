//! What a node can tell about itself.

use crate::ids::NodeId;
use crate::raft::Raft;
use crate::role::StateRole;
use crate::storage::Storage;
use crate::tracker::{Configuration, ProgressMap};

/// The part of a node's status that is cheap to compute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BasicStatus {
    /// This node's ID.
    pub id: u64,
    /// The current term.
    pub term: u64,
    /// The vote in this term, or [`crate::NONE`].
    pub vote: u64,
    /// The commit index.
    pub commit: u64,
    /// The applied index, as reported by the application.
    pub applied: u64,
    /// The known leader, or [`crate::NONE`].
    pub lead: u64,
    /// The current role.
    pub role: StateRole,
    /// The target of a leadership transfer, or [`crate::NONE`].
    pub lead_transferee: u64,
}

/// A node's full status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The role, term and log indexes.
    pub basic: BasicStatus,
    /// The active configuration.
    pub config: Configuration,
    /// Progress of all members; empty unless this node leads.
    pub progress: ProgressMap,
}

impl BasicStatus {
    pub(crate) fn of<S: Storage>(raft: &Raft<S>) -> Self {
        let soft_state = raft.soft_state();
        Self {
            id: raft.id.get(),
            term: raft.term.get(),
            vote: NodeId::number(raft.vote),
            commit: raft.log.committed().get(),
            applied: raft.log.applied().get(),
            lead: soft_state.lead,
            role: soft_state.role,
            lead_transferee: NodeId::number(
                raft.role.leader().and_then(|leader| leader.transferee),
            ),
        }
    }
}

impl Status {
    pub(crate) fn of<S: Storage>(raft: &Raft<S>) -> Self {
        let leads = raft.role.leader().is_some();
        Self {
            basic: BasicStatus::of(raft),
            config: raft.tracker.config.clone(),
            progress: if leads {
                raft.tracker.progress.clone()
            } else {
                ProgressMap::default()
            },
        }
    }
}
