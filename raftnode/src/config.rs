//! How a member runs: its times, and the bounds on what it keeps.
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// How a member runs; [`new`](Self::new) has a default for everything.
///
/// ```
/// use std::time::{Duration, SystemTime};
/// use varve_raftnode::NodeConfig;
///
/// let now = SystemTime::now();
/// let config = NodeConfig { tick: Duration::from_millis(10), ..NodeConfig::new(now) };
/// assert_eq!(config.election_ticks, 10); // a follower waits 100 ms for its leader, or a little longer
/// ```
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// Length of a tick; the leader sends heartbeats once a tick.
    pub tick: Duration,
    /// Ticks without a leader before an election.
    pub election_ticks: usize,
    /// Ask before campaigning, so that a returning member does not disturb the leader.
    pub pre_vote: bool,
    /// Let the first election come early: the only voter campaigns at once instead of waiting for an
    /// election timeout (others: the timeout of the first election is shortened by all but one tick).
    pub advance_first_election: bool,
    /// Applied entries between raft snapshots.
    pub snapshot_count: u64,
    /// Entries kept behind a snapshot for followers that lag.
    pub catch_up_entries: u64,
    /// Bytes of applied entries kept in memory; followers that need older ones get them from the WAL.
    pub log_bytes: usize,
    /// How long a request waits for its outcome before it is given up. What other members have passed on, and
    /// what had to wait for a leader for longer, is dropped.
    pub request_timeout: Duration,
    /// Requests that may wait for the raft thread. Beyond it a client is told to come back: with some
    /// 300 bytes a request this is a few megabytes, and more than one disk sync can take.
    pub max_waiting_requests: usize,
    /// Segments (`.wal`) and snapshots (`.snap`) kept; 0 keeps all.
    pub max_wals: usize,
    /// See `max_wals`.
    pub max_snapshots: usize,
    /// Seed of the election jitter.
    pub jitter_seed: u64,
    /// Unix time of this start in milliseconds: makes the names of read rounds unique across restarts.
    pub started_unix_ms: u64,
    /// A leader transfers leadership after its disk has been much slower than the quorum for this many election
    /// timeouts; 0: never.
    pub stalled_sync_timeouts: u32,
    /// How long a leader may hold back the news that a lone entry has committed, for the next message to
    /// each follower to carry it; zero: it tells them at once.
    pub commit_delay: Duration,
}

impl NodeConfig {
    /// etcd's defaults, for a member that starts now: ticks of 100 ms, elections after ten of them, a
    /// snapshot every 10,000 entries, requests given up after seven seconds. The jitter is seeded with the
    /// time: members that start in the same millisecond should set seeds of their own.
    pub fn new(now: SystemTime) -> Self {
        let since_epoch = now.duration_since(UNIX_EPOCH).unwrap_or_default();
        let started_unix_ms = u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX);
        Self {
            tick: Duration::from_millis(100),
            election_ticks: 10,
            pre_vote: true,
            advance_first_election: true,
            snapshot_count: 10_000,
            catch_up_entries: 5_000,
            log_bytes: 16 << 20,
            request_timeout: Duration::from_secs(7),
            max_waiting_requests: 20_000,
            max_wals: 5,
            max_snapshots: 5,
            jitter_seed: started_unix_ms,
            started_unix_ms,
            stalled_sync_timeouts: 3,
            commit_delay: Duration::from_millis(1),
        }
    }
}
