//! The series of the server, its disks and its store. Names, types and buckets are etcd's.

use std::sync::OnceLock;
use std::time::Duration;

use prometheus::{
    Gauge, Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec,
};
use varve_telemetry::Registrar;

use super::sample::{Sample, StoreSample};
use super::saturating;
use crate::config::{CompatVersion, Config};

const LATENCY: (f64, f64, usize) = (0.001, 2.0, 14);
const FINE_LATENCY: (f64, f64, usize) = (0.0001, 2.0, 20);

/// Operations whose apply histogram is looked up once instead of at every apply.
const HOT_OPS: [&str; 3] = ["Put", "Txn", "DeleteRange"];

/// Raft, requests and health.
#[derive(Debug)]
pub(super) struct Server {
    pub(super) version: IntGaugeVec,
    pub(super) quota_bytes: IntGauge,
    pub(super) proposals_pending: IntGauge,
    pub(super) proposals_failed: IntCounter,
    pub(super) read_indexes_failed: IntCounter,
    pub(super) slow_read_indexes: IntCounter,
    pub(super) slow_apply: IntCounter,
    pub(super) leader_changes: IntCounter,
    pub(super) heartbeat_failures: IntCounter,
    pub(super) promote_successes: IntCounter,
    pub(super) promote_failures: IntCounterVec,
    pub(super) snapshot_apply_in_progress: IntGauge,
    pub(super) client_requests: IntCounterVec,
    pub(super) health_success: IntCounter,
    pub(super) health_failures: IntCounter,
    pub(super) health_check: IntGaugeVec,
    pub(super) health_checks: IntCounterVec,
    apply_duration: HistogramVec,
    hot_applies: [OnceLock<Histogram>; HOT_OPS.len()],
    range_duration: Option<[Histogram; 2]>,
    cluster_version: IntGaugeVec,
    id: IntGaugeVec,
    has_leader: IntGauge,
    is_leader: IntGauge,
    is_learner: IntGauge,
    leader_priority: IntGauge,
    leader_contact_age: Gauge,
    replication_lag: Gauge,
    auth_revision: IntGauge,
    committed: IntGauge,
    applied: IntGauge,
    alarms: IntGaugeVec,
    in_flight: IntGauge,
    waiting: IntGauge,
    cuts: IntCounter,
}

