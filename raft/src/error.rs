//! What can go wrong in the core.

use std::fmt;

use varve_proto::raftpb::MessageType;

use crate::confchange::ConfChangeError;
use crate::storage::StorageError;

/// A Raft error.
///
/// Invalid peer messages and storage failures return an error instead of panicking.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Error {
    /// The proposal was dropped and will not appear in the log. There is no leader, a leadership transfer is in
    /// progress, the uncommitted size limit is reached, forwarding is disabled, or the leader was removed.
    ProposalDropped,
    /// A local message type was received from a peer.
    StepLocalMessage,
    /// A response from a node that is not in the configuration.
    StepPeerNotFound,
    /// A setting is invalid.
    Config(&'static str),
    /// A message that no correct peer sends. It had no effect.
    Malformed {
        /// The message's type.
        kind: i32,
        /// The claimed sender.
        from: u64,
        /// Why it is invalid.
        what: &'static str,
    },
    /// The leader's commit index is past the end of the log: this node has lost entries that it acknowledged.
    CommitOutOfRange {
        /// The leader's commit index.
        commit: u64,
        /// The last index in the local log.
        last_index: u64,
    },
    /// An entry from the leader conflicts with a committed entry.
    CommittedConflict {
        /// Index of the first entry that differs.
        index: u64,
        /// The local commit index.
        committed: u64,
    },
    /// The hard state's commit index is past the end of the log.
    HardStateOutOfRange {
        /// Commit index of the hard state.
        commit: u64,
        /// The last index in the local log.
        last: u64,
    },
    /// A reported applied index is above the commit index or below the previous applied index.
    AppliedOutOfRange {
        /// The reported index.
        applied: u64,
        /// The previous applied index.
        previous: u64,
        /// The local commit index.
        committed: u64,
    },
    /// The log already has entries; only an empty one can be bootstrapped.
    NotEmpty,
    /// A configuration change is invalid.
    ConfChange(ConfChangeError),
    /// Storage returned an error.
    Storage(StorageError),
    /// The node has stopped because of an earlier error.
    Stopped(Box<Error>),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::ProposalDropped => f.write_str("raft proposal dropped"),
            Error::StepLocalMessage => f.write_str("raft: cannot step raft local message"),
            Error::StepPeerNotFound => f.write_str("raft: cannot step as peer not found"),
            Error::Config(what) => f.write_str(what),
            Error::Malformed { kind, from, what } => {
                write!(f, "malformed {} from {from:x}: {what}", kind_name(*kind))
            }
            Error::CommitOutOfRange { commit, last_index } => write!(
                f,
                "tocommit({commit}) is out of range [lastIndex({last_index})]. Was the raft log \
                 corrupted, truncated, or lost?"
            ),
            Error::CommittedConflict { index, committed } => write!(
                f,
                "entry {index} conflict with committed entry [committed({committed})]"
            ),
            Error::HardStateOutOfRange { commit, last } => write!(
                f,
                "state.commit {commit} is out of range: the log ends at {last}"
            ),
            Error::AppliedOutOfRange {
                applied,
                previous,
                committed,
            } => write!(
                f,
                "applied({applied}) is out of range [prevApplied({previous}), \
                 committed({committed})]"
            ),
            Error::NotEmpty => f.write_str("can't bootstrap a nonempty Storage"),
            Error::ConfChange(error) => error.fmt(f),
            Error::Storage(error) => error.fmt(f),
            Error::Stopped(error) => write!(f, "raft: stopped after an error: {error}"),
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            // These two speak for themselves: their text is this one's, so their cause is too.
            Error::ConfChange(error) => error.source(),
            Error::Storage(error) => error.source(),
            _ => None,
        }
    }
}

impl From<ConfChangeError> for Error {
    fn from(error: ConfChangeError) -> Self {
        Error::ConfChange(error)
    }
}

impl From<StorageError> for Error {
    fn from(error: StorageError) -> Self {
        Error::Storage(error)
    }
}

impl Error {
    /// Whether the node must stop, because storage failed or its log conflicts with the cluster's. etcd panics in
    /// these cases.
    pub fn is_fatal(&self) -> bool {
        match self {
            Error::CommitOutOfRange { .. }
            | Error::CommittedConflict { .. }
            | Error::HardStateOutOfRange { .. }
            | Error::AppliedOutOfRange { .. }
            | Error::Storage(_)
            | Error::Stopped(_) => true,
            Error::ProposalDropped
            | Error::StepLocalMessage
            | Error::StepPeerNotFound
            | Error::Config(_)
            | Error::Malformed { .. }
            | Error::NotEmpty
            | Error::ConfChange(_) => false,
        }
    }
}

/// The name of a message type, or its number.
fn kind_name(kind: i32) -> String {
    MessageType::try_from(kind)
        .map_or_else(|_| kind.to_string(), |kind| kind.as_str_name().to_owned())
}

#[cfg(test)]
mod tests;
