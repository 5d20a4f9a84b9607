//! What the member's threads report: to metrics, to waiters, to the log, to the start-up code.
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use varve_diagnosis::advice;
use varve_machine::StartError;
use varve_machine::apply::ApplyObserver;
use varve_machine::apply::waiters::Waiters;
use varve_proto::rpc::RpcError;
use varve_raftnode::membership::Cluster;
use varve_raftnode::{DiskState, Mitigation, Observer, SnapshotWrite, WalWrite};
use varve_state::StartAdvice as _;

use crate::config::Automation;
use crate::member::digest::Pins;
use crate::member::fence::Fence;
use crate::observe::metrics::{Action, Metrics};
use crate::peers::links::MemberLinks;

/// Connects the state machine to the metrics and the peer transport.
#[derive(Debug)]
pub(crate) struct AppliedObserver {
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) links: MemberLinks,
    pub(crate) pins: Arc<Pins>,
    pub(crate) fence: Arc<Fence>,
    /// Requests that take longer to apply are logged.
    pub(crate) slow: Duration,
}

impl ApplyObserver for AppliedObserver {
    fn reached(&self, index: u64) {
        self.pins.reached(index);
    }

    fn wants_each_entry(&self) -> bool {
        self.pins.is_awaited()
    }

    fn raft_configured(&self, state: &varve_proto::raftpb::ConfState) {
        self.pins.set_conf_state(state);
    }

    fn restoring(&self, in_progress: bool) {
        if in_progress {
            self.pins.suspend();
        }
        self.metrics.applying_snapshot(in_progress);
    }

    fn applied(&self, op: &'static str, success: bool, took: Duration) {
        self.metrics.observe_apply(op, success, took);
        if took > self.slow {
            self.metrics.slow_apply();
            tracing::warn!(took = ?took, expected = ?self.slow, op, "apply request took too long");
        }
    }

    fn membership_changed(&self, cluster: &Cluster) {
        self.pins.set_members(cluster);
        self.fence.review(cluster);
        self.links.sync(cluster);
    }

    fn departs_from_log(&self) -> bool {
        self.fence.was_overridden()
    }
}

/// Told of leader changes: the leader's id (0 = none) and the term.
pub(crate) type LeaderWatch = watch::Receiver<(u64, u64)>;

/// Why a member ends by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// It cannot go on.
    Failed(String),
    /// It cannot go on, and not with this database either.
    Damaged(String),
    /// It has lost entries that it acknowledged. The leader has committed up to this index.
    LogLost(String, u64),
    /// The member with this ID leads a second cluster that has the same cluster ID.
    OtherLeader(u64),
    /// The cluster goes on without it, for good: a clean end.
    Removed,
}

impl Ending {
    pub(crate) fn of(error: &(dyn std::error::Error + 'static)) -> Self {
        let why = error.to_string();
        if is_damage(error) {
            Self::Damaged(why)
        } else if let Some(index) = varve_raftnode::lost_index(error) {
            Self::LogLost(why, index)
        } else {
            Self::Failed(why)
        }
    }

    /// Ends the member, unless it has ended already.
    pub(crate) fn report(self, ending: &watch::Sender<Option<Self>>) {
        ending.send_if_modified(|ending| {
            let is_first = ending.is_none();
            ending.get_or_insert(self);
            is_first
        });
    }

    /// A removal is a clean end.
    pub(crate) fn into_result(self) -> Result<(), StartError> {
        match self {
            Self::Failed(why) => Err(StartError::Other(why)),
            Self::Damaged(why) => Err(StartError::Damaged(why)),
            Self::LogLost(why, _) => Err(StartError::LogLost(why)),
            Self::OtherLeader(id) => Err(StartError::unrecovered(
                None,
                format!(
                    "this member serves a second cluster: another leader of its cluster ({id:x}) has addressed it"
                ),
                advice::OTHER_LEADER,
            )),
            Self::Removed => Ok(()),
        }
    }
}

/// Told when a member ends by itself; `None` until then.
pub(crate) type EndingWatch = watch::Receiver<Option<Ending>>;

/// When a leader was last elected.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeaderElected(Arc<Mutex<Option<Instant>>>);

impl LeaderElected {
    /// The time of the last election, if there was one.
    pub(crate) fn at(&self) -> Option<Instant> {
        *self.0.lock()
    }
}

/// The member's observer.
pub(crate) struct MemberObserver {
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) waiters: Arc<Waiters>,
    pub(crate) leader: watch::Sender<(u64, u64)>,
    pub(crate) elected: LeaderElected,
    pub(crate) ending: watch::Sender<Option<Ending>>,
    pub(crate) last: Mutex<u64>,
    pub(crate) shedding: watch::Sender<bool>,
    pub(crate) automation: Automation,
    /// How long the member continues after its removal.
    pub(crate) removed_grace: Duration,
    pub(crate) snapshots_saved: AtomicUsize,
}

