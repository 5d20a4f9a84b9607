//! How a member runs: its times, and the bounds on what it keeps.
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A node's timeouts and limits. [`new`](Self::new) returns the defaults.
///
/// ```
/// use std::time::{Duration, SystemTime};
/// use varve_raftnode::NodeConfig;
///
/// let now = SystemTime::now();
/// let config = NodeConfig { tick: Duration::from_millis(10), ..NodeConfig::new(now) };
/// assert_eq!(config.election_ticks, 10); // an election timeout of 100 ms, plus jitter
/// ```
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// Length of a tick; the leader sends heartbeats once a tick.
    pub tick: Duration,
    /// Ticks without a leader before an election.
    pub election_ticks: usize,
    /// Enables pre-vote (Raft thesis, 9.6), so that a rejoining member does not disrupt the leader.
    pub pre_vote: bool,
    /// Speeds up the first election. A single voter campaigns immediately, and other members shorten their first
    /// election timeout.
    pub advance_first_election: bool,
    /// Applied entries between Raft snapshots.
    pub snapshot_count: u64,
    /// Bytes of applied entries after which a snapshot is taken, even if there are fewer than `snapshot_count`. If the
    /// last snapshot's data was larger, its size applies instead, so that snapshots at most double the bytes written.
    pub snapshot_bytes: u64,
    /// The most bytes of entries that the WAL keeps, unless more follow the last snapshot. This overrides
    /// `catch_up_entries` and its extensions. A leader keeps up to [the state's size](crate::StateMachine::size_bytes) more
    /// for a follower that is catching up, because a snapshot would cost as much.
    pub max_wal_bytes: u64,
    /// The number of entries before a snapshot that are kept for lagging followers.
    ///
    /// Under load, the leader keeps more. These entries are read back from the WAL, so they cost disk space but no
    /// memory:
    ///
    /// - A follower that is receiving a snapshot, or did so in the last 30 s, keeps all entries.
    /// - One that has received a snapshot and lags by over 5,000 entries keeps those it lacks, as long as its lag
    ///   shrinks every 30 s.
    /// - One that is connected and being replicated to keeps those it lacks from the last 5 to 10 s, if over 5,000 were
    ///   appended in that time.
    ///
    /// A snapshot transfer is throttled while the leader applies entries, but never to less than four times the rate at
    /// which the log grows.
    pub catch_up_entries: u64,
    /// Bytes of applied entries kept in memory; followers that need older ones get them from the WAL.
    pub log_bytes: usize,
    /// The request timeout. Reads and forwarded requests that wait longer for a leader are dropped.
    pub request_timeout: Duration,
    /// The maximum number of requests queued for the Raft thread. Further requests are rejected. The default allows
    /// a few megabytes at 300 bytes per request.
    pub max_waiting_requests: usize,
    /// The number of WAL segments to retain. 0 keeps all.
    pub max_wals: usize,
    /// The number of `.snap` files to retain. 0 keeps all.
    pub max_snapshots: usize,
    /// Seed of the election jitter.
    pub jitter_seed: u64,
    /// The start time in Unix milliseconds, which keeps ReadIndex request IDs unique across restarts.
    pub started_unix_ms: u64,
    /// A leader transfers leadership after its disk has been much slower than the quorum for this many election
    /// timeouts; 0: never.
    pub stalled_sync_timeouts: u32,
    /// How long a leader may delay the commit index of an unbatched entry, to piggyback it on the next message.
    /// Zero sends it immediately.
    pub commit_delay: Duration,
}

impl NodeConfig {
    /// Returns etcd's defaults: 100 ms ticks, a 10-tick election timeout, a snapshot every 10,000 entries and a 7 s
    /// request timeout. Unlike etcd, it also takes a snapshot every 120 MiB, and limits the WAL's entries to 240 MiB.
    ///
    /// The jitter is seeded with `now`, so members that start in the same millisecond should set distinct seeds.
    pub fn new(now: SystemTime) -> Self {
        let since_epoch = now.duration_since(UNIX_EPOCH).unwrap_or_default();
        let started_unix_ms = u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX);
        Self {
            tick: Duration::from_millis(100),
            election_ticks: 10,
            pre_vote: true,
            advance_first_election: true,
            snapshot_count: 10_000,
            snapshot_bytes: 120 << 20,
            max_wal_bytes: 240 << 20,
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
