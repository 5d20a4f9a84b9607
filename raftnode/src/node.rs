//! A running member: its threads and the handle on them.
//!
//! Threads, all from `std`: "raft" (the consensus core), "wal" (log writes with one sync a batch),
//! "apply" (the state machine), "snapshot" (raft snapshots). See `docs/ARCHITECTURE.md`.
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use varve_proto::raftpb::{ConfChange, EntryType, Message, MessageType, Snapshot};
use varve_raft::{LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD};

use crate::bootstrap::Bootstrapped;
use crate::clock::Clock;
use crate::config::NodeConfig;
use crate::error::{Error, RequestError, Result};
use crate::event::{Done, Event};
use crate::mailbox::{Announce, Mailbox, Refused};
use crate::panic::catch_panic;
use crate::progress::ClusterProgress;
use crate::roles::Roles;
use crate::state_machine::{Fatal, Observer, PendingExport, StateExport, StateMachine, Transport};
use crate::status::{Published, Status};
use crate::turns::{self, Turns};

/// Why a peer's message must not reach the Raft core, where it would cause a fatal error.
fn malformation(message: &Message) -> Option<&'static str> {
    if [LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD].contains(&message.from) {
        return Some("the sender's ID is reserved for local storage");
    }
    let mut types = message.entries.iter().map(|entry| entry.r#type);
    types
        .any(|kind| EntryType::try_from(kind).is_err())
        .then_some("unknown entry type")
}

/// A handle on a running member; clones share it.
///
/// You open the data directory and implement `StateMachine`. A state machine that persists itself reports its last entry in
/// `StateMachine::durable_index`, which documents the rules for a restart. `NodeConfig::catch_up_entries` describes when a
/// lagging follower gets a snapshot.
///
/// ```rust,no_run
/// use std::path::Path;
/// use std::sync::Arc;
/// use std::sync::mpsc::{Sender, channel};
/// use std::time::SystemTime;
///
/// use varve_raftnode::proto::raftpb::{Entry, Snapshot};
/// use varve_raftnode::raft::decode_conf_change;
/// use varve_raftnode::membership::{Member, cluster_id};
/// use varve_raftnode::{
///     Fatal, NoPeers, Node, NodeConfig, Observer, PendingSnapshot, Reconfigure, StateExport,
///     StateMachine,
/// };
/// use varve_raftnode::vfs::{RealFs, durable};
/// use varve_raftnode::wal::WalOptions;
///
/// /// The replicated state: all proposals, concatenated.
/// struct Text {
///     text: String,
///     updates: Sender<String>,
/// }
///
/// impl StateMachine for Text {
///     fn apply(&mut self, entries: &[Entry], raft: &mut dyn Reconfigure) -> Result<(), Fatal> {
///         for entry in entries {
///             if let Some(change) = decode_conf_change(entry)? {
///                 raft.apply_conf_change(entry.index, change)?;
///             } else if let Some(data) = entry.data.as_ref().filter(|data| !data.is_empty()) {
///                 self.text += std::str::from_utf8(data)?;
///                 self.updates.send(self.text.clone())?;
///             }
///         }
///         Ok(())
///     }
///
///     /// The state is in memory only. At startup the node rebuilds it from the snapshot and the WAL.
///     fn durable_index(&self) -> u64 {
///         0
///     }
///
///     fn snapshot(&mut self) -> Result<PendingSnapshot, Fatal> {
///         Ok(PendingSnapshot::whole(self.text.clone()))
///     }
///
///     fn restore(&mut self, snapshot: &Snapshot, _: &Path) -> Result<(), Fatal> {
///         self.text = String::from_utf8(snapshot.data.as_deref().unwrap_or_default().to_vec())?;
///         Ok(())
///     }
///
///     /// Called when a follower needs a snapshot. There is no database file to send with it.
///     fn export(&mut self) -> Result<StateExport, Fatal> {
///         Ok(StateExport { data: self.text.clone().into(), len: 0, reader: Box::new(std::io::empty()) })
///     }
/// }
///
/// struct Logger;
///
/// impl Observer for Logger {
///     fn proposal_dropped(&self, id: u64) {
///         eprintln!("proposal {id} was dropped and can be retried");
///     }
///
///     fn failed(&self, error: &(dyn std::error::Error + Send + Sync)) {
///         eprintln!("the node failed: {error}");
///     }
/// }
///
/// fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let (fs, wal, snap) = (RealFs::shared(), Path::new("member/wal"), Path::new("member/snap"));
///     durable::create_dir_all(&*fs, snap, 0o700)?;
///     let members = [Member { id: 1, ..Member::default() }];
///     let options = WalOptions::default();
///     let mut boot = if varve_raftnode::has_wal(&fs, wal)? {
///         varve_raftnode::open(&fs, wal, snap, options)?
///     } else {
///         varve_raftnode::create(&fs, wal, snap, &members, 1, cluster_id([1]), options)?
///     };
///     if boot.is_unfinished() {
///         boot.write_initial_members(&members)?; // the first start was interrupted
///     }
///     let line = format!("started at index {}\n", boot.last_index());
///
///     let (updates, applied) = channel();
///     let state = Box::new(Text { text: String::new(), updates });
///     let config = NodeConfig::new(SystemTime::now());
///     let node = Node::start(boot, &config, state, Arc::new(NoPeers), Arc::new(Logger))?;
///     node.propose(1, line.clone().into())?;
///     let text = applied.iter().find(|text| text.ends_with(&line)).ok_or("the node stopped")?;
///     assert!(text.starts_with("started at index 1\n")); // the first run's line survives restarts
///     print!("{text}"); // one line for each run of this program
///     node.stop();
///     Ok(())
/// }
/// ```
#[derive(Clone)]
pub struct Node {
    shared: Arc<Shared>,
}

