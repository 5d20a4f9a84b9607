//! Rejects the WAL of another cluster, typically a stale `--wal-dir` after a restore or a promotion.
//!
//! Replaying that WAL would mix two histories, and a repair from its peers would undo the operator's work. The database
//! has no cluster ID, so other files in the data directory provide it. If the ID is unknown or was reused, the `.snap`
//! files can still show the mismatch.
use std::path::PathBuf;

use varve_state::data_dir::unusable;
use varve_state::database::Database;
use varve_state::{Promoted, StartError};
use varve_vfs::durable;
use varve_wal::Wal;

use super::Repair;
use super::stored::StoredState;
use crate::member::history::{Depth, FIRST_TERM};

const ADVICE: &str = "use the --wal-dir that this member has had since it was created, restored or promoted, or an empty \
                      one if it has never run";

/// The cluster that a data directory belongs to, and the file that says so.
struct Owner {
    cluster_id: u64,
    member_id: u64,
    evidence: PathBuf,
    /// Restored without `--wal-dir`, and never started.
    is_fresh_restore: bool,
}

impl Repair<'_> {
    fn owner_file(&self) -> PathBuf {
        self.dir.root.join("member/identity")
    }

    /// The cluster ID and the member ID at the last start.
    fn recorded_owner(&self) -> Result<Option<[u64; 2]>, StartError> {
        let path = self.owner_file();
        if !self.fs.exists(&path).map_err(unusable(&path))? {
            return Ok(None);
        }
        let bytes = self.fs.read(&path).map_err(unusable(&path))?;
        Ok(serde_json::from_slice(&bytes).ok())
    }

    /// An unreadable leftover in `member/wal` is no evidence, and must not prevent a start.
    fn owner(&self) -> Result<Option<Owner>, StartError> {
        let owner = |[cluster_id, member_id]: [u64; 2], evidence| Owner {
            cluster_id,
            member_id,
            evidence,
            is_fresh_restore: false,
        };
        if let Some(ids) = self.recorded_owner()? {
            return Ok(Some(owner(ids, self.owner_file())));
        }
        if let Some(promoted) = Promoted::of(&self.fs, &self.dir.root)? {
            let ids = [promoted.cluster_id, promoted.member_id];
            return Ok(Some(owner(ids, Promoted::receipt_path(&self.dir.root))));
        }
        let Some(wal) = self.unused_wal().ok().and_then(|scan| scan?.metadata) else {
            return Ok(None);
        };
        Ok(Some(Owner {
            is_fresh_restore: self.stray_wal()?.is_some(),
            ..owner([wal.cluster_id, wal.node_id], self.default_wal())
        }))
    }

    /// Records the cluster of a member that has started, if its WAL is elsewhere or older evidence could contradict it.
    pub(super) fn record_owner(&self) -> Result<(), StartError> {
        if (self.config.wal_dir.is_some() || self.owner()?.is_some())
            && let Some(wal) = self.scan(Depth::Beginning)?.metadata
            && self.recorded_owner()? != Some([wal.cluster_id, wal.node_id])
        {
            let path = self.owner_file();
            let text = format!("[{},{}]", wal.cluster_id, wal.node_id);
            durable::write_file(&*self.fs, &path, text.as_bytes(), 0o600)
                .map_err(unusable(&path))?;
        }
        Ok(())
    }

    pub(super) fn check_wal_owner(&self, database: &Database) -> Result<(), StartError> {
        self.check_cluster_id(database)?;
        if self.config.wal_dir.is_some() {
            self.check_snapshots(database)?;
        }
        Ok(())
    }

    fn check_cluster_id(&self, database: &Database) -> Result<(), StartError> {
        let Some(owner) = self.owner()? else {
            return Ok(());
        };
        let scan = self.scan(Depth::Beginning)?;
        let Some(wal) = &scan.metadata else {
            return self.check_promoted_database(database);
        };
        if wal.cluster_id == owner.cluster_id || !scan.has_run {
            return Ok(());
        }
        // The evidence is stale if an operator has replaced the database too.
        let may_continue = match StoredState::read(database, false)?.members {
            // `decide` rejects the WAL from before a fresh restore, even with the same IDs.
            Some(members) => members.member(wal.node_id).is_some() || owner.is_fresh_restore,
            None => database.current_path()?.is_some() && self.is_swapped(database),
        };
        if may_continue {
            return Ok(());
        }
        Err(StartError::Other(format!(
            "the data directory belongs to cluster {:x}, but the WAL in {} belongs to cluster {:x}; {ADVICE}. To use \
             this WAL anyway, back up the data directory and move {} aside",
            owner.cluster_id,
            self.dir.wal.display(),
            wal.cluster_id,
            owner.evidence.display()
        )))
    }

    /// Fails, as etcd 3.7 does, if the data directory lacks the WAL's last snapshot. The reverse needs a second contradiction:
    /// a crash can leave a `.snap` file without a record, and etcd begins a new WAL for a restored database.
    fn check_snapshots(&self, database: &Database) -> Result<(), StartError> {
        let (files, scan) = (self.snapshot_files()?, self.scan(Depth::Beginning)?);
        let Some(wal) = scan.metadata.filter(|_| scan.has_run) else {
            return Ok(());
        };
        let records = match Wal::valid_snapshot_entries(&self.fs, &self.dir.wal) {
            Ok(records) => records,
            // A transient error must not skip the check.
            Err(error @ (varve_wal::Error::Io { .. } | varve_wal::Error::IoAt { .. })) => {
                return Err(varve_raftnode::Error::from(error).into());
            }
            // Opening the WAL reports the corruption.
            Err(_) => return Ok(()),
        };
        let records: Vec<_> = records
            .iter()
            .map(|record| (record.term, record.index))
            .collect();
        let (Some(first), Some(last)) = (records.first(), records.last()) else {
            return Ok(());
        };
        let is_unrecorded = |file: &&(u64, u64)| file.1 >= first.1 && !records.contains(file);
        let unrecorded = files.iter().filter(is_unrecorded).min();
        if unrecorded.is_none() && (last.1 == 0 || files.contains(last)) {
            return Ok(());
        }
        let stored = StoredState::read(database, false)?;
        // `decide` handles a fresh restore, and a lost database whose snapshots match.
        let is_lost = stored.corruption.is_some() || stored.index == Some(0);
        let is_fresh = stored
            .index
            .is_some_and(|index| files.contains(&(FIRST_TERM, index)));
        if is_fresh || is_lost && unrecorded.is_none() {
            return Ok(());
        }

        let received = self.dir.received_db(last.1);
        let lacks_snapshot = stored.index.is_some_and(|applied| applied < last.1)
            && !files.contains(last)
            && !self.fs.exists(&received).map_err(unusable(&received))?;
        let lacks_member = stored.members.is_some_and(|members| {
            members.members().next().is_some()
                && members.member(wal.node_id).is_none()
                && !members.is_removed(wal.node_id)
        });
        // A restore with the same token and other members keeps only the member ID.
        let is_resized =
            |owner: Owner| owner.member_id == wal.node_id && owner.cluster_id != wal.cluster_id;
        let has_other_ids = lacks_member || self.owner()?.is_some_and(is_resized);
        let lacks_restore = unrecorded.is_some_and(|file| file.0 == FIRST_TERM);
        if lacks_snapshot || lacks_restore && has_other_ids && self.stray_wal()?.is_none() {
            return Err(StartError::Other(format!(
                "the WAL in {} has other snapshots than the data directory, and may be from another history; {ADVICE}. If \
                 the data directory was rolled back instead, replace this member with `varvectl member remove` and `member add`. \
                 To replay this WAL anyway, back up the data directory, move the WAL to member/wal and start without --wal-dir",
                self.dir.wal.display()
            )));
        }
        Ok(())
    }

    /// Keeps a promoted member that has lost its database before its first start from founding an empty cluster.
    fn check_promoted_database(&self, database: &Database) -> Result<(), StartError> {
        if let Some(promoted) = Promoted::of(&self.fs, &self.dir.root)?
            && self
                .stray_wal()?
                .is_some_and(|wal| wal.cluster_id == promoted.cluster_id)
            && database.current_path()?.is_none()
        {
            return Err(StartError::Other(format!(
                "the promoted database in {} is missing; repeat `varveutl promote` into an empty directory",
                self.dir.snap.display()
            )));
        }
        Ok(())
    }
}
