//! Decides whether an upload fits on a file system that the archive shares with the member.
use super::context::Context;
use super::space::{Space, Usage};
use crate::error::{ArchiveError, Pause, Result};
use crate::format::manifest::Policy;
use crate::format::name::{Kind, hex_suffix};
use crate::read::timeline::load_all;
use crate::repository::Repository;

/// If a copy of the database does not fit as well, the archive may be this many times smaller than the spare space.
const SHORT_DISK_RATIO: u64 = 4;
/// The time after which the archive is measured again, as a multiple of the lag.
const MEASURE_LAGS: u64 = 12;

impl Context {
    /// Fails if `bytes` more in the archive would take space that the member needs.
    pub(super) fn check_space(&self, kind: Kind, bytes: u64) -> Result<()> {
        let Some(space) = self.local.disk.as_ref().and_then(|disk| disk.space()) else {
            return Ok(());
        };
        self.usage.lock().admit(self, space, kind, bytes)
    }
}

impl Repository {
    /// Fails with [`ArchiveError::Paused`] if a writer would find no room for a base of `bytes`. It only reads.
    pub fn check_space(
        &self,
        space: Space,
        policy: &Policy,
        bytes: u64,
        now_ms: u64,
    ) -> Result<()> {
        if is_ample(space, bytes) {
            return Ok(());
        }
        let usage = Usage {
            bytes: measure(self)?,
            expired_bytes: measure_expired(self, None, policy, now_ms)?,
            due_ms: 0,
        };
        usage.check(self, space, Kind::Base, bytes)
    }
}

/// What remains beyond the member's reserve after `bytes` more.
fn spare(space: Space, bytes: u64) -> Option<u64> {
    let needed = space.reserved_bytes.saturating_add(bytes);
    space.available_bytes.checked_sub(needed)
}

/// Whether `bytes` more fit whatever the size of the archive.
fn is_ample(space: Space, bytes: u64) -> bool {
    spare(space, bytes).is_some_and(|spare| spare >= space.copy_bytes)
}

impl Usage {
    /// Fails unless there is room for `bytes` more of this kind.
    fn admit(&mut self, context: &Context, space: Space, kind: Kind, bytes: u64) -> Result<()> {
        if is_ample(space, bytes) {
            return Ok(());
        }
        let (repository, now_ms) = (&context.repository, context.monotonic_ms());
        if now_ms >= self.due_ms {
            self.bytes = measure(repository)?;
            let wall_ms = context.recorder.now().wall_ms;
            self.expired_bytes = measure_expired(
                repository,
                Some(&*context.timeline),
                &context.policy,
                wall_ms,
            )?;
            self.due_ms = now_ms.saturating_add(context.policy.lag_ms.saturating_mul(MEASURE_LAGS));
        }
        self.check(repository, space, kind, bytes)
    }

    /// Decides by the last measurement.
    fn check(&self, repository: &Repository, space: Space, kind: Kind, bytes: u64) -> Result<()> {
        // Pruning waits for a new base, so a base is judged by the space after that pruning.
        let freed = match kind {
            Kind::Base | Kind::State => self.expired_bytes,
            _ => 0,
        };
        let size = (self.bytes + bytes).saturating_sub(freed);
        if spare(space, bytes)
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
                repository.location("").display(),
                self.bytes >> 20,
                space.available_bytes >> 20,
                space.reserved_bytes >> 20,
            ),
        })
    }
}

/// The size of this cluster's bases and segments that no recovery point in the retention period needs.
///
/// The cluster is that of the timeline `own`, or else that of the latest upload.
fn measure_expired(
    repository: &Repository,
    own: Option<&str>,
    policy: &Policy,
    now_ms: u64,
) -> Result<u64> {
    let timelines = load_all(repository)?;
    let current = match own {
        Some(own) => timelines.iter().find(|it| *it.name == *own),
        None => timelines
            .iter()
            .max_by_key(|it| it.objects.iter().map(|object| object.name.time_ms).max()),
    };
    let lineage = current.map(|it| it.lineage());
    let mut objects: Vec<_> = timelines
        .iter()
        .filter(|timeline| Some(timeline.lineage()) == lineage)
        .flat_map(|timeline| &timeline.objects)
        .filter(|object| matches!(object.name.kind, Kind::Base | Kind::Log))
        .collect();
    objects.sort_by_key(|object| (object.name.time_ms, object.name.kind == Kind::Base));
    let first_kept = objects
        .iter()
        .position(|object| now_ms.saturating_sub(object.name.time_ms) < policy.keep_ms);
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
