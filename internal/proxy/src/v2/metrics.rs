//! The v2 proxy's metrics, under etcd's names.
use std::time::Duration;

use http::{Method, StatusCode};
use prometheus::{HistogramVec, IntCounterVec, Registry, TextEncoder};
use varve_telemetry::{ProcessMetrics, Registrar};

#[derive(Debug)]
pub(super) struct Metrics {
    registry: Registry,
    process: ProcessMetrics,
    requests: IntCounterVec,
    handled: IntCounterVec,
    dropped: IntCounterVec,
    duration: HistogramVec,
}

impl Metrics {
    pub(super) fn new() -> Self {
        let r = Registrar::default();
        Self {
            process: ProcessMetrics::new(&r),
            requests: r.counters(
                "etcd_proxy_requests_total",
                "Requests to forward to a member.",
                &["method"],
            ),
            handled: r.counters(
                "etcd_proxy_handled_total",
                "Requests that a member responded to.",
                &["method", "code"],
            ),
            dropped: r.counters(
                "etcd_proxy_dropped_total",
                "Failures to forward a request.",
                &["method", "proxying_error"],
            ),
            duration: r.histograms(
                "etcd_proxy_handling_duration_seconds",
                "Time until a member's response headers arrived.",
                &["method"],
                Some((0.0005, 2.0, 13)),
            ),
            registry: r.into_registry(),
        }
    }

    pub(super) fn received(&self, method: &Method) {
        self.requests.with_label_values(&[label(method)]).inc();
    }

    pub(super) fn handled(&self, method: &Method, status: StatusCode, took: Duration) {
        let method = label(method);
        let handled = self.handled.with_label_values(&[method, status.as_str()]);
        handled.inc();
        let duration = self.duration.with_label_values(&[method]);
        duration.observe(took.as_secs_f64());
    }

    pub(super) fn dropped(&self, method: &Method, reason: &'static str) {
        let dropped = self.dropped.with_label_values(&[label(method), reason]);
        dropped.inc();
    }

    pub(super) fn render(&self) -> Result<String, prometheus::Error> {
        self.process.refresh();
        TextEncoder::new().encode_to_string(&self.registry.gather())
    }
}

/// Clients can invent methods, and must not be able to create unlimited series.
fn label(method: &Method) -> &str {
    match method.as_str() {
        known @ ("GET" | "HEAD" | "POST" | "PUT" | "DELETE") => known,
        _ => "OTHER",
    }
}
