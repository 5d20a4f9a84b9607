//! Users whose compactions were denied. The metric has no user names, because `/metrics` needs no credentials.
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use prometheus::IntGaugeVec;
use tokio::time::Instant;
use varve_telemetry::Registrar;

/// How long a denial counts. It covers several of the API server's attempts, which may each reach another member.
const MEMORY: Duration = Duration::from_hours(1);
/// A denial is logged if its user has had none for this long.
const LOG_PAUSE: Duration = Duration::from_mins(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Compactor {
    Kubernetes,
    Other,
}

#[derive(Debug)]
pub(crate) struct Denials {
    gauges: IntGaugeVec,
    last: Mutex<BTreeMap<(Compactor, Bytes), Instant>>,
}

impl Denials {
    pub(super) fn new(r: &Registrar) -> Self {
        let denials = Self {
            gauges: r.gauges(
                "varve_compaction_denied",
                "Whether a user that still lacks the root role was denied a compaction in the last hour.",
                &["client"],
            ),
            last: Mutex::default(),
        };
        denials.refresh(|_| true);
        denials
    }

    /// `user` must exist, so that a client cannot grow the map.
    pub(crate) fn record(&self, compactor: Compactor, user: &[u8]) {
        let key = (compactor, Bytes::copy_from_slice(user));
        let previous = self.last.lock().insert(key, Instant::now());
        if previous.is_none_or(|time| time.elapsed() >= LOG_PAUSE) {
            tracing::warn!(
                user_name = %String::from_utf8_lossy(user),
                "denied a compaction, which needs the root role"
            );
        }
    }

    /// Forgets the denials that are old or would no longer happen, and updates the metric.
    pub(crate) fn refresh(&self, is_denied: impl Fn(&Bytes) -> bool) {
        let mut last = self.last.lock();
        last.retain(|(_, user), time| time.elapsed() < MEMORY && is_denied(user));
        for (compactor, label) in [
            (Compactor::Kubernetes, "kubernetes"),
            (Compactor::Other, "other"),
        ] {
            let any = last.keys().any(|(denied, _)| *denied == compactor);
            self.gauges.with_label_values(&[label]).set(i64::from(any));
        }
    }
}
