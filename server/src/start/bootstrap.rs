//! The data directory at start: opened as an earlier run left it, or made for a new member.
//!
//! Runs on the main thread before any of the member's. The order of opening is etcd's: data directory,
//! database (locked), log. Source: etcd `server/etcdserver/bootstrap.go`.

use std::sync::Arc;

use varve_backend::Engine;
use varve_backend_btree::FreelistType;
use varve_mvcc::{Store, schema};
use varve_proto::raftpb::{EntryType, Snapshot};
use varve_raftnode::Bootstrapped;
use varve_raftnode::membership::{Cluster, Member};
use varve_state::StartError;
use varve_state::apply::conf_change::conf_state;
use varve_state::apply::stored_cluster;
use varve_state::database::Database;
use varve_state::database::EngineOptions;
use varve_state::directory::evidence::{
    Depth, FIRST_TERM, Fingerprint, LogScan, Origin, Pairing, follow,
};
use varve_state::directory::layout::DataDir;
use varve_state::stored_log::open_wal;
use varve_v2store::Store as V2Store;
use varve_vfs::DynFs;
use varve_wal::WalOptions;

use crate::config::{Config, FreelistKind};
use crate::seeded::RecoveryBug;
use crate::start::join::FirstStart;
pub(crate) use varve_state::database::consistent_index;
pub(super) use varve_state::stored_log::{applied_term, v2_store};

/// An opened data directory.
pub(crate) struct Opened {
    pub(crate) fs: DynFs,
    pub(crate) dir: DataDir,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) boot: Bootstrapped,
    /// Whom a joining member learnt of from the cluster it joins; empty otherwise.
    pub(crate) remotes: Vec<Member>,
    /// Whether the database has a fingerprint, so that no other program and no peer wrote it last.
    pub(crate) is_stamped: bool,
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
    let mut is_stamped = fingerprint.is_some();
    fingerprint.take_if(|_| RecoveryBug::FingerprintIgnored.is_enabled());
    let (boot, remotes) = if has_wal {
        let mut boot = open_wal(fs, dir, database, &*engine, opening.wal)?;
        Pairing::check((fs, dir), &*engine, fingerprint, &boot)?;
        recover_restore_snapshot(opening, &mut boot)?;
        database.check_unused_file(&*engine, recoverable_index(opening, &*engine, &boot)?)?;
        (finish_first_start(boot, opening)?, Vec::new())
    } else {
        refuse_orphan(&*engine, opening)?;
        database.check_unused_file(&*engine, 0)?;
        first(opening)?
    };
    let engine = match recover_received_db(opening, &*engine, &boot)? {
        Some(recovered) => {
            drop(engine);
            database.discard_replaced();
            is_stamped = false;
            recovered
        }
        None => engine,
    };
    Ok(Opened {
        fs: fs.clone(),
        dir: dir.clone(),
        engine,
        boot,
        remotes,
        is_stamped,
    })
}

/// Starts the log at a restore's snapshot, even if its file is gone.
///
/// The restored keys are not in the WAL. Any database that replays it from index 1, here or on a new member, would lack them.
fn recover_restore_snapshot(
    opening: &Opening<'_>,
    boot: &mut Bootstrapped,
) -> Result<(), StartError> {
    let scan = |depth| {
        LogScan::read(opening.fs, &opening.dir.wal, depth).map_err(varve_raftnode::Error::from)
    };
    if boot.snapshot_index > 0 || scan(Depth::Beginning)?.origin() != Origin::Restored {
        return Ok(());
    }
    // The snapshot held only the initial members, which the entries of the first term add.
    let entries = scan(Depth::Fingerprints)?.changes;
    let initial = entries.iter().take_while(|entry| entry.term == FIRST_TERM);
    let Some(index) = initial.last().map(|entry| entry.index) else {
        return Ok(());
    };
    let cluster = Cluster::new(boot.cluster_id, boot.node_id);
    start_log_at(boot, index, &follow(cluster, &entries, 0..index))
}

/// Starts the replay after `index`, with a v2 store that has only the members.
fn start_log_at(boot: &mut Bootstrapped, index: u64, cluster: &Cluster) -> Result<(), StartError> {
    let mut v2 = V2Store::new();
    cluster
        .complete_v2(&mut v2)
        .map_err(|e| StartError::Other(e.to_string()))?;
    Ok(boot.skip_applied(index, conf_state(cluster), v2.to_json().into())?)
}

/// The index that the database can reach from the WAL and from a received snapshot.
fn recoverable_index(
    opening: &Opening<'_>,
    engine: &dyn Engine,
    boot: &Bootstrapped,
) -> Result<u64, StartError> {
    let index = consistent_index(engine)?;
    let received = opening.dir.received_db(boot.snapshot_index);
    let can_replay = boot.snapshot_index <= index || opening.fs.exists(&received).unwrap_or(false);
    Ok(if can_replay {
        index.max(boot.last_index())
    } else {
        index
    })
}

