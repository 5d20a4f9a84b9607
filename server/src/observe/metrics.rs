//! etcd's metrics, under etcd's names, fed by this member.
//!
//! One [`Metrics`] is made at start and handed to every part that has something to count; there are
//! no globals. `/metrics` renders it. What a part keeps count of itself (store, raft, engine, process)
//! is sampled at each scrape and costs nothing in between.
//!
//! # Invariants
//! 1. A metric is registered only if something feeds it: an absent series is honest, a constant zero
//!    is not. `docs/guide/src/metrics.md` lists etcd's metrics that are absent.
//! 2. Recording never blocks, and takes no lock on the path of a request that is in time.

mod archive;
mod certificates;
mod denials;
mod faults;
mod handshakes;
mod limits;
mod network;
mod sample;
mod scrapes;
mod series;
mod since_37;
mod slow;
mod v2;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus::{Encoder as _, IntCounter, Registry, TextEncoder};
use varve_backend::CommitStats;
use varve_mvcc::store::CompactionStep;
use varve_raftnode::{SnapshotWrite, WalWrite};
use varve_telemetry::{GrpcMetrics, ProcessMetrics, Registrar, saturating};

use crate::config::{Config, MetricsLevel};
use archive::Archive;
use certificates::Certificates;
pub(crate) use denials::Compactor;
use denials::Denials;
pub(crate) use faults::Action;
use faults::Faults;
use handshakes::Handshakes;
use limits::{AdmissionMetrics, QuotaMetrics};
pub(crate) use limits::{AuditMetrics, Limit, LimitUsage};
pub(crate) use sample::{AlarmSample, Sample, StoreSample};
use scrapes::Scrapes;
use series::{Disk, Server, Store};
use since_37::Since37;
pub(crate) use since_37::WatchSent;
use slow::SlowRequests;
use v2::V2Metrics;

/// Handles of every series of this member.
#[derive(Debug)]
pub(crate) struct Metrics {
    registry: Registry,
    server: Server,
    disk: Disk,
    store: Store,
    grpc: GrpcMetrics,
    process: ProcessMetrics,
    since_37: Since37,
    v2: Option<V2Metrics>,
    scrapes: Scrapes,
    archive: Option<Archive>,
    certificates: Certificates,
    handshakes: Handshakes,
    denials: Denials,
    slow: SlowRequests,
    faults: Faults,
    admission: AdmissionMetrics,
    quota: QuotaMetrics,
    audit: AuditMetrics,
    wal_sync_micros: AtomicU64,
}

impl Metrics {
    /// Registers every series.
    pub(crate) fn new(config: &Config) -> Self {
        let registrar = Registrar::default();
        let metrics = Self {
            server: Server::new(&registrar, config),
            disk: Disk::new(&registrar),
            store: Store::new(&registrar, config.compat),
            grpc: GrpcMetrics::new(&registrar, config.metrics == MetricsLevel::Extensive),
            process: ProcessMetrics::new(&registrar),
            // The dashboard and the console need request durations at every version.
            since_37: Since37::new(&registrar),
            v2: config.enable_v2.then(|| V2Metrics::new(&registrar)),
            scrapes: Scrapes::new(&registrar),
            archive: config.archive.as_ref().map(|_| Archive::new(&registrar)),
            certificates: Certificates::new(config),
            handshakes: Handshakes::default(),
            denials: Denials::new(&registrar),
            faults: Faults::new(&registrar, config),
            admission: AdmissionMetrics::new(&registrar),
            quota: QuotaMetrics::new(&registrar),
            audit: AuditMetrics::new(&registrar),
            wal_sync_micros: AtomicU64::new(0),
            registry: registrar.into_registry(),
            slow: SlowRequests::default(),
        };
        metrics
            .server
            .version
            .with_label_values(&[config.compat.server_version()])
            .set(1);
        metrics
            .server
            .quota_bytes
            .set(config.quota_bytes().map_or(0, saturating));
        metrics
    }

    /// Per-method series of the gRPC server.
    pub(crate) fn grpc(&self) -> &GrpcMetrics {
        &self.grpc
    }

    pub(crate) fn v2(&self) -> Option<&V2Metrics> {
        self.v2.as_ref()
    }

    pub(crate) fn scrapes(&self) -> &Scrapes {
        &self.scrapes
    }

    pub(crate) fn handshakes(&self) -> &Handshakes {
        &self.handshakes
    }

    pub(crate) fn denials(&self) -> &Denials {
        &self.denials
    }

    pub(crate) fn faults(&self) -> &Faults {
        &self.faults
    }

