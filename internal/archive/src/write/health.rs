//! The archiver's state for monitoring.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::recorder::Confirmed;
use crate::clock::Clock;
use crate::error::{Pause, Result};
use crate::format::position::Position;

/// The uploads that can be paused independently: a base may not fit where entries still do.
#[derive(Clone, Copy, Debug)]
pub(super) enum Upload {
    Entries,
    Base,
}

/// Reports the newest point that was read back from the archive, together with its base and all entries in between.
#[derive(Debug)]
pub struct Health {
    clock: Arc<dyn Clock>,
    started_ms: u64,
    pub(super) verified: Mutex<Option<Confirmed>>,
    pub(super) failures: AtomicU64,
    pub(super) competing: AtomicU64,
    pub(super) foreign: AtomicU64,
    /// Whether a base snapshot has been taken. Its upload may still be running.
    pub(super) has_base: AtomicBool,
    /// Indexed by [`Upload`].
    pauses: Mutex<[Option<Pause>; 2]>,
}

impl Health {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            started_ms: clock.monotonic_ms(),
            clock,
            verified: Mutex::default(),
            failures: AtomicU64::default(),
            competing: AtomicU64::default(),
            foreign: AtomicU64::default(),
            has_base: AtomicBool::default(),
            pauses: Mutex::default(),
        }
    }

    /// Records the result of an attempt. Another error does not show that a pause has ended.
    pub(super) fn set_pause(&self, upload: Upload, result: &Result<()>) {
        let pause = &mut self.pauses.lock()[upload as usize];
        *pause = result
            .as_ref()
            .err()
            .and_then(|error| error.pause().or(*pause));
    }

    /// Whether the member withholds entries or a base snapshot for this reason.
    pub fn is_paused(&self, reason: Pause) -> bool {
        self.pauses.lock().contains(&Some(reason))
    }

    /// The newest verified point, if there is one.
    pub fn restorable(&self) -> Option<Position> {
        self.verified.lock().map(|verified| verified.position)
    }

    /// The time since a quorum last confirmed that point as current, or since startup if there is no such point.
    pub fn age(&self) -> Duration {
        let since = self
            .verified
            .lock()
            .map_or(self.started_ms, |verified| verified.time.monotonic_ms);
        Duration::from_millis(self.clock.monotonic_ms().saturating_sub(since))
    }

    /// The number of other current histories that this member has written or that a restore split from its own, as of
    /// the last pruning.
    pub fn competing_histories(&self) -> u64 {
        self.competing.load(Ordering::Relaxed)
    }

    /// The number of current histories with another cluster ID. With any, a reader has to name a timeline.
    pub fn foreign_histories(&self) -> u64 {
        self.foreign.load(Ordering::Relaxed)
    }

    /// The number of failed uploads, verifications and deletions.
    pub fn failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }
}