impl Server {
    pub(super) fn new(r: &Registrar, config: &Config) -> Self {
        let compat = config.compat;
        let range_duration = compat.has_36_fields().then(|| {
            let name = "etcd_server_range_duration_seconds";
            let help = "Range request duration in seconds, by success.";
            let vec = r.histograms(name, help, &["success"], Some(FINE_LATENCY));
            [
                vec.with_label_values(&["false"]),
                vec.with_label_values(&["true"]),
            ]
        });
        // etcd has it since 3.6, but the alert rules need it at every version.
        let alarms = r.gauges(
            "etcd_debugging_server_alarms",
            "1 while the alarm is active on the member.",
            &["server_id", "alarm_type"],
        );
        if compat.has_36_fields() {
            let name = "etcd_server_feature_enabled";
            let help = "1 for each enabled feature gate.";
            let features = r.gauges(name, help, &["name", "stage"]);
            for (name, stage, on) in config.features() {
                features.with_label_values(&[name, stage]).set(on.into());
            }
        }
        Self {
            version: r.gauges(
                "etcd_server_version",
                "1 for the server's version.",
                &["server_version"],
            ),
            quota_bytes: r.gauge("etcd_server_quota_backend_bytes", "Backend quota in bytes."),
            proposals_pending: r.gauge(
                "etcd_server_proposals_pending",
                "Proposals waiting to be applied.",
            ),
            proposals_failed: r.counter(
                "etcd_server_proposals_failed_total",
                "Proposals dropped or timed out.",
            ),
            read_indexes_failed: r.counter(
                "etcd_server_read_indexes_failed_total",
                "Failed ReadIndex requests.",
            ),
            slow_read_indexes: r.counter(
                "etcd_server_slow_read_indexes_total",
                "ReadIndex requests that were retried or timed out.",
            ),
            slow_apply: r.counter(
                "etcd_server_slow_apply_total",
                "Applies slower than the warning threshold.",
            ),
            leader_changes: r.counter(
                "etcd_server_leader_changes_seen_total",
                "Leader changes seen.",
            ),
            heartbeat_failures: r.counter(
                "etcd_server_heartbeat_send_failures_total",
                "Heartbeats this leader sent late.",
            ),
            promote_successes: r.counter(
                "etcd_server_learner_promote_successes",
                "Learners promoted by this leader.",
            ),
            promote_failures: r.counters(
                "etcd_server_learner_promote_failures",
                "Learner promotions rejected by this leader, by reason.",
                &["Reason"],
            ),
            snapshot_apply_in_progress: r.gauge(
                "etcd_server_snapshot_apply_in_progress_total",
                "1 while a received snapshot is applied.",
            ),
            client_requests: r.counters(
                "etcd_server_client_requests_total",
                "Client requests, by type and client API version.",
                &["type", "client_api_version"],
            ),
            health_success: r.counter(
                "etcd_server_health_success",
                "Health checks that succeeded.",
            ),
            health_failures: r.counter("etcd_server_health_failures", "Health checks that failed."),
            health_check: r.gauges(
                "etcd_server_healthcheck",
                "Latest result of each health check; 1 is healthy.",
                &["type", "name"],
            ),
            health_checks: r.counters(
                "etcd_server_healthchecks_total",
                "Checks run, by result.",
                &["type", "name", "status"],
            ),
            apply_duration: r.histograms(
                "etcd_server_apply_duration_seconds",
                "Request apply duration in seconds.",
                &["version", "op", "success"],
                Some(FINE_LATENCY),
            ),
            hot_applies: std::array::from_fn(|_| OnceLock::new()),
            range_duration,
            cluster_version: r.gauges(
                "etcd_cluster_version",
                "1 for the cluster's version.",
                &["cluster_version"],
            ),
            id: r.gauges(
                "etcd_server_id",
                "1 for this member's id in hexadecimal.",
                &["server_id"],
            ),
            has_leader: r.gauge("etcd_server_has_leader", "Whether a leader is known."),
            is_leader: r.gauge(
                "etcd_server_is_leader",
                "Whether this member is the leader.",
            ),
            is_learner: r.gauge(
                "etcd_server_is_learner",
                "Whether this member is a learner.",
            ),
            leader_priority: r.gauge(
                "varve_server_leader_priority",
                "The value of --leader-priority.",
            ),
            leader_contact_age: r.float_gauge(
                "varve_server_leader_contact_age_seconds",
                "Time since this member last led or heard from a leader.",
            ),
            replication_lag: r.float_gauge(
                "varve_server_replication_lag_seconds",
                "Upper bound on a serving learner's lag; 0 on other members.",
            ),
            auth_revision: r.gauge(
                "etcd_debugging_auth_revision",
                "Current revision of the auth store.",
            ),
            committed: r.gauge(
                "etcd_server_proposals_committed_total",
                "Index of the last committed entry.",
            ),
            applied: r.gauge(
                "etcd_server_proposals_applied_total",
                "Index of the last applied entry.",
            ),
            alarms,
            in_flight: r.gauge(
                "varve_client_in_flight_bytes",
                "Bytes held for in-flight client requests and unsent responses.",
            ),
            waiting: r.gauge(
                "varve_client_waiting_calls",
                "Requests waiting for in-flight memory or queued to build a large response.",
            ),
            cuts: r.counter(
                "varve_client_cut_connections_total",
                "Slow client connections closed under memory pressure.",
            ),
        }
    }

