//! The applier: state, and the walk over committed entries.
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use varve_backend::{Backend, ErrorKind};
use varve_mvcc::store::{Store, WriteTxn};
use varve_proto::raftpb::{ConfChangeSingle, Entry, EntryType, Snapshot};
use varve_raftnode::membership::MembershipChange;
use varve_raftnode::{
    CommitLimit, Fatal, PendingExport, PendingSnapshot, Reconfigure, SnapshotPostponed,
    StateExport, StateMachine,
};

use super::alarm::Alarms;
use super::batches::Batches;
use super::compat;
use super::conf_change::Verdicts;
use super::entry::{Request, as_usual};
use super::files::DatabaseFiles;
use super::observer::ApplyObserver;
use super::prefetch;
use super::reconcile::Membership;
use super::request::is_put;
use super::stored_cluster::{self, ClusterView};
use super::stored_versions::{self, Storage};
use super::v2_store::{V2View, WallClock};
use super::waiters::Waiters;
use crate::auth::AuthStore;
use crate::compat_version::CompatVersion;
use crate::fingerprint::{Fingerprint, Trail};
use crate::seeded::Seeded;

/// The stored state that an applier continues, and its connections to the rest of the member.
#[expect(missing_debug_implementations, reason = "contains closures")]
pub struct ApplierParts {
    pub store: Store,
    /// Where the applier publishes the member list.
    pub cluster: ClusterView,
    /// The v2 store, at first as it was at the raft snapshot that the log starts from.
    pub v2: V2View,
    /// How the storage version stood to the cluster version at start.
    pub storage: Storage,
    pub alarms: Alarms,
    pub auth: AuthStore,
    pub waiters: Arc<Waiters>,
    pub observer: Box<dyn ApplyObserver>,
    pub verdicts: Box<dyn Verdicts>,
    /// Raft index that the backend contained at start, or when it was replaced.
    pub durable_index: u64,
    pub database: Box<dyn DatabaseFiles>,
    pub seeded: Seeded,
}

/// The member's own settings. They affect responses and file formats, but never what an entry does.
#[expect(missing_debug_implementations, reason = "contains closures")]
pub struct LocalOptions {
    /// The time for the TTLs in v2 responses.
    pub clock: WallClock,
    /// The etcd release that must be able to read this member's files. The member stops at a newer cluster version.
    pub compat: CompatVersion,
    /// Whether a lease's remaining time survives a restart below version 3.6. etcd without this setting would never
    /// clear the stored value after a rollback.
    pub persist_lease_checkpoints: bool,
    /// A write beyond this size is applied, but its client gets an error.
    pub quota_bytes: Option<u64>,
}

/// The state machine of a member.
#[expect(missing_debug_implementations, reason = "contains closures")]
pub struct Applier {
    pub parts: ApplierParts,
    pub local: LocalOptions,
    /// The effects of the conf changes that remain to be replayed into the v2 store, by index.
    pub(super) replayed_changes: BTreeMap<u64, MembershipChange>,
    /// Whether the member list was loaded from the rows. If not, the replay completes its names and version.
    pub rows_are_authoritative: bool,
    /// Changes that make the learners of a received Raft configuration equal to the member list's.
    pub(super) learner_corrections: Vec<ConfChangeSingle>,
    /// The learners that this member has rejected. A verdict can be a guess, so the peers may list them.
    pub(super) rejected_learners: BTreeSet<u64>,
    /// The last applied entry.
    pub applied: u64,
    /// Whether etcd or an older release could reject or misread the log since the last Raft snapshot.
    pub(super) snapshot_wanted: bool,
    /// etcd at the cluster's version cannot apply the log up to here, because it has a newer version or v2 requests.
    pub(super) incompatible_until: u64,
    /// The index of the last v2 request from a client.
    pub(super) last_v2_request: u64,
    /// Every snapshot waits until this entry has been applied.
    snapshot_from: u64,
    /// Index and term that a seeded bug has still to write.
    pub(super) index_apart: Cell<Option<(u64, u64)>>,
    pub(super) batches: Batches,
    pub(super) reinterpreted: Reinterpreted,
    pub(super) trail: Trail,
}

/// What the replay has found about entries that Varve 0.2 decided differently.
#[derive(Debug, Default)]
pub(super) struct Reinterpreted {
    /// The log up to this index must not be sent to other members.
    pub(super) withheld_index: u64,
    /// Whether a transaction had only nested puts. 0.2 rejected it during a NOSPACE alarm, even at version 3.4.
    pub(super) has_nested_puts: bool,
}

