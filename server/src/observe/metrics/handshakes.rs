//! TLS handshakes that failed because of a certificate.
//!
//! A client that is locked out keeps retrying, while a mistyped command or a scan soon ends. The gauges tell them apart
//! in one scrape, which is all that `varvectl doctor` has.
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prometheus::proto::MetricFamily;
use prometheus::{GaugeVec, Opts, core::Collector as _};
use varve_rpc::Port;
use varve_telemetry::Registrar;
use varve_tls::CertificateFailure;

/// A longer pause begins a new streak. A gRPC client waits up to 144 s between attempts.
const MAX_PAUSE: Duration = Duration::from_mins(3);
const LABELS: [&str; 2] = ["listener", "reason"];
const REASONS: [&str; 3] = ["server_certificate", "client_certificate", "no_certificate"];

/// The failures of one listener for one reason.
#[derive(Clone, Copy, Debug, Default)]
struct Failures {
    count: u64,
    /// The first and the last failure of the latest streak.
    streak: Option<(Instant, Instant)>,
}

impl Failures {
    fn record(&mut self, now: Instant) {
        self.count += 1;
        self.streak = match self.streak {
            Some((first, last)) if now - last <= MAX_PAUSE => Some((first, now)),
            _ => Some((now, now)),
        };
    }
}

/// The failures on all client ports, or on all peer ports.
#[derive(Debug, Default)]
pub(crate) struct Listener(Arc<Mutex<[Failures; REASONS.len()]>>);

impl Listener {
    pub(crate) fn observe(&self, port: &mut Port) {
        let failures = Arc::clone(&self.0);
        port.on_certificate_failure(move |reason| {
            let at = match reason {
                CertificateFailure::Server => 0,
                CertificateFailure::Client => 1,
                CertificateFailure::Missing => 2,
            };
            failures.lock()[at].record(Instant::now());
        });
    }
}

#[derive(Debug, Default)]
pub(crate) struct Handshakes {
    pub(crate) client: Listener,
    pub(crate) peer: Listener,
}

impl Handshakes {
    pub(super) fn series(&self) -> Result<Vec<MetricFamily>, prometheus::Error> {
        let registrar = Registrar::default();
        let counts = registrar.counters(
            "varve_tls_handshake_failures_total",
            "TLS handshakes that failed because of a certificate.",
            &LABELS,
        );
        let gauges = |name, help| GaugeVec::new(Opts::new(name, help), &LABELS);
        let ages = gauges(
            "varve_tls_handshake_failure_age_seconds",
            "Time since a TLS handshake last failed because of a certificate.",
        )?;
        let streaks = gauges(
            "varve_tls_handshake_failure_streak_seconds",
            "Time from the first to the last of the latest failures that were at most 3 minutes apart.",
        )?;
        for (name, listener) in [("client", &self.client), ("peer", &self.peer)] {
            let all = *listener.0.lock();
            for (reason, failures) in REASONS.into_iter().zip(all) {
                let labels = [name, reason];
                let (age, streak) = match failures.streak {
                    Some((first, last)) => {
                        (last.elapsed().as_secs_f64(), (last - first).as_secs_f64())
                    }
                    None => (f64::INFINITY, 0.0),
                };
                counts.with_label_values(&labels).inc_by(failures.count);
                ages.with_label_values(&labels).set(age);
                streaks.with_label_values(&labels).set(streak);
            }
        }
        let counts = registrar.into_registry().gather();
        Ok([counts, ages.collect(), streaks.collect()].concat())
    }
}
