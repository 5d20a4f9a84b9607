//! Errors of this crate.
use std::path::PathBuf;

/// Why a member could not start.
// The messages include their causes. With `r#source`, thiserror does not return them from `source()` as well.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The log could not be read or written.
    #[error("{0}")]
    Wal(varve_wal::Error),
    /// A snapshot could not be read or written.
    #[error("{0}")]
    Snap(varve_snap::Error),
    /// Raft rejected its configuration or the stored state.
    #[error("invalid Raft configuration or stored state: {0}")]
    Raft(String),
    /// The WAL's metadata record could not be decoded.
    #[error("failed to decode the WAL metadata in {}: {source}", dir.display())]
    Metadata {
        /// The WAL directory.
        dir: PathBuf,
        /// The decoding error.
        r#source: varve_proto::prost::DecodeError,
    },
    /// The hard state's commit index is past the end of the log.
    #[error(
        "{}: the WAL ends at index {last}, but its hard state has commit index {commit}",
        dir.display()
    )]
    CommitPastEnd {
        /// The WAL directory.
        dir: PathBuf,
        /// The commit index of the last hard state.
        commit: u64,
        /// Last index in the log.
        last: u64,
    },
    /// A WAL already exists.
    #[error("{}: a WAL already exists", dir.display())]
    LogExists {
        /// The WAL directory.
        dir: PathBuf,
    },
    /// The log belongs to a member that the initial cluster does not have.
    #[error(
        "{}: the WAL belongs to member {node_id:x} of cluster {cluster_id:x}, which is not in the initial cluster",
        dir.display()
    )]
    NotInitialMember {
        /// The WAL directory.
        dir: PathBuf,
        /// The member's ID, in the log's metadata.
        node_id: u64,
        /// The cluster's ID, in the log's metadata.
        cluster_id: u64,
    },
    /// A conf change in the log does not decode.
    #[error("{}: failed to decode the conf change in entry {index}: {source}", dir.display())]
    ConfChange {
        /// The WAL directory.
        dir: PathBuf,
        /// The entry's index.
        index: u64,
        /// The decoding error.
        r#source: varve_proto::prost::DecodeError,
    },
    /// The state machine is behind the snapshot and could not be restored from it.
    #[error(
        "failed to restore the state machine (durable index {durable_index}) from the snapshot at index {snapshot_index}: {}",
        varve_rpc::with_causes(&**.source)
    )]
    #[non_exhaustive]
    Restore {
        /// The state machine's durable index.
        durable_index: u64,
        /// The snapshot's index.
        snapshot_index: u64,
        /// The error returned by the state machine.
        r#source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The state machine is ahead of the WAL, so it would skip new entries as already applied.
    #[error(
        "the state machine is at index {durable_index}, but the WAL ends at index {last_index}: the WAL was truncated or belongs to a different state machine"
    )]
    #[non_exhaustive]
    StateAhead {
        /// The state machine's durable index.
        durable_index: u64,
        /// The last index in the WAL.
        last_index: u64,
    },
    /// A thread could not be started.
    #[error("failed to start a thread: {0}")]
    Thread(std::io::Error),
    /// A snapshot has replaced entries that are still in the WAL, and that snapshot is missing.
    #[error("the snapshot at index {index} is missing, and the entries that it replaced in {} were never committed", dir.display())]
    #[non_exhaustive]
    SupersededEntries {
        /// The WAL directory.
        dir: PathBuf,
        /// The index of the snapshot.
        index: u64,
    },
}

impl From<varve_wal::Error> for Error {
    fn from(error: varve_wal::Error) -> Self {
        Self::Wal(error)
    }
}

impl From<varve_snap::Error> for Error {
    fn from(error: varve_snap::Error) -> Self {
        Self::Snap(error)
    }
}

/// Why a request to the node was rejected or failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The request queue is full.
    #[error("too many requests")]
    TooMany,
    /// The node is stopping or has stopped.
    #[error("the member is stopped")]
    Stopped,
    /// The leader changed, or there is none, before the request was served.
    #[error("leader changed")]
    LeaderChanged,
    /// No leader is known.
    #[error("no leader")]
    NoLeader,
    /// The transfer target is not a voter, or no voter is eligible.
    #[error("no eligible member for leadership transfer")]
    NoTransferee,
    /// The leadership transfer timed out, and this member remains the leader.
    #[error("leadership transfer timed out")]
    TransferTimedOut,
    /// Raft dropped the change because another one is in progress.
    #[error("proposal dropped")]
    Dropped,
    /// The member is still replaying its WAL.
    #[error("WAL replay is in progress")]
    Replaying,
    /// The member is [fenced](crate::Node::set_fenced).
    #[error("this member's data may be wrong")]
    Fenced,
}

/// Result of starting a member.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// If an error passed to [`Observer::failed`](crate::Observer::failed) means that this member has lost entries that it
/// acknowledged, returns the commit index that the leader expected. Such a member must not restart under the same ID.
pub fn lost_index(error: &(dyn std::error::Error + 'static)) -> Option<u64> {
    match error.downcast_ref() {
        Some(varve_raft::Error::CommitOutOfRange { commit, .. }) => Some(*commit),
        _ => None,
    }
}