    pub(super) fn apply(&self, op: &'static str, success: bool, took: Duration) {
        let child = |ok: &str| self.apply_duration.with_label_values(&["v3", op, ok]);
        let seconds = took.as_secs_f64();
        match HOT_OPS.iter().position(|hot| *hot == op) {
            Some(at) if success => self.hot_applies[at]
                .get_or_init(|| child("true"))
                .observe(seconds),
            _ => child(if success { "true" } else { "false" }).observe(seconds),
        }
    }

    pub(super) fn range(&self, success: bool, took: Duration) {
        if let Some([failed, succeeded]) = &self.range_duration {
            (if success { succeeded } else { failed }).observe(took.as_secs_f64());
        }
    }

    pub(super) fn sample(&self, s: &Sample) {
        self.id
            .with_label_values(&[&format!("{:x}", s.member_id)])
            .set(1);
        self.has_leader.set(i64::from(s.has_leader));
        self.is_leader.set(i64::from(s.is_leader));
        self.is_learner.set(i64::from(s.is_learner));
        self.leader_priority.set(i64::from(s.leader_priority));
        self.leader_contact_age
            .set(s.leader_contact_age.as_secs_f64());
        self.replication_lag.set(match s.replication_lag {
            Some(Duration::MAX) => f64::INFINITY,
            lag => lag.unwrap_or_default().as_secs_f64(),
        });
        self.auth_revision.set(saturating(s.auth_revision));
        self.committed.set(saturating(s.commit_index));
        self.applied.set(saturating(s.applied_index));
        if let Some(version) = &s.cluster_version {
            self.cluster_version.reset();
            self.cluster_version
                .with_label_values(&[version.as_str()])
                .set(1);
        }
        self.in_flight.set(saturating(s.clients.held_bytes));
        self.waiting.set(saturating(s.clients.waiting));
        self.cuts
            .inc_by(s.clients.cuts.saturating_sub(self.cuts.get()));
        self.alarms.reset();
        for alarm in &s.alarms {
            let id = format!("{:x}", alarm.member_id);
            self.alarms
                .with_label_values(&[id.as_str(), alarm.kind])
                .set(1);
        }
    }
}

/// The log and the backend's file.
#[derive(Debug)]
pub(super) struct Disk {
    pub(super) wal_fsync: Histogram,
    pub(super) wal_write: Histogram,
    pub(super) wal_bytes: IntGauge,
    pub(super) snap_save: Histogram,
    pub(super) snap_encode: Histogram,
    pub(super) snap_fsync: Histogram,
    pub(super) snap_db_save: Histogram,
    pub(super) snap_db_fsync: Histogram,
    pub(super) backend_commit: Histogram,
    pub(super) backend_snapshot: Histogram,
    pub(super) snapshot_sent: IntGauge,
    pub(super) backend_defrag: Histogram,
    pub(super) defrag_inflight: IntGauge,
}

impl Disk {
    pub(super) fn new(r: &Registrar) -> Self {
        Self {
            wal_fsync: r.histogram(
                "etcd_disk_wal_fsync_duration_seconds",
                "WAL fsync duration in seconds.",
                LATENCY,
            ),
            wal_write: r.histogram(
                "etcd_disk_wal_write_duration_seconds",
                "WAL write duration in seconds, excluding fsync.",
                LATENCY,
            ),
            wal_bytes: r.gauge(
                "etcd_disk_wal_write_bytes_total",
                "Bytes written to the WAL.",
            ),
            snap_save: r.histogram(
                "etcd_debugging_snap_save_total_duration_seconds",
                "Raft snapshot save duration in seconds.",
                LATENCY,
            ),
            snap_encode: r.histogram(
                "etcd_debugging_snap_save_marshalling_duration_seconds",
                "Raft snapshot encoding duration in seconds.",
                LATENCY,
            ),
            snap_fsync: r.histogram(
                "etcd_snap_fsync_duration_seconds",
                "Raft snapshot file write and fsync duration in seconds.",
                LATENCY,
            ),
            snap_db_save: r.histogram(
                "etcd_snap_db_save_total_duration_seconds",
                "Seconds spent saving a database snapshot from the leader.",
                (0.1, 2.0, 10),
            ),
            snap_db_fsync: r.histogram(
                "etcd_snap_db_fsync_duration_seconds",
                "Seconds spent in the final fsync of a received database snapshot.",
                LATENCY,
            ),
            backend_commit: r.histogram(
                "etcd_disk_backend_commit_duration_seconds",
                "Backend commit duration in seconds.",
                LATENCY,
            ),
            backend_snapshot: r.histogram(
                "etcd_disk_backend_snapshot_duration_seconds",
                "Backend snapshot streaming duration in seconds.",
                (0.01, 2.0, 17),
            ),
            snapshot_sent: r.gauge(
                "varve_snapshot_sent_timestamp_seconds",
                "When a complete snapshot was last sent to a client; 0 if none since the start.",
            ),
            backend_defrag: r.histogram(
                "etcd_disk_backend_defrag_duration_seconds",
                "Defragmentation duration in seconds.",
                (0.1, 2.0, 13),
            ),
            defrag_inflight: r.gauge(
                "etcd_disk_defrag_inflight",
                "1 while defragmentation is in progress.",
            ),
        }
    }
}

