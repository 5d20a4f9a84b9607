//! The fallback for other Unix systems, which needs only `fsync`, `ftruncate` and `flock`. It reserves no space.
use std::fs::File;
use std::io;

use rustix::fs::{FlockOperation, flock};

use super::platform::{Lock, Platform};
use super::unix::retry;

#[derive(Debug, Default)]
pub(super) struct Portable;

impl Platform for Portable {
    fn sync_all(file: &File) -> io::Result<()> {
        retry(|| rustix::fs::fsync(file))
    }

    /// Like an open-file-description lock, `flock` belongs to the open file.
    fn try_lock(&self, file: &File, lock: Lock) -> io::Result<()> {
        let operation = match lock {
            Lock::Exclusive(_) => FlockOperation::NonBlockingLockExclusive,
            Lock::Shared => FlockOperation::NonBlockingLockShared,
        };
        retry(|| flock(file, operation))
    }

    fn unlock(&self, file: &File) {
        drop(retry(|| flock(file, FlockOperation::Unlock)));
    }
}
