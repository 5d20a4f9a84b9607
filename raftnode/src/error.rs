//! Errors of this crate.
use std::path::PathBuf;

/// Why a member could not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The log could not be read or written.
    #[error(transparent)]
    Wal(#[from] varve_wal::Error),
    /// A snapshot could not be read or written.
    #[error(transparent)]
    Snap(#[from] varve_snap::Error),
    /// The consensus core refused its configuration or the state found on disk.
    #[error("invalid Raft configuration or stored state: {0}")]
    Raft(String),
    /// The metadata record of the log is not what etcd writes.
    #[error("failed to decode the WAL metadata in {}: {source}", dir.display())]
    Metadata {
        /// The log's directory.
        dir: PathBuf,
        /// What the decoder says.
        source: varve_proto::prost::DecodeError,
    },
    /// The state says that entries were committed which the log does not hold.
    #[error(
        "{}: the WAL ends at index {last}, but its hard state has commit index {commit}",
        dir.display()
    )]
    CommitPastEnd {
        /// The log's directory.
        dir: PathBuf,
        /// Committed index of the last state record.
        commit: u64,
        /// Last index in the log.
        last: u64,
    },
    /// A log exists where a new one was to be made.
    #[error("{}: a WAL already exists", dir.display())]
    LogExists {
        /// The log's directory.
        dir: PathBuf,
    },
    /// The log belongs to a member that the initial cluster does not have.
    #[error(
        "{}: the WAL belongs to member {node_id:x} of cluster {cluster_id:x}, which is not in the initial cluster",
        dir.display()
    )]
    NotInitialMember {
        /// The log's directory.
        dir: PathBuf,
        /// The member's id, in the log's metadata.
        node_id: u64,
        /// The cluster's id, in the log's metadata.
        cluster_id: u64,
    },
    /// A conf change in the log does not decode.
    #[error("{}: failed to decode the conf change in entry {index}: {source}", dir.display())]
    ConfChange {
        /// The log's directory.
        dir: PathBuf,
        /// The entry's index.
        index: u64,
        /// What the decoder says.
        source: varve_proto::prost::DecodeError,
    },
    /// The state machine is behind the snapshot and could not be restored from it.
    #[error(
        "failed to restore the state machine (durable index {durable_index}) from the snapshot at index {snapshot_index}: {source}"
    )]
    #[non_exhaustive]
    Restore {
        /// The state machine's durable index.
        durable_index: u64,
        /// The snapshot's index.
        snapshot_index: u64,
        /// The error returned by the state machine.
        source: Box<dyn std::error::Error + Send + Sync>,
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
    Thread(#[source] std::io::Error),
}

/// Why a request to the raft thread was not taken or not served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// Too much waits already.
    #[error("too many requests")]
    TooMany,
    /// The member stops.
    #[error("the member is stopped")]
    Stopped,
    /// The leader changed, or there is none, before the request was served.
    #[error("leader changed")]
    LeaderChanged,
    /// No leader is known.
    #[error("no leader")]
    NoLeader,
    /// The member that should take over is no voter, or there is none that could.
    #[error("no eligible member for leadership transfer")]
    NoTransferee,
    /// The other member did not take over in time; this one goes on leading.
    #[error("leadership transfer timed out")]
    TransferTimedOut,
    /// The change was refused by the consensus core (one is in progress already).
    #[error("proposal dropped")]
    Dropped,
    /// The member is still replaying its WAL.
    #[error("WAL replay is in progress")]
    Replaying,
}

/// Result of starting a member.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Whether an error passed to [`Observer::failed`](crate::Observer::failed) means that this member has lost entries that
/// it acknowledged. Such a member must not restart under the same ID.
pub fn is_log_loss(error: &(dyn std::error::Error + 'static)) -> bool {
    lost_index(error).is_some()
}

/// For an error that [`is_log_loss`], the commit index that the leader expected this member to have.
#[doc(hidden)]
pub fn lost_index(error: &(dyn std::error::Error + 'static)) -> Option<u64> {
    match error.downcast_ref() {
        Some(varve_raft::Error::CommitOutOfRange { commit, .. }) => Some(*commit),
        _ => None,
    }
}
