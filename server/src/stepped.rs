//! A whole member on one thread, in virtual time, on any file system and any Raft transport. For simulators.
//!
//! It is the server's own member, with its gRPC and peer handlers, admission and background tasks. What a server does on
//! threads happens here when the caller says so: an iteration of a Raft role ([`Member::step`]), a backend commit
//! ([`Member::commit`]), and a part of a compaction or of catching up watchers ([`Member::background`]). Requests are
//! futures, which the caller [`poll`]s after each of these. Equal choices give equal runs.
//!
//! A member has a paused tokio runtime for its timers, so it cannot be used from an async task. Its requests to peer URLs
//! fail, except while a [`Process`] or a recovery is given [`Peers`].
//!
//! HTTP/2, TLS and the Raft transport's streams are not simulated.
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::{Mutex, RwLock};
use varve_machine::StartError;
use varve_machine::apply::compat::minor;
use varve_mvcc::ManualClock;
use varve_mvcc::store::Store;
use varve_proto::raftpb::ConfState;
use varve_raftnode::membership::Cluster;
use varve_raftnode::{Node, Role, StateMachine, Stepper, Transport};
use varve_rpc::Budget;
use varve_vfs::DynFs;

use crate::api::Api;
use crate::duties::{self, lease_expiry, promotion, publish, scrub, v2_expiry, versions};
use crate::listen::peer_http::PeerHttp;
use crate::member::core::Core;
use crate::member::events::Ending;
use crate::start::assemble::Assembled;
use crate::start::repair::agreement;

mod auth;
mod call;
mod direct;
mod executor;
mod network;
mod open;
mod preempt;
mod process;
mod recovery;

#[cfg(feature = "seeded-bugs")]
pub use crate::seeded::RecoveryBug;
pub use auth::{AuthRequest, ROOT};
pub use call::{Call, Reply, Request, Response};
pub use direct::{Announcement, Peers};
use executor::{Executor, Task};
use network::{Connections, Outbox};
pub use open::{Numbers, Settings};
use preempt::{Preemptible, Suspended};
pub use process::{Exit, Flags, Process};
pub use recovery::{Recovery, RepairProgress};
#[cfg(feature = "seeded-bugs")]
pub use varve_backend_lsm::SeededBug as EngineBug;
pub use varve_machine::Seeded;
#[cfg(feature = "seeded-bugs")]
pub use varve_machine::SeededBug;
#[doc(hidden)]
pub use {call::Responses, network::PeerMessage, process::Simulation};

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

/// A member. Dropping it is what `kill -9` is to a process.
pub struct Member {
    tasks: Mutex<Vec<Task<()>>>,
    api: Arc<Api>,
    budget: Arc<Budget>,
    peer_http: PeerHttp,
    parts: Assembled,
    /// Exactly one of these two is present.
    stepper: Option<Stepper>,
    suspended: Option<Suspended>,
    transport: Arc<Preemptible>,
    outbox: Outbox,
    connections: Arc<Connections>,
    clock: Arc<ManualClock>,
    /// Whether the caller carries the messages in `outbox`.
    is_simulated: bool,
    /// The limit for learners whose entries carry none.
    max_learners: Arc<AtomicUsize>,
    keeps_leases: bool,
    /// Present once the member has begun to publish itself.
    is_published: Option<Arc<AtomicBool>>,
    /// Configuration at the snapshot that the log started from.
    first_conf_state: ConfState,
    executor: Arc<Executor>,
}

