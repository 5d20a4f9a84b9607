//! What a member replicates: its store, and the state machine over it.
//!
//! Made from an opened data directory before any thread runs; by `start`, and by `stepped` for a member
//! that has no threads.
use std::sync::Arc;

use parking_lot::RwLock;
use varve_backend::{Backend, BackendOptions};
use varve_mvcc::{Store, StoreOptions, schema};
use varve_raftnode::membership::{Cluster, Member};
use varve_raftnode::{Bootstrapped, Fatal};
use varve_state::Seeded;
use varve_state::StartError;
use varve_state::apply::compat::check_cluster_version;
use varve_state::apply::downgrade::Downgrade;
use varve_state::apply::stored_cluster;
use varve_state::apply::stored_versions::Storage;
use varve_state::apply::v2_store::{V2View, WallClock, has_user_data};
use varve_state::apply::waiters::Waiters;
use varve_state::apply::{Alarms, Applier, ApplierParts, ClusterView};
use varve_state::auth::AuthStore;
use varve_state::data_dir::DataDir;
use varve_state::database::Database;
use varve_v2store::Store as V2Store;

use crate::config::{CompatVersion, Config, EngineKind};
use crate::member::digest::Pins;
use crate::member::events::AppliedObserver;
use crate::observe::metrics::Metrics;
use crate::peers::links::MemberLinks;
use crate::start::advice;
use crate::start::bootstrap::{
    Opened, applied_term, consistent_index, continue_behind, force_new_cluster, recover_membership,
    v2_store,
};

/// A store and the log that goes with it.
pub(crate) struct Stored {
    pub(crate) store: Store,
    pub(crate) boot: Bootstrapped,
    /// Raft index that the database contains.
    pub(crate) durable_index: u64,
    /// See [`Opened::remotes`].
    pub(crate) remotes: Vec<Member>,
}

/// A state machine, and what it shares with the rest of the member.
pub(crate) struct Replica {
    pub(crate) applier: Applier,
    pub(crate) boot: Bootstrapped,
    pub(crate) cluster: ClusterView,
    pub(crate) alarms: Alarms,
    pub(crate) auth: AuthStore,
    pub(crate) waiters: Arc<Waiters>,
    pub(crate) v2: V2View,
    pub(crate) pins: Arc<Pins>,
}

impl Stored {
    /// Opens the store of a directory whose log was opened.
    pub(crate) fn open(
        opened: Opened,
        (config, dir, database): (&Config, &DataDir, &Database),
        backend: BackendOptions,
        options: StoreOptions,
    ) -> Result<Self, StartError> {
        let Opened {
            engine,
            mut boot,
            remotes,
        } = opened;
        let mut durable_index = consistent_index(&*engine)?;
        let is_ahead_of_wal = boot.lacks_entry(durable_index, applied_term(&*engine)?);
        let store = Store::open(Backend::open(engine, backend)?, options)?;
        varve_state::database::init_auth_revision(&store)?;
        if database.kind == EngineKind::Btree && durable_index > 0 {
            // Checksums that this start computed are stored only by a commit. Without one, a restart would compute them
            // again, over whatever has become corrupt since.
            let (key, index) = (schema::META_CONSISTENT_INDEX, durable_index.to_be_bytes());
            let mut txn = store.write();
            txn.put_raw(schema::META, key.into(), index.to_vec().into());
            txn.end();
        }
        // As in etcd, a running member's file has every bucket, which tools that read it rely on.
        store.backend().force_commit()?;
        if durable_index < boot.snapshot_index {
            // This start installed a received database. Older etcd leaders do not advance the consistent
            // index for every entry, but the database does contain everything up to its snapshot.
            durable_index = boot.snapshot_index;
            let mut txn = store.write();
            txn.set_applied(durable_index, boot.snapshot_term());
            txn.end_durable()?;
        }
        if is_ahead_of_wal {
            continue_behind(&mut boot, &store, (config, dir, database), durable_index)?;
        }
        boot.note_committed(durable_index);
        recover_membership(&mut boot, &store, durable_index)?;
        // Last, because it appends to the WAL and must see the database's membership.
        if config.force_new_cluster && !boot.is_new {
            force_new_cluster(&mut boot, config)?;
        }
        Ok(Self {
            store,
            boot,
            durable_index,
            remotes,
        })
    }
}

