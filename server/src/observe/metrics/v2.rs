//! The metrics of the v2 API and its store.

use std::time::Duration;

use prometheus::{HistogramVec, IntCounter, IntCounterVec, IntGauge};
use varve_telemetry::{Registrar, saturating};
use varve_v2store::{Error, Request, Stats};

/// Registered only with `--enable-v2`.
#[derive(Debug)]
pub(crate) struct V2Metrics {
    received: IntCounterVec,
    failed: IntCounterVec,
    duration: HistogramVec,
    reads: IntCounterVec,
    writes: IntCounterVec,
    expires: IntCounter,
    watch_requests: IntCounter,
    watchers: IntGauge,
}

impl V2Metrics {
    pub(super) fn new(r: &Registrar) -> Self {
        Self {
            received: r.counters(
                "etcd_http_received_total",
                "Valid and authorized v2 key requests, except watches.",
                &["method"],
            ),
            failed: r.counters(
                "etcd_http_failed_total",
                "Failed v2 key requests, by HTTP status.",
                &["method", "code"],
            ),
            duration: r.histograms(
                "etcd_http_successful_duration_seconds",
                "Duration of successful v2 key requests in seconds, except watches.",
                &["method"],
                Some((0.0005, 2.0, 13)),
            ),
            reads: r.counters(
                "etcd_debugging_store_reads_total",
                "Reads of v2 keys by this member's clients.",
                &["action"],
            ),
            writes: r.counters(
                "etcd_debugging_store_writes_total",
                "Writes to the v2 store, including failed ones.",
                &["action"],
            ),
            expires: r.counter("etcd_debugging_store_expires_total", "Expired v2 keys."),
            watch_requests: r.counter(
                "etcd_debugging_store_watch_requests_total",
                "v2 watch requests.",
            ),
            watchers: r.gauge("etcd_debugging_store_watchers", "Active v2 watchers."),
        }
    }

    /// Counts a request that is not a watch.
    pub(crate) fn received(&self, request: &Request) {
        let method = method(request);
        self.received.with_label_values(&[method]).inc();
        if matches!(method, "GET" | "QGET" | "HEAD") {
            let action = if request.recursive {
                "getRecursive"
            } else {
                "get"
            };
            self.reads.with_label_values(&[action]).inc();
        }
    }

    pub(crate) fn watch_requested(&self) {
        self.watch_requests.inc();
    }

    pub(crate) fn succeeded(&self, request: &Request, took: Duration) {
        let duration = self.duration.with_label_values(&[method(request)]);
        duration.observe(took.as_secs_f64());
    }

    pub(crate) fn failed(&self, request: &Request, error: &Error) {
        let code = error.code.http_status().to_string();
        let labels = [method(request), code.as_str()];
        self.failed.with_label_values(&labels).inc();
    }

    /// The store's write counters are replicated, so they continue after a restart. Its read counters would fall back
    /// to the last snapshot's values, which is why [`Self::received`] counts reads.
    pub(super) fn sample(&self, stats: &Stats) {
        let raise = |counter: &IntCounter, total: u64| {
            counter.inc_by(total.saturating_sub(counter.get()));
        };
        for (action, tally) in [
            ("set", stats.sets),
            ("create", stats.creates),
            ("update", stats.updates),
            ("delete", stats.deletes),
            ("compareAndSwap", stats.compare_and_swaps),
            ("compareAndDelete", stats.compare_and_deletes),
        ] {
            let total = tally.success.saturating_add(tally.fail);
            raise(&self.writes.with_label_values(&[action]), total);
        }
        raise(&self.expires, stats.expired);
        self.watchers.set(saturating(stats.watchers));
    }
}

fn method(request: &Request) -> &str {
    request.method.to_str().unwrap_or_default()
}
