//! The series of `varve grpc-proxy`, under etcd's names.
use prometheus::{Encoder as _, IntCounter, IntGauge, Registry, TextEncoder};
use varve_telemetry::GrpcMetrics;
use varve_telemetry::ProcessMetrics;
use varve_telemetry::Registrar;

/// Handles of every series of a proxy.
#[derive(Debug)]
pub(crate) struct ProxyMetrics {
    registry: Registry,
    grpc: GrpcMetrics,
    process: ProcessMetrics,
    watchers: IntGauge,
    events: IntCounter,
    keys: IntGauge,
    hits: IntGauge,
    misses: IntGauge,
}

impl ProxyMetrics {
    pub(crate) fn new() -> Self {
        let r = Registrar::default();
        Self {
            grpc: GrpcMetrics::new(&r, false),
            process: ProcessMetrics::new(&r),
            watchers: r.gauge(
                "etcd_grpc_proxy_watchers_coalescing_total",
                "Client watchers coalesced into a shared upstream watcher.",
            ),
            events: r.counter(
                "etcd_grpc_proxy_events_coalescing_total",
                "Watch responses saved by coalescing.",
            ),
            keys: r.gauge(
                "etcd_grpc_proxy_cache_keys_total",
                "Cached range responses.",
            ),
            hits: r.gauge("etcd_grpc_proxy_cache_hits_total", "Range cache hits."),
            misses: r.gauge("etcd_grpc_proxy_cache_misses_total", "Range cache misses."),
            registry: r.into_registry(),
        }
    }

    pub(crate) fn grpc(&self) -> &GrpcMetrics {
        &self.grpc
    }

    /// So many answers are kept.
    pub(crate) fn cached(&self, answers: usize) {
        self.keys.set(i64::try_from(answers).unwrap_or(i64::MAX));
    }

    /// A serializable read was looked up.
    pub(crate) fn looked_up(&self, was_there: bool) {
        if was_there { &self.hits } else { &self.misses }.inc();
    }

    /// So many watchers share one with others.
    pub(crate) fn watchers_spared(&self, watchers: i64) {
        self.watchers.set(watchers);
    }

    /// An answer went to so many more watchers than the cluster sent it to.
    pub(crate) fn events_spared(&self, watchers: usize) {
        self.events
            .inc_by(u64::try_from(watchers).unwrap_or(u64::MAX));
    }

    /// The text of `/proxy/metrics`.
    pub(crate) fn render(&self) -> Result<Vec<u8>, prometheus::Error> {
        self.process.refresh();
        let mut out = Vec::with_capacity(64 << 10);
        TextEncoder::new().encode(&self.registry.gather(), &mut out)?;
        Ok(out)
    }
}
