//! Metrics of a member that runs with `--archive`.
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus::{IntCounter, IntGauge, IntGaugeVec};
use varve_archive::{Health, Pause};
use varve_telemetry::Registrar;

#[derive(Debug)]
pub(super) struct Archive {
    behind: IntGauge,
    revision: IntGauge,
    competing: IntGauge,
    foreign: IntGauge,
    paused: IntGaugeVec,
    failures: IntCounter,
    /// Set when the archiver starts. The lock also keeps concurrent scrapes from counting a failure twice.
    pub(super) health: Mutex<Option<Arc<Health>>>,
}

impl Archive {
    pub(super) fn new(r: &Registrar) -> Self {
        Self {
            behind: r.gauge(
                "varve_archive_behind_seconds",
                "Age of the newest recovery point that was read back and verified from its base snapshot.",
            ),
            revision: r.gauge("varve_archive_restorable_revision", "Revision of the newest verified recovery point, or 0 if there is none."),
            competing: r.gauge("varve_archive_competing_histories", "Other current histories in the archive that this member has written, or that a restore split from its own."),
            foreign: r.gauge("varve_archive_foreign_histories", "Current histories in the archive that have another cluster ID."),
            paused: r.gauges("varve_archive_paused", "Whether the member withholds uploads, because it lacks the archive's key (encryption), needs the space (disk_space) or has other data than a quorum (outvoted).", &["reason"]),
            failures: r.counter("varve_archive_failures_total", "Failed archive uploads, verifications and deletions."),
            health: Mutex::default(),
        }
    }

    /// Computes the values at scrape time, because the archiver's threads may hang.
    pub(super) fn refresh(&self) {
        if let Some(health) = &*self.health.lock() {
            self.behind.set(super::saturating(health.age().as_secs()));
            self.competing
                .set(super::saturating(health.competing_histories()));
            self.foreign
                .set(super::saturating(health.foreign_histories()));
            self.revision
                .set(health.restorable().map_or(0, |position| position.revision));
            for (label, reason) in [
                ("encryption", Pause::Encryption),
                ("disk_space", Pause::DiskSpace),
                ("outvoted", Pause::Outvoted),
            ] {
                let paused = self.paused.with_label_values(&[label]);
                paused.set(health.is_paused(reason).into());
            }
            self.failures
                .inc_by(health.failures() - self.failures.get());
        }
    }
}
