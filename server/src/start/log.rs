//! Logs the effective configuration and the store's compactions with etcd's messages and field names.
use std::fmt::Display;

use varve_mvcc::store::CompactionStep;
use varve_state::layout::MEMBER;
use varve_syntax::{format_duration, human_bytes};

use crate::config::{Access, AutoCompaction, Config};

/// Logs the settings after defaults and the data directory have been applied. Fields are listed one by one, so that
/// tokens, passwords and URLs with credentials stay out.
pub(super) fn configuration(c: &Config, member_initialized: bool) {
    let member_dir = c.data_dir.join(MEMBER);
    let wal_dir = c.wal_dir.as_ref().map(|dir| dir.display().to_string());
    let wal_dir = wal_dir.unwrap_or_default();
    let (mode, retention) = match c.auto_compaction {
        AutoCompaction::Off => ("periodic", "0s".to_owned()),
        AutoCompaction::Periodic(period) => ("periodic", format_duration(period)),
        AutoCompaction::Revision(count) => ("revision", count.to_string()),
    };
    let state = if c.initial_cluster_is_new {
        "new"
    } else {
        "existing"
    };
    tracing::info!(
        etcd_version = c.compat.server_version(),
        member_initialized,
        name = c.name,
        data_dir = %c.data_dir.display(),
        wal_dir,
        member_dir = %member_dir.display(),
        force_new_cluster = c.force_new_cluster,
        heartbeat_interval = format_duration(c.heartbeat_interval),
        election_timeout = format_duration(c.election_timeout),
        initial_election_tick_advance = c.initial_election_tick_advance,
        snapshot_count = c.snapshot_count,
        max_wals = c.max_wals,
        max_snapshots = c.max_snapshots,
        snapshot_catchup_entries = c.snapshot_catchup_entries,
        initial_advertise_peer_urls = join(&c.initial_advertise_peer_urls),
        listen_peer_urls = join(&c.listen_peer_urls),
        advertise_client_urls = join(&c.advertise_client_urls),
        listen_client_urls = join(&c.listen_client_urls),
        listen_metrics_urls = join(&c.listen_metrics_urls),
        cors = access(&c.cors),
        host_whitelist = access(&c.host_whitelist),
        initial_cluster = %c.initial_cluster,
        initial_cluster_state = state,
        quota_backend_bytes = c.quota_backend_bytes.unwrap_or(-1),
        max_request_bytes = c.max_request_bytes,
        max_concurrent_streams = c.max_concurrent_streams,
        pre_vote = c.pre_vote,
        initial_corrupt_check = c.corruption.initial,
        corrupt_check_time_interval = format_duration(c.corruption.periodic.unwrap_or_default()),
        auto_compaction_mode = mode,
        auto_compaction_retention = retention,
        downgrade_check_interval = format_duration(c.downgrade_check.unwrap_or_default()),
        max_learners = c.max_learners,
        "starting an etcd server"
    );
    tracing::info!(
        backend = %c.engine.unwrap_or_default(),
        archive_enabled = c.archive.is_some(),
        auto_repair = c.auto_repair,
        auto_rejoin = c.auto_rejoin,
        scrub_rate = c.scrub_rate,
        max_in_flight_bytes = c.max_in_flight_bytes,
        fair_admission = c.limits.fair_admission,
        user_rate_limit = limits(&c.limits.user_rate_limits),
        prefix_quota = limits(&c.limits.prefix_quotas),
        audit_log = c.limits.audit_log.as_ref().map(|path| path.display().to_string()),
        nospace_auto_compact = c.limits.nospace_auto_compact.map(format_duration),
        "varve-specific settings"
    );
}

pub(super) fn compaction(step: CompactionStep) {
    match step {
        CompactionStep::Started { revision } => tracing::info!(revision, "compact tree index"),
        CompactionStep::Committed {
            revision,
            took,
            deleted,
            hash,
            sizes,
        } => tracing::info!(
            compact_revision = revision,
            took = format_duration(took),
            number_of_keys_compacted = deleted,
            hash,
            current_db_size_bytes = sizes.total_bytes,
            current_db_size = human_bytes(sizes.total_bytes),
            current_db_size_in_use_bytes = sizes.in_use_bytes,
            current_db_size_in_use = human_bytes(sizes.in_use_bytes),
            "finished scheduled compaction"
        ),
        _ => {}
    }
}

fn join(items: impl IntoIterator<Item = impl Display>) -> String {
    let texts: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    texts.join(",")
}

fn limits<T: Display>(limits: &[(String, T)]) -> String {
    join(limits.iter().map(|(name, limit)| format!("{name}={limit}")))
}

fn access(access: &Access) -> String {
    match access {
        Access::Any => "*".to_owned(),
        Access::Only(names) => join(names),
    }
}
