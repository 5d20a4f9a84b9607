//! A whole member in one thread and virtual time: the server's store, state machine and leases over
//! [`varve_raftnode::Stepper`], on any file system and any transport. For the simulator.
//!
//! What a server does in its threads and tasks happens here when the caller says so: a raft role's turn
//! ([`Member::step`]), a backend commit ([`Member::commit`]), a part of a compaction or of catching up
//! watchers ([`Member::background`]), a look at the leases ([`Member::keep_leases`]). Requests are the
//! futures of `call`, polled after each of these. Equal choices give equal runs.
//!
//! # Not here
//! gRPC, the peer transport's streams, metrics: a client is a function call, the network the caller's.
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use varve_mvcc::{ManualClock, Store};
use varve_proto::raftpb::ConfState;
use varve_raftnode::membership::Cluster;
use varve_raftnode::{
    Node, Observer, RequestIds, Role, StateMachine, Stepper, Transport, WalWrite,
};
use varve_rpc::{Method, RpcError, undecodable};
use varve_state::StartError;
use varve_state::apply::v2_store::WallClock;
use varve_state::apply::waiters::Waiters;
use varve_state::apply::{Alarms, ClusterView};
use varve_state::auth::AuthStore;
use varve_state::data_dir::DataDir;
use varve_state::propose::{Proposal, decode};
use varve_vfs::DynFs;

use crate::config::CompatVersion;
use crate::duties::lease_expiry::Duty;
use crate::duties::v2_expiry;
use crate::member::checkpoints::Checkpoints;
use crate::member::events::Ending;
use crate::member::handover::Handover;

mod archive;
mod auth;
mod call;
mod direct;
mod open;
mod process;
mod propose;
mod publish;
mod recovery;
mod versions;

#[cfg(feature = "seeded-bugs")]
pub use crate::seeded::RecoveryBug;
pub use auth::{AuthRequest, ROOT};
pub use call::{Call, Reply, Request, Response};
pub use direct::{Announcement, Peers};
pub use open::{Numbers, Settings};
pub use process::{Exit, Flags, Process};
use publish::Publishing;
pub use recovery::{Recovery, RepairProgress};
#[cfg(feature = "seeded-bugs")]
pub use varve_backend_lsm::SeededBug as EngineBug;
pub use varve_state::Seeded;
#[cfg(feature = "seeded-bugs")]
pub use varve_state::SeededBug;

/// The store of the v2 API, which the member changes as it applies entries.
pub type V2Store = Arc<RwLock<varve_v2store::Store>>;

/// What a member told of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Told {
    /// Why it cannot go on.
    pub failure: Option<String>,
    /// The cluster goes on without it.
    pub removed: bool,
    /// Raft snapshots it saved.
    pub snapshots_saved: usize,
}

/// What requests use of a member.
pub(crate) struct Shared {
    id: u64,
    node: Node,
    store: Store,
    v2: V2Store,
    wall_clock: WallClock,
    cluster: ClusterView,
    auth: AuthStore,
    alarms: Alarms,
    waiters: Arc<Waiters>,
    request_ids: RequestIds,
    checkpoints: Checkpoints,
    seeded: Seeded,
    compat: CompatVersion,
    max_learners: Arc<AtomicUsize>,
}

/// A member. Dropping it is what `kill -9` is to a process.
pub struct Member {
    fs: DynFs,
    dir: DataDir,
    /// `--initial-cluster-token`.
    token: String,
    stepper: Stepper,
    shared: Arc<Shared>,
    clock: Arc<ManualClock>,
    told: Arc<Mutex<Told>>,
    duty: Duty,
    handover: Handover,
    /// A look at the leases that waits for something.
    looking: Option<call::Look>,
    /// A look at the members' versions that does.
    comparing: Option<call::Look>,
    publishing: Publishing,
    extend: Duration,
    ending: Arc<Mutex<Option<Ending>>>,
    /// Configuration at the snapshot that the log started from.
    first_conf_state: ConfState,
}

impl std::fmt::Debug for Member {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Member")
            .field("stepper", &self.stepper)
            .field("told", &*self.told.lock())
            .finish_non_exhaustive()
    }
}

impl Member {
    /// Opens or makes the data directory, as a server's start does. `wrap` gets the state machine on its
    /// way into the member, with both stores, and may put itself around it.
    ///
    /// # Errors
    /// Those of a start.
    pub fn open(
        fs: &DynFs,
        settings: &Settings,
        transport: Arc<dyn Transport>,
        wrap: impl FnOnce(Box<dyn StateMachine>, &Store, &V2Store) -> Box<dyn StateMachine>,
    ) -> Result<Self, StartError> {
        open::open(fs, settings, transport, wrap)
    }

