//! Whether a database and a WAL belong together.
use varve_archive::Position;
use varve_backend::Engine;
use varve_raftnode::Bootstrapped;
use varve_raftnode::membership::Cluster;
use varve_vfs::DynFs;

use super::files::snapshot_files;
use super::fingerprint::Fingerprint;
use super::wal_scan::{Depth, FIRST_TERM, LogScan, Overlap};
use crate::apply::stored_cluster::Rows;
use crate::database::consistent_index;
use crate::directory::layout::{DataDir, unusable};
use crate::error::StartError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pairing {
    /// The WAL has the entry that the database applied last.
    Proven,
    /// There is nothing to compare, and etcd would accept the pair.
    Unproven,
    /// There is nothing to compare, and the database is older than the Raft snapshot at this index. etcd stops too.
    Behind(u64),
    /// The database was applied from another log.
    Foreign,
}

impl Pairing {
    /// `applied` is the database's index, which is 0 if it is missing.
    pub(super) fn of(
        (fs, dir): (&DynFs, &DataDir),
        scan: &LogScan,
        (applied, fingerprint): (u64, Option<Fingerprint>),
        members: Option<&Cluster>,
    ) -> Result<Self, StartError> {
        if fingerprint.is_none()
            && let Some(members) = members
            && contradicts_identity((fs, dir), scan, members)?
        {
            return Ok(Self::Foreign);
        }
        if let (Some(found), Some(wal)) = (fingerprint, &scan.metadata) {
            // An older copy of the right WAL can end with entries that a later leader replaced.
            let was_replaced = |own: Position| {
                own.index > scan.hard_state.commit && own.term < found.position.term
            };
            match scan.compare(found.position) {
                _ if ![0, wal.cluster_id].contains(&found.cluster_id) => return Ok(Self::Foreign),
                Overlap::EqualTo(_) => return Ok(Self::Proven),
                Overlap::Different if !scan.at(applied).is_some_and(was_replaced) => {
                    return Ok(Self::Foreign);
                }
                _ => {}
            }
        }
        let mut index = scan.last_snapshot();
        // A stale WAL lacks the records of later snapshots and of a restore, but their files show that there was a database.
        if (applied, index) == (0, 0) && scan.has_run {
            let mut files = snapshot_files(fs, dir)?;
            files.retain(|file| file.index > scan.hard_state.commit || file.term == FIRST_TERM);
            index = files.iter().map(|file| file.index).fold(0, u64::max);
        }
        let received = dir.received_db(index);
        if index <= applied || fs.exists(&received).map_err(unusable(&received))? {
            return Ok(Self::Unproven);
        }
        Ok(Self::Behind(index))
    }

    /// Fails unless the pair can be used. `engine` and `boot` are the open database and WAL. If the database has a
    /// `fingerprint` that matches, this reads no file.
    pub fn check(
        (fs, dir): (&DynFs, &DataDir),
        engine: &dyn Engine,
        fingerprint: Option<Fingerprint>,
        boot: &Bootstrapped,
    ) -> Result<(), StartError> {
        let applied = consistent_index(engine)?;
        let mut depth = Depth::Snapshots;
        if let Some(found) = fingerprint {
            let own = Position::default().after(&boot.entries_where(|e| e.index <= applied), 0);
            if (own, boot.cluster_id) == (found.position, found.cluster_id) && own.has_fingerprint()
            {
                return Ok(());
            }
            depth = Depth::Fingerprints;
        }
        let scan = LogScan::read(fs, &dir.wal, depth).map_err(varve_raftnode::Error::from)?;
        // Unreadable rows are reported when the store is opened.
        let rows = Rows::of_snapshot(&*engine.snapshot()?).ok();
        let members = rows.as_ref().map(|rows| &rows.cluster);
        let what = match Self::of((fs, dir), &scan, (applied, fingerprint), members)? {
            Self::Proven | Self::Unproven => return Ok(()),
            Self::Behind(index) => format!(
                "the database is at raft index {applied}, but the WAL continues a snapshot at {index}"
            ),
            Self::Foreign => format!(
                "the WAL in {} does not belong to the database",
                dir.wal.display()
            ),
        };
        let path = dir.snap.clone();
        Err(StartError::DatabaseBehind { path, what })
    }
}

/// Whether the IDs that Varve 0.2 recorded instead of a fingerprint are the database's, and the WAL is another cluster's.
fn contradicts_identity(
    (fs, dir): (&DynFs, &DataDir),
    scan: &LogScan,
    members: &Cluster,
) -> Result<bool, StartError> {
    let path = dir.identity();
    if !scan.has_run || !fs.exists(&path).map_err(unusable(&path))? {
        return Ok(false);
    }
    let recorded = serde_json::from_slice::<[u64; 2]>(&fs.read(&path).map_err(unusable(&path))?);
    let (Ok([cluster_id, member_id]), Some(wal)) = (recorded, &scan.metadata) else {
        return Ok(false);
    };
    // The file is outdated if an operator has replaced the database too.
    let is_current = members.member(member_id).is_some() && members.member(wal.node_id).is_none();
    Ok(is_current && cluster_id != wal.cluster_id)
}

/// [`Pairing::check`] with the database's own fingerprint.
pub fn check_pairing(
    fs: &DynFs,
    dir: &DataDir,
    engine: &dyn Engine,
    boot: &Bootstrapped,
) -> Result<(), StartError> {
    let fingerprint = Fingerprint::of(&*engine.snapshot()?);
    Pairing::check((fs, dir), engine, fingerprint, boot)
}
