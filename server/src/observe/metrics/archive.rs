//! The series of the archive, of a member that has one.
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use prometheus::{IntCounter, IntGauge};

use super::registrar::Registrar;

/// How the archive stands.
#[derive(Debug)]
pub(super) struct Archive {
    behind: IntGauge,
    pub(super) failures: IntCounter,
    began: Instant,
    /// Seconds from `began` to the last time at which it had everything.
    complete_at: AtomicU64,
}

impl Archive {
    pub(super) fn new(r: &Registrar) -> Self {
        Self {
            behind: r.gauge(
                "varve_archive_behind_seconds",
                "Seconds since the archive last contained every entry applied by this member.",
            ),
            failures: r.counter("varve_archive_failures_total", "Failed archive writes."),
            began: Instant::now(),
            complete_at: AtomicU64::new(0),
        }
    }

    pub(super) fn is_complete(&self) {
        let now = self.began.elapsed().as_secs();
        self.complete_at.store(now, Ordering::Relaxed);
    }

    /// Counts the seconds: whoever writes the archive may hang.
    pub(super) fn refresh(&self) {
        let since = self.began.elapsed().as_secs();
        let since = since.saturating_sub(self.complete_at.load(Ordering::Relaxed));
        self.behind.set(super::saturating(since));
    }
}
