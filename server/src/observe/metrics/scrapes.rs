//! Counts requests for `/metrics`, under the names that Prometheus's Go library uses in etcd.

use prometheus::{IntCounter, IntGauge};
use varve_telemetry::Registrar;

#[derive(Debug)]
pub(crate) struct Scrapes {
    in_flight: IntGauge,
    succeeded: IntCounter,
    failed: IntCounter,
}

impl Scrapes {
    pub(super) fn new(r: &Registrar) -> Self {
        let total = r.counters(
            "promhttp_metric_handler_requests_total",
            "Completed scrapes, by HTTP status.",
            &["code"],
        );
        Self {
            in_flight: r.gauge(
                "promhttp_metric_handler_requests_in_flight",
                "Scrapes in progress.",
            ),
            succeeded: total.with_label_values(&["200"]),
            failed: total.with_label_values(&["500"]),
        }
    }

    /// Runs `scrape` and counts its outcome.
    pub(crate) fn count<T, E>(&self, scrape: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
        self.in_flight.inc();
        let result = scrape();
        self.in_flight.dec();
        match &result {
            Ok(_) => self.succeeded.inc(),
            Err(_) => self.failed.inc(),
        }
        result
    }
}