impl Observer for MemberObserver {
    fn proposal_dropped(&self, id: u64) {
        self.metrics.proposal_failed();
        self.waiters
            .complete(id, Err(RpcError::TooManyRequests.into()));
    }

    fn is_awaited(&self, id: u64) -> bool {
        self.waiters.is_awaited(id)
    }

    fn retries_proposals(&self) -> bool {
        self.automation.proposal_retry
    }

    fn disk_changed(&self, state: DiskState) {
        self.metrics.faults().set_disk_state(state);
        let is_stuck = state == DiskState::Stuck && self.automation.client_shedding;
        self.shedding
            .send_if_modified(|shedding| std::mem::replace(shedding, is_stuck) != is_stuck);
        match state {
            DiskState::Stuck if !is_stuck => tracing::error!("the disk cannot keep up"),
            DiskState::Stuck => {
                self.metrics.faults().count(Action::ClientShedding);
                tracing::error!(
                    "the disk cannot keep up; failing /readyz and closing gRPC connections"
                );
            }
            DiskState::Slow => tracing::warn!(
                "the disk is much slower than the peers'; serving unsynced entries from memory"
            ),
            _ => tracing::info!(
                on_terminal = tracing::field::Empty,
                "the disk has recovered"
            ),
        }
    }

    fn mitigated(&self, action: Mitigation) {
        self.metrics.faults().count(match action {
            Mitigation::LeadershipTransfer => Action::LeadershipTransfer,
            Mitigation::EarlyElection => Action::EarlyElection,
            Mitigation::ProposalRetry => Action::ProposalRetry,
            Mitigation::PriorityTransfer => Action::PriorityTransfer,
            _ => return,
        });
    }

    fn wal_written(&self, write: WalWrite) {
        self.metrics.observe_wal(write);
    }

    fn leader_changed(&self, leader: u64, term: u64) {
        let mut last = self.last.lock();
        if leader != 0 && *last != leader {
            *last = leader;
            self.metrics.leader_changed();
            *self.elected.0.lock() = Some(Instant::now());
        }
        self.leader.send_replace((leader, term));
    }

    fn snapshot_written(&self, write: SnapshotWrite) {
        self.metrics.observe_raft_snapshot(write);
    }

    fn snapshot_saved(&self, index: u64) {
        self.snapshots_saved.fetch_add(1, Ordering::Relaxed);
        tracing::info!(snapshot_index = index, "saved snapshot");
    }

    fn heartbeat_late(&self, late: Duration) {
        self.metrics.heartbeat_late();
        tracing::warn!(
            ?late,
            "leader failed to send out heartbeat on time; took too long, leader is overloaded likely \
             from slow disk"
        );
    }

    fn removed(&self) {
        tracing::warn!("the member has been permanently removed from the cluster");
        let (ending, grace) = (self.ending.clone(), self.removed_grace);
        if grace.is_zero() {
            return Ending::Removed.report(&ending);
        }
        std::thread::spawn(move || {
            std::thread::sleep(grace);
            Ending::Removed.report(&ending);
        });
    }

    fn failed(&self, error: &(dyn std::error::Error + Send + Sync + 'static)) {
        tracing::error!(error = %error, "stopping after a fatal error");
        self.waiters.fail_all(RpcError::Stopped);
        self.ending.send_replace(Some(Ending::of(error)));
    }
}

/// Whether the database is what failed, and for good.
fn is_damage(error: &(dyn std::error::Error + 'static)) -> bool {
    let store = error.downcast_ref::<varve_mvcc::Error>();
    let backend = error.downcast_ref::<varve_backend::Error>();
    store.is_some_and(varve_mvcc::Error::is_corruption)
        || backend.is_some_and(varve_backend::Error::is_corruption)
}
