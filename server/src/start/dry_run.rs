//! Runs the real startup code on a data directory without changing it, while a member may be running.
//!
//! The WAL and snapshots are read in place. The database is replaced by an in-memory copy of
//! everything but its keys, which is small enough to read between two commits.
use std::cell::Cell;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use varve_backend::{Backend, BackendOptions, Batch, Direction, Engine, KeyRange, MemoryEngine};
use varve_machine::apply::conf_change::{has_listed, have_same_members, preview};
use varve_machine::apply::quota::counted_bytes;
use varve_machine::apply::stored_cluster;
use varve_machine::{Seeded, StartError};
use varve_mvcc::schema;
use varve_mvcc::store::StoreOptions;
use varve_proto::raftpb::EntryType;
use varve_raftnode::membership::Cluster;
use varve_state::database::{Database, EngineOptions};
use varve_state::directory::plan::check_pages;
use varve_state::layout::{DataDir, unusable};
use varve_state::read_only::ReadOnlyFs;
use varve_vfs::{OpenOptions, RealFs};

use super::bootstrap::{self, Opening};
use super::repair::survey::{Network, Offline};
use super::repair::{Asker, HttpNetwork, Repair};
use super::replica::{self, Stored};
use super::{Storage, peer_access, release};
use crate::config::{Config, EngineKind};
use crate::observe::metrics::Metrics;
use crate::peers::links::MemberLinks;
use crate::start::bootstrap::engine_options;

/// Attempts to copy the metadata between two commits.
const COPY_ATTEMPTS: usize = 50;
/// Covers both bbolt meta pages at the largest page size.
const META_BYTES: usize = 128 << 10;

/// What a successful startup would find.
pub(crate) struct DryRun {
    /// The membership after the conf changes that the files prove.
    pub(crate) cluster: Cluster,
    /// Whether the WAL has a further conf change, which the cluster may have accepted.
    pub(crate) has_undecided_change: bool,
    /// The plan, as `varveutl verify` prints it.
    pub(crate) summary: String,
    btree_file: Option<PathBuf>,
    pub(crate) has_alarm: bool,
    pub(crate) is_auth_enabled: bool,
    pub(crate) database: Database,
    /// The size that counts against the quota.
    pub(crate) database_bytes: u64,
}

/// Opens an existing member's directory and updates `config` with the etcd version found there.
///
/// An error can be transient if a member is writing to the directory.
pub(crate) fn run(config: &mut Config, dir: &DataDir) -> Result<DryRun, StartError> {
    // The member writes the WAL, then the database, then a snapshot. Reading in the reverse order
    // gives a state that a crash could have left.
    let fs = ReadOnlyFs::dry_run(RealFs::shared(), &dir.snap).map_err(unusable(&dir.snap))?;
    dir.prepare(&fs)?;
    let mut database = Database::find(&fs, &dir.snap, config.engine, engine_options(config))?;
    database.options = EngineOptions::default();
    database.options.btree.read_only = true;
    database.options.btree.mmap = false;
    database.options.lsm.read_only = true;

    let database_bytes = Cell::new(0);
    let copy = || {
        let engine = database.open()?;
        database_bytes.set(counted_bytes(database.kind, engine.sizes()));
        without_keys(&*engine)
    };
    let engine = (0..COPY_ATTEMPTS)
        .find_map(|_| between_commits(&database, copy).transpose())
        .ok_or_else(|| {
            StartError::Other(
                "the database changes too fast to be read; retry under lower load".to_owned(),
            )
        })??;
    let opening = Opening {
        fs: &fs,
        dir,
        config,
        database: &database,
        wal: bootstrap::wal_options(config),
        first: &|| {
            Err(StartError::Other(
                "the member has not completed its first start".to_owned(),
            ))
        },
    };
    let mut opened = bootstrap::open_with(&opening, engine)?;
    let (summary, btree_file) = (opened.plan.to_string(), opened.plan.btree_file());
    if opened.plan.received.take().is_some() {
        opened.plan.engine = without_keys(&*opened.plan.engine)?;
    }
    release::settle(config, &opened, &|| None)?;
    let stored = Stored::open(
        opened,
        config,
        BackendOptions::default(),
        StoreOptions::default(),
    )?;
    let (cluster, has_undecided_change) = replay_membership(&stored)?;
    let mut found = DryRun {
        is_auth_enabled: false,
        cluster,
        has_undecided_change,
        summary,
        btree_file,
        has_alarm: has_alarm(stored.store.backend())?,
        database: database.clone(),
        database_bytes: database_bytes.get(),
    };
    replica::refuse_removed(&found.cluster)?;
    let replica = replica::assemble(
        stored,
        config,
        &Arc::new(Metrics::new(config)),
        // Nothing is applied.
        (
            MemberLinks::none(found.cluster.local_id),
            Box::new(|_, _, _: &Cluster| false),
        ),
        database,
        Arc::new(|| SystemTime::now().into()),
        Seeded::default(),
    )?;
    found.is_auth_enabled = replica.auth.is_enabled();
    Ok(found)
}