/// Keys, watches and leases.
#[derive(Debug)]
pub(super) struct Store {
    pub(super) hash: Histogram,
    pub(super) hash_rev: Histogram,
    lease_granted: IntCounter,
    lease_revoked: IntCounter,
    lease_renewed: IntCounter,
    pub(super) lease_expired: IntCounter,
    pub(super) lease_ttl: Histogram,
    current_revision: IntGauge,
    compact_revision: IntGauge,
    keys: IntGauge,
    watchers: IntGauge,
    slow_watchers: IntGauge,
    watch_streams: IntGauge,
    pending_events: IntGauge,
    events: IntCounter,
    puts: IntCounter,
    deletes: IntCounter,
    ranges: IntCounter,
    /// The same under the name that etcd 3.5 still has.
    old_ranges: Option<IntCounter>,
    txns: IntCounter,
    put_bytes: IntGauge,
    compacted_keys: IntCounter,
    pub(super) compaction_index_pause: Histogram,
    pub(super) compaction_rows_pause: Histogram,
    pub(super) compaction_total: Histogram,
    pub(super) compaction_last: IntGauge,
    total_bytes: IntGauge,
    in_use_bytes: IntGauge,
    snapshot_bytes: IntGauge,
    open_readers: IntGauge,
}

impl Store {
    pub(super) fn new(r: &Registrar, compat: CompatVersion) -> Self {
        Self {
            old_ranges: (!compat.has_36_fields())
                .then(|| r.counter("etcd_debugging_mvcc_range_total", "Ranges read.")),
            hash: r.histogram(
                "etcd_mvcc_hash_duration_seconds",
                "Backend hash duration in seconds.",
                (0.01, 2.0, 15),
            ),
            hash_rev: r.histogram(
                "etcd_mvcc_hash_rev_duration_seconds",
                "HashKV duration in seconds.",
                (0.01, 2.0, 15),
            ),
            lease_granted: r.counter("etcd_debugging_lease_granted_total", "Leases granted."),
            lease_revoked: r.counter("etcd_debugging_lease_revoked_total", "Leases revoked."),
            lease_renewed: r.counter(
                "etcd_debugging_lease_renewed_total",
                "Leases renewed by this leader.",
            ),
            lease_expired: r.counter(
                "etcd_debugging_server_lease_expired_total",
                "Leases expired by this leader.",
            ),
            lease_ttl: r.histogram(
                "etcd_debugging_lease_ttl_total",
                "TTLs of granted leases in seconds.",
                (1.0, 2.0, 24),
            ),
            current_revision: r.gauge("etcd_debugging_mvcc_current_revision", "Current revision."),
            compact_revision: r.gauge(
                "etcd_debugging_mvcc_compact_revision",
                "Revision of the last compaction.",
            ),
            keys: r.gauge("etcd_debugging_mvcc_keys_total", "Keys in the index."),
            watchers: r.gauge("etcd_debugging_mvcc_watcher_total", "Watchers."),
            slow_watchers: r.gauge(
                "etcd_debugging_mvcc_slow_watcher_total",
                "Watchers that are catching up.",
            ),
            watch_streams: r.gauge("etcd_debugging_mvcc_watch_stream_total", "Watch streams."),
            pending_events: r.gauge(
                "etcd_debugging_mvcc_pending_events_total",
                "Watch events waiting to be sent.",
            ),
            events: r.counter(
                "etcd_debugging_mvcc_events_total",
                "Events sent to watchers.",
            ),
            puts: r.counter("etcd_mvcc_put_total", "Puts applied."),
            deletes: r.counter("etcd_mvcc_delete_total", "Deletes applied."),
            ranges: r.counter("etcd_mvcc_range_total", "Ranges read."),
            txns: r.counter(
                "etcd_mvcc_txn_total",
                "Multi-operation write transactions applied.",
            ),
            put_bytes: r.gauge("etcd_debugging_mvcc_total_put_size_in_bytes", "Bytes put."),
            compacted_keys: r.counter(
                "etcd_debugging_mvcc_db_compaction_keys_total",
                "Revisions removed by compaction.",
            ),
            compaction_index_pause: r.histogram(
                "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
                "Duration of the write pause for index compaction.",
                (0.5, 2.0, 14),
            ),
            compaction_rows_pause: r.histogram(
                "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
                "Duration of one compaction batch.",
                (1.0, 2.0, 13),
            ),
            compaction_total: r.histogram(
                "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
                "Total compaction duration.",
                (100.0, 2.0, 14),
            ),
            compaction_last: r.gauge(
                "etcd_debugging_mvcc_db_compaction_last",
                "Unix time of the last completed compaction; 0 after a restart.",
            ),
            total_bytes: r.gauge(
                "etcd_mvcc_db_total_size_in_bytes",
                "Backend database size in bytes.",
            ),
            in_use_bytes: r.gauge(
                "etcd_mvcc_db_total_size_in_use_in_bytes",
                "Backend database bytes in use.",
            ),
            snapshot_bytes: r.gauge(
                "varve_backend_snapshot_size_bytes",
                "Size of an uncompressed snapshot in bytes; an estimate on lsm.",
            ),
            open_readers: r.gauge(
                "etcd_mvcc_db_open_read_transactions",
                "Open backend read transactions.",
            ),
        }
    }