impl Applier {
    /// Raft must start with the configuration of `membership`.
    pub fn new(parts: ApplierParts, membership: Membership, local: LocalOptions) -> Self {
        // The caller has committed its own writes. A failed read only leaves the database without a fingerprint for a while.
        let snapshot = parts.store.backend().engine().snapshot();
        let stored = snapshot.ok().and_then(|found| Fingerprint::of(&*found));
        let is_empty = (parts.durable_index, parts.store.revision()) == (0, 1);
        let mut applier = Self {
            trail: Trail::new(stored, membership.cluster.cluster_id, is_empty),
            applied: parts.durable_index,
            rejected_learners: parts.verdicts.rejected(),
            parts,
            local,
            replayed_changes: BTreeMap::new(),
            rows_are_authoritative: false,
            learner_corrections: Vec::new(),
            snapshot_wanted: false,
            incompatible_until: 0,
            last_v2_request: 0,
            snapshot_from: 0,
            index_apart: Cell::default(),
            batches: Batches::default(),
            reinterpreted: Reinterpreted::default(),
        };
        applier.adopt(membership);
        applier.inspect_permissions();
        applier
    }

    /// Takes the membership of a database that was just opened or received.
    pub(super) fn adopt(&mut self, membership: Membership) {
        self.snapshot_wanted = self.parts.storage == Storage::Ahead || membership.snapshot_is_mixed;
        if !membership.corrections.is_empty() {
            let mut txn = self.parts.store.write();
            stored_cluster::write(&mut txn, membership.corrections);
            txn.end();
            self.snapshot_wanted = true;
        }
        if let Some(index) = membership.disputed {
            self.withhold_log(index);
        }
        self.replayed_changes = membership.replayed;
        self.rows_are_authoritative = membership.rows_are_authoritative;
        self.parts.observer.membership_changed(&membership.cluster);
        *self.parts.cluster.write() = membership.cluster;
        self.set_checkpoint_persistence();
    }

    /// Takes a Raft snapshot as soon as the replay is complete.
    pub fn request_snapshot(&mut self) {
        self.snapshot_wanted = true;
    }

    /// Takes no snapshot before the entry at `index` has been applied.
    pub fn defer_snapshot(&mut self, index: u64) {
        self.snapshot_from = index;
    }

    /// Whether this entry still has to take effect in the backend.
    pub fn is_new(&self, index: u64) -> bool {
        index > self.parts.durable_index
    }

    fn entry(&mut self, entry: &Entry, raft: &mut dyn Reconfigure) -> Result<(), Fatal> {
        match EntryType::try_from(entry.r#type) {
            Ok(EntryType::EntryNormal) => match entry.data.as_ref() {
                Some(data) if !data.is_empty() => self.normal(entry, data.clone()),
                _ => {
                    self.advance(entry);
                    self.parts.waiters.met_void();
                    Ok(())
                }
            },
            Ok(EntryType::EntryConfChange) => self.conf_change(entry, raft),
            other => Err(format!("entry {} has unsupported type {other:?}", entry.index).into()),
        }
    }

    /// Whether checkpoints of leases are kept on disk: by flag, or since the cluster's version says so.
    pub(crate) fn set_checkpoint_persistence(&self) {
        let by_version = compat::keeps_lease_checkpoints(self.parts.cluster.read().version());
        self.parts
            .store
            .lessor()
            .set_checkpoint_persist(self.local.persist_lease_checkpoints || by_version);
    }

    /// Records the index, the term and the fingerprint of the entry that is being applied.
    pub(super) fn set_applied(&self, txn: &mut WriteTxn<'_>, entry: &Entry) {
        txn.set_applied(entry.index, entry.term);
        self.trail.stamp(txn);
    }

    /// Ends the write of an entry's effect, with its index in the same batch.
    pub(super) fn end_entry(&self, write: &mut WriteTxn<'_>, entry: &Entry) {
        if self.parts.seeded.puts_index_apart() {
            self.index_apart.set(Some((entry.index, entry.term)));
        } else {
            #[cfg(feature = "failpoints")]
            fail::fail_point!("commitBeforePreCommitHook");
            write.end_entry(entry.index, entry.term);
            self.trail.stamp(write);
            #[cfg(feature = "failpoints")]
            fail::fail_point!("commitAfterPreCommitHook");
        }
    }

    /// The second half of a seeded bug.
    pub(super) fn catch_up_index(&self) {
        if let Some((index, term)) = self.index_apart.take() {
            let mut txn = self.parts.store.write();
            txn.set_applied(index, term);
            txn.end();
        }
    }

