//! Metrics of fault detection and of the automatic responses to faults.
use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec};
use serde::{Deserialize, Serialize};
use varve_raftnode::DiskState;
use varve_telemetry::Registrar;

use crate::config::{AutoCompaction, Config};

/// Something that the member does about a fault without an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Action {
    LeadershipTransfer,
    ClientShedding,
    EarlyElection,
    ProposalRetry,
    LeaseHandover,
    RepairFromPeer,
    RepairFromWal,
    RepairFromArchive,
    MemberReplacement,
    Rejoin,
    PriorityTransfer,
}

/// The labels, in the order of [`Action`].
const LABELS: [&str; 11] = [
    "leadership_transfer",
    "client_shedding",
    "early_election",
    "proposal_retry",
    "lease_handover",
    "repair_from_peer",
    "repair_from_wal",
    "repair_from_archive",
    "member_replacement",
    "rejoin",
    "priority_transfer",
];

impl Action {
    pub(crate) fn label(self) -> &'static str {
        LABELS[self as usize]
    }
}

#[derive(Debug)]
pub(crate) struct Faults {
    actions: IntCounterVec,
    disk_state: IntGauge,
    pub(crate) flags_lack_peers: IntGauge,
    pub(crate) stale_flags: IntGaugeVec,
    derived_files: IntGaugeVec,
    commits_deferred: IntGauge,
    pub(crate) scrub_passes: IntCounter,
    pub(crate) scrub_deadline: IntGauge,
    pub(crate) hash_mismatch: IntGauge,
    pub(crate) outvoted: IntGauge,
    pub(crate) awaits_auth: IntGauge,
    pub(crate) v2_open: IntGauge,
    pub(crate) v2_open_in_etcd: IntGauge,
    pub(crate) overridden: IntGauge,
    pub(crate) uncompared_peers: IntGauge,
    pub(crate) matched_revision: IntGaugeVec,
    pub(crate) matched_time: IntGaugeVec,
    pub(crate) mismatched_revision: IntGaugeVec,
}

impl Faults {
    pub(super) fn new(r: &Registrar, config: &Config) -> Self {
        r.gauge("varve_server_max_learners", "The value of --max-learners.")
            .set(i64::try_from(config.max_learners).unwrap_or(i64::MAX));
        r.gauge("varve_server_auto_rejoin", "Whether --auto-rejoin is set.")
            .set(config.auto_rejoin.into());
        r.gauge(
            "varve_server_force_new_cluster",
            "Whether --force-new-cluster was set at the start.",
        )
        .set((config.force_new_cluster || config.origin.is_forced).into());
        r.gauges(
            "varve_backend_engine",
            "The storage engine, as a label.",
            &["engine"],
        )
        .with_label_values(&[&config.engine.unwrap_or_default().to_string()])
        .set(1);
        // In revision mode, a duration counts as its nanoseconds, which the history never reaches.
        let compacts = match config.auto_compaction {
            AutoCompaction::Off => false,
            AutoCompaction::Revision(kept) => kept < 1_000_000_000,
            AutoCompaction::Periodic(_) => true,
        };
        r.gauge(
            "varve_server_auto_compaction",
            "Whether --auto-compaction-retention is set to a limit that the history can reach.",
        )
        .set(compacts.into());
        let actions = r.counters(
            "varve_automatic_actions_total",
            "Automatic responses to faults.",
            &["action"],
        );
        for label in LABELS {
            actions.with_label_values(&[label]);
        }
        Self {
            actions,
            flags_lack_peers: r.gauge("varve_server_flags_lack_peers", "Whether neither --join nor --initial-cluster names another member of the cluster."),
            stale_flags: r.gauges("varve_server_flag_stale", "Whether a flag contradicts the current membership.", &["flag"]),
            disk_state: r.gauge("varve_disk_state", "The WAL disk compared with the peers': 0 healthy, 1 slow, 2 stuck and shedding clients."),
            derived_files: r.gauges("varve_derived_file_failed", "Whether the member runs without a file that it failed to write.", &["file"]),
            commits_deferred: r.gauge("varve_backend_commits_deferred", "Whether recent writes are only in the WAL and in memory, for lack of space or descriptors."),
            scrub_passes: r.counter("varve_scrub_passes_total", "Completed passes of the background scrub."),
            scrub_deadline: r.gauge("varve_scrub_deadline_timestamp_seconds", "When the next scrub pass should have ended; 0 if the scrub is off."),
            hash_mismatch: r.gauge("varve_hash_mismatch", "Whether a peer's data differed when it was last compared."),
            outvoted: r.gauge("varve_server_outvoted", "Whether the member serves no clients, because its data differs from a quorum's."),
            awaits_auth: r.gauge(
                "varve_server_awaits_auth",
                "Whether this member serves no keys because authentication is required but disabled.",
            ),
            v2_open: r.gauge("varve_server_v2_open", "Whether anyone can read or write all v2 keys, although authentication is enabled."),
            v2_open_in_etcd: r.gauge("varve_server_v2_open_in_etcd", "Whether an etcd member with --enable-v2 would let anyone read or write all v2 keys, although authentication is enabled."),
            overridden: r.gauge("varve_server_verdict_overridden", "Whether an operator has kept the member's data after a quorum had outvoted it."),
            uncompared_peers: r.gauge("varve_hash_uncompared_peers", "Voters that the last background comparison could not compare."),
            matched_revision: r.gauges("varve_hash_matched_revision", "The last revision at which the peer's data matched; 0 if none.", &["peer"]),
            matched_time: r.gauges("varve_hash_matched_timestamp_seconds", "When the peer's data last matched; 0 if never.", &["peer"]),
            mismatched_revision: r.gauges("varve_hash_mismatched_revision", "The last revision at which the peer's data differed.", &["peer"]),
        }
    }

    pub(crate) fn count(&self, action: Action) {
        self.actions.with_label_values(&[action.label()]).inc();
    }

    /// Reports the last attempt to write a file that the member can run without. Only changes are logged.
    pub(crate) fn set_derived_file(&self, file: &str, error: Option<impl std::fmt::Display>) {
        let gauge = self.derived_files.with_label_values(&[file]);
        match (&error, gauge.get()) {
            (Some(error), 0) => tracing::warn!(
                file,
                %error,
                advice = "check the data directory's free space, free inodes and file ownership",
                "failed to update a derived file; continuing without it"
            ),
            (None, 1) => tracing::info!(file, "a derived file is up to date again"),
            _ => {}
        }
        gauge.set(error.is_some().into());
    }

    /// Only changes are logged.
    pub(crate) fn set_commits_deferred(&self, error: Option<&varve_backend::Error>) {
        match (error, self.commits_deferred.get()) {
            (Some(error), 0) => tracing::error!(
                %error,
                advice = "free disk space or file descriptors now, and do not delete anything in the data directory",
                "failed to commit to the database; keeping writes in the WAL and in memory"
            ),
            (None, 1) => tracing::info!(
                on_terminal = tracing::field::Empty,
                "the database is up to date again"
            ),
            _ => {}
        }
        self.commits_deferred.set(error.is_some().into());
    }

    pub(crate) fn set_disk_state(&self, state: DiskState) {
        self.disk_state.set(match state {
            DiskState::Stuck => 2,
            DiskState::Slow => 1,
            _ => 0,
        });
    }
}
