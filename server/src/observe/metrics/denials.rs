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
/// The number of users that are remembered for each kind of client. Certificates can have any number of names.
const MAX_USERS: usize = 64;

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

    /// `user` must come from a token or a verified certificate.
    pub(crate) fn record(&self, compactor: Compactor, user: &[u8]) {
        let key = (compactor, Bytes::copy_from_slice(user));
        let mut last = self.last.lock();
        let users = last.iter().filter(|((kind, _), _)| *kind == compactor);
        if !last.contains_key(&key)
            && users.clone().count() >= MAX_USERS
            && let Some((oldest, time)) = users.min_by_key(|(_, time)| **time)
        {
            // This also limits the rate of the log messages.
            if time.elapsed() < LOG_PAUSE {
                return;
            }
            let oldest = oldest.clone();
            last.remove(&oldest);
        }
        let previous = last.insert(key, Instant::now());
        drop(last);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_names_neither_grow_the_record_nor_hide_the_api_server() {
        let denials = Denials {
            gauges: IntGaugeVec::new(prometheus::Opts::new("denied", "help"), &["client"]).unwrap(),
            last: Mutex::default(),
        };
        for user in 0..2 * MAX_USERS {
            denials.record(Compactor::Other, &user.to_le_bytes());
        }
        denials.record(Compactor::Kubernetes, b"api");
        denials.refresh(|_| true);
        assert_eq!(denials.last.lock().len(), MAX_USERS + 1);
        assert_eq!(denials.gauges.with_label_values(&["kubernetes"]).get(), 1);
    }
}
