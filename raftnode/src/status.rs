//! What other threads may know of the raft thread, without asking it.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering};
use std::time::Duration;

use crate::applied::AppliedIndex;
use crate::clock::Clock;

/// Ticks within which a leader counts as one that runs. Source: etcd
/// `server/etcdserver/server.go` (`ensureLeadership`).
const FRESH_TICKS: u32 = 3;

/// The leader priority of a member that sets none, and of etcd members.
pub const DEFAULT_LEADER_PRIORITY: u16 = 1;

pub(crate) fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// A node's live status, updated by the Raft and apply threads and readable from any thread.
#[derive(Debug)]
pub struct Published {
    clock: Arc<Clock>,
    tick: Duration,
    pub(crate) applied: AppliedIndex,
    pub(crate) durable: AppliedIndex,
    /// Term of the last applied entry.
    pub(crate) applied_term: AtomicU64,
    /// The last applied entry that must not be sent to other members.
    pub(crate) withheld: AtomicU64,
    /// The snapshots that lacked space since the last one was saved.
    pub(crate) postponed_snapshots: AtomicU64,
    pub(crate) term: AtomicU64,
    pub(crate) commit: AtomicU64,
    pub(crate) log_bytes: AtomicU64,
    pub(crate) appended_bytes: AtomicU64,
    pub(crate) leader: AtomicU64,
    pub(crate) is_leader: AtomicBool,
    pub(crate) is_learner: AtomicBool,
    pub(crate) abstains: AtomicBool,
    /// The configuration has one voter, this member.
    pub(crate) is_sole_voter: AtomicBool,
    /// A quorum has confirmed that this member leads since the process last stood still.
    pub(crate) is_confirmed: AtomicBool,
    /// When the last confirmed ReadIndex round of this leader began, in nanoseconds since the start; 0 for none.
    quorum_at: AtomicU64,
    /// The last term that this member ended, or is ending, with a leadership transfer; 0 for none.
    pub(crate) transfer_term: AtomicU64,
    /// When the last tick was, in nanoseconds since the start.
    last_tick: AtomicU64,
    pub(crate) priority: AtomicU16,
    pub(crate) serves_as_learner: AtomicBool,
    /// See [`Node::set_fenced`](crate::Node::set_fenced).
    pub(crate) is_fenced: AtomicBool,
    /// When this member last led or heard from a leader, in nanoseconds since the start.
    pub(crate) contact_at: AtomicU64,
    /// A serving learner has applied everything that was committed at this time; 0 if unknown.
    pub(crate) current_at: Arc<AtomicU64>,
}

/// A copy of a node's status. The fields are not read atomically as a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    /// The known leader's ID, or 0.
    pub leader: u64,
    /// Current Raft term.
    pub term: u64,
    /// Index of the last committed entry.
    pub commit: u64,
    /// Index of the last applied entry.
    pub applied: u64,
    /// Whether this member leads.
    pub is_leader: bool,
    /// Whether this member is a learner.
    pub is_learner: bool,
}

impl Published {
    pub(crate) fn new(clock: Arc<Clock>, tick: Duration) -> Self {
        Self {
            clock,
            tick,
            applied: AppliedIndex::default(),
            durable: AppliedIndex::default(),
            quorum_at: AtomicU64::default(),
            transfer_term: AtomicU64::default(),
            applied_term: AtomicU64::default(),
            postponed_snapshots: AtomicU64::new(0),
            withheld: AtomicU64::default(),
            term: AtomicU64::default(),
            commit: AtomicU64::default(),
            log_bytes: AtomicU64::default(),
            appended_bytes: AtomicU64::default(),
            leader: AtomicU64::default(),
            is_leader: AtomicBool::default(),
            is_learner: AtomicBool::default(),
            abstains: AtomicBool::default(),
            is_sole_voter: AtomicBool::default(),
            is_confirmed: AtomicBool::default(),
            last_tick: AtomicU64::default(),
            priority: AtomicU16::new(DEFAULT_LEADER_PRIORITY),
            serves_as_learner: AtomicBool::default(),
            is_fenced: AtomicBool::default(),
            contact_at: AtomicU64::default(),
            current_at: Arc::default(),
        }
    }

    /// The state at the start.
    pub(crate) fn starts_at(&self, index: u64, term: u64) {
        self.applied_term.store(term, Ordering::SeqCst);
        self.applied.advance(index);
    }

    pub(crate) fn ticked(&self, at: Duration) {
        self.last_tick.store(nanos(at), Ordering::SeqCst);
    }

    /// The time since the last Raft tick. More than a few ticks means that the Raft thread or the process has
    /// stalled.
    pub fn tick_age(&self) -> Duration {
        let last = Duration::from_nanos(self.last_tick.load(Ordering::SeqCst));
        self.clock.now().saturating_sub(last)
    }

