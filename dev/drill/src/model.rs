//! The histories that exist in a run, and the writes that each must and may contain.
//!
//! A history begins with a new cluster, a restore or `--force-new-cluster`. A write belongs to the history of the
//! directory that the receiving process was started on.
//!
//! A promotion also begins a history. One that continues from a directory must have everything that its member served
//! before a clean stop. After a kill or a live copy, it must have only what the member served some time before.

mod checks;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

pub(crate) use checks::leased_writes;

use crate::finding::{Case, Finding, Symptom};
use crate::plan::Name;
use crate::record::{Write, Writes};

/// For how long a soak remembers a lease after its TTL.
const LEASE_MEMORY: Duration = Duration::from_mins(10);

/// An index into the run's peer addresses.
pub(crate) type Address = usize;
pub(crate) type HistoryId = usize;

/// What the model knows about the process that a response came from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Source {
    pub(crate) name: Name,
    pub(crate) history: HistoryId,
    /// The operator restored this directory from a snapshot.
    pub(crate) restored: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct KeyValue {
    pub(crate) key: String,
    pub(crate) value: String,
    pub(crate) revision: u64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Role {
    Voter,
    Learner,
}

/// A write that was acknowledged, or returned by a linearizable read.
#[derive(Clone, Copy, Debug)]
struct Committed {
    revision: u64,
    known_since: Instant,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    pub(crate) token: String,
    pub(crate) members: BTreeMap<Address, Role>,
    /// A membership change has had an unknown outcome.
    pub(crate) membership_unknown: bool,
    /// The addresses to which this history's members may connect.
    pub(crate) contacts: BTreeSet<Address>,
    pub(crate) cases: BTreeSet<Case>,
    /// Members whose files were damaged or replaced.
    pub(crate) harmed: BTreeSet<Name>,
    /// A leader may have had to send its database to a follower.
    pub(crate) may_send_snapshots: bool,
    /// A forced start has removed voters, and so bumped the revision without a log entry.
    pub(crate) is_bumped: bool,
    pub(crate) forgeries: BTreeSet<(Write, String)>,
    /// Set by a contradiction, after which the history's contents are unknown.
    pub(crate) diverged: bool,
    committed: BTreeMap<Write, Committed>,
    /// Includes writes with an unknown outcome.
    possible: Writes,
    restored: Writes,
    leases: BTreeMap<Write, Lease>,
    /// The keys of earlier writes are being deleted.
    floor: Write,
}

impl History {
    pub(crate) fn voters(&self) -> impl Iterator<Item = Address> {
        let voters = self
            .members
            .iter()
            .filter(|(_, role)| **role == Role::Voter);
        voters.map(|(address, _)| *address)
    }

    pub(crate) fn quorum(&self) -> usize {
        self.voters().count() / 2 + 1
    }

    /// Whether it has never had a write, so that starting it empty loses nothing.
    pub(crate) fn is_unused(&self) -> bool {
        self.committed.is_empty() && self.restored.is_empty()
    }

    /// Whether it has committed a write that it was not restored with.
    pub(crate) fn has_own_writes(&self) -> bool {
        let mut writes = self.committed.keys();
        writes.any(|write| !self.restored.contains(write))
    }

    pub(crate) fn add_member(&mut self, address: Address, role: Role) {
        self.members.insert(address, role);
        self.contacts.insert(address);
    }
}

/// Bounds on the writes in a snapshot or a stopped member's directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Extent {
    pub(crate) history: HistoryId,
    pub(crate) at_least: Writes,
    /// No write from this number on is included.
    pub(crate) horizon: Write,
}

#[derive(Clone, Copy, Debug)]
struct Lease {
    stored: Instant,
    /// Every write from this number on follows the lease's key in the log.
    horizon: Write,
    /// The end of the TTL without renewals.
    granted_until: Instant,
    valid_until: Instant,
    /// When a revocation was acknowledged.
    revoked: Option<Instant>,
}

/// The position of a watch on all keys.
#[derive(Debug, Default)]
pub(crate) struct Cursor {
    /// The revision of the last event, or the one before the start of the watch.
    pub(crate) revision: u64,
    /// The keys of the events at that revision.
    keys: BTreeSet<String>,
}

