//! Seeded bugs in the handling of faults. The simulator injects them around a member, so the server has no code for them.
use varve_proto::raftpb::{Message, MessageType};
use varve_raftnode::CommitLimit;

/// A seeded bug; see [`Plan::bug`](super::Plan::bug).
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum FaultBug {
    /// A follower with a slow disk acknowledges entries that it has not synced.
    EarlyAck,
    /// The database commits entries that the WAL has not synced.
    DatabaseAheadOfWal,
    /// A forwarded proposal is not bound to its term, so both it and its retry can be applied.
    DoubleRetry,
    /// A member that lost its data restarts under its old ID.
    VoteAfterLogLoss,
    /// A learner serves a linearizable read from its own state, without the leader's read index.
    LearnerReadWithoutIndex,
    /// A learner that is cut off keeps its require-leader watches open.
    WatchOutlivesPartition,
    /// Each leader ranks its followers above itself.
    EndlessTransfers,
    /// A member logs a client's bytes without decoding them.
    UnvalidatedProposal,
    /// `varve recover --follow` does not record the cluster that an empty member must join.
    FollowForgotten,
    /// A rejected snapshot is reported as delivered, so the leader sends the next one without a pause.
    RejectionIgnored,
}

impl FaultBug {
    pub(super) fn alter(self, message: &mut Message) {
        match (self, message.r#type()) {
            (Self::EarlyAck, MessageType::MsgHeartbeatResp) if message.index != 0 => {
                message.set_type(MessageType::MsgAppResp);
            }
            (Self::DoubleRetry, MessageType::MsgProp) => message.term = 0,
            (Self::EndlessTransfers, MessageType::MsgHeartbeatResp) => message.log_term |= 1 << 8,
            _ => {}
        }
    }
}

/// Accepts unsynced entries without limiting what the database commits.
pub(super) struct NoLimit;

impl CommitLimit for NoLimit {
    fn advance(&self, _: u64) {}

    fn finalize(&self) {}
}
