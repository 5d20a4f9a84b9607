//! Metrics of admission, the quota's reserve and the audit log.
use prometheus::{Counter, IntCounter, IntCounterVec, IntGauge};
use varve_telemetry::Registrar;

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
            rejected,
        }
    }

    pub(crate) fn reject(&self, limit: Limit) {
        self.rejected
            .with_label_values(&[LIMITS[limit as usize]])
            .inc();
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
