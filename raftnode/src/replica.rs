//! A complete cluster member for in-memory state: a [`Node`] with its data directory, transport, listener and
//! membership.
mod config;
mod data_dir;
mod error;
mod forced;
mod host;
mod leader;
mod machine;
mod reconfigure;
mod requests;
mod shared;
mod snapshot;
mod state;
mod waiters;
mod watched;

use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use varve_vfs::RealFs;

pub use config::ReplicaConfig;
pub use error::ReplicaError;
pub use leader::{LeaderWatcher, Leadership};
pub use state::ReplicatedState;

use crate::config::NodeConfig;
use crate::error::Error;
use crate::membership::{Cluster, Member};
use crate::node::Node;
use crate::peer::{PeerConfig, PeerListener, PeerRuntime, PeerTimings, Peers};
use crate::roles::REMOVAL_DELAY;
use crate::status::Status;
use host::Host;
use machine::Machine;
use shared::{Exit, Shared};
use watched::block_on;

/// The etcd version that replicas report to each other. The peer protocol requires one.
const PROTOCOL_VERSION: &str = "3.5.0";

/// Timeouts are checked ten times within their duration, but within these bounds.
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(1);
const MAX_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// One member of a cluster that replicates a [`ReplicatedState`].
///
/// Requests work on any member and from any thread. They fail after [`NodeConfig::request_timeout`], and
/// [`ReplicaError::is_outcome_unknown`] tells whether a failed one may still take effect. Dropping the replica stops it.
///
/// Each blocking request has an `_async` form that works on any runtime. Its future does nothing until it is first
/// polled. Dropping it after that leaves the outcome unknown, as a timeout does: a request that is still queued for a
/// leader is discarded, and any other may take effect.
///
/// ```
/// use varve_raftnode::{Fatal, Replica, ReplicaConfig, ReplicatedState};
///
/// struct Log(Vec<u8>);
///
/// impl ReplicatedState for Log {
///     type Output = usize;
///
///     fn apply(&mut self, command: &[u8]) -> usize {
///         self.0.extend_from_slice(command);
///         self.0.len()
///     }
///
///     fn snapshot(&self) -> Result<Vec<u8>, Fatal> {
///         Ok(self.0.clone())
///     }
///
///     fn restore(&mut self, snapshot: &[u8]) -> Result<(), Fatal> {
///         self.0 = snapshot.to_vec();
///         Ok(())
///     }
/// }
///
/// # let dir = tempfile::tempdir()?;
/// let config = ReplicaConfig::new(1, dir.path(), [(1, "http://127.0.0.1:0")]);
/// let replica = Replica::start(config, Log(Vec::new()))?;
/// assert_eq!(replica.propose(b"hello")?, 5);
/// assert_eq!(replica.read(|log| log.0.clone())?, b"hello");
/// # Ok::<(), Fatal>(())
/// ```
///
/// # Limits
///
/// - Change one voter at a time. A new voter counts toward the quorum at once, and a removed ID cannot be reused.
/// - Adding or removing a voter fails with `QuorumAtRisk` if the reachable voters would be no quorum afterwards, so
///   remove a dead voter before you add its replacement. `ReplicaConfig::strict_reconfig_check(false)` turns this check
///   off.
/// - If a quorum is lost for good, stop all members, call `ReplicaConfig::force_new_cluster` once for the most recent
///   one, and start it. Then add members with new IDs.
/// - The list of initial members identifies the cluster. Pass the same list at every start, including to members that
///   join later.
/// - A member with an empty directory votes only in the cluster's first election, or once it has caught up with a leader that
///   has a quorum without it. One of two voters catches up from the other. If the leader remembers entries that it has lost,
///   it fails: transfer the leadership and start it again, or replace it with a member with a new ID.
/// - The only initial member waits for an election timeout before it creates the cluster. If it has lost its directory, and no
///   member that was added since reaches it in that time, it creates a second cluster.
/// - Commands are not applied while `ReplicatedState::snapshot` runs, and a snapshot must fit in memory next to the
///   state.
pub struct Replica<S: ReplicatedState> {
    node: Node,
    peers: Peers,
    shared: Arc<Shared<S>>,
    /// `None` after shutdown.
    runtime: Mutex<Option<PeerRuntime>>,
    /// Starts at a random value, so that IDs differ between members and across restarts.
    next_request_id: AtomicU64,
    request_timeout: Duration,
    uses_tls: bool,
    strict_reconfig_check: bool,
}

impl<S: ReplicatedState> fmt::Debug for Replica<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replica")
            .field("node", &self.node)
            .field("peers", &self.peers)
            .finish_non_exhaustive()
    }
}

