//! Keeps an archive on the member's own file system from taking the space that the member needs.
use std::fmt;

/// The state of a file system that holds both the archive and files of the member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// The free space.
    pub available_bytes: u64,
    /// The size by which the member's files there can still grow. The archive never uses it.
    pub reserved_bytes: u64,
    /// What the member needs in addition, for a while, to defragment or to receive a snapshot.
    pub copy_bytes: u64,
}

/// Measures the member's disks.
pub trait SharedDisk: fmt::Debug + Send + Sync {
    /// Returns `None` if the archive is on another file system than the member's files.
    fn space(&self) -> Option<Space>;
}

/// The size of the whole archive. It is measured only while space is short.
#[derive(Debug, Default)]
pub(super) struct Usage {
    pub(super) bytes: u64,
    /// The part that can be pruned as soon as there is a new base.
    pub(super) expired_bytes: u64,
    /// The monotonic time of the next measurement.
    pub(super) due_ms: u64,
}

impl Usage {
    pub(super) fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
    }

    /// Discards the measurement, after a deletion.
    pub(super) fn invalidate(&mut self) {
        self.due_ms = 0;
    }
}
