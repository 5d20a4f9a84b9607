//! Whether a database and a WAL belong together.
//!
//! Without a fingerprint, a WAL from another history can pass in these cases:
//!
//! - It began with a restore with the same member ID and has recorded no snapshot since, and the new WAL is not in
//!   `member/wal`.
//! - A restore used the same token, unless it was from a snapshot, had other members and its `.snap` file remains.
//! - The database is too corrupt to show its members, and neither the recorded identity nor a restore's `.snap` file
//!   contradicts the WAL. It is then repaired from that WAL's cluster.
use varve_archive::Position;
use varve_backend::Engine;
use varve_machine::StartError;
use varve_machine::apply::stored_cluster::Rows;
use varve_machine::fingerprint::Fingerprint;
use varve_raftnode::Bootstrapped;
use varve_raftnode::membership::{self, Cluster};
use varve_snap::Snapshotter;
use varve_vfs::DynFs;
use varve_wal::outline::FIRST_TERM;

use super::files::{Files, snapshot_files};
use super::stored::StoredState;
use super::wal_scan::{Depth, LogScan, Origin, Overlap};
use crate::database::consistent_index;
use crate::layout::{DataDir, unusable};
use crate::side_file::{Contents, SideFile};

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
    /// The database is unreadable, and the `.snap` files fit a restore that replaced this WAL. They are no proof, because
    /// etcd can begin a WAL over a restored database, and a `.snap` file can be lost.
    Doubtful,
}

/// The position after the last entry up to `index`. It depends only on the entries from the last request on.
fn position_at(boot: &Bootstrapped, index: u64) -> Result<Position, StartError> {
    const RECENT_ENTRIES: u64 = 16;
    let end = index.min(boot.last_index()) + 1;
    let mut position = Position::default();
    for start in [end.saturating_sub(RECENT_ENTRIES), 0] {
        for entry in boot.entries(start..end) {
            position = position.after(&[entry?], 0);
        }
        if position.has_fingerprint() {
            break;
        }
    }
    Ok(position)
}

impl Pairing {
    /// `applied` is the database's index, which is 0 if it is missing.
    fn of(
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
    /// `fingerprint` that matches, this reads only the entries around its index.
    pub fn check(
        (fs, dir): (&DynFs, &DataDir),
        engine: &dyn Engine,
        fingerprint: Option<Fingerprint>,
        boot: &Bootstrapped,
    ) -> Result<(), StartError> {
        let applied = consistent_index(engine)?;
        let mut depth = Depth::Snapshots;
        if let Some(found) = fingerprint {
            let own = position_at(boot, applied)?;
            if (own, boot.cluster_id) == (found.position, found.cluster_id) && own.has_fingerprint()
            {
                return Ok(());
            }
            depth = Depth::Fingerprints;
        }
        let scan = LogScan::read(fs, &dir.wal, depth).map_err(varve_raftnode::Error::from)?;
        let rows = match Rows::of_snapshot(&*engine.snapshot()?) {
            Err(StartError::Backend(error)) if error.is_io() => return Err(error.into()),
            // Corrupt rows are reported when the store is opened.
            rows => rows.ok(),
        };
        let members = rows.as_ref().map(|rows| &rows.cluster);
        let what = match Self::of((fs, dir), &scan, (applied, fingerprint), members)? {
            Self::Proven | Self::Unproven => return Ok(()),
            Self::Behind(index) => format!(
                "the database is at raft index {applied}, but the WAL continues a snapshot at {index}"
            ),
            Self::Foreign | Self::Doubtful => format!(
                "the WAL in {} does not belong to the database",
                dir.wal.display()
            ),
        };
        let path = dir.snap.clone();
        Err(StartError::DatabaseBehind { path, what })
    }
}

impl Files {
    /// A database that is missing or unreadable cannot contradict a WAL, so the other files decide for it.
    pub(super) fn pairing(
        &self,
        stored: &StoredState,
        scan: &LogScan,
    ) -> Result<Pairing, StartError> {
        // After a promotion, the stamp names the standby's last entry, and no cluster.
        let has_members = |cluster: &Cluster| cluster.members().next().is_some();
        let is_identified = stored.members.as_ref().is_some_and(has_members)
            || stored.fingerprint.is_some_and(|f| f.cluster_id != 0);
        if !is_identified && scan.has_run {
            if self.records_another_cluster(scan)? {
                return Ok(Pairing::Foreign);
            }
            if stored.corruption.is_some() && self.has_unlogged_restore(scan)? {
                return Ok(Pairing::Doubtful);
            }
        }
        let applied = (stored.index.unwrap_or_default(), stored.fingerprint);
        let members = stored.members.as_ref();
        Pairing::of((&self.fs, &self.dir), scan, applied, members)
    }