    pub(crate) fn admission(&self) -> &AdmissionMetrics {
        &self.admission
    }

    pub(crate) fn quota(&self) -> &QuotaMetrics {
        &self.quota
    }

    pub(crate) fn audit(&self) -> &AuditMetrics {
        &self.audit
    }

    /// The total time of the WAL syncs that have completed.
    pub(crate) fn wal_sync_micros(&self) -> u64 {
        self.wal_sync_micros.load(Ordering::Relaxed)
    }

    /// The bytes that have been written to the WAL.
    pub(crate) fn wal_bytes(&self) -> u64 {
        self.disk.wal_bytes.get().unsigned_abs()
    }

    /// The last requests that were slow.
    pub(crate) fn slow_requests(&self) -> &SlowRequests {
        &self.slow
    }

    /// The text of `/metrics`, after taking over what was sampled.
    ///
    /// # Errors
    /// The encoder refuses a series; a defect of ours.
    pub(crate) fn render(&self, sample: &Sample) -> Result<Vec<u8>, prometheus::Error> {
        self.server.sample(sample);
        self.store.sample(&sample.store);
        self.process.refresh();
        if let (Some(v2), Some(stats)) = (&self.v2, &sample.v2) {
            v2.sample(stats);
        }
        if let Some(archive) = &self.archive {
            archive.refresh();
        }
        let mut out = Vec::with_capacity(128 * 1024);
        let mut families = self.registry.gather();
        families.extend(limits::usage_series(&sample.rates, &sample.quotas));
        families.extend(self.certificates.series());
        families.extend(self.handshakes.series()?);
        TextEncoder::new().encode(&families, &mut out)?;
        network::write(
            &mut out,
            sample.member_id,
            &sample.known_peers,
            &sample.peers,
        );
        Ok(out)
    }

    /// Exports the archiver's health.
    pub(crate) fn observe_archive(&self, health: std::sync::Arc<varve_archive::Health>) {
        if let Some(archive) = &self.archive {
            *archive.health.lock() = Some(health);
        }
    }

    /// A proposal begins to wait.
    pub(crate) fn proposal_started(&self) {
        self.server.proposals_pending.inc();
    }

    /// A proposal stopped waiting, however it ended.
    pub(crate) fn proposal_ended(&self) {
        self.server.proposals_pending.dec();
    }

    /// A proposal was dropped or timed out.
    pub(crate) fn proposal_failed(&self) {
        self.server.proposals_failed.inc();
    }

    /// A read index was not answered in time.
    pub(crate) fn read_index_failed(&self) {
        self.server.read_indexes_failed.inc();
    }

    /// A round of read index had to be asked for again.
    pub(crate) fn read_index_slow(&self) {
        self.server.slow_read_indexes.inc();
    }

    /// A request was applied. `op` is etcd's name of the operation.
    pub(crate) fn observe_apply(&self, op: &'static str, success: bool, took: Duration) {
        self.server.apply(op, success, took);
    }

    /// An apply took longer than the warning threshold.
    pub(crate) fn slow_apply(&self) {
        self.server.slow_apply.inc();
    }

    /// Another leader was seen.
    pub(crate) fn leader_changed(&self) {
        self.server.leader_changes.inc();
    }

    /// This leader sent its heartbeats late.
    pub(crate) fn heartbeat_late(&self) {
        self.server.heartbeat_failures.inc();
    }

    /// A learner was promoted here, or why not.
    pub(crate) fn learner_promoted(&self, refused: Option<&str>) {
        match refused {
            None => self.server.promote_successes.inc(),
            Some(reason) => self
                .server
                .promote_failures
                .with_label_values(&[reason])
                .inc(),
        }
    }

    /// A received snapshot is being applied, or no longer.
    pub(crate) fn applying_snapshot(&self, under_way: bool) {
        self.server
            .snapshot_apply_in_progress
            .set(i64::from(under_way));
    }

    /// This leader revoked a lease that ran out.
    pub(crate) fn lease_expired(&self) {
        self.store.lease_expired.inc();
    }

    /// A lease was granted with this effective TTL in seconds.
    pub(crate) fn lease_ttl(&self, seconds: i64) {
        self.store.lease_ttl.observe(float(seconds));
    }

    /// A batch reached the log.
    pub(crate) fn observe_wal(&self, write: WalWrite) {
        self.disk.wal_bytes.add(saturating(write.bytes));
        let written = write.duration.saturating_sub(write.sync);
        self.disk.wal_write.observe(written.as_secs_f64());
        if write.synced {
            self.disk.wal_fsync.observe(write.sync.as_secs_f64());
            self.wal_sync_micros
                .fetch_add(micros(write.sync), Ordering::Relaxed);
        }
    }

