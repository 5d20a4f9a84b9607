//! Why the replay of an archive has failed.
use varve_archive::{ArchiveError, format_time};
use varve_machine::StartError;
use varve_raftnode::Fatal;

/// A failed restore.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// Data before the target is missing or corrupt, or the target time is uncertain.
    #[error(
        "{missing}; the nearest earlier recovery point is revision {revision} at {}",
        format_time(*time_ms)
    )]
    NotReached {
        /// The obstacle.
        missing: ArchiveError,
        /// The last exact point, with its Unix time in milliseconds.
        index: u64,
        revision: i64,
        time_ms: u64,
    },
    /// The archive could not be read.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// The data directory could not be written.
    #[error(transparent)]
    Member(#[from] StartError),
    /// The archived cluster had other members, which may still be running.
    #[error("at revision {revision} the cluster had other members: {others}")]
    NotAlone {
        /// Their IDs.
        others: String,
        revision: i64,
    },
    /// An entry could not be applied, or gave a different result than on the live member.
    #[error("failed to apply entry {index}: {error}")]
    Entry {
        /// Its index.
        index: u64,
        /// The cause.
        error: Fatal,
    },
    /// The other members of the new cluster were restored earlier, and have already started a new history.
    #[error(
        "the other members of this cluster were already restored and started. To join them, restore the same point \
         with --timeline {parent} --to-index {index} and their --bump-revision, if they had one. To restore all members \
         again, pass --timeline {history} to each"
    )]
    AlreadyRestored {
        /// The new history.
        history: String,
        /// The timeline from which they were restored.
        parent: String,
        /// The index to which they were restored.
        index: u64,
    },
}

pub(super) fn failed_entry(index: u64, cause: impl Into<Fatal>) -> ReplayError {
    let error = cause.into();
    ReplayError::Entry { index, error }
}
