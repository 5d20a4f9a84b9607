//! Keeps an archive on the member's own file system from taking the space that the member needs.
use std::fmt;

use crate::error::{ArchiveError, Pause, Result};
use crate::format::name::hex_suffix;
use crate::repository::Repository;

/// The archive never leaves less than this, which is two WAL segments.
const MIN_FREE_BYTES: u64 = 128 << 20;
/// If the member's reserve does not fit anyway, the archive may be this many times smaller than the free space.
const SHORT_DISK_RATIO: u64 = 4;
/// The time after which the archive is measured again, as a multiple of the lag.
const MEASURE_LAGS: u64 = 12;

/// The state of a file system that holds both the archive and files of the member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// The free space.
    pub available_bytes: u64,
    /// The size by which the member's files there can still grow.
    pub reserved_bytes: u64,
}

/// Measures the member's disks.
pub trait SharedDisk: fmt::Debug + Send + Sync {
    /// Returns `None` if the archive is on another file system than the member's files.
    fn space(&self) -> Option<Space>;
}

/// The size of the whole archive. It is measured only while space is short.
#[derive(Debug, Default)]
pub(super) struct Usage {
    bytes: u64,
    /// The monotonic time of the next measurement.
    due_ms: u64,
}

impl Usage {
    pub(super) fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
    }

    /// Fails unless there is room for `bytes` more.
    pub(super) fn admit(
        &mut self,
        repository: &Repository,
        space: Space,
        bytes: u64,
        (now_ms, lag_ms): (u64, u64),
    ) -> Result<()> {
        let remaining = space.available_bytes.saturating_sub(bytes);
        let reserved = space.reserved_bytes.max(MIN_FREE_BYTES);
        if remaining >= reserved {
            return Ok(());
        }
        if now_ms >= self.due_ms {
            self.bytes = measure(repository)?;
            self.due_ms = now_ms.saturating_add(lag_ms.saturating_mul(MEASURE_LAGS));
        }
        if remaining >= MIN_FREE_BYTES && self.bytes + bytes <= remaining / SHORT_DISK_RATIO {
            return Ok(());
        }
        Err(ArchiveError::Paused {
            reason: Pause::DiskSpace,
            detail: format!(
                "{} has {} MiB on the member's own file system, where {} MiB are free, and the member needs that \
                 space to grow. Move the archive to another disk, or free space",
                repository.location("").display(),
                self.bytes >> 20,
                space.available_bytes >> 20,
            ),
        })
    }
}

fn measure(repository: &Repository) -> Result<u64> {
    let directories = repository.store.directories();
    let mut total = 0;
    for directory in directories.map_err(ArchiveError::io("list", &repository.location("")))? {
        if hex_suffix(&directory).is_some() {
            let objects = repository.list(&directory, "")?;
            total += objects.iter().map(|(_, bytes)| bytes).sum::<u64>();
        }
    }
    Ok(total)
}