    /// Whether it is a serving learner that ends require-leader watches because of its lag.
    pub fn is_stale(&self) -> bool {
        crate::member::learner::is_stale(self.node(), self.extend)
    }

    /// Has one of raft's roles do what waits for it.
    pub fn step(&mut self, role: Role) {
        self.stepper.step(role);
    }

    /// Whether a role has something to do now.
    pub fn has_work(&self, role: Role) -> bool {
        self.stepper.has_work(role)
    }

    /// Whether the member has not ended.
    pub fn is_alive(&self) -> bool {
        self.stepper.is_alive()
    }

    /// Ends the member as a server ends that is told to: the log synced, the database committed.
    ///
    /// # Errors
    /// The last commit.
    pub fn close(mut self) -> varve_mvcc::Result<()> {
        self.node().stop();
        self.stepper.step(Role::Raft);
        self.shared.store.close()
    }

    /// Lets time pass, for raft and for the leases.
    pub fn advance(&mut self, by_ms: u64) {
        self.stepper.advance(Duration::from_millis(by_ms));
        self.clock.advance_ms(by_ms);
    }

    /// Commits what waits in the write-behind batch, as the committer does by its interval. A failure
    /// shows with the next entries, as in a server.
    pub fn commit(&self) {
        // An error is kept by the backend.
        drop(self.shared.store.backend().commit_due());
    }

    /// One part of a compaction, one of catching up watchers.
    ///
    /// # Errors
    /// What the store met.
    pub fn background(&self) -> varve_mvcc::Result<()> {
        self.shared.store.step_watchers();
        // A compaction ends with a commit, which would block here.
        if self.stepper.is_ahead_of_wal() {
            return Ok(());
        }
        self.shared.store.step_compaction().map(drop)
    }

    /// Looks for leases and keys of the v2 API that ran out, as a server does twice a second and, for leases, when
    /// the leader changes.
    pub fn keep_leases(&mut self) {
        self.shared.delete_expired_v2_keys();
        if self.looking.is_none() {
            let status = self.node().status();
            let kept = self.duty.observe(
                (status.leader, status.term),
                self.shared.id,
                (
                    self.shared.store.lessor(),
                    &self.handover,
                    &self.shared.node,
                ),
                self.extend,
            );
            self.looking = kept.map(|term| call::look(&self.shared, term));
        }
        self.go_on_looking();
    }

    /// Tells the cluster this member's name, as a server does when it has started. Called again now and then
    /// until it [is known](Self::is_published): a proposal may be lost.
    pub fn publish(&mut self) {
        self.publishing.go_on(&self.shared);
    }

    /// Whether the cluster knows this member's name.
    pub fn is_published(&self) -> bool {
        self.publishing.is_done()
    }

    /// Looks whether the cluster version should change or a downgrade is over, as a leader does every few
    /// seconds. `servers`: what the members stand in for; `None` when not all of them answer.
    pub fn keep_versions(&mut self, servers: Option<Vec<CompatVersion>>) {
        if self.comparing.is_none() {
            self.comparing = Some(versions::look(&self.shared, servers));
        }
        self.go_on_looking();
    }

    /// Whether an operator who has asked for a downgrade may restart this member as the older release.
    ///
    /// # Errors
    /// The database could not be read.
    pub fn is_ready_to_downgrade(&self) -> Result<bool, StartError> {
        let view = self.shared.store.backend().view();
        Ok(versions::is_ready_to_downgrade(&view)?)
    }

    /// What the cluster is being downgraded to, such as `(3, 5)`, as far as this member knows.
    ///
    /// # Errors
    /// The database could not be read.
    pub fn downgrade_target(&self) -> Result<Option<(u32, u32)>, StartError> {
        versions::downgrade_target(&self.shared.store.backend().view())
            .map_err(|e| StartError::Other(e.to_string()))
    }

    /// Goes on with looks that had to wait.
    pub fn go_on_looking(&mut self) {
        if let Some(look) = &mut self.comparing
            && poll(look).is_some()
        {
            self.comparing = None;
        }
        if let Some(look) = &mut self.looking
            && poll(look).is_some()
        {
            self.looking = None;
        }
    }

    /// Begins a request of [`ROOT`]; [`poll`] goes on with it. Dropping it is what a client does that gives up.
    pub fn call(&self, request: Request) -> Call {
        self.call_as(ROOT, request)
    }

    /// Begins a request of a user. While authentication is off, it does not matter whose it is.
    pub fn call_as(&self, user: &str, request: Request) -> Call {
        call::begin(&self.shared, user, request)
    }

