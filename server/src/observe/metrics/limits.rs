//! Metrics of admission, the quota's reserve and the audit log.

use prometheus::proto::MetricFamily;
use prometheus::{Counter, IntCounter, IntCounterVec, IntGauge};
use tokio::time::Instant;
use varve_telemetry::{Registrar, saturating};

/// A rate limit in requests per second, or a prefix quota in bytes.
#[derive(Clone, Debug)]
pub(crate) struct LimitUsage {
    /// The user or the prefix.
    pub(crate) name: String,
    pub(crate) limit: u64,
    pub(crate) used: u64,
}

impl LimitUsage {
    /// Replaces the names with `#1`, `#2` and so on, in byte order. `*` names no user, and stays.
    pub(crate) fn hide_names(limits: &mut [Self]) {
        limits.sort_by(|a, b| a.name.cmp(&b.name));
        let named = limits.iter_mut().filter(|limit| limit.name != "*");
        for (limit, number) in named.zip(1_usize..) {
            limit.name = format!("#{number}");
        }
    }
}

/// The series of the current limits. Each scrape builds its own, so a removed limit leaves none behind.
pub(super) fn usage_series(rates: &[LimitUsage], quotas: &[LimitUsage]) -> Vec<MetricFamily> {
    let r = Registrar::default();
    let rate_gauges = [
        (
            "varve_user_rate_limit",
            "Requests per second that a user may send.",
        ),
        (
            "varve_user_rate_used",
            "Recent requests per second of a user with a limit.",
        ),
    ];
    let quota_gauges = [
        ("varve_prefix_quota_bytes", "The quota of a key prefix."),
        (
            "varve_prefix_quota_used_bytes",
            "Live bytes under a key prefix with a quota.",
        ),
    ];
    for (gauges, label, rows) in [
        (rate_gauges, "user", rates),
        (quota_gauges, "prefix", quotas),
    ] {
        let [limit, used] = gauges.map(|(name, help)| r.gauges(name, help, &[label]));
        for row in rows {
            limit
                .with_label_values(&[&row.name])
                .set(saturating(row.limit));
            used.with_label_values(&[&row.name])
                .set(saturating(row.used));
        }
    }
    r.into_registry().gather()
}

/// What rejected a request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Limit {
    Queue,
    UserRate,
    PrefixQuota,
}

/// The labels, in the order of [`Limit`].
const LIMITS: [&str; 3] = ["queue", "user_rate", "prefix_quota"];

#[derive(Debug)]
pub(crate) struct AdmissionMetrics {
    pub(crate) queued: IntGauge,
    pub(crate) wait_seconds: Counter,
    pub(crate) limits_file_invalid: IntGauge,
    rejected: IntCounterVec,
}

impl AdmissionMetrics {
    pub(super) fn new(r: &Registrar) -> Self {
        let rejected = r.counters(
            "varve_admission_rejected_total",
            "Requests rejected by admission or by a limit.",
            &["reason"],
        );
        for label in LIMITS {
            rejected.with_label_values(&[label]);
        }
        Self {
            queued: r.gauge(
                "varve_admission_queued",
                "Requests that wait for admission.",
            ),
            wait_seconds: r.float_counter(
                "varve_admission_wait_seconds_total",
                "Time that requests waited for admission.",
            ),
            limits_file_invalid: r.gauge(
                "varve_limits_file_invalid",
                "Whether --limits-file failed to reload, so that earlier limits still apply.",
            ),
            rejected,
        }
    }

    /// Counts a request as waiting until the result is dropped.
    pub(crate) fn waiting(&self) -> Waiting<'_> {
        self.queued.inc();
        Waiting(self, Instant::now())
    }

    pub(crate) fn reject(&self, limit: Limit) {
        self.rejected
            .with_label_values(&[LIMITS[limit as usize]])
            .inc();
    }
}

#[derive(Debug)]
pub(crate) struct Waiting<'a>(&'a AdmissionMetrics, Instant);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let Self(metrics, began) = self;
        metrics.queued.dec();
        metrics.wait_seconds.inc_by(began.elapsed().as_secs_f64());
    }
}

#[derive(Debug)]
pub(crate) struct QuotaMetrics {
    pub(crate) reserve_active: IntGauge,
    pub(crate) auto_compactions: IntCounter,
    pub(crate) alarms_cleared: IntCounter,
}

impl QuotaMetrics {
    pub(super) fn new(r: &Registrar) -> Self {
        Self {
            reserve_active: r.gauge(
                "varve_quota_reserve_active",
                "Whether writes are rejected to keep space for Kubernetes' compactor.",
            ),
            auto_compactions: r.counter(
                "varve_nospace_compactions_total",
                "Compactions started by --nospace-auto-compact.",
            ),
            alarms_cleared: r.counter(
                "varve_nospace_alarms_cleared_total",
                "Alarms cleared by --nospace-auto-compact.",
            ),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct AuditMetrics {
    pub(crate) records: IntCounter,
    pub(crate) dropped: IntCounter,
}

impl AuditMetrics {
    pub(crate) fn new(r: &Registrar) -> Self {
        Self {
            records: r.counter(
                "varve_audit_records_total",
                "Records written to the audit log.",
            ),
            dropped: r.counter(
                "varve_audit_dropped_total",
                "Audit records dropped because the file was too slow or failed.",
            ),
        }
    }
}
