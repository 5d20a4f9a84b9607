//! Why the replay of an archive has failed.
use varve_archive::{ArchiveError, format_time};
use varve_machine::StartError;
use varve_raftnode::Fatal;

use crate::replay::offline::Recovered;

/// The point that a replay reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reached {
    /// The last entry applied.
    pub index: u64,
    /// The store's revision.
    pub revision: i64,
    /// The Unix time of that state, in milliseconds.
    pub time_ms: u64,
}

impl From<&Recovered> for Reached {
    fn from(recovered: &Recovered) -> Self {
        Self {
            index: recovered.position.index,
            revision: recovered.position.revision,
            time_ms: recovered.time_ms,
        }
    }
}

/// A failed restore.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// Data before the target is missing or corrupt, or the target time is uncertain.
    #[error(
        "{missing}; the nearest earlier recovery point is revision {} at {}",
        reached.revision, format_time(reached.time_ms)
    )]
    NotReached {
        /// The obstacle.
        missing: ArchiveError,
        /// The last exact point.
        reached: Reached,
    },
    /// The archive could not be read.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// The data directory could not be written.
    #[error(transparent)]
    Member(#[from] StartError),
    /// The archived cluster had other members, which may still be running.
    #[error("at revision {} the cluster had other members: {others}", reached.revision)]
    NotAlone {
        /// Their IDs.
        others: String,
        /// The point reached.
        reached: Reached,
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
    #[non_exhaustive]
    AlreadyRestored {
        /// The new history.
        history: String,
        /// The timeline from which they were restored.
        parent: String,
        /// The index to which they were restored.
        index: u64,
    },
}