    /// Records the IDs of a separate WAL in the data directory. They outlast a database that loses its fingerprint.
    pub fn record_identity(&self) -> Result<(), StartError> {
        let (fs, dir) = (&self.fs, &self.dir);
        let recorded = SideFile::IDENTITY.read(fs, dir)?;
        if dir.wal.starts_with(dir.member()) {
            return match recorded {
                Contents::Absent => Ok(()),
                _ => SideFile::IDENTITY.remove(fs, dir),
            };
        }
        let wal = self.scan(Depth::Beginning)?.metadata;
        match wal.map(|wal| [wal.cluster_id, wal.node_id]) {
            Some(ids) if recorded.found() != Some(ids) => SideFile::IDENTITY.write(fs, dir, &ids),
            _ => Ok(()),
        }
    }

    /// Whether the recorded identity, or else the unused WAL of a restore, has another cluster ID than the WAL.
    fn records_another_cluster(&self, scan: &LogScan) -> Result<bool, StartError> {
        let recorded = recorded_ids(&self.fs, &self.dir)?.map(|[cluster_id, _]| cluster_id);
        // etcd does not read a leftover in `member/wal`, so an unreadable one must not prevent the start.
        let recorded = recorded.or_else(|| {
            let stray = self.stray_wal().inspect_err(|error| {
                tracing::warn!(%error, "failed to compare the unused WAL in member/wal with --wal-dir");
            });
            Some(stray.ok()??.metadata?.cluster_id)
        });
        let in_wal = scan.metadata.as_ref().map(|wal| wal.cluster_id);
        Ok(recorded.zip(in_wal).is_some_and(|(a, b)| a != b))
    }

    /// Whether the `.snap` files include a restore's, which the WAL does not record, and lack the WAL's last snapshot.
    fn has_unlogged_restore(&self, scan: &LogScan) -> Result<bool, StartError> {
        let (files, last) = (snapshot_files(&self.fs, &self.dir)?, scan.last_snapshot());
        Ok(scan.origin() != Origin::Restored
            && files.iter().any(|file| file.term == FIRST_TERM)
            && files.iter().all(|file| file.index != last))
    }
}

/// The cluster ID and the member ID at the last start with a separate WAL.
fn recorded_ids(fs: &DynFs, dir: &DataDir) -> Result<Option<[u64; 2]>, StartError> {
    Ok(SideFile::IDENTITY.read(fs, dir)?.found())
}

/// Whether the database confirms the recorded IDs and not the WAL's. The record alone proves nothing, because it stays
/// behind if an operator replaces the other files.
fn contradicts_identity(
    (fs, dir): (&DynFs, &DataDir),
    scan: &LogScan,
    members: &Cluster,
) -> Result<bool, StartError> {
    let Some(wal) = scan.metadata.as_ref().filter(|_| scan.has_run) else {
        return Ok(false);
    };
    let Some([cluster_id, member_id]) = recorded_ids(fs, dir)? else {
        return Ok(false);
    };
    if cluster_id == wal.cluster_id || members.member(member_id).is_none() {
        return Ok(false);
    }
    if members.member(wal.node_id).is_none() {
        return Ok(true);
    }
    // A restore with the same token and other members keeps the member ID. Its `.snap` file has the members that the
    // cluster ID is derived from.
    let snapshotter = Snapshotter::new(fs.clone(), &dir.snap);
    let mut restored = Vec::new();
    let files = snapshot_files(fs, dir)?.into_iter();
    for file in files.filter(|file| file.term == FIRST_TERM) {
        match snapshotter.read(&dir.snap.join(file.to_string())) {
            Ok(file) => restored.push(membership::cluster_id(file.metadata.conf_state.voters)),
            Err(error @ varve_snap::Error::Io { .. }) => {
                return Err(varve_raftnode::Error::from(error).into());
            }
            Err(_) => {}
        }
    }
    Ok(restored.contains(&cluster_id) && !restored.contains(&wal.cluster_id))
}