impl Cursor {
    pub(crate) fn after(revision: u64) -> Self {
        let keys = BTreeSet::new();
        Self { revision, keys }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Model {
    pub(crate) histories: Vec<History>,
    pub(crate) findings: Vec<Finding>,
    pub(crate) step: usize,
    /// The keys of leases that outlast the run, including those with an unknown outcome.
    pub(crate) long_leases: Writes,
    next_write: Write,
}

impl Model {
    /// Begins an empty history.
    pub(crate) fn found(&mut self, token: &str, voters: &[Address]) -> HistoryId {
        let mut history = History {
            token: token.to_owned(),
            ..History::default()
        };
        for address in voters {
            history.add_member(*address, Role::Voter);
        }
        self.histories.push(history);
        self.histories.len() - 1
    }

    /// Begins a history with the contents of a snapshot.
    pub(crate) fn restore(&mut self, from: &Extent, token: &str, voters: &[Address]) -> HistoryId {
        let id = self.fork(from, token, voters);
        self.histories[id].restored.clone_from(&from.at_least);
        id
    }

    /// Begins the history of a member that is forced to `address`, and that its directory lists at `listed`.
    pub(crate) fn force(&mut self, from: &Extent, listed: Address, address: Address) -> HistoryId {
        let parent = self.histories[from.history].clone();
        let id = self.fork(from, &parent.token, &[address]);
        let is_bumped = parent.is_bumped || parent.voters().count() > 1;
        let history = &mut self.histories[id];
        history
            .contacts
            .extend(parent.contacts.iter().filter(|contact| **contact != listed));
        history.cases.extend(parent.cases);
        history.restored = &parent.restored & &from.at_least;
        history.is_bumped = is_bumped;
        history.may_send_snapshots |= parent.may_send_snapshots || is_bumped;
        id
    }

    fn fork(&mut self, from: &Extent, token: &str, voters: &[Address]) -> HistoryId {
        let parent = self.histories[from.history].clone();
        let id = self.found(token, voters);
        let history = &mut self.histories[id];
        history.possible = parent.possible.range(..from.horizon).copied().collect();
        history.committed = parent.committed;
        history
            .committed
            .retain(|write, _| from.at_least.contains(write));
        history.leases = parent.leases;
        history.leases.retain(|_, lease| {
            // The copy may be older than a renewal or a revocation.
            lease.valid_until = lease.valid_until.min(lease.granted_until);
            lease.revoked = None;
            from.at_least
                .last()
                .is_some_and(|last| *last >= lease.horizon)
        });
        history.diverged = parent.diverged;
        history.may_send_snapshots = !parent.forgeries.is_empty();
        history.forgeries = parent.forgeries;
        history.cases = &parent.cases & &[Case::Forgery, Case::EtcdTrustsDatabase].into();
        id
    }

    pub(crate) fn horizon(&self) -> Write {
        self.next_write
    }

    /// Must be called before the write is sent.
    pub(crate) fn begin_write(&mut self, history: HistoryId) -> Write {
        let write = self.next_write;
        self.next_write += 1;
        self.histories[history].possible.insert(write);
        write
    }

    /// Forgets all but the last `count` writes, which bounds the model. Returns the first write that remains. The
    /// caller must delete the keys before it, which become errors at the next call.
    pub(crate) fn discard_all_but(&mut self, id: HistoryId, count: Write) -> Write {
        let history = &mut self.histories[id];
        history.possible = history.possible.split_off(&history.floor);
        history.floor = self.next_write.saturating_sub(count);
        history.committed = history.committed.split_off(&history.floor);
        history
            .leases
            .retain(|_, lease| lease.valid_until.elapsed() < LEASE_MEMORY);
        history.floor
    }

    /// Records that the lease of a write was granted or renewed. Its key must be stored already.
    pub(crate) fn hold_lease(&mut self, history: HistoryId, write: Write, valid_until: Instant) {
        let lease = self.histories[history]
            .leases
            .entry(write)
            .or_insert(Lease {
                stored: Instant::now(),
                horizon: self.next_write,
                granted_until: valid_until,
                valid_until,
                revoked: None,
            });
        lease.valid_until = valid_until;
    }

    pub(crate) fn has_long_lease(&self, history: HistoryId) -> bool {
        let leases = &self.histories[history].leases;
        self.long_leases
            .iter()
            .any(|write| leases.contains_key(write))
    }

    /// Records an acknowledged revocation. [`Self::hold_lease`] must have ended the TTL before it was sent.
    pub(crate) fn revoke_lease(&mut self, history: HistoryId, write: Write) {
        if let Some(lease) = self.histories[history].leases.get_mut(&write) {
            lease.revoked = Some(Instant::now());
        }
    }

    /// Records the first occurrence of each symptom in each history.
    pub(crate) fn report(&mut self, check: u8, symptom: Symptom, id: HistoryId, text: String) {
        let history = &mut self.histories[id];
        let is_repeat = |found: &Finding| (found.symptom, found.history) == (symptom, id);
        if history.diverged && !matches!(symptom, Symptom::RestoreLost | Symptom::SecondCluster)
            || self.findings.iter().any(is_repeat)
        {
            return;
        }
        history.diverged |= matches!(
            symptom,
            Symptom::Contradiction | Symptom::RestoreLost | Symptom::WrongMembership
        );
        if matches!(symptom, Symptom::Contradiction | Symptom::RestoreLost) {
            let step = self.step;
            self.findings.retain(|found| {
                (found.symptom, found.history, found.step) != (Symptom::WrongRevision, id, step)
            });
        }
        self.findings.push(Finding {
            check,
            symptom,
            step: self.step,
            history: id,
            case: history
                .cases
                .iter()
                .copied()
                .find(|case| case.explains(symptom)),
            text,
        });
    }

    /// Whether there is a finding that no listed case explains.
    pub(crate) fn has_failed(&self) -> bool {
        self.findings.iter().any(|finding| finding.case.is_none())
    }
}
