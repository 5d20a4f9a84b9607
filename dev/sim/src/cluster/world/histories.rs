//! Keeps a ledger and the clients' operations for each history, and checks them in the end.
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::{Mutex, MutexGuard};
use varve_state::recover::{ClusterId, NewCluster};
use varve_state::{Identity, InitialCluster};

use super::{World, failure};
use crate::check::{Checked, Property, Violation};
use crate::cluster::clients::Asked;
use crate::cluster::ledger::{Ledger, SharedLedger};
use crate::cluster::plan::ActionSet;
use crate::history::{self, Operation, Outcome};

/// While faults go on, no member may be there to revoke a lease. After them, leases have to end; see `heal`.
const NO_BOUND: u64 = u64::MAX / 4;

/// The operator's clock at the start, 2027-01-01. A recovery needs one after 2026.
const OPERATOR_EPOCH: Duration = Duration::from_hours(499_656);

/// It begins with a new cluster, a restore, a promotion or a forced start.
pub(super) struct History {
    pub(super) ledger: SharedLedger,
    pub(super) operations: Vec<Operation>,
    /// How many of the operations are its parent's.
    inherited: usize,
    /// Its parent's highest revision, until the member that was forced to begin it has started.
    pub(super) abandoned_revision: Option<i64>,
}

impl History {
    pub(super) fn new(set: ActionSet) -> Self {
        let ledger = Arc::new(Mutex::new(Ledger::new(set == ActionSet::Archive)));
        Self {
            ledger,
            operations: Vec::new(),
            inherited: 0,
            abandoned_revision: None,
        }
    }
}

/// What a history has from its parent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Heritage {
    /// The revisions up to this one.
    Exactly(i64),
    /// The same, and possibly later ones.
    AtLeast(i64),
    /// The whole log.
    Log,
}

impl World<'_> {
    /// The ledger of a slot's history.
    pub(super) fn ledger(&self, id: u64) -> MutexGuard<'_, Ledger> {
        self.histories[self.slot(id).history].ledger.lock()
    }

    /// The defaults of a recovery or a restore of member `id`, with these members and this token.
    pub(super) fn new_cluster(
        &self,
        id: u64,
        (members, token): (&str, &str),
        cluster_id: ClusterId,
    ) -> Result<NewCluster, Violation> {
        let identity = InitialCluster::parse(members)
            .and_then(|cluster| Identity::new(&format!("m{id}"), &cluster, token))
            .map_err(|error| failure(id, error))?;
        let now = SystemTime::UNIX_EPOCH + OPERATOR_EPOCH + Duration::from_millis(self.now());
        Ok(NewCluster::new(identity, cluster_id, now))
    }

    pub(super) fn new_history(&mut self) -> usize {
        self.histories.push(History::new(self.plan.set));
        self.histories.len() - 1
    }

    pub(super) fn fork(&mut self, parent: usize, heritage: Heritage) -> usize {
        let History {
            ledger, operations, ..
        } = &self.histories[parent];
        let (ledger, revision) = match heritage {
            Heritage::Exactly(revision) | Heritage::AtLeast(revision) => {
                (ledger.lock().fork(revision), revision)
            }
            Heritage::Log => (ledger.lock().clone(), i64::MAX),
        };
        let inherit = |operation: &Operation| match operation.answer() {
            _ if operation.call.writes().is_empty() => None,
            Some(answer) if answer.revision > revision => (heritage != Heritage::Exactly(revision))
                .then(|| Operation {
                    outcome: Outcome::Unknown,
                    ..operation.clone()
                }),
            _ => Some(operation.clone()),
        };
        let in_flight = self
            .clients
            .pending
            .values()
            .filter_map(|pending| match &pending.asked {
                Asked::Operation(call) if pending.history == parent => Some(Operation {
                    client: 0,
                    call: call.clone(),
                    invoked: pending.invoked,
                    completed: self.now(),
                    outcome: Outcome::Unknown,
                }),
                _ => None,
            });
        let operations: Vec<_> = operations
            .iter()
            .filter_map(inherit)
            .chain(in_flight)
            .collect();
        let (ledger, inherited) = (Arc::new(Mutex::new(ledger)), operations.len());
        self.histories.push(History {
            ledger,
            operations,
            inherited,
            abandoned_revision: None,
        });
        self.histories.len() - 1
    }

    /// A member whose force has removed voters must start above all revisions of their history, and have compacted those.
    pub(super) fn check_forced_revision(&mut self, id: u64) -> Checked {
        let alone = self.member(id).filter(|it| it.member_ids() == [it.ids().1]);
        let Some(compacted) = alone.map(|member| member.store().compact_revision()) else {
            return Ok(());
        };
        let history = self.slot(id).history;
        match self.histories[history].abandoned_revision.take() {
            Some(used) if compacted <= used => {
                let what = format!("{id} was forced, and can repeat a revision up to {used}");
                Err(Violation::new(Property::Revisions, what))
            }
            _ => Ok(()),
        }
    }

    /// Names the cause if a start has left its history by removing the other members. Only a fork's first start may do that.
    pub(super) fn blame_repeated_force(&self, id: u64, mut violation: Violation) -> Violation {
        let is_alone = (self.member(id)).is_some_and(|it| it.member_ids() == [it.ids().1]);
        if is_alone && self.slot(id).flags.force_new_cluster && self.ledger(id).last() > 0 {
            violation.what = format!("{id} was forced again: {}", violation.what);
        }
        violation
    }

    pub(super) fn check_histories(&mut self) -> Checked {
        self.abandon_requests(|_| true);
        let mut watches: Vec<_> = self
            .watches
            .drain(..)
            .flat_map(|session| session.done)
            .collect();
        let mut leases: Vec<_> = self
            .clients
            .leases
            .drain(..)
            .map(|lease| lease.run)
            .collect();
        for number in 0..self.histories.len() {
            let History {
                ledger,
                operations,
                inherited,
                ..
            } = &mut self.histories[number];
            if number > 0
                && operations[*inherited..]
                    .iter()
                    .all(|operation| operation.answer().is_none())
            {
                continue;
            }
            let ledger = ledger.lock();
            let unread = ledger.history.last() + 1..=ledger.reached;
            for operation in operations.iter_mut() {
                if (operation.answer()).is_some_and(|answer| unread.contains(&answer.revision)) {
                    operation.outcome = Outcome::Unknown;
                }
            }
            // Only the first history is watched.
            let recorded = history::History {
                operations: std::mem::take(operations),
                watches: std::mem::take(&mut watches),
                leases: std::mem::take(&mut leases),
                lease_bound: NO_BOUND,
            };
            let now = self.queue.now();
            let summary = recorded.check(&ledger.history).inspect_err(|_| {
                for (revision, events) in ledger.history.revisions() {
                    let events: Vec<String> = events.iter().map(ToString::to_string).collect();
                    self.trace
                        .line(now, format_args!("{revision}: {}", events.join(", ")));
                }
            })?;
            self.trace
                .line(now, format_args!("-- history {number}: {summary}"));
            self.stats.operations += recorded.operations.len() as u64;
            self.stats.unknown += summary.unknown as u64;
            self.stats.events_seen += summary.events as u64;
        }
        Ok(())
    }
}
