//! What the core reads from the log it does not keep itself.
//!
//! The core only reads; writing is the driver's work, on instruction of a [`crate::Ready`].

mod memory;

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use varve_proto::raftpb::{ConfState, Entry, HardState, Snapshot};

pub use memory::MemoryStorage;

/// A storage error.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum StorageError {
    /// The index has been compacted.
    Compacted,
    /// A snapshot at this index or a later one exists already.
    SnapOutOfDate,
    /// The index is past the end of the log.
    Unavailable,
    /// The snapshot is still being created. Retry later.
    SnapshotTemporarilyUnavailable,
    /// Entries would leave a gap.
    Gap {
        /// Last index of the log.
        last: u64,
        /// Index of the first entry that was to be appended.
        first: u64,
    },
    /// The storage failed, which stops the node.
    Failed(Arc<dyn std::error::Error + Send + Sync>),
}

impl fmt::Display for StorageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StorageError::Compacted => {
                f.write_str("requested index is unavailable due to compaction")
            }
            StorageError::SnapOutOfDate => {
                f.write_str("requested index is older than the existing snapshot")
            }
            StorageError::Unavailable => f.write_str("requested entry at index is unavailable"),
            StorageError::SnapshotTemporarilyUnavailable => {
                f.write_str("snapshot is temporarily unavailable")
            }
            StorageError::Gap { last, first } => {
                write!(f, "missing log entry [last: {last}, append at: {first}]")
            }
            StorageError::Failed(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for StorageError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            StorageError::Failed(error) => Some(&**error),
            _ => None,
        }
    }
}

/// Result of a storage operation.
pub type StorageResult<T> = Result<T, StorageError>;

/// Read access to a node's persisted log, hard state and snapshot.
///
/// It is called on the thread that drives the node. Any error except [`StorageError::Compacted`],
/// [`StorageError::Unavailable`] and [`StorageError::SnapshotTemporarilyUnavailable`] stops the node.
pub trait Storage {
    /// Returns the saved hard state, which is all zero for a new node, and the configuration at the start of the
    /// log. Called once, when the node is created.
    fn initial_state(&self) -> Result<(HardState, ConfState), StorageError>;

    /// Returns the entries in `range`, up to an encoded size of `max_size` but at least one.
    ///
    /// # Errors
    /// [`StorageError::Compacted`] if the range starts before [`Storage::first_index`], or
    /// [`StorageError::Unavailable`] if it extends past [`Storage::last_index`].
    fn entries(&self, range: Range<u64>, max_size: u64) -> Result<Vec<Entry>, StorageError>;

    /// Like [`Storage::entries`], but fills the empty, reused vector `out`. Override it to save an allocation.
    fn entries_into(
        &self,
        range: Range<u64>,
        max_size: u64,
        out: &mut Vec<Entry>,
    ) -> Result<(), StorageError> {
        out.append(&mut self.entries(range, max_size)?);
        Ok(())
    }

    /// Whether `range` contains a conf change, if that is known without reading the entries. With `None`, the node reads
    /// all unapplied entries before each campaign.
    fn has_conf_change(&self, _range: Range<u64>) -> Option<bool> {
        None
    }

    /// Returns the term at `index`, which can range from one before [`Storage::first_index`] to
    /// [`Storage::last_index`].
    ///
    /// # Errors
    /// [`StorageError::Compacted`] below that range, and [`StorageError::Unavailable`] above it.
    fn term(&self, index: u64) -> Result<u64, StorageError>;

    /// The index of the last entry, or one before [`Storage::first_index`] if the log is empty.
    fn last_index(&self) -> Result<u64, StorageError>;

    /// Index of the first entry that can still be read; one past [`Storage::last_index`] if there is
    /// none.
    fn first_index(&self) -> Result<u64, StorageError>;

    /// The most recent snapshot.
    ///
    /// # Errors
    /// [`StorageError::SnapshotTemporarilyUnavailable`] if it takes a while to make one.
    fn snapshot(&self) -> Result<Snapshot, StorageError>;
}