/// If the snapshot has no voters, starts the replay at the database's index with the database's membership. etcd records
/// none if it began the WAL over a restored database.
pub(crate) fn recover_membership(
    boot: &mut Bootstrapped,
    store: &Store,
    durable_index: u64,
) -> Result<(), StartError> {
    let lacks_members = |s: &Snapshot| s.metadata.conf_state.voters.is_empty();
    if !boot.snapshot.as_ref().is_some_and(lacks_members) {
        return Ok(());
    }
    let cluster = stored_cluster::read(store, boot.cluster_id, boot.node_id)?;
    start_log_at(boot, durable_index, &cluster)
}

/// Makes this member the only one of its cluster: the others' removals enter its log as committed.
pub(super) fn force_new_cluster(
    boot: &mut Bootstrapped,
    config: &Config,
) -> Result<(), StartError> {
    let urls = &config.initial_advertise_peer_urls;
    let mut peer_urls: Vec<_> = urls.iter().map(ToString::to_string).collect();
    // A v2 backup has a new member ID, and lists the old member. Adding this one under the same URL would be rejected.
    let listed = Cluster::from_v2(&v2_store(boot)?, 0, 0).unwrap_or_else(|_| Cluster::new(0, 0));
    let changes = boot.entries_where(|entry| entry.r#type() == EntryType::EntryConfChange);
    let listed = follow(listed, &changes, 0..boot.last_index());
    let is_taken = |url: &String| listed.members().any(|m| m.peer_urls.contains(url));
    if listed.member(boot.node_id).is_none() && peer_urls.iter().any(is_taken) {
        // etcd always uses the first of these.
        let mut spare = (2380..u16::MAX).map(|port| format!("http://localhost:{port}"));
        peer_urls = Vec::from_iter(spare.find(|url| !is_taken(url)));
        tracing::warn!(
            peer_url = peer_urls.join(","),
            "a former member has this member's peer URL, so it is listed under another; correct that with `varvectl member update`"
        );
    }
    let own = Member {
        id: boot.node_id,
        peer_urls,
        name: config.name.clone(),
        ..Member::default()
    };
    let removed = boot.force_new_cluster(&own)?;
    let removed: Vec<String> = removed.iter().map(|id| format!("{id:x}")).collect();
    tracing::warn!(
        local_member_id = %format_args!("{:x}", boot.node_id),
        cluster_id = %format_args!("{:x}", boot.cluster_id),
        removed = removed.join(","),
        "forced a new single-member cluster"
    );
    Ok(())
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

/// The log lost its tail, and the database has it: go on behind the database.
pub(crate) fn continue_behind(
    boot: &mut Bootstrapped,
    store: &Store,
    (config, dir, database): (&Config, &DataDir, &Database),
    index: u64,
) -> Result<(), StartError> {
    let cluster = stored_cluster::read(store, boot.cluster_id, boot.node_id)?;
    let sole =
        cluster.members().all(|m| m.id == boot.node_id) && cluster.member(boot.node_id).is_some();
    if !sole && !config.force_new_cluster {
        return Err(StartError::LogLost(format!(
            "{}: the database is at raft index {index}, but the WAL in {} ends at {}: this member lost entries \
                 that it acknowledged to its cluster, or its database was replaced by a newer one",
            database.path().display(),
            dir.wal.display(),
            // Any later entries were replaced.
            if index > boot.last_index() {
                boot.last_index()
            } else {
                boot.commit_index()
            }
        )));
    }
    tracing::warn!(
        database_index = index,
        log_index = boot.last_index(),
        "the database is ahead of the WAL; resuming from the database's index"
    );
    let mut v2 = v2_store(boot)?;
    let other = |e: varve_v2store::Error| StartError::Other(e.to_string());
    cluster.complete_v2(&mut v2).map_err(other)?;
    let term = schema::term(&store.backend().view())?
        .unwrap_or_default()
        .max(boot.term());
    boot.continue_behind(index, term, conf_state(&cluster), v2.to_json().into())?;
    Ok(())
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

/// Puts a database received from a leader in place, when a crash came between its arrival and that.
fn recover_received_db(
    opening: &Opening<'_>,
    engine: &dyn Engine,
    boot: &Bootstrapped,
) -> Result<Option<Arc<dyn Engine>>, StartError> {
    let index = consistent_index(engine)?;
    if boot.snapshot_index <= index {
        return Ok(None);
    }
    let received = opening.dir.received_db(boot.snapshot_index);
    let unusable = |source| StartError::DataDir {
        path: received.clone(),
        source,
    };
    if !opening.fs.exists(&received).map_err(unusable)? {
        return Err(StartError::DatabaseBehind {
            path: opening.database.path(),
            what: format!(
                "the database is at raft index {index}, but the newest snapshot is at {} and {} does not exist",
                boot.snapshot_index,
                received.display()
            ),
        });
    }
    opening.database.receive(&received).map(Some)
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