    pub(super) fn sample(&self, s: &StoreSample) {
        self.current_revision.set(s.current_revision);
        self.compact_revision.set(s.compact_revision);
        for (gauge, value) in [
            (&self.keys, s.keys),
            (&self.watchers, s.watchers),
            (&self.slow_watchers, s.slow_watchers),
            (&self.watch_streams, s.watch_streams),
            (&self.pending_events, s.pending_events),
            (&self.put_bytes, s.put_bytes_total),
            (&self.total_bytes, s.total_bytes),
            (&self.in_use_bytes, s.in_use_bytes),
            (&self.snapshot_bytes, s.snapshot_bytes),
            (&self.open_readers, s.open_readers),
        ] {
            gauge.set(saturating(value));
        }
        let old = self.old_ranges.iter().map(|old| (old, s.ranges_total));
        for (counter, total) in old.chain([
            (&self.events, s.events_total),
            (&self.puts, s.puts_total),
            (&self.deletes, s.deletes_total),
            (&self.ranges, s.ranges_total),
            (&self.txns, s.txns_total),
            (&self.compacted_keys, s.compacted_keys_total),
            (&self.lease_granted, s.leases_granted_total),
            (&self.lease_revoked, s.leases_revoked_total),
            (&self.lease_renewed, s.leases_renewed_total),
        ]) {
            // Two scrapes at once may see totals out of order; a counter only grows.
            counter.inc_by(total.saturating_sub(counter.get()));
        }
    }
}