    /// Records that an entry without effect was applied.
    pub fn advance(&self, entry: &Entry) {
        if self.is_new(entry.index) {
            let mut txn = self.parts.store.write();
            self.set_applied(&mut txn, entry);
            txn.end();
        }
    }
}

impl StateMachine for Applier {
    fn apply(&mut self, entries: &[Entry], raft: &mut dyn Reconfigure) -> Result<(), Fatal> {
        if let Some(error) = self.parts.store.backend().failure() {
            return Err(error.into());
        }
        if let Some(first) = entries
            .first()
            .filter(|_| !self.learner_corrections.is_empty())
        {
            self.correct_learners(first.index, raft)?;
        }
        self.batches.begin();
        let mut rest = entries;
        while let [entry, ..] = rest {
            let count = self.apply_writes(rest)?;
            rest = &rest[count.max(1)..];
            if count > 0 {
                continue;
            }
            self.catch_up_index();
            self.trail.reach(entry);
            self.entry(entry, raft)?;
            self.applied = self.applied.max(entry.index);
            self.parts.observer.reached(entry.index);
        }
        if self.parts.storage == Storage::Behind
            && entries.last().is_some_and(|e| self.is_new(e.index))
        {
            self.raise_storage_version()?;
        }
        Ok(())
    }

    fn is_quick(&self, entries: &[Entry]) -> bool {
        // Reading a previous value can wait for the disk.
        let is_blind_put = |entry: &Entry| {
            let asked = entry
                .data
                .as_ref()
                .filter(|data| is_put(data))
                .and_then(as_usual);
            matches!(asked.map(|asked| asked.request), Some(Request::Put(put)) if prefetch::of_put(&put).is_none())
        };
        self.learner_corrections.is_empty()
            && entries.iter().all(is_blind_put)
            && self.parts.store.backend().has_room()
    }

    fn durable_index(&self) -> u64 {
        self.parts.durable_index
    }

    fn commit_limit(&self) -> Option<Box<dyn CommitLimit>> {
        Some(Box::new(BackendLimit(self.parts.store.backend().clone())))
    }

    fn wants_snapshot(&self) -> bool {
        self.snapshot_wanted
    }

    fn size_bytes(&self) -> u64 {
        self.parts.store.backend().sizes().total_bytes
    }

    fn first_snapshot_index(&self) -> u64 {
        // It would be postponed, so this saves encoding the v2 store.
        if self.parts.store.backend().deferred_by().is_some() {
            return u64::MAX;
        }
        self.snapshot_from.max(self.parts.durable_index)
    }

    fn withheld_index(&self) -> u64 {
        // Without the first entry, a new member gets this state instead of replaying the log.
        let first = u64::from(self.parts.observer.departs_from_log());
        self.incompatible_until
            .max(self.reinterpreted.withheld_index)
            .max(first)
    }

    fn snapshot(&mut self) -> Result<PendingSnapshot, Fatal> {
        let data = self.v2_json()?;
        self.snapshot_wanted = false;
        let backend = self.parts.store.backend().clone();
        let (store, cluster) = (self.parts.store.clone(), Arc::clone(&self.parts.cluster));
        let compat = self.local.compat;
        Ok(PendingSnapshot {
            data,
            make_durable: if self.parts.seeded.releases_early() {
                Box::new(|| Ok(()))
            } else {
                Box::new(move || match backend.commit_or_defer() {
                    // A newer database, which is already durable, has arrived from the leader.
                    Err(error) if matches!(error.kind(), ErrorKind::Superseded) => Ok(()),
                    Err(error) => Err(error.into()),
                    // The WAL has the only durable copy of deferred writes.
                    Ok(false) => Err(SnapshotPostponed.into()),
                    Ok(true) => Ok(()),
                })
            },
            when_saved: Box::new(move || stored_versions::lower(&store, &cluster, compat)),
        })
    }

    fn export(&mut self) -> Result<StateExport, Fatal> {
        Ok(self.export_state()?.finish())
    }

    fn begin_export(&mut self) -> Result<PendingExport, Fatal> {
        self.export_state()
    }

    fn restore(&mut self, snapshot: &Snapshot, database: &Path) -> Result<(), Fatal> {
        self.parts.observer.restoring(true);
        self.trail.restart();
        let outcome = self.restore_state(snapshot, database);
        self.parts.observer.restoring(false);
        outcome
    }
}

/// The backend's tags are Raft indexes.
struct BackendLimit(Backend);

impl CommitLimit for BackendLimit {
    fn advance(&self, index: u64) {
        self.0.set_commit_limit(index);
    }

    fn finalize(&self) {
        self.0.finalize_commit_limit();
    }
}