/// A weak handle that lets a dependency, such as the store, stop the node with an error.
#[derive(Clone)]
pub struct Ender {
    raft: Weak<Mailbox<Event>>,
}

impl std::fmt::Debug for Ender {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Ender").finish_non_exhaustive()
    }
}

impl Ender {
    /// Stops the node and passes `error` to [`Observer::failed`]. It does not block, and has no effect on a stopped
    /// node.
    pub fn fail(&self, error: Fatal) {
        if let Some(raft) = self.raft.upgrade() {
            raft.push(Event::Failed(error));
        }
    }
}

struct Shared {
    raft: Arc<Mailbox<Event>>,
    published: Arc<Published>,
    /// Who works on the raft role; `None` where somebody steps it.
    turns: Option<Arc<Turns>>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node")
            .field("status", &self.status())
            .finish_non_exhaustive()
    }
}

impl Node {
    /// Starts the threads of a member whose disk state was opened by [`open`](crate::open) or made by
    /// [`create`](crate::create).
    /// A state machine that is behind the newest snapshot is restored from it first.
    ///
    /// # Errors
    /// [`Error::Restore`], [`Error::StateAhead`], an invalid Raft configuration, or a failure to spawn a thread.
    pub fn start(
        boot: Bootstrapped,
        config: &NodeConfig,
        state_machine: Box<dyn StateMachine>,
        transport: Arc<dyn Transport>,
        observer: Arc<dyn Observer>,
    ) -> Result<Self> {
        let clock = Clock::system();
        let roles = Roles::new(boot, config, state_machine, transport, observer, clock)?;
        let (events, published) = shared_parts(&roles);
        let Roles {
            raft,
            wal,
            apply,
            snapshot,
        } = roles;
        let turns = Arc::new(Turns::new(raft));
        let node = Self::with(events, published, Some(Arc::clone(&turns)));
        let raft = Arc::clone(&turns);
        *node.shared.threads.lock() = vec![
            node.spawn("raft", move || {
                raft.run();
                Ok(())
            })?,
            node.spawn("wal", move || wal.run(&turns))?,
            node.spawn("apply", move || apply.run())?,
            node.spawn("snapshot", move || snapshot.run())?,
        ];
        Ok(node)
    }