/// The member list after a replay of the WAL, and whether the outcome of a conf change is unknown.
///
/// The database can be a batch interval behind. The commit index reaches the WAL only with the next entry.
fn replay_membership(stored: &Stored) -> Result<(Cluster, bool), StartError> {
    let Stored { boot, store, .. } = stored;
    let rows = stored_cluster::read(store, boot.cluster_id, boot.node_id)?;
    let changes = boot.conf_changes_where(|entry| {
        entry.r#type() == EntryType::EntryConfChange && entry.index > stored.durable_index
    });
    let committed = &changes[..changes.partition_point(|entry| entry.index <= boot.commit_index())];
    let start = &stored.membership.cluster;
    let proven = preview(
        start.clone(),
        committed,
        Some(&|id| stored.known_members.contains(&id)),
    );
    let latest = preview(start.clone(), &changes, Some(&|_| true));
    // etcd 3.4 advances the database's index only when it writes a key, so its rows can confirm later changes.
    let is_confirmed = have_same_members(&rows, &latest)
        && (latest.removed()).all(|id| proven.is_removed(id) || rows.is_removed(id));
    let is_in_doubt = !is_confirmed && !have_same_members(&proven, &latest);
    let mut cluster = if is_confirmed { latest } else { proven };
    if !has_listed(&cluster, boot.node_id) {
        return Ok((rows, is_in_doubt));
    }
    // Below storage version 3.6, only the rows have the names and the version without a replay.
    for member in rows.members() {
        cluster.set_attributes(member.id, member.attributes());
    }
    if let Some(version) = rows.version() {
        cluster.set_version(version);
    }
    Ok((cluster, is_in_doubt))
}

/// The recovery that a start would carry out after the dry run's `failure`, or `None` for an ordinary start.
///
/// # Errors
/// The error with which that start would exit.
pub(crate) fn recovery(
    config: &Config,
    failure: Option<StartError>,
    offline: bool,
) -> Result<Option<String>, StartError> {
    let mut repair = Repair::new(config, &Storage::default());
    repair.files = repair.dry_run()?;
    // The dry run has already been repeated.
    let failures = if failure.is_some() { 2 } else { 0 };
    let case = repair.examine(failure, failures)?;
    let is_ordinary = case.is_none() && !config.force_new_cluster;
    let preview = |network: &dyn Network| {
        repair.check_force(network, Asker::Preflight)?;
        case.map_or(Ok(None), |mut case| repair.preview(&mut case, network))
    };
    if offline || is_ordinary {
        return preview(&Offline);
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| {
        StartError::Other(format!("failed to start the async runtime: {error}"))
    })?;
    let idle = |_| Box::pin(std::future::pending()) as _;
    let (_, _, client) = peer_access(config)?;
    preview(&HttpNetwork::new(&repair, client, runtime.handle(), &idle))
}

impl DryRun {
    /// Checks every page of a B+tree database. Returns `false` for the LSM engine, or if a
    /// concurrent commit invalidated the check.
    pub(crate) fn check_pages(&self) -> Result<bool, StartError> {
        let database = &self.database;
        let Some(path) = &self.btree_file else {
            return Ok(false);
        };
        let checked = between_commits(database, || check_pages(database, path));
        Ok(checked?.is_some())
    }
}

/// Returns the outcome of `read`, or `None` if a commit may have reused pages during it.
fn between_commits<T>(
    database: &Database,
    read: impl FnOnce() -> Result<T, StartError>,
) -> Result<Option<T>, StartError> {
    if database.kind == EngineKind::Lsm {
        // Its files are never overwritten.
        return read().map(Some);
    }
    let meta_pages = || {
        let (path, mut bytes) = (database.path(), vec![0; META_BYTES]);
        let file = database.fs.open(&path, OpenOptions::read_only());
        match file.and_then(|file| file.read_at(&mut bytes, 0)) {
            Ok(_) => Ok(bytes),
            Err(source) => Err(StartError::DataDir { path, source }),
        }
    };
    let before = meta_pages()?;
    let outcome = read();
    (meta_pages()? == before).then_some(outcome).transpose()
}

fn without_keys(engine: &dyn Engine) -> Result<Arc<dyn Engine>, StartError> {
    let snapshot = engine.snapshot()?;
    let mut batch = Batch::new();
    for bucket in [
        schema::META,
        schema::CLUSTER,
        schema::MEMBERS,
        schema::MEMBERS_REMOVED,
        schema::ALARM,
        schema::AUTH,
        schema::AUTH_USERS,
        schema::AUTH_ROLES,
    ] {
        batch.create_bucket(bucket);
        let mut rows = snapshot.scan(bucket, &KeyRange::all(), Direction::Forward)?;
        while let Some((key, value)) = rows.next()? {
            batch.put(bucket, key, value);
        }
    }
    if let Some(stamp) = snapshot.stamp() {
        batch.set_stamp(stamp);
    }
    let copy = MemoryEngine::new();
    copy.commit(&batch)?;
    Ok(Arc::new(copy))
}

fn has_alarm(backend: &Backend) -> Result<bool, StartError> {
    let view = backend.view();
    let mut alarms = view.scan(schema::ALARM, &KeyRange::all(), Direction::Forward)?;
    Ok(alarms.next()?.is_some())
}