    /// A step of a compaction, at this time; called on the store's background thread.
    pub(crate) fn observe_compaction(&self, step: CompactionStep, unix_seconds: u64) {
        let ms = |time: Duration| time.as_secs_f64() * 1e3;
        match step {
            CompactionStep::Index { held } => self.store.compaction_index_pause.observe(ms(held)),
            CompactionStep::Rows { took, .. } => {
                self.store.compaction_rows_pause.observe(ms(took));
            }
            CompactionStep::Finished { took_ms, .. } => {
                let took = Duration::from_millis(took_ms);
                self.store.compaction_total.observe(ms(took));
                let now = i64::try_from(unix_seconds).unwrap_or(i64::MAX);
                self.store.compaction_last.set(now);
            }
            _ => {}
        }
    }

    /// The file of a raft snapshot was written and synced.
    pub(crate) fn observe_raft_snapshot(&self, SnapshotWrite { encode, write }: SnapshotWrite) {
        self.disk.snap_encode.observe(encode.as_secs_f64());
        self.disk.snap_fsync.observe(write.as_secs_f64());
        let total = encode + write;
        self.disk.snap_save.observe(total.as_secs_f64());
    }

    /// The database that came with a snapshot of the leader was written; `sync` is the part of `took` that
    /// making it durable took at the end.
    pub(crate) fn observe_received_database(&self, took: Duration, sync: Duration) {
        self.disk.snap_db_save.observe(took.as_secs_f64());
        self.disk.snap_db_fsync.observe(sync.as_secs_f64());
    }

    /// The backend made a batch durable.
    pub(crate) fn observe_backend_commit(&self, stats: CommitStats) {
        self.disk
            .backend_commit
            .observe(stats.duration.as_secs_f64());
    }

    /// A database image was streamed to a client.
    pub(crate) fn observe_snapshot(&self, took: Duration) {
        self.disk.backend_snapshot.observe(took.as_secs_f64());
        let now = crate::runtime::unix_ms() / 1000;
        self.disk.snapshot_sent.set(saturating(now));
    }

    /// Space is being given back, until [`Self::defrag_ended`].
    pub(crate) fn defrag_started(&self) {
        self.disk.defrag_inflight.inc();
    }

    /// Giving space back ended, whatever came of it.
    pub(crate) fn defrag_ended(&self, took: Duration) {
        self.disk.defrag_inflight.dec();
        self.disk.backend_defrag.observe(took.as_secs_f64());
    }

    /// A hash over the whole backend was computed.
    pub(crate) fn observe_hash(&self, took: Duration) {
        self.store.hash.observe(took.as_secs_f64());
    }

    /// A hash over the revisions was computed.
    pub(crate) fn observe_hash_kv(&self, took: Duration) {
        self.store.hash_rev.observe(took.as_secs_f64());
    }

    /// The outcome of a request is known, or that there will be none. `kind` is etcd's name of its type.
    pub(crate) fn observe_request(&self, kind: &'static str, success: bool, took: Duration) {
        self.since_37.request(kind, success, took);
    }

    /// A watch stream sent something.
    pub(crate) fn observe_watch(&self, sent: WatchSent, took: Duration) {
        self.since_37.watch(sent, took);
    }

    /// A serializable or linearizable range was read for a client.
    pub(crate) fn observe_range(&self, success: bool, took: Duration) {
        self.server.range(success, took);
    }

    /// What counts the requests of clients with this version. `kind` is `unary` or `stream`.
    pub(crate) fn client_requests(
        &self,
        kind: &'static str,
        client_api_version: &str,
    ) -> IntCounter {
        let counters = &self.server.client_requests;
        counters.with_label_values(&[kind, client_api_version])
    }

    /// `/health` was answered.
    pub(crate) fn health(&self, healthy: bool) {
        if healthy {
            self.server.health_success.inc();
        } else {
            self.server.health_failures.inc();
        }
    }

    /// One check of `/livez` or `/readyz` ran. `kind` is the endpoint's name.
    pub(crate) fn health_check(&self, kind: &'static str, name: &'static str, healthy: bool) {
        self.server
            .health_check
            .with_label_values(&[kind, name])
            .set(i64::from(healthy));
        let status = if healthy { "success" } else { "error" };
        self.server
            .health_checks
            .with_label_values(&[kind, name, status])
            .inc();
    }
}

pub(crate) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[expect(
    clippy::cast_precision_loss,
    reason = "a histogram's sum is an approximation"
)]
fn float(value: i64) -> f64 {
    value as f64
}

#[cfg(test)]
mod tests;