    /// Starts a thread whose error or panic stops the node.
    fn spawn(
        &self,
        name: &str,
        run: impl FnOnce() -> std::result::Result<(), Fatal> + Send + 'static,
    ) -> Result<JoinHandle<()>> {
        let raft = Arc::clone(&self.shared.raft);
        std::thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || catch_panic(run).unwrap_or_else(|error| raft.push(Event::Failed(error))))
            .map_err(Error::Thread)
    }

    /// A handle on roles that somebody else runs.
    pub(crate) fn over(roles: &Roles) -> Self {
        let (events, published) = shared_parts(roles);
        Self::with(events, published, None)
    }

    fn with(
        raft: Arc<Mailbox<Event>>,
        published: Arc<Published>,
        turns: Option<Arc<Turns>>,
    ) -> Self {
        Self {
            shared: Arc::new(Shared {
                raft,
                published,
                turns,
                threads: Mutex::new(Vec::new()),
            }),
        }
    }

    /// Proposes a normal entry.
    ///
    /// If it is dropped before reaching the log, [`Observer::proposal_dropped`] receives `id`. Otherwise, it is
    /// applied or lost in a leader change. Without a leader, it stays queued while it [is
    /// awaited](Observer::is_awaited).
    ///
    /// # Errors
    /// [`RequestError::TooMany`] or [`RequestError::Stopped`].
    pub fn propose(&self, id: u64, data: Bytes) -> std::result::Result<(), RequestError> {
        self.offer_unhurried(Event::Propose { id, data })
    }

    /// Proposes an entry only if this member is the leader in the given term. Otherwise, it is dropped instead of
    /// forwarded. Use it for decisions that only that leader may make.
    ///
    /// # Errors
    /// [`RequestError::TooMany`] or [`RequestError::Stopped`].
    pub fn propose_in_term(
        &self,
        id: u64,
        data: Bytes,
        term: u64,
    ) -> std::result::Result<(), RequestError> {
        self.offer_inside(Event::ProposeInTerm { id, data, term })
    }

    /// Proposes a membership change. The leader queues it until the previous change is applied. Without a leader,
    /// it stays queued while its ID [is awaited](Observer::is_awaited).
    ///
    /// # Errors
    /// [`RequestError::TooMany`] or [`RequestError::Stopped`].
    pub fn propose_conf_change(
        &self,
        change: ConfChange,
        done: Done<()>,
    ) -> std::result::Result<(), RequestError> {
        self.offer(Event::ProposeConfChange { change, done })
    }

    /// Requests a read index, which covers all entries committed before this call.
    ///
    /// # Errors
    /// [`RequestError::TooMany`] or [`RequestError::Stopped`].
    pub fn read_index(&self, done: Done<u64>) -> std::result::Result<(), RequestError> {
        self.offer(Event::ReadIndex { done, since: None })
    }

    /// Transfers leadership to the voter `to`, or by default to the healthy voter with the highest priority. `done`
    /// receives the new leader. A leader named in `to` ignores priorities for the rest of its term.
    ///
    /// # Errors
    /// Passed to `done`: [`RequestError::NoLeader`], [`RequestError::NoTransferee`], or
    /// [`RequestError::TransferTimedOut`] after two election timeouts.
    pub fn transfer_leader(
        &self,
        to: Option<u64>,
        done: Done<u64>,
    ) -> std::result::Result<(), RequestError> {
        self.offer_inside(Event::TransferLeader { to, done })
    }

    /// Prepares for a stop: this member no longer receives leadership for its priority, and a leader transfers it to the
    /// best of `successors`. Ties go to the first. A repeated call skips a successor that has not taken over yet.
    ///
    /// # Errors
    /// Passed to `done`: [`RequestError::NoTransferee`] or [`RequestError::TransferTimedOut`].
    pub fn retire(
        &self,
        successors: Vec<u64>,
        done: Done<u64>,
    ) -> std::result::Result<(), RequestError> {
        self.offer_inside(Event::Retire { successors, done })
    }

    /// Sets this member's leader priority, which starts as [`DEFAULT_LEADER_PRIORITY`](crate::DEFAULT_LEADER_PRIORITY).
    ///
    /// A leader transfers leadership to a voter with a higher priority once that has been healthy and caught up for ten
    /// election timeouts. A voter with priority 0 is an arbiter: it leaves elections to the others if it can, and
    /// otherwise transfers leadership after one election timeout. Priorities never change a vote.
    pub fn set_leader_priority(&self, priority: u16) {
        self.published().priority.store(priority, Ordering::Relaxed);
    }

    /// Declares that this member serves clients even while it is a learner. As a learner, it then forgets a leader that
    /// is silent for an election timeout, and measures its [lag](Published::replication_lag).
    pub fn set_serve_as_learner(&self, enabled: bool) {
        self.published()
            .serves_as_learner
            .store(enabled, Ordering::Relaxed);
    }

    /// Declares that the state machine's data may be wrong. The member keeps its vote and applies entries, but exports
    /// no snapshot. It leaves elections to the others if it can, and otherwise transfers leadership at once.
    pub fn set_fenced(&self, is_fenced: bool) {
        (self.published().is_fenced).store(is_fenced, Ordering::Relaxed);
    }

    /// Delivers a message from a peer. A rejected message is safe to drop. A malformed one is logged and ignored.
    pub fn receive(&self, message: Message) -> std::result::Result<(), RequestError> {
        if let Some(reason) = malformation(&message) {
            tracing::warn!(from = %format_args!("{:x}", message.from), reason, "dropped a malformed Raft message");
            return Ok(());
        }
        let is_proposal = message.r#type == MessageType::MsgProp as i32;
        let message = Box::new(message);
        // A proposal that was passed on here waits for a leader, like one of this member.
        if is_proposal {
            self.offer_unhurried(Event::PassedOn {
                message,
                since: None,
            })
        } else {
            self.offer_inside(Event::Message(message))
        }
    }

    /// Reports that a member has become reachable, which speeds up a new cluster's first election.
    pub fn report_reached(&self, id: u64) {
        // Advice only: there is an election timeout besides.
        let _full = self.offer_inside(Event::Reached { id });
    }

    /// Reports how many voters the member `id` lists. A node that [abstains](Published::abstains) needs that to become the
    /// second voter beside etcd or a release before 0.6. Other peers report it in their messages.
    pub fn report_voters(&self, id: u64, count: usize) {
        // If the queue is full, the node keeps waiting, which is safe.
        let _full = self.offer_inside(Event::Voters { id, count });
    }

    /// Reports that the cluster has a member besides its initial ones, so that this one must not create it again.
    pub(crate) fn report_grown(&self) {
        // If the queue is full, that member's next attempt is reported.
        let _full = self.offer_inside(Event::Grown);
    }

    /// Reports evidence that a member's process is gone, such as a closed stream followed by a refused connection. If it
    /// was the leader, the survivors hold an election without waiting for the timeout. A false report is safe.
    pub fn report_down(&self, id: u64) {
        // If the queue is full, the election timeout still applies.
        let _full = self.offer_inside(Event::Down { id });
    }

    /// Exports the applied state, as a leader does for a lagging follower. `done` runs on the apply thread.
    ///
    /// # Errors
    /// [`RequestError::TooMany`], [`RequestError::Stopped`]; passed to `done`: [`RequestError::Replaying`] or
    /// [`RequestError::Fenced`].
    pub fn export(
        &self,
        done: Done<(Snapshot, StateExport)>,
    ) -> std::result::Result<(), RequestError> {
        self.begin_export(Box::new(|export| {
            done(export.map(|(snapshot, state)| (snapshot, state.finish())));
        }))
    }

    /// Like [`export`](Self::export), but lets the caller finish the export on another thread.
    ///
    /// # Errors
    /// As for `export`.
    pub fn begin_export(
        &self,
        done: Done<(Snapshot, PendingExport)>,
    ) -> std::result::Result<(), RequestError> {
        self.offer_inside(Event::Export { done })
    }

    /// Reports that a message to member `id` could not be delivered.
    pub fn report_unreachable(&self, id: u64) {
        // Advice only: raft finds out by itself if it is lost.
        let _full = self.offer_inside(Event::Unreachable { id });
    }

    /// Reports the outcome of a snapshot transfer. Call it once for each [`Transport::send_snapshot`].
    pub fn report_snapshot(&self, id: u64, ok: bool) {
        self.shared.raft.push(Event::SnapshotSent { id, ok });
    }

    /// Requests the members' replication progress, which only the leader tracks.
    ///
    /// # Errors
    /// [`RequestError::TooMany`] or [`RequestError::Stopped`].
    pub fn progress(&self, done: Done<ClusterProgress>) -> std::result::Result<(), RequestError> {
        self.offer_inside(Event::Progress { done })
    }

    /// Returns a handle that can stop the node with a fatal error.
    pub fn ender(&self) -> Ender {
        Ender {
            raft: Arc::downgrade(&self.shared.raft),
        }
    }

    /// Time since the last tick of the Raft thread.
    pub fn tick_age(&self) -> Duration {
        self.published().tick_age()
    }

    /// Whether this member is the leader and has not stalled; see [`Published::is_leader_fresh`].
    pub fn is_leader_fresh(&self) -> bool {
        self.published().is_leader_fresh()
    }

    /// Returns the current leader, term and log indexes.
    pub fn status(&self) -> Status {
        self.shared.published.status()
    }

    /// The live status that the node's threads update.
    pub fn published(&self) -> &Arc<Published> {
        &self.shared.published
    }

    /// Syncs the WAL, stops the threads and waits for them. Some committed entries may remain unapplied. Later
    /// calls return immediately.
    pub fn stop(&self) {
        self.shared.raft.push(Event::Stop);
        let threads = std::mem::take(&mut *self.shared.threads.lock());
        for thread in threads {
            if thread.join().is_err() {
                tracing::error!("a Raft node thread panicked");
            }
        }
    }

    fn offer(&self, event: Event) -> std::result::Result<(), RequestError> {
        let announce = self.announce();
        let offered = self.shared.raft.offer(event, announce);
        offered.map_err(request_error)
    }

    /// For proposals: a leader that is writing gathers them.
    fn offer_unhurried(&self, event: Event) -> std::result::Result<(), RequestError> {
        let announce = self.announce();
        let offered = self.shared.raft.offer_unhurried(event, announce);
        offered.map_err(request_error)
    }

    fn offer_inside(&self, event: Event) -> std::result::Result<(), RequestError> {
        let announce = self.announce();
        let offered = self.shared.raft.offer_inside(event, announce);
        offered.map_err(request_error)
    }

    fn announce(&self) -> Announce {
        let turns = self.shared.turns.as_ref();
        turns.map_or(Announce::Now, turns::promise)
    }
}

fn shared_parts(roles: &Roles) -> (Arc<Mailbox<Event>>, Arc<Published>) {
    (
        Arc::clone(&roles.raft.events),
        Arc::clone(&roles.raft.published),
    )
}

fn request_error(refused: Refused) -> RequestError {
    match refused {
        Refused::Full => RequestError::TooMany,
        Refused::Closed => RequestError::Stopped,
    }
}
