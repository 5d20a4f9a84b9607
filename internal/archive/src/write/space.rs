//! Keeps an archive on the member's own file system from taking the space that the member needs.
use std::fmt;

use super::context::Context;
use crate::error::{ArchiveError, Pause, Result};
use crate::format::name::{Kind, hex_suffix};
use crate::read::timeline::load_all;
use crate::repository::Repository;

/// If a copy of the database does not fit as well, the archive may be this many times smaller than the spare space.
const SHORT_DISK_RATIO: u64 = 4;
/// The time after which the archive is measured again, as a multiple of the lag.
const MEASURE_LAGS: u64 = 12;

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
    bytes: u64,
    /// The part that can be pruned as soon as there is a new base.
    expired_bytes: u64,
    /// The monotonic time of the next measurement.
    due_ms: u64,
}

impl Usage {
    pub(super) fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
    }

    /// Discards the measurement, after a deletion.
    pub(super) fn invalidate(&mut self) {
        self.due_ms = 0;
    }

    /// Fails unless there is room for `bytes` more of this kind.
    pub(super) fn admit(
        &mut self,
        context: &Context,
        space: Space,
        kind: Kind,
        bytes: u64,
    ) -> Result<()> {
        let needed = space.reserved_bytes.saturating_add(bytes);
        let spare = space.available_bytes.checked_sub(needed);
        if spare.is_some_and(|spare| spare >= space.copy_bytes) {
            return Ok(());
        }
        let now_ms = context.monotonic_ms();
        if now_ms >= self.due_ms {
            self.bytes = measure(&context.repository)?;
            self.expired_bytes = measure_expired(context)?;
            self.due_ms = now_ms.saturating_add(context.policy.lag_ms.saturating_mul(MEASURE_LAGS));
        }
        // Pruning waits for a new base, so a base is judged by the space after that pruning.
        let freed = match kind {
            Kind::Base | Kind::State => self.expired_bytes,
            _ => 0,
        };
        let size = (self.bytes + bytes).saturating_sub(freed);
        if spare
            .map(|spare| spare.saturating_add(freed))
            .is_some_and(|spare| spare >= space.copy_bytes || size <= spare / SHORT_DISK_RATIO)
        {
            return Ok(());
        }
        Err(ArchiveError::Paused {
            reason: Pause::DiskSpace,
            detail: format!(
                "{} has {} MiB on the member's own file system, where {} MiB are free. The member needs {} MiB to \
                 grow, and the archive may take a fifth of the rest. Move the archive to another disk, free space, \
                 or set a lower --quota-backend-bytes",
                context.repository.location("").display(),
                self.bytes >> 20,
                space.available_bytes >> 20,
                space.reserved_bytes >> 20,
            ),
        })
    }
}

/// The size of this cluster's bases and segments that no recovery point in the retention period needs.
fn measure_expired(context: &Context) -> Result<u64> {
    let timelines = load_all(&context.repository)?;
    let current = timelines.iter().find(|it| *it.name == *context.timeline);
    let lineage = current.map(|it| it.lineage());
    let mut objects: Vec<_> = timelines
        .iter()
        .filter(|timeline| Some(timeline.lineage()) == lineage)
        .flat_map(|timeline| &timeline.objects)
        .filter(|object| matches!(object.name.kind, Kind::Base | Kind::Log))
        .collect();
    objects.sort_by_key(|object| (object.name.time_ms, object.name.kind == Kind::Base));
    let now_ms = context.recorder.now().wall_ms;
    let first_kept = objects
        .iter()
        .position(|object| now_ms.saturating_sub(object.name.time_ms) < context.policy.keep_ms);
    let count = first_kept.map_or(objects.len(), |first| {
        let base = objects[..=first]
            .iter()
            .rposition(|object| object.name.kind == Kind::Base);
        base.unwrap_or(first)
    });
    Ok(objects[..count].iter().map(|object| object.bytes).sum())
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