    /// Begins a request from its wire encoding, which may be malformed. A success is [`Response::Done`].
    ///
    /// Supports Put, DeleteRange, LeaseRevoke and the Auth methods that carry no password.
    #[doc(hidden)]
    pub fn call_encoded(&self, user: &str, method: Method, message: Bytes) -> Call {
        let (shared, user) = (Arc::clone(&self.shared), user.to_owned());
        Box::pin(async move {
            let request = decode(method, message).ok_or(RpcError::NotCapable)?;
            let request = request.map_err(|error| undecodable(&error))?;
            shared.process_for(&user, &*request).await?;
            Ok(Response::Done)
        })
    }

    /// The handle on the raft node.
    pub fn node(&self) -> &Node {
        &self.shared.node
    }

    /// The store.
    pub fn store(&self) -> &Store {
        &self.shared.store
    }

    /// The store of the v2 API.
    pub fn v2(&self) -> &V2Store {
        &self.shared.v2
    }

    /// The membership as this member has it.
    pub fn cluster(&self) -> Cluster {
        let mut cluster = self.shared.cluster.read().clone();
        cluster.max_learners = self.shared.max_learners.load(Ordering::Relaxed);
        cluster
    }

    /// Sets `--max-learners`. Call it before the first step.
    #[doc(hidden)]
    pub fn set_max_learners(&self, limit: usize) {
        self.shared.max_learners.store(limit, Ordering::Relaxed);
    }

    /// Its cluster ID and its member ID.
    pub fn ids(&self) -> (u64, u64) {
        (self.shared.cluster.read().cluster_id, self.shared.id)
    }

    /// The IDs in its membership.
    pub fn member_ids(&self) -> Vec<u64> {
        self.shared.cluster.read().members().map(|m| m.id).collect()
    }

    /// The peer URLs of a member that it lists.
    pub fn peer_urls(&self, id: u64) -> Option<Vec<String>> {
        Some(self.shared.cluster.read().member(id)?.peer_urls.clone())
    }

    /// Whether this member knows that another was removed: it talks to that one no more.
    pub fn has_removed(&self, id: u64) -> bool {
        self.shared.cluster.read().is_removed(id)
    }

    /// The configuration that the log started from.
    pub fn first_conf_state(&self) -> &ConfState {
        &self.first_conf_state
    }

    /// What it told so far.
    pub fn told(&self) -> Told {
        self.told.lock().clone()
    }
}

impl Shared {
    /// Proposes the end of what ran out, where this member leads. Refused, it comes up again with the next look.
    fn delete_expired_v2_keys(&self) {
        let status = self.node.status();
        let due = v2_expiry::due(&self.v2.read(), (self.wall_clock)());
        if let Some(mut request) = due.filter(|_| status.is_leader) {
            request.id = self.request_ids.next_id();
            let proposal = Proposal::v2(&request, self.cluster.read().version());
            let _refused = proposal.map(|proposal| proposal.submit(&self.node, Some(status.term)));
        }
    }
}

/// Goes on with a request as far as it gets; its outcome, once.
pub fn poll<T>(call: &mut Pin<Box<dyn Future<Output = T> + Send>>) -> Option<T> {
    match call.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(outcome) => Some(outcome),
        Poll::Pending => None,
    }
}

/// Passes on what a server's observer passes on, and remembers the rest.
struct Ear {
    ending: Arc<Mutex<Option<Ending>>>,
    told: Arc<Mutex<Told>>,
    waiters: Arc<Waiters>,
}

impl Observer for Ear {
    fn proposal_dropped(&self, id: u64) {
        self.waiters
            .complete(id, Err(RpcError::TooManyRequests.into()));
    }

    fn is_awaited(&self, id: u64) -> bool {
        self.waiters.is_awaited(id)
    }

    fn retries_proposals(&self) -> bool {
        true
    }

    fn wal_written(&self, _: WalWrite) {}

    fn leader_changed(&self, _: u64, _: u64) {}

    fn snapshot_saved(&self, _: u64) {
        self.told.lock().snapshots_saved += 1;
    }

    fn removed(&self) {
        self.told.lock().removed = true;
        self.ending.lock().get_or_insert(Ending::Removed);
    }

    fn failed(&self, error: &(dyn std::error::Error + Send + Sync + 'static)) {
        *self.ending.lock() = Some(Ending::of(error));
        self.waiters.fail_all(RpcError::Stopped);
        self.told.lock().failure = Some(error.to_string());
    }
}

#[cfg(test)]
mod tests;
