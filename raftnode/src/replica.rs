//! A complete cluster member for in-memory state: a [`Node`] with its data directory, transport, listener and
//! membership.
mod config;
mod data_dir;
mod error;
mod host;
mod machine;
mod shared;
mod snapshot;
mod state;
mod waiters;

use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use varve_proto::raftpb::{ConfChange, ConfChangeType};
use varve_vfs::RealFs;

pub use config::ReplicaConfig;
pub use error::ReplicaError;
pub use state::ReplicatedState;

use crate::config::NodeConfig;
use crate::error::{Error, RequestError};
use crate::membership::{Cluster, Member, to_json};
use crate::node::Node;
use crate::peer::{PeerConfig, PeerListener, PeerRuntime, PeerTimings, Peers};
use crate::roles::REMOVAL_DELAY;
use crate::status::Status;
use host::Host;
use machine::Machine;
use shared::{Exit, Shared};
use waiters::Waiters;

/// The etcd version that replicas report to each other. The peer protocol requires one.
const PROTOCOL_VERSION: &str = "3.5.0";

/// One member of a cluster that replicates a [`ReplicatedState`].
///
/// Requests work on any member and from any thread. They block for up to [`NodeConfig::request_timeout`]. Dropping
/// the replica stops it.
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
        let boot = data_dir::open(&fs, &config)?;

        // Members may be given copies of one `NodeConfig`, also across restarts.
        let node_config = NodeConfig {
            jitter_seed: config.node.jitter_seed ^ id,
            started_unix_ms: NodeConfig::new(SystemTime::now()).started_unix_ms,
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
        peers.bind(Arc::new(Host {
            id,
            node: node.clone(),
            shared: Arc::clone(&shared),
        }));
        runtime.handle().spawn(serving);
        Ok(Self {
            node,
            peers,
            shared,
            runtime: Mutex::new(Some(runtime)),
            next_request_id: AtomicU64::new(RandomState::new().hash_one(id)),
            request_timeout: node_config.request_timeout,
            uses_tls: config.tls.is_some(),
        })
    }

    /// Replicates `command`, and returns its output once it is durable on a quorum and applied on this member.
    ///
    /// # Errors
    /// After [`ReplicaError::Rejected`], the command had no effect. After any other error, it may have been applied
    /// or may still be, so retry only idempotent commands.
    pub fn propose(&self, command: impl AsRef<[u8]>) -> Result<S::Output, ReplicaError> {
        self.request(&self.shared.commands, self.deadline(), |id| {
            let data = machine::encode_command(id, command.as_ref());
            self.node.propose(id, data)
        })
    }

    /// Performs a linearizable read: `read` sees every command that completed on any member before this call.
    ///
    /// This member applies no commands while `read` runs, so `read` must not make requests to the replica.
    pub fn read<T>(&self, read: impl FnOnce(&S) -> T) -> Result<T, ReplicaError> {
        let deadline = self.deadline();
        loop {
            match self.wait_for_read_index(deadline) {
                Ok(()) => return self.read_stale(read),
                Err(ReplicaError::Rejected(RequestError::LeaderChanged)) => {}
                Err(error) => return Err(error),
            }
        }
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
    pub fn add_member(&self, id: u64, peer_url: &str) -> Result<(), ReplicaError> {
        let member = config::voter(id, peer_url);
        config::validate_member(&member, self.uses_tls)?;
        self.change_membership(ConfChange {
            r#type: ConfChangeType::ConfChangeAddNode as i32,
            node_id: id,
            context: Some(to_json(&member).into()),
            ..ConfChange::default()
        })
    }

    /// Removes a member, which may be this one. Its ID cannot be used again.
    pub fn remove_member(&self, id: u64) -> Result<(), ReplicaError> {
        let result = self.change_membership(ConfChange {
            r#type: ConfChangeType::ConfChangeRemoveNode as i32,
            node_id: id,
            ..ConfChange::default()
        });
        match result {
            // A member can learn of its own removal before it completes the request.
            Err(ReplicaError::Removed) if id == self.shared.cluster.read().local_id => Ok(()),
            result => result,
        }
    }

    /// Returns the current members in ascending order of ID. This is a linearizable read.
    pub fn members(&self) -> Result<Vec<Member>, ReplicaError> {
        self.read(|_| ())?;
        Ok(self.shared.cluster.read().members().cloned().collect())
    }

    /// The leader, term and log indexes as this member knows them.
    pub fn status(&self) -> Status {
        self.node.status()
    }

    /// Syncs the WAL, stops all threads and closes the peer port. In-flight requests fail.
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
        self.shared.wait_for_exit();
        self.stop();
        match self.shared.wait_for_exit() {
            Exit::Stopped => Ok(()),
            exit => Err(exit.into()),
        }
    }

    fn wait_for_read_index(&self, deadline: Instant) -> Result<(), ReplicaError> {
        let (shared, published) = (Arc::clone(&self.shared), Arc::clone(self.node.published()));
        self.request(&self.shared.requests, deadline, |id| {
            self.node.read_index(Box::new(move |index| match index {
                Ok(index) => {
                    let complete = move || shared.requests.complete(id, Ok(()));
                    published.applied().when(index, Box::new(complete));
                }
                Err(error) => {
                    let error = ReplicaError::Rejected(error);
                    shared.requests.complete(id, Err(error));
                }
            }))
        })
    }

    fn change_membership(&self, change: ConfChange) -> Result<(), ReplicaError> {
        let shared = Arc::clone(&self.shared);
        self.request(&self.shared.requests, self.deadline(), |id| {
            // On success, the state machine completes the request when it applies the entry.
            let proposed = move |result| {
                if let Err(error) = result {
                    let error = ReplicaError::Rejected(error);
                    shared.requests.complete(id, Err(error));
                }
            };
            let change = ConfChange { id, ..change };
            self.node.propose_conf_change(change, Box::new(proposed))
        })
    }

    fn deadline(&self) -> Instant {
        // The cap keeps `Duration::MAX` from overflowing.
        Instant::now() + self.request_timeout.min(Duration::from_secs(1 << 32))
    }

    /// Registers a request, submits it with its ID and waits for its result.
    fn request<T>(
        &self,
        waiters: &Waiters<Result<T, ReplicaError>>,
        deadline: Instant,
        submit: impl FnOnce(u64) -> Result<(), RequestError>,
    ) -> Result<T, ReplicaError> {
        let exit_or = |error| self.shared.exit().map_or(error, ReplicaError::from);
        let id = self.next_request_id.fetch_add(1, Ordering::Relaxed);
        let waiter = waiters.register(id);
        if let Some(exit) = self.shared.exit() {
            return Err(exit.into());
        }
        submit(id).map_err(|error| exit_or(ReplicaError::Rejected(error)))?;
        waiter.wait(deadline).map_err(|error| match error {
            RecvTimeoutError::Timeout => ReplicaError::Timeout(self.request_timeout),
            RecvTimeoutError::Disconnected => exit_or(ReplicaError::Stopped),
        })?
    }
}

impl<S: ReplicatedState> Drop for Replica<S> {
    fn drop(&mut self) {
        self.stop();
    }
}