impl<S: ReplicatedState> Replica<S> {
    /// Creates or recovers the data directory and starts the member, without waiting for a leader.
    ///
    /// `state` is the state before the first command, and must be the same on every member.
    pub fn start(mut config: ReplicaConfig, state: S) -> Result<Self, ReplicaError> {
        let (id, url) = (config.id, config.validate()?);
        let tls = config.tls.as_ref();
        let client_tls = tls.map(varve_tls::TlsFiles::client).transpose()?;
        let server_tls = tls.map(|files| files.server(&[])).transpose()?;
        // Binding comes first, so that a port conflict leaves no data directory behind.
        let listener = match config.socket.take() {
            Some(socket) => PeerListener::from_std(socket, server_tls),
            None => PeerListener::bind(&url, server_tls)?,
        };
        let fs = RealFs::shared();
        let boot = data_dir::open_to_start(&fs, &config)?;
        let founder = match &config.initial_members[..] {
            [founder] => Some(founder.id),
            _ => None,
        };
        // If it has lost its directory, the cluster may have grown, and must have the time to reach it.
        let listens = founder == Some(id) && boot.term() <= 1;

        // Members may be given copies of one `NodeConfig`, also across restarts.
        let node_config = NodeConfig {
            jitter_seed: config.node.jitter_seed ^ id,
            started_unix_ms: NodeConfig::new(SystemTime::now()).started_unix_ms,
            advance_first_election: config.node.advance_first_election && !listens,
            ..config.node
        };
        let election_ticks = u32::try_from(node_config.election_ticks).unwrap_or(u32::MAX);
        let peer_config = PeerConfig {
            local_id: id,
            cluster_id: boot.cluster_id,
            server_version: PROTOCOL_VERSION.to_owned(),
            advertised_urls: vec![url],
            tls: client_tls,
            local_address: None,
            timings: PeerTimings::new(node_config.tick.saturating_mul(election_ticks)),
            fs,
            snap_dir: data_dir::snap_dir(&config.dir),
        };
        let runtime = PeerRuntime::start().map_err(Error::Thread)?;
        let peers = Peers::new(peer_config, runtime.handle().clone())?;
        let serving = listener.serve(peers.clone())?;

        let shared = Arc::new(Shared::new(state, Cluster::new(boot.cluster_id, id)));
        let machine = Box::new(Machine {
            shared: Arc::clone(&shared),
            peers: peers.clone(),
        });
        let (transport, observer) = (Arc::new(peers.clone()), Arc::clone(&shared));
        let node = Node::start(boot, &node_config, machine, transport, observer)?;
        if let Some(founder) = founder.filter(|founder| *founder != id) {
            node.report_voters(founder, 2);
        }
        peers.bind(Arc::new(Host {
            id,
            initial_members: config.initial_members.iter().map(|it| it.id).collect(),
            node: node.clone(),
            shared: Arc::clone(&shared),
        }));
        runtime.handle().spawn(serving);
        let (timeout, requests) = (node_config.request_timeout, Arc::clone(&shared));
        let interval = (timeout / 10).clamp(MIN_CHECK_INTERVAL, MAX_CHECK_INTERVAL);
        runtime.repeat(interval, move || requests.expire_requests(timeout));
        Ok(Self {
            node,
            peers,
            shared,
            runtime: Mutex::new(Some(runtime)),
            next_request_id: AtomicU64::new(RandomState::new().hash_one(id)),
            request_timeout: node_config.request_timeout,
            uses_tls: config.tls.is_some(),
            strict_reconfig_check: config.strict_reconfig_check,
        })
    }

    /// Replicates `command`, and returns its output once it is durable on a quorum and applied on this member.
    ///
    /// # Errors
    /// If [the outcome is unknown](ReplicaError::is_outcome_unknown), retry only idempotent commands. After any other
    /// error, the command had no effect.
    pub fn propose(&self, command: impl AsRef<[u8]>) -> Result<S::Output, ReplicaError> {
        block_on(self.propose_async(command))
    }

    /// Performs a linearizable read: `read` sees every command that completed on any member before this call.
    ///
    /// This member applies no commands while `read` runs, so `read` must not make requests to the replica.
    pub fn read<T>(&self, read: impl FnOnce(&S) -> T) -> Result<T, ReplicaError> {
        block_on(self.read_async(read))
    }