/// The state machine over an opened store.
pub(crate) fn assemble(
    stored: Stored,
    config: &Config,
    metrics: &Arc<Metrics>,
    links: MemberLinks,
    database: Database,
    clock: WallClock,
    seeded: Seeded,
) -> Result<Replica, StartError> {
    let Stored {
        store,
        boot,
        durable_index,
        remotes: _,
    } = stored;
    if let Some(quota_bytes) = config.quota_bytes() {
        tell_quota(quota_bytes, database.kind);
    }
    let v2 = v2_store(&boot)?;
    refuse_v2_keys(config, &v2)?;
    let (v2_is_authority, cluster) = membership(config, &store, &boot, &v2)?;
    let view = store.backend().view();
    let alarms = Alarms::load(&view)?;
    let auth = AuthStore::load(&view, config.auth.simple_ttl, config.auth.bcrypt_cost)?;
    let storage = Storage::of(&view, config.compat, cluster.read().version())?;
    drop(view);
    let waiters = Arc::new(Waiters::default());
    let v2 = Arc::new(RwLock::new(v2));
    let pins = Pins::new(store.clone(), Arc::clone(&cluster));
    let applier = Applier::new(ApplierParts {
        store,
        cluster: Arc::clone(&cluster),
        v2: Arc::clone(&v2),
        clock,
        v2_is_authority,
        storage,
        alarms: alarms.clone(),
        auth: auth.clone(),
        waiters: Arc::clone(&waiters),
        observer: Box::new(AppliedObserver {
            metrics: Arc::clone(metrics),
            links,
            pins: Arc::clone(&pins),
            slow: config.warning_apply_duration,
        }),
        compat: config.compat,
        persist_lease_checkpoints: config.lease_checkpoints.persist,
        quota_bytes: config.quota_bytes(),
        durable_index,
        database,
        seeded,
    })
    .map_err(|e| bad_v2(&e))?;
    Ok(Replica {
        applier,
        boot,
        cluster,
        alarms,
        auth,
        waiters,
        v2,
        pins,
    })
}

/// Members from 3.6 on leave the keys of the v2 API out of their snapshots, so they must not begin with any. etcd 3.6
/// refuses them, too.
fn refuse_v2_keys(config: &Config, v2: &V2Store) -> Result<(), StartError> {
    if config.compat.has_v2_api() || !has_user_data(v2) {
        return Ok(());
    }
    Err(StartError::Other(format!(
        "the data directory contains v2 API keys, which etcd {} does not support and this member would lose: \
         start it with --compat-version 3.5, and add --enable-v2 if you want to delete them",
        config.compat
    )))
}

fn bad_v2(error: &serde_json::Error) -> StartError {
    StartError::Other(format!(
        "failed to parse a member in the v2 store of the .snap file: {error}"
    ))
}

/// The members as the directory has them, and whether the v2 store rather than the database is the
/// authority on them.
fn membership(
    config: &Config,
    store: &Store,
    boot: &Bootstrapped,
    v2: &V2Store,
) -> Result<(bool, ClusterView), StartError> {
    let stored = stored_cluster::load(store, boot.cluster_id, boot.node_id)?;
    let v2_is_authority = stored.is_none();
    let mut cluster = match stored {
        Some(cluster) => cluster,
        None => Cluster::from_v2(v2, boot.cluster_id, boot.node_id).map_err(|e| bad_v2(&e))?,
    };
    cluster.max_learners = config.max_learners;
    let view = store.backend().view();
    let check = |compat, version: &str| {
        let other = |e: Fatal| StartError::Other(e.to_string());
        let downgrade = Downgrade::load(&view).map_err(other)?;
        check_cluster_version(compat, version, &downgrade).map_err(|e| other(e.into()))
    };
    if let Some(version) = cluster.version() {
        check(config.compat, version)?;
    } else if let Some(version) = view.get(schema::CLUSTER, b"clusterVersion")? {
        // Otherwise only the replay would detect an unsupported release, and preflight does not replay.
        let [.., newest] = CompatVersion::ALL;
        check(newest, &String::from_utf8_lossy(&version))?;
    }
    Ok((v2_is_authority, Arc::new(RwLock::new(cluster))))
}

/// A member that knows of its own removal does not come back.
pub(crate) fn refuse_removed(cluster: &Cluster) -> Result<(), StartError> {
    if cluster.is_removed(cluster.local_id) {
        let reason = format!(
            "the member has been permanently removed from the cluster: {:x}; its data directory cannot \
             be used again",
            cluster.local_id
        );
        return Err(StartError::unrecovered(None, reason, advice::REMOVED));
    }
    Ok(())
}

/// Says what a large quota means, which depends on the engine.
fn tell_quota(quota_bytes: u64, engine: EngineKind) {
    /// As etcd has it.
    const RECOMMENDED_MAXIMUM: u64 = 8 << 30;
    match engine {
        EngineKind::Lsm => tracing::info!(
            quota_bytes,
            "the backend quota applies to live data, not to file sizes"
        ),
        EngineKind::Btree if quota_bytes > RECOMMENDED_MAXIMUM => tracing::warn!(
            "quota-backend-bytes {quota_bytes} is above the recommended maximum {RECOMMENDED_MAXIMUM}"
        ),
        _ => {}
    }
}
