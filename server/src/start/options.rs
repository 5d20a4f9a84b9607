//! Converts the server's configuration to the options of the peer transport, the backend, the store and the Raft node.
use std::sync::Arc;
use std::time::Duration;

use varve_archive::unix_ms;
use varve_backend::{BackendOptions, CommitStats};
use varve_mvcc::store::{Publish, StoreOptions};
use varve_raftnode::transport::{PeerConfig, PeerTimings};
use varve_raftnode::{Bootstrapped, NodeConfig};
use varve_state::layout::DataDir;
use varve_tls::ClientTls;
use varve_vfs::DynFs;

use super::log;
use super::store_failure::StoreFailure;
use crate::config::Config;
use crate::member::lease_ttl::lease_min_ttl_seconds;
use crate::observe::metrics::Metrics;

/// Applied log entries kept in memory, in bytes. Followers that lag further are sent a snapshot.
const LOG_MEMORY_BYTES: usize = 16 << 20;
/// Election timeouts for which a leader tolerates a disk that is much slower than its peers'.
const STALLED_SYNC_TIMEOUTS: u32 = 3;
/// How long followers may learn later that a put which was alone has committed. A client that waits for one
/// put before it sends the next takes less, and then it costs no message.
const COMMIT_DELAY: Duration = Duration::from_millis(1);
/// Requests that may wait for the raft thread.
const MAX_WAITING_REQUESTS: usize = 20_000;

pub(super) fn peer_config(
    config: &Config,
    boot: &Bootstrapped,
    (fs, dir): (&DynFs, &DataDir),
    tls: Option<ClientTls>,
    timings: PeerTimings,
) -> PeerConfig {
    PeerConfig {
        local_id: boot.node_id,
        cluster_id: boot.cluster_id,
        server_version: config.compat.server_version().to_owned(),
        advertised_urls: config
            .initial_advertise_peer_urls
            .iter()
            .map(ToString::to_string)
            .collect(),
        tls,
        local_address: config.member_local_address,
        timings,
        fs: fs.clone(),
        snap_dir: dir.snap.clone(),
    }
}

pub(crate) fn backend_options(
    config: &Config,
    metrics: &Arc<Metrics>,
    failure: &StoreFailure,
) -> BackendOptions {
    let metrics = Arc::clone(metrics);
    BackendOptions {
        batch_limit: config.backend_batch_limit,
        batch_interval: config.backend_batch_interval,
        on_commit: Some(Arc::new(move |stats: CommitStats| {
            metrics.observe_backend_commit(stats);
        })),
        on_failure: Some(failure.observer()),
        ..BackendOptions::default()
    }
}

pub(crate) fn store_options(config: &Config, metrics: &Arc<Metrics>) -> StoreOptions {
    let metrics = Arc::clone(metrics);
    StoreOptions {
        compaction_batch_limit: config.compaction_batch_limit,
        compaction_pause: config.compaction_sleep_interval,
        lease_min_ttl_seconds: lease_min_ttl_seconds(config),
        // Nothing here reads the store while it writes to it (see `Publish`).
        publish: Publish::WhenRead,
        on_compaction: Some(Arc::new(move |step| {
            log::compaction(step);
            metrics.observe_compaction(step, unix_ms() / 1000);
        })),
        ..StoreOptions::default()
    }
}

/// The bytes of entries that always fit in the segments that `--max-wals` retains anyway. The newest may be empty.
fn retained_bytes(max_wals: usize) -> u64 {
    const BYTES_PER_SEGMENT: u64 = 60 << 20;
    let full_segments = (max_wals as u64).checked_sub(1);
    full_segments.map_or(u64::MAX, |count| count.saturating_mul(BYTES_PER_SEGMENT))
}

pub(crate) fn node_config(config: &Config, started_unix_ms: u64) -> NodeConfig {
    let ticks = config.election_timeout.as_millis() / config.heartbeat_interval.as_millis().max(1);
    let defaults = NodeConfig::new(std::time::UNIX_EPOCH);
    NodeConfig {
        tick: config.heartbeat_interval,
        election_ticks: usize::try_from(ticks).unwrap_or(usize::MAX),
        pre_vote: config.pre_vote,
        advance_first_election: config.initial_election_tick_advance,
        snapshot_count: config.snapshot_count,
        snapshot_bytes: defaults.snapshot_bytes,
        max_wal_bytes: retained_bytes(config.max_wals).max(defaults.max_wal_bytes),
        catch_up_entries: config.snapshot_catchup_entries,
        log_bytes: LOG_MEMORY_BYTES,
        request_timeout: config.request_timeout(),
        max_waiting_requests: MAX_WAITING_REQUESTS,
        max_wals: config.max_wals,
        max_snapshots: config.max_snapshots,
        jitter_seed: started_unix_ms,
        started_unix_ms,
        stalled_sync_timeouts: if config.automation.leadership_transfer {
            STALLED_SYNC_TIMEOUTS
        } else {
            0
        },
        commit_delay: COMMIT_DELAY,
    }
}