    /// Reads this member's state without contacting the leader. The state can be arbitrarily old, particularly
    /// while the member replays its WAL after a restart.
    pub fn read_stale<T>(&self, read: impl FnOnce(&S) -> T) -> Result<T, ReplicaError> {
        let state = self.shared.state.read();
        match self.shared.exit() {
            None => Ok(read(&state)),
            Some(exit) => Err(exit.into()),
        }
    }

    /// Adds a voter, which must be started with [`ReplicaConfig::join`] before or after this call.
    ///
    /// It counts toward the quorum at once. A cluster of one is therefore unavailable until its second member runs.
    /// [`add_learner`](Self::add_learner) avoids that.
    ///
    /// # Errors
    /// [`ReplicaError::QuorumAtRisk`] if the reachable voters would be no quorum afterwards.
    pub fn add_member(&self, id: u64, peer_url: &str) -> Result<(), ReplicaError> {
        block_on(self.add_member_async(id, peer_url))
    }

    /// Like [`add_member`](Self::add_member), but the member does not vote or count toward the quorum until it is
    /// [promoted](Self::promote_learner). It serves all requests. A cluster can have one learner at a time.
    pub fn add_learner(&self, id: u64, peer_url: &str) -> Result<(), ReplicaError> {
        block_on(self.add_learner_async(id, peer_url))
    }

    /// Waits until a learner has every entry that was committed before this call, and then makes it a voter. Each of the
    /// two steps has its own request timeout.
    ///
    /// Call this on the learner itself or on the leader, because no other member knows the learner's progress.
    ///
    /// # Errors
    /// [`ReplicaError::LearnerNotReady`] if the wait times out, and [`ReplicaError::NotLeader`] on another member.
    pub fn promote_learner(&self, id: u64) -> Result<(), ReplicaError> {
        block_on(self.promote_learner_async(id))
    }

    /// Removes a member, which may be this one. Its ID cannot be used again.
    ///
    /// # Errors
    /// [`ReplicaError::QuorumAtRisk`] if the reachable voters would be no quorum afterwards.
    pub fn remove_member(&self, id: u64) -> Result<(), ReplicaError> {
        block_on(self.remove_member_async(id))
    }

    /// Returns the current members in ascending order of ID. This is a linearizable read.
    pub fn members(&self) -> Result<Vec<Member>, ReplicaError> {
        block_on(self.members_async())
    }

    /// Makes the voter `to` the leader, and returns the leader's ID once this member knows of it. `None` stands for any
    /// voter but this member; use it before [`stop`](Self::stop) to spare the others an election timeout.
    ///
    /// # Errors
    /// [`ReplicaError::Rejected`] if there is no such voter, and [`ReplicaError::TransferTimedOut`] if it is down or
    /// too far behind.
    pub fn transfer_leader(&self, to: Option<u64>) -> Result<u64, ReplicaError> {
        block_on(self.transfer_leader_async(to))
    }

    /// Returns a watcher that yields the current leader and then each change.
    pub fn watch_leader(&self) -> LeaderWatcher {
        LeaderWatcher::new(Arc::clone(&self.shared.leadership))
    }

    /// The leader, term and log indexes as this member knows them.
    pub fn status(&self) -> Status {
        self.node.status()
    }

    /// Syncs the WAL, stops all threads and closes the peer port. In-flight requests fail. This blocks, so async code
    /// should call it on a blocking thread.
    pub fn stop(&self) {
        self.shared.set_exit(Exit::Stopped);
        let mut runtime = self.runtime.lock();
        if runtime.is_none() {
            return;
        }
        if let Some(Exit::Removed(since)) = self.shared.exit() {
            // A removed leader must still tell the others that its removal is committed.
            std::thread::sleep(REMOVAL_DELAY.saturating_sub(since.elapsed()));
        }
        self.node.stop();
        self.peers.stop();
        *runtime = None;
    }

    /// Blocks until the replica is stopped, removed or has failed, and then releases its threads, port and files.
    ///
    /// # Errors
    /// [`ReplicaError::Removed`] or [`ReplicaError::Failed`].
    pub fn wait(&self) -> Result<(), ReplicaError> {
        block_on(self.shared.exited());
        self.stop();
        // The final WAL sync may have failed.
        block_on(self.stopped())
    }

    /// Like [`wait`](Self::wait), but async, and releases nothing until [`stop`](Self::stop) or the drop.
    pub async fn stopped(&self) -> Result<(), ReplicaError> {
        match self.shared.exited().await {
            Exit::Stopped => Ok(()),
            exit => Err(exit.into()),
        }
    }
}

impl<S: ReplicatedState> Drop for Replica<S> {
    fn drop(&mut self) {
        self.stop();
    }
}
