//! The operations on an open file that differ between operating systems.
use std::fmt::Debug;
use std::fs::File;
use std::io;
use std::ops::Range;

use crate::fs::{LockKind, RangeLock, no_range_locks};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lock {
    Exclusive(LockKind),
    /// The shared form of [`LockKind::Flock`].
    Shared,
}

/// Each open file has one value, which may track its lock.
pub(super) trait Platform: Debug + Default + Send + Sync + 'static {
    fn sync_all(file: &File) -> io::Result<()>;

    fn sync_data(file: &File) -> io::Result<()> {
        Self::sync_all(file)
    }

    fn allocate(file: &File, len_bytes: u64) -> io::Result<()> {
        extend(file, len_bytes)
    }

    /// Fails with `WouldBlock` if another handle holds a conflicting lock.
    fn try_lock(&self, file: &File, lock: Lock) -> io::Result<()>;

    fn try_lock_range(_: &File, _: Range<u64>, _: RangeLock) -> io::Result<()> {
        Err(no_range_locks())
    }

    fn find_lock(_: &File, _: Range<u64>, _: RangeLock) -> io::Result<Option<Range<u64>>> {
        Err(no_range_locks())
    }

    /// Releases all locks. After a failure, closing the file releases them.
    fn unlock(&self, file: &File);
}

/// Grows a file to at least `len_bytes`.
pub(super) fn extend(file: &File, len_bytes: u64) -> io::Result<()> {
    if file.metadata()?.len() < len_bytes {
        file.set_len(len_bytes)?;
    }
    Ok(())
}
