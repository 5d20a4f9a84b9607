//! The data directory at start: opened as an earlier run left it, or made for a new member.
//!
//! Runs on the main thread before any of the member's. The order of opening is etcd's: data directory,
//! database (locked), log. Source: etcd `server/etcdserver/bootstrap.go`.

use std::sync::Arc;

use varve_backend::Engine;
use varve_backend_btree::FreelistType;
use varve_machine::StartError;
use varve_machine::fingerprint::Fingerprint;
use varve_raftnode::Bootstrapped;
use varve_raftnode::membership::Member;
use varve_state::database::{Database, EngineOptions, consistent_index};
use varve_state::directory::plan::Plan;
use varve_state::layout::DataDir;
use varve_state::stored_log::open_wal;
use varve_vfs::DynFs;
use varve_wal::WalOptions;

use crate::config::{Config, FreelistKind};
use crate::seeded::RecoveryBug;
use crate::start::force::Intent;
use crate::start::join::FirstStart;

/// An opened data directory.
pub(crate) struct Opened {
    pub(crate) plan: Plan,
    /// The installed database, which stays locked even if the plan replaces it.
    pub(super) own: Arc<dyn Engine>,
    /// Whom a joining member learnt of from the cluster it joins; empty otherwise.
    pub(crate) remotes: Vec<Member>,
    /// Whether the database has a fingerprint, so that no other program and no peer wrote it last.
    pub(crate) is_stamped: bool,
    /// A force that was interrupted before its bump.
    pub(super) unfinished_force: Option<Intent>,
}

/// What a data directory is opened with.
pub(crate) struct Opening<'a> {
    pub(crate) fs: &'a DynFs,
    pub(crate) dir: &'a DataDir,
    pub(crate) config: &'a Config,
    pub(crate) database: &'a Database,
    pub(crate) wal: WalOptions,
    /// Who the member is when it starts for the first time: asks the cluster.
    pub(crate) first: &'a dyn Fn() -> Result<FirstStart, StartError>,
}

/// Opens or makes the data directory.
///
/// # Errors
/// Nothing of an existing directory was changed, except that a torn log was repaired.
pub(crate) fn open(opening: &Opening<'_>) -> Result<Opened, StartError> {
    // Opening the database creates it, so reject an unreadable WAL directory first.
    varve_raftnode::has_wal(opening.fs, &opening.dir.wal)?;
    open_with(opening, opening.database.open_and_clean()?)
}

/// Like [`open`], with a database that is already open.
pub(super) fn open_with(
    opening: &Opening<'_>,
    engine: Arc<dyn Engine>,
) -> Result<Opened, StartError> {
    let Opening {
        fs, dir, database, ..
    } = *opening;
    let has_wal = varve_raftnode::has_wal(fs, &dir.wal)?;
    let mut fingerprint = Fingerprint::read(&*engine.snapshot()?)?;
    let is_stamped = fingerprint.is_some();
    fingerprint.take_if(|_| RecoveryBug::FingerprintIgnored.is_enabled());
    let (boot, remotes) = if has_wal {
        let mut boot = open_wal(fs, dir, database, &*engine, opening.wal)?;
        if consistent_index(&*engine)? == 0 {
            boot = finish_first_start(boot, opening)?;
        }
        (boot, Vec::new())
    } else {
        refuse_orphan(&*engine, opening)?;
        database.check_unused_file(&*engine, 0)?;
        first(opening)?
    };
    if let Some(tail) = boot.torn_tail.as_ref().filter(|tail| tail.has_commit) {
        tracing::warn!("{tail}");
    }
    let intent = Intent::find(&boot);
    let plan = Plan::new(dir, database, Arc::clone(&engine), fingerprint, boot)?;
    Ok(Opened {
        is_stamped: is_stamped && plan.received.is_none(),
        // A database that is past the intent has the bump.
        unfinished_force: intent.filter(|_| plan.shortened_to.is_none()),
        plan,
        own: engine,
        remotes,
    })
}

/// Makes the log of a member that starts for the first time.
fn first(opening: &Opening<'_>) -> Result<(Bootstrapped, Vec<Member>), StartError> {
    let FirstStart {
        id,
        cluster_id,
        initial,
        remotes,
    } = (opening.first)()?;
    let boot = varve_raftnode::create(
        opening.fs,
        &opening.dir.wal,
        &opening.dir.snap,
        &initial,
        id,
        cluster_id,
        opening.wal,
    )?;
    let local_member_id = format_args!("{id:x}").to_string();
    let cluster_id = format_args!("{cluster_id:x}").to_string();
    if initial.is_empty() {
        tracing::info!(local_member_id, cluster_id, "joining a running cluster");
    } else {
        let members = initial.len();
        tracing::info!(
            local_member_id,
            cluster_id,
            members,
            "bootstrapped a new cluster"
        );
    }
    Ok((boot, remotes))
}

/// An earlier first start may have ended after it had made the log and before it had written to it. The
/// log of a member that joins looks the same until the leader has written to it; the ids tell them apart.
fn finish_first_start(
    mut boot: Bootstrapped,
    opening: &Opening<'_>,
) -> Result<Bootstrapped, StartError> {
    if !boot.is_unfinished() || !opening.config.initial_cluster_is_new {
        return Ok(boot);
    }
    let described = (opening.first)()?;
    if described.id == boot.node_id
        && described.cluster_id == boot.cluster_id
        && !described.initial.is_empty()
    {
        boot.write_initial_members(&described.initial)?;
    }
    Ok(boot)
}

/// A database with content but without a log is not a new member.
fn refuse_orphan(engine: &dyn Engine, opening: &Opening<'_>) -> Result<(), StartError> {
    let index = consistent_index(engine)?;
    if index == 0 {
        return Ok(());
    }
    Err(StartError::LogLost(format!(
        "{}: the database is at raft index {index}, but there is no WAL in {}",
        opening.database.path().display(),
        opening.dir.wal.display()
    )))
}

/// How the flags want the log.
pub(crate) fn wal_options(config: &Config) -> WalOptions {
    WalOptions {
        unsafe_no_fsync: config.unsafe_no_fsync,
        ..WalOptions::default()
    }
}

/// The engine options that the flags select.
pub(crate) fn engine_options(config: &Config) -> EngineOptions {
    let mut options = EngineOptions::for_quota(config.quota_bytes().unwrap_or_default());
    options.btree.freelist_type = match config.backend_freelist {
        FreelistKind::Map => FreelistType::Map,
        FreelistKind::Array => FreelistType::Array,
    };
    if config.memory_mlock {
        // Locked memory is counted by the map's length, so the map must stay close to the file's size.
        options.btree.initial_map_bytes = 0;
        options.btree.lock_memory = true;
    }
    // A saved freelist is trusted without checking the pages, which is safe only if they were synced.
    options.btree.sidecars = !config.unsafe_no_fsync;
    options
}
