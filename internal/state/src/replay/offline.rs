//! The server's state machine without Raft or a network. Every offline replay runs on it.
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::RwLock;
use varve_archive::Position;
use varve_backend::{Backend, BackendOptions};
use varve_machine::apply::conf_change::Verdicts;
use varve_machine::apply::reconcile::Membership;
use varve_machine::apply::stored_cluster::{self, Rows};
use varve_machine::apply::stored_versions::Storage;
use varve_machine::apply::{Alarms, Applier, ApplierParts, LocalOptions};
use varve_machine::auth::AuthStore;
use varve_machine::{CompatVersion, EngineKind, Seeded, StartError};
use varve_mvcc::store::{Publish, Store, StoreOptions};
use varve_proto::raftpb::{ConfChangeV2, ConfState, Entry};
use varve_raftnode::membership::Cluster;
use varve_raftnode::{Fatal, Reconfigure, StateMachine as _};
use varve_v2store::Store as V2Store;
use varve_vfs::RealFs;

use crate::database::{Database, EngineOptions, init_auth_revision};

/// The server's defaults. A replay issues no usable tokens, and any cost gives a valid password hash.
const TOKEN_TTL: Duration = Duration::from_mins(5);
const BCRYPT_COST: u32 = 10;

/// The result of a replay.
#[derive(Clone, Debug, Default)]
pub struct Recovered {
    /// The last entry applied, and the revision before any bump.
    pub position: Position,
    /// The Unix time of that state in milliseconds, if it is from an archive.
    pub time_ms: u64,
    /// The number of entries applied after the base snapshot.
    pub entries: u64,
    /// The HashKV of the result. Only a trial restore computes it.
    pub hash: Option<u32>,
    /// The revisions at which the replay matched a hash of the live member.
    pub matched_revisions: Vec<i64>,
    /// What proves that a WAL continues its snapshot.
    pub evidence: Vec<String>,
    /// The unreadable objects of an archive for which the replay used others.
    pub skipped: Vec<String>,
    /// Limits of the result that the operator must know.
    pub warnings: Vec<String>,
    /// The members of the cluster that the data is from.
    pub members: Option<Cluster>,
    pub(crate) v2: V2Store,
}

/// An offline replay has no Raft configuration.
struct NoRaft;

impl Reconfigure for NoRaft {
    fn apply_conf_change(&mut self, _: u64, _: ConfChangeV2) -> Result<ConfState, Fatal> {
        Ok(ConfState::default())
    }
}

pub(crate) fn apply_entry(applier: &mut Applier, entry: &Entry) -> Result<(), Fatal> {
    applier.apply(std::slice::from_ref(entry), &mut NoRaft)
}

/// A replay calls this after each entry. It is much faster than the member was, so compactions in the background would fall
/// behind, and the database would outgrow its source.
pub(crate) fn finish_compaction(store: &Store) -> varve_mvcc::Result<()> {
    while store.step_compaction()? {}
    Ok(())
}

pub(crate) fn apply_entries(applier: &mut Applier, entries: &[Entry]) -> Result<(), StartError> {
    entries.iter().try_for_each(|entry| {
        apply_entry(applier, entry).map_err(|error| {
            StartError::Other(format!("failed to apply entry {}: {error}", entry.index))
        })
    })
}

/// The options of a backend that keeps all changes in memory, so that its engine may be read-only.
pub(crate) fn without_commits() -> BackendOptions {
    BackendOptions {
        batch_limit: usize::MAX,
        batch_bytes: usize::MAX,
        ..BackendOptions::manual()
    }
}

/// With `manual`, the store has no thread, and the caller runs its compactions, which record no hashes.
pub(crate) fn open_store(backend: Backend, manual: bool) -> Result<Store, StartError> {
    let options = StoreOptions {
        publish: Publish::WhenRead,
        manual,
        compaction_hash: !manual,
        ..StoreOptions::default()
    };
    let store = Store::open(backend, options)?;
    init_auth_revision(&store)?;
    Ok(store)
}

/// The state machine on a database that contains the entries up to `durable_index`, and has no Raft snapshot. Without
/// `v2`, the v2 store has only the database's members. It accepts every learner.
pub(crate) fn applier_without_log(
    backend: Backend,
    v2: Option<V2Store>,
    durable_index: u64,
) -> Result<Applier, StartError> {
    let store = open_store(backend, true)?;
    // Only used for the quota and for snapshots from a leader.
    let database = Database {
        fs: RealFs::shared(),
        dir: std::path::PathBuf::new(),
        kind: EngineKind::Btree,
        options: EngineOptions::default(),
    };
    let verdicts = Box::new(|_, _, _: &Cluster| true);
    let v2 = match v2 {
        Some(v2) => v2,
        None => {
            let mut v2 = V2Store::new();
            let members = stored_cluster::read(&store, 0, 0)?;
            members.complete_v2(&mut v2).map_err(invalid_base)?;
            v2
        }
    };
    let membership =
        Membership::without_log(Rows::of_store(&store, 0, 0)?, &v2).map_err(invalid_base)?;
    offline_applier(store, database, v2, durable_index, membership, verdicts)
}

pub(crate) fn invalid_base(cause: impl std::fmt::Display) -> StartError {
    StartError::Other(format!("invalid base snapshot: {cause}"))
}

/// The state machine on a store that contains the entries up to `durable_index`.
pub(crate) fn offline_applier(
    store: Store,
    database: Database,
    v2: V2Store,
    durable_index: u64,
    membership: Membership,
    verdicts: Box<dyn Verdicts>,
) -> Result<Applier, StartError> {
    let view = store.backend().view();
    let parts = ApplierParts {
        alarms: Alarms::load(&view)?,
        auth: load_auth(&store)?,
        store,
        cluster: Arc::new(RwLock::new(membership.cluster.clone())),
        v2: Arc::new(RwLock::new(v2)),
        storage: Storage::Settled,
        waiters: Arc::default(),
        observer: Box::new(()),
        verdicts,
        durable_index,
        database: Box::new(database),
        seeded: Seeded::default(),
    };
    let local = LocalOptions {
        clock: Arc::new(|| SystemTime::now().into()),
        compat: CompatVersion::ALL.into_iter().max().unwrap_or_default(),
        persist_lease_checkpoints: false,
        quota_bytes: None,
    };
    Ok(Applier::new(parts, membership, local))
}

pub(super) fn load_auth(store: &Store) -> Result<AuthStore, StartError> {
    AuthStore::load(&store.backend().view(), TOKEN_TTL, BCRYPT_COST)
}