    /// Whether this member is the leader and meets these conditions:
    ///
    /// - Its last tick is at most three ticks old.
    /// - A quorum has confirmed it since any stall of an election timeout or more.
    /// - It has applied an entry of its own term, and so knows of every earlier lease revocation.
    ///
    /// etcd makes a similar check, without the last condition, before renewing a lease locally. If it is false,
    /// confirm leadership with ReadIndex.
    pub fn is_leader_fresh(&self) -> bool {
        self.is_leader.load(Ordering::SeqCst)
            && self.applied_term.load(Ordering::SeqCst) == self.term.load(Ordering::SeqCst)
            && self.is_confirmed.load(Ordering::SeqCst)
            && self.tick_age() <= self.tick * FRESH_TICKS
    }

    /// Like [`is_leader_fresh`](Self::is_leader_fresh), and a quorum has also confirmed this leader within the last
    /// three ticks. An election can precede the election timeout, so only this bounds how long ago a successor may have
    /// been elected. A successful ReadIndex round makes it true.
    pub fn has_recent_quorum(&self) -> bool {
        self.is_leader_fresh()
            && (self.is_sole_voter.load(Ordering::SeqCst)
                || self
                    .quorum_age()
                    .is_some_and(|age| age <= self.tick * FRESH_TICKS))
    }

    pub(crate) fn quorum_age(&self) -> Option<Duration> {
        let at = self.quorum_at.load(Ordering::SeqCst);
        (at > 0).then(|| self.clock.now().saturating_sub(Duration::from_nanos(at)))
    }

    pub(crate) fn quorum_confirmed(&self, round_began: Duration) {
        self.quorum_at
            .fetch_max(nanos(round_began), Ordering::SeqCst);
    }

    pub(crate) fn leader_priority(&self) -> u16 {
        self.priority.load(Ordering::Relaxed)
    }

    /// Whether this member started with an empty log, and has neither voted in its cluster's first election nor caught up since.
    /// It may have lost entries, so it counts toward no quorum that could lack them.
    pub fn abstains(&self) -> bool {
        self.abstains.load(Ordering::Relaxed)
    }

    /// Whether this member is a learner that [serves clients](crate::Node::set_serve_as_learner).
    pub fn is_serving_learner(&self) -> bool {
        self.serves_as_learner.load(Ordering::Relaxed) && self.is_learner.load(Ordering::Relaxed)
    }

    /// The time since this member last led or heard from a leader, or else since its start.
    pub fn leader_contact_age(&self) -> Duration {
        let at = self.contact_at.load(Ordering::Relaxed);
        self.clock.now().saturating_sub(Duration::from_nanos(at))
    }

    /// An upper bound on a serving learner's lag: it has applied everything that was committed this long ago. It is
    /// measured twice per election timeout, and is [`Duration::MAX`] until the learner has caught up for the first time.
    /// Other members return `None`.
    pub fn replication_lag(&self) -> Option<Duration> {
        self.is_serving_learner()
            .then(|| match self.current_at.load(Ordering::SeqCst) {
                0 => Duration::MAX,
                at => self.clock.now().saturating_sub(Duration::from_nanos(at)),
            })
    }

    /// Whether this member was transferring leadership when it last led in `term`.
    pub fn transferred_leadership(&self, term: u64) -> bool {
        term != 0 && self.transfer_term.load(Ordering::SeqCst) == term
    }

    /// The highest index that is both committed and synced to the local WAL. It is below the applied index while a state
    /// machine with a [`CommitLimit`](crate::CommitLimit) is ahead of a slow disk.
    pub fn durable(&self) -> &AppliedIndex {
        &self.durable
    }

    /// The size of the in-memory log at the last tick. It includes all entries that wait to be applied.
    pub fn log_bytes(&self) -> u64 {
        self.log_bytes.load(Ordering::Relaxed)
    }

    /// The total size of the entries appended to the log since the start, as of the last tick.
    pub fn appended_bytes(&self) -> u64 {
        self.appended_bytes.load(Ordering::Relaxed)
    }

    /// Returns the current leader, term and log indexes.
    pub fn status(&self) -> Status {
        Status {
            leader: self.leader.load(Ordering::Relaxed),
            term: self.term.load(Ordering::Relaxed),
            commit: self.commit.load(Ordering::Relaxed),
            applied: self.applied.get(),
            is_leader: self.is_leader.load(Ordering::Relaxed),
            is_learner: self.is_learner.load(Ordering::Relaxed),
        }
    }

    /// The term of the last applied entry.
    #[doc(hidden)]
    pub fn applied_term(&self) -> u64 {
        self.applied_term.load(Ordering::SeqCst)
    }

    /// The applied index and its waiters.
    pub fn applied(&self) -> &AppliedIndex {
        &self.applied
    }

    /// Whether the applied state, read after this call, is a linearizable read.
    ///
    /// True for the only voter of a cluster once it leads and has applied an entry of its own term:
    /// every write acknowledged by anyone before this call was acknowledged here, after it was
    /// applied. A second voter cannot be elected before this member has applied the change that
    /// added it, and that clears the flag first.
    pub fn reads_are_linearizable(&self) -> bool {
        self.is_sole_voter.load(Ordering::SeqCst)
            && self.is_leader.load(Ordering::SeqCst)
            && self.applied_term.load(Ordering::SeqCst) == self.term.load(Ordering::SeqCst)
    }
}