impl std::fmt::Debug for Member {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Member")
            .field("stepper", &self.stepper)
            .field("told", &self.told())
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
        open::open(fs, (settings, &open::config(settings)?), transport, wrap)
    }

    /// Whether it is a serving learner that ends require-leader watches because of its lag.
    pub fn is_stale(&self) -> bool {
        crate::member::learner::is_stale(self.node(), self.core().config().election_timeout)
    }

    /// Has one of raft's roles do what waits for it, and then runs the tasks that this has woken.
    pub fn step(&mut self, role: Role) {
        if let Some(stepper) = &mut self.stepper {
            let _entered = self.executor.enter();
            stepper.step(role);
        }
        self.go_on_looking();
    }

    /// Steps [`Role::Raft`]. If that sends messages, all roles stay suspended there until [`resume`](Self::resume), while
    /// handlers and background tasks continue. Returns whether they are suspended.
    #[doc(hidden)]
    pub fn step_until_sent(&mut self) -> bool {
        if let Some(stepper) = self.stepper.take() {
            let (suspended, has_sent) = self.transport.step(stepper, &self.executor);
            self.suspended = Some(suspended);
            if !has_sent {
                self.resume();
            }
        }
        self.suspended.is_some()
    }

    /// See [`step_until_sent`](Self::step_until_sent).
    #[doc(hidden)]
    pub fn resume(&mut self) {
        if let Some(mut suspended) = self.suspended.take() {
            self.stepper = suspended.resume();
            self.advance(0);
        }
    }

    /// Whether a role has something to do now.
    pub fn has_work(&self, role: Role) -> bool {
        self.stepper
            .as_ref()
            .is_some_and(|stepper| stepper.has_work(role))
    }

    /// Whether the member has not ended.
    pub fn is_alive(&self) -> bool {
        self.stepper.as_ref().is_none_or(Stepper::is_alive)
    }

    /// What a server does first when it is told to stop: it transfers its leadership and hands over its leases.
    #[doc(hidden)]
    pub fn leave_leadership(&self) -> Call {
        let core = Arc::clone(self.core());
        self.begin(async move {
            core.leave_leadership().await;
            Ok(Response::Done)
        })
    }

    /// Ends the member as a server ends that is told to: the log synced, the database committed.
    ///
    /// # Errors
    /// The last commit.
    pub fn close(mut self) -> varve_mvcc::Result<()> {
        self.tasks.lock().clear();
        self.resume();
        self.node().stop();
        self.step(Role::Raft);
        self.store().close()?;
        if self.ending().is_none() {
            self.parts
                .fork_check
                .stopped_at(self.node().status().commit);
        }
        Ok(())
    }

    /// Lets time pass, for Raft, the leases and all timers.
    pub fn advance(&mut self, by_ms: u64) {
        self.clock.advance_ms(by_ms);
        if let Some(stepper) = &mut self.stepper {
            let now = Duration::from_millis(varve_mvcc::Clock::now_ms(&*self.clock));
            stepper.advance(now.saturating_sub(stepper.now()));
        }
        if by_ms > 0 {
            self.executor.advance(Duration::from_millis(by_ms));
        }
    }

    /// Commits what waits in the write-behind batch, as the committer does by its interval. A failure
    /// shows with the next entries, as in a server.
    pub fn commit(&self) {
        // An error is kept by the backend.
        drop(self.store().backend().commit_due());
    }

    /// One part of a compaction, one of catching up watchers.
    ///
    /// # Errors
    /// What the store met.
    pub fn background(&self) -> varve_mvcc::Result<()> {
        self.store().step_watchers();
        // A compaction ends with a commit, which would block here.
        if self.stepper.as_ref().is_none_or(Stepper::is_ahead_of_wal) {
            return Ok(());
        }
        self.store().step_compaction().map(drop)
    }

    /// Starts the tasks that expire leases and keys of the v2 API, unless they run.
    pub fn keep_leases(&mut self) {
        if !std::mem::replace(&mut self.keeps_leases, true) {
            self.spawn(lease_expiry::run(Arc::clone(self.core())));
            self.spawn(v2_expiry::run(Arc::clone(self.core())));
        }
        self.go_on_looking();
    }

    /// Starts the task that tells the cluster this member's name, unless it runs. See [`is_published`](Self::is_published).
    pub fn publish(&mut self) {
        if self.is_published.is_none() {
            let (core, is_published) = (
                Arc::clone(self.core()),
                Arc::clone(self.is_published.insert(Arc::default())),
            );
            self.spawn(async move {
                is_published.store(publish::join(&core).await.is_ok(), Ordering::Relaxed);
            });
            self.go_on_looking();
        }
    }

    /// Starts all tasks of a server, in its order.
    fn start_tasks(&mut self) {
        (self.is_simulated, self.keeps_leases) = (true, true);
        let (core, is_published) = (
            Arc::clone(self.core()),
            Arc::clone(self.is_published.insert(Arc::default())),
        );
        let (fork_check, voters) = (
            Arc::clone(&self.parts.fork_check),
            self.parts.unlisted_voters.clone(),
        );
        let (checked, ending) = (Arc::clone(&core), self.parts.observer.ending.clone());
        self.spawn(async move {
            let error = tokio::select! {
                biased;
                error = fork_check.run(&checked) => error,
                error = voters.watch(&checked) => error,
                () = agreement::watch(&checked) => {
                    StartError::Other("the member must start again, to adopt another result of its restore".to_owned())
                }
            };
            Ending::Failed(error.to_string()).report(&ending);
        });
        for task in duties::at_start(&core) {
            self.spawn(task);
        }
        self.spawn(async move {
            if publish::join(&core).await.is_ok() {
                versions::settle(&core).await;
                promotion::complete_join(&core).await;
                is_published.store(true, Ordering::Relaxed);
                join_all(duties::after_joining(&core)).await;
            }
        });
    }

    /// Starts a pass of the scrub and the comparison with the peers, ahead of its time.
    #[doc(hidden)]
    pub fn start_scrub(&self) {
        self.spawn(scrub::pass_now(Arc::clone(self.core())));
    }

    /// Whether it has stopped because a quorum has other contents.
    #[doc(hidden)]
    pub fn is_outvoted(&self) -> bool {
        self.core().is_outvoted.load(Ordering::SeqCst)
    }

    /// Whether it holds a verdict that a quorum has other data.
    pub fn is_fenced(&self) -> bool {
        self.core().fence().is_set()
    }

    /// Whether the cluster knows this member's name.
    pub fn is_published(&self) -> bool {
        self.is_published
            .as_ref()
            .is_some_and(|is_published| is_published.load(Ordering::Relaxed))
    }

    /// Whether an operator who has asked for a downgrade may restart this member as the older release.
    ///
    /// # Errors
    /// The database could not be read.
    pub fn is_ready_to_downgrade(&self) -> Result<bool, StartError> {
        let view = self.store().backend().view();
        Ok(varve_machine::apply::stored_versions::storage_version(&view)?.is_none())
    }

    /// What the cluster is being downgraded to, such as `(3, 5)`, as far as this member knows.
    ///
    /// # Errors
    /// The database could not be read.
    pub fn downgrade_target(&self) -> Result<Option<(u32, u32)>, StartError> {
        let downgrade =
            varve_machine::apply::downgrade::Downgrade::load(&self.store().backend().view());
        let downgrade = downgrade.map_err(|error| StartError::Other(error.to_string()))?;
        Ok(downgrade.target().and_then(minor))
    }

    /// Runs the background tasks and peer handlers until they all wait.
    pub fn go_on_looking(&mut self) {
        self.run_with_sender(drop);
    }

    /// Runs the tasks in the order of their creation. `send` gets their peer messages, unless a simulation takes them.
    fn run_with_sender(&self, mut send: impl FnMut(PeerMessage)) {
        let mut tasks = self.tasks.lock();
        loop {
            self.executor.run_spawned();
            if !self.is_simulated {
                self.outbox.take().into_iter().for_each(&mut send);
            }
            if !tasks.iter().any(Task::is_woken) {
                return;
            }
            tasks.retain_mut(|task| task.run().is_pending());
        }
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.lock().push(self.executor.task(Box::pin(task)));
    }

    fn begin(&self, call: impl Future<Output = Reply> + Send + 'static) -> Call {
        Box::pin(self.executor.task(Box::pin(call)))
    }

    /// Begins a request of [`ROOT`]; [`poll`] goes on with it. Dropping it is what a client does that gives up.
    pub fn call(&self, request: Request) -> Call {
        self.call_as(ROOT, request)
    }

    fn core(&self) -> &Arc<Core> {
        &self.parts.core
    }

    /// The handle on the raft node.
    pub fn node(&self) -> &Node {
        self.core().node()
    }

    /// The store.
    pub fn store(&self) -> &Store {
        self.core().store()
    }

    /// The store of the v2 API.
    pub fn v2(&self) -> &V2Store {
        self.core().v2()
    }

    /// The membership as this member has it.
    pub fn cluster(&self) -> Cluster {
        let mut cluster = self.core().cluster().read().clone();
        cluster.max_learners = self.max_learners.load(Ordering::Relaxed);
        cluster
    }

    /// Changes the limit with which it applies learners whose entries carry none.
    #[doc(hidden)]
    pub fn set_max_learners(&self, limit: usize) {
        self.max_learners.store(limit, Ordering::Relaxed);
    }

    /// Its cluster ID and its member ID.
    pub fn ids(&self) -> (u64, u64) {
        (
            self.core().cluster().read().cluster_id,
            self.core().member_id(),
        )
    }

    /// The IDs in its membership.
    pub fn member_ids(&self) -> Vec<u64> {
        self.core()
            .cluster()
            .read()
            .members()
            .map(|m| m.id)
            .collect()
    }

    /// The peer URLs of a member that it lists.
    pub fn peer_urls(&self, id: u64) -> Option<Vec<String>> {
        Some(self.core().cluster().read().member(id)?.peer_urls.clone())
    }

    /// The configuration that the log started from.
    pub fn first_conf_state(&self) -> &ConfState {
        &self.first_conf_state
    }

    fn ending(&self) -> Option<Ending> {
        self.parts.observer.ending.borrow().clone()
    }

    /// What it told so far.
    pub fn told(&self) -> Told {
        let ending = self.ending();
        Told {
            removed: ending == Some(Ending::Removed),
            failure: match ending {
                Some(Ending::Failed(why) | Ending::Damaged(why) | Ending::LogLost(why, _)) => {
                    Some(why)
                }
                other => other.and_then(|it| Some(it.into_result().err()?.to_string())),
            },
            snapshots_saved: self.parts.observer.snapshots_saved.load(Ordering::Relaxed),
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

#[cfg(test)]
mod tests;
