//! Samples the servers' CPU time, memory and database size.

use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use futures_util::future::join_all;
use http::Request;
use http_body_util::Full;
use serde::Serialize;
use varve_client::{Config, TlsPolicy};
use varve_diagnosis::Metrics;
use varve_rpc::fetch::{Dialing, Fetcher};

use crate::bench::report::as_f64;
use crate::bench::server_stats::{Snapshot, heap_bytes};

const SCRAPE_TIMEOUT: Duration = Duration::from_secs(3);

/// CPU time is the sum over the members, and sizes are those of the largest member. A value is `None` unless every
/// member reported it.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Resources {
    pub(super) cpu_seconds: Option<f64>,
    pub(super) rss_bytes: Option<f64>,
    pub(super) heap_bytes: Option<f64>,
    pub(super) db_bytes: Option<f64>,
    pub(super) db_in_use_bytes: Option<f64>,
}

#[derive(Debug)]
pub(super) struct Monitor {
    fetcher: Fetcher<Full<Bytes>>,
    urls: Vec<String>,
    pids: Vec<u32>,
}

impl Monitor {
    pub(super) fn new(config: &Config, pids: &[u32]) -> anyhow::Result<Self> {
        let policy = TlsPolicy::new(config.tls.is_some(), &config.endpoints);
        let url = |text: &String| Ok(format!("{}/metrics", policy.url(&text.parse()?)));
        let urls = config.endpoints.iter().map(url);
        let urls = urls.collect::<anyhow::Result<Vec<_>>>()?;
        let dialing = Dialing {
            tls: Some(config.tls.clone().unwrap_or_default()),
            ..Dialing::default()
        };
        Ok(Self {
            fetcher: Fetcher::new(&dialing).context("failed to load the TLS files")?,
            urls,
            pids: pids.to_vec(),
        })
    }

    async fn scrape(&self, url: &str) -> Option<Metrics> {
        let request = Request::get(url).body(Bytes::new()).ok()?;
        let response = tokio::time::timeout(SCRAPE_TIMEOUT, self.fetcher.ask(request)).await;
        let body = response.ok()?.ok()?.body;
        Some(Metrics::parse(&String::from_utf8_lossy(&body)))
    }

    /// Reads `/metrics`. With `--server-pid`, CPU time and heap come from `/proc` instead.
    pub(super) async fn sample(&self) -> Resources {
        let members = join_all(self.urls.iter().map(|url| self.scrape(url))).await;
        let each = |name: &'static str| members.iter().map(move |m| m.as_ref()?.sum(name));
        let mut resources = Resources {
            cpu_seconds: each("process_cpu_seconds_total").sum(),
            rss_bytes: largest(each("process_resident_memory_bytes")),
            heap_bytes: largest(each("go_memstats_heap_inuse_bytes")),
            db_bytes: largest(each("etcd_mvcc_db_total_size_in_bytes")),
            db_in_use_bytes: largest(each("etcd_mvcc_db_total_size_in_use_in_bytes")),
        };
        if !self.pids.is_empty() {
            let cpu = |&pid: &u32| Some(Snapshot::of_process(pid).ok()?.cpu().as_secs_f64());
            resources.cpu_seconds = self.pids.iter().map(cpu).sum();
            resources.heap_bytes = largest(self.pids.iter().map(|&p| heap_bytes(p).map(as_f64)));
        }
        resources
    }
}

fn largest(mut values: impl Iterator<Item = Option<f64>>) -> Option<f64> {
    values.try_fold(0.0, |largest: f64, value| Some(largest.max(value?)))
}
