//! The applier: state, and the walk over committed entries.
use std::cell::Cell;
use std::path::Path;
use std::sync::Arc;

use varve_backend::{Backend, ErrorKind};
use varve_mvcc::{Store, WriteTxn};
use varve_proto::raftpb::{Entry, EntryType, Snapshot};
use varve_raftnode::membership::Cluster;
use varve_raftnode::{CommitLimit, Fatal, PendingSnapshot, Reconfigure, StateExport, StateMachine};

use super::alarm::Alarms;
use super::batches::Batches;
use super::compat;
use super::observer::ApplyObserver;
use super::request::is_put;
use super::stored_cluster::ClusterView;
use super::stored_versions::{self, Storage};
use super::v2_store::{V2View, WallClock};
use super::waiters::Waiters;
use crate::auth::AuthStore;
use crate::compat_version::CompatVersion;
use crate::database::Database;
use crate::seeded::Seeded;

/// What the applier is made of.
#[expect(missing_debug_implementations, reason = "contains closures")]
pub struct ApplierParts {
    pub store: Store,
    pub cluster: ClusterView,
    /// The v2 store, at first as it was at the raft snapshot that the log starts from.
    pub v2: V2View,
    /// What time the v2 store's events tell.
    pub clock: WallClock,
    /// Whether the v2 store, not the backend, is the authority on membership: directories that an
    /// etcd up to 3.5 wrote.
    pub v2_is_authority: bool,
    /// How the storage version stood to the cluster version at start.
    pub storage: Storage,
    pub alarms: Alarms,
    pub auth: AuthStore,
    pub waiters: Arc<Waiters>,
    pub observer: Box<dyn ApplyObserver>,
    pub compat: CompatVersion,
    /// Whether lease checkpoints are persisted regardless of the cluster version.
    pub persist_lease_checkpoints: bool,
    /// Backend quota in bytes; `None` when unlimited.
    pub quota_bytes: Option<u64>,
    /// Raft index that the backend contained at start, or when it was replaced.
    pub durable_index: u64,
    pub database: Database,
    pub seeded: Seeded,
}

/// The state machine of a member.
#[expect(missing_debug_implementations, reason = "contains closures")]
pub struct Applier {
    pub parts: ApplierParts,
    /// Membership by the log alone, from the snapshot on: decides conf changes that are replayed.
    pub(crate) log_cluster: Cluster,
    /// The last applied entry.
    pub applied: u64,
    /// Whether the log since the last raft snapshot holds what the release that the cluster was downgraded
    /// to refuses.
    pub(super) snapshot_wanted: bool,
    /// Index and term that a seeded bug has still to write.
    pub(super) index_apart: Cell<Option<(u64, u64)>>,
    pub(super) batches: Batches,
}

impl Applier {
    pub fn new(parts: ApplierParts) -> Result<Self, serde_json::Error> {
        let (cluster_id, local_id, max_learners) = {
            let cluster = parts.cluster.read();
            (cluster.cluster_id, cluster.local_id, cluster.max_learners)
        };
        let mut log_cluster = Cluster::from_v2(&parts.v2.read(), cluster_id, local_id)?;
        log_cluster.max_learners = max_learners;
        if parts.v2_is_authority {
            *parts.cluster.write() = log_cluster.clone();
        }
        parts.observer.membership_changed(&parts.cluster.read());
        let applied = parts.durable_index;
        let snapshot_wanted = parts.storage == Storage::Ahead;
        let applier = Self {
            parts,
            log_cluster,
            applied,
            snapshot_wanted,
            index_apart: Cell::default(),
            batches: Batches::default(),
        };
        applier.set_checkpoint_persistence();
        Ok(applier)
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
            .set_checkpoint_persist(self.parts.persist_lease_checkpoints || by_version);
    }

    /// Ends the write of an entry's effect, with its index in the same batch.
    pub(super) fn end_write(&self, mut write: WriteTxn<'_>, entry: &Entry) {
        if self.parts.seeded.puts_index_apart() {
            self.index_apart.set(Some((entry.index, entry.term)));
        } else {
            #[cfg(feature = "failpoints")]
            fail::fail_point!("commitBeforePreCommitHook");
            write.set_applied(entry.index, entry.term);
            #[cfg(feature = "failpoints")]
            fail::fail_point!("commitAfterPreCommitHook");
        }
        write.end();
    }

    /// The second half of a seeded bug.
    fn catch_up_index(&self) {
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
            txn.set_applied(entry.index, entry.term);
            txn.end();
        }
    }
}

impl StateMachine for Applier {
    fn apply(&mut self, entries: &[Entry], raft: &mut dyn Reconfigure) -> Result<(), Fatal> {
        if let Some(error) = self.parts.store.backend().failure() {
            return Err(error.into());
        }
        self.batches.begin();
        for entry in entries {
            self.catch_up_index();
            self.entry(entry, raft)?;
            self.applied = self.applied.max(entry.index);
            self.parts.observer.reached(entry.index);
        }
        if self.parts.storage == Storage::Behind
            && entries.last().is_some_and(|e| self.is_new(e.index))
        {
            self.raise_storage_version();
        }
        Ok(())
    }

    fn is_quick(&self, entries: &[Entry]) -> bool {
        let is_put = |entry: &Entry| is_put(entry.data.as_deref().unwrap_or_default());
        entries.iter().all(is_put) && self.parts.store.backend().has_room()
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

    fn snapshot(&mut self) -> Result<PendingSnapshot, Fatal> {
        let data = self.v2_json()?;
        self.snapshot_wanted = false;
        let backend = self.parts.store.backend().clone();
        let (store, cluster) = (self.parts.store.clone(), Arc::clone(&self.parts.cluster));
        let compat = self.parts.compat;
        Ok(PendingSnapshot {
            data,
            make_durable: if self.parts.seeded.releases_early() {
                Box::new(|| Ok(()))
            } else {
                Box::new(move || match backend.force_commit() {
                    // A newer database, which is already durable, has arrived from the leader.
                    Err(error) if matches!(error.kind(), ErrorKind::Superseded) => Ok(()),
                    result => Ok(result?),
                })
            },
            when_saved: Box::new(move || stored_versions::lower(&store, &cluster, compat)),
        })
    }

    fn export(&mut self) -> Result<StateExport, Fatal> {
        self.export_state()
    }

    fn restore(&mut self, snapshot: &Snapshot, database: &Path) -> Result<(), Fatal> {
        self.parts.observer.restoring(true);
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
