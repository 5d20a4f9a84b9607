//! Examines a data directory. Nothing here writes to it, or keeps the payloads of its entries.
use std::path::PathBuf;

use varve_backend_btree::BtreeSalvage;
use varve_machine::EngineKind;
use varve_machine::StartError;
use varve_proto::raftpb::Snapshot;
use varve_raftnode::Bootstrapped;
use varve_raftnode::membership::{Cluster, Member};

use super::files::Files;
use super::journal::Journal;
use super::local::{Db, Local, Log, Restore};
use super::objection::Objection;
use super::pairing::Pairing;
use super::stored::{StoredState, strictly};
use super::wal_scan::{Depth, LogScan, Origin};
use crate::database::Database;

/// Everything that a member's own files show.
#[derive(Debug)]
pub struct Examination {
    pub local: Local,
    pub pairing: Pairing,
    pub journal: Journal,
    /// Whether an operator has asked for this member's database to be replaced.
    pub is_approved: bool,
    pub database: Database,
    pub stored: StoredState,
    pub scan: LogScan,
    wal_dir: PathBuf,
    /// Why the WAL does not open.
    pub log_error: Option<StartError>,
    /// The highest index that is known to be committed, and that the WAL has.
    pub commit: u64,
    /// The index of the Raft snapshot that the WAL continues.
    pub snapshot_index: u64,
    /// The index and the membership that a rebuild must reproduce.
    pub target: (u64, Cluster),
}

impl Examination {
    pub fn member_id(&self) -> Option<u64> {
        (self.local.log != Log::Missing).then_some(self.scan.metadata.as_ref()?.node_id)
    }

    pub fn cluster_id(&self) -> Option<u64> {
        let in_wal = self.scan.metadata.as_ref().map(|wal| wal.cluster_id);
        in_wal.or(self.journal.cluster_id).or(self.journal.follows)
    }

    /// The highest index that this member is known to have applied or seen committed.
    pub fn acknowledged(&self) -> u64 {
        self.commit.max(self.stored.index.unwrap_or_default())
    }

    /// The membership after all committed entries. It ignores the learner limit.
    pub fn members(&self) -> Cluster {
        let (index, members) = self.target.clone();
        self.scan.members_after(members, index..self.commit)
    }

    /// Like [`members`](Self::members), if the rest of the WAL is committed too.
    pub fn latest_members(&self) -> Cluster {
        let (index, members) = self.target.clone();
        self.scan.members_after(members, index..u64::MAX)
    }

    /// Whether replaying the WAL is proven to reproduce the database.
    pub fn is_wal_proven(&self) -> bool {
        self.pairing == Pairing::Proven
            && self.stored.fingerprint.is_some_and(|f| f.is_from_empty)
            && self.scan.covers(0, self.target.0)
    }

    /// Whether the database was last written without checksums, as by etcd. Its corrupt rows then look like intact ones.
    pub fn lacks_checksums(&self) -> bool {
        let has_checksums = |database: &Database| {
            BtreeSalvage::open_with_checksums(&database.fs, &database.path())?.has_checksums()
        };
        self.database.kind == EngineKind::Btree
            && matches!(strictly(&self.database, has_checksums), Ok(Ok(false)))
    }

    /// The state of the database and of the WAL, for an operator.
    pub fn describe(&self) -> [String; 2] {
        let (stored, scan) = (&self.stored, &self.scan);
        let database = match (stored.index, stored.fingerprint) {
            (None, _) => "has an unreadable index".to_owned(),
            (Some(0), _) => "has applied no entry".to_owned(),
            (Some(index), Some(found)) if found.cluster_id != 0 => {
                format!("is at index {index} of cluster {:x}", found.cluster_id)
            }
            (Some(index), _) => format!("is at index {index}"),
        };
        let wal = scan.metadata.as_ref().map_or("has no records".to_owned(), |wal| {
            format!(
                "is member {:x} of cluster {:x}, ends at index {}, and has its last snapshot at {}",
                wal.node_id,
                wal.cluster_id,
                scan.last_index(),
                scan.last_snapshot()
            )
        });
        [
            (self.database.path(), database),
            (self.wal_dir.clone(), wal),
        ]
        .map(|(path, state)| format!("{} {state}", path.display()))
    }

    /// What ties the database to the WAL, for an operator.
    pub fn proof(&self) -> &'static str {
        match (self.pairing, self.stored.fingerprint) {
            (Pairing::Proven, _) => "the WAL has the last entry that the database applied",
            (Pairing::Foreign, _) => "the database was applied from another log",
            (_, Some(_)) => "none, because the WAL lacks the last entry that the database applied",
            (_, None) => "none, because the database has no fingerprint",
        }
    }

    /// Why replaying the WAL cannot reproduce the database.
    pub fn wal_objection(&self) -> Option<&'static str> {
        if self.local.restore != Restore::None || self.scan.began_over_data {
            Some("the WAL continues a restored database, and lacks its data")
        } else {
            (!self.scan.covers(0, self.target.0))
                .then_some("the WAL no longer has the beginning of the log")
        }
    }
}

impl Files {
    /// Whether nothing speaks against opening the files. This reads only the beginning of the WAL, and the database only
    /// after a restore, so the caller must still check the [`Pairing`] once both are open.
    pub fn looks_ordinary(&self, database: &Database) -> Result<bool, StartError> {
        let (scan, restored_at) = (self.scan(Depth::Beginning)?, self.restore_snapshot()?);
        Ok((scan.has_run || scan.origin() == Origin::Empty)
            && database.current_path()?.is_some()
            && !(restored_at.is_some()
                && is_fresh_restore(&StoredState::read(database, false)?, restored_at)))
    }

    /// `stored` is the state of `database`.
    pub fn examine(
        &self,
        database: Database,
        mut stored: StoredState,
        journal: Journal,
    ) -> Result<Examination, StartError> {
        let (has_wal, scan) = (self.has_wal()?, self.scan(Depth::Fingerprints)?);
        let mut applied = stored.index.unwrap_or_default();
        let pairing = self.pairing(&stored, &scan)?;
        let is_approved = journal.is_approved && journal.is_about(&scan);
        let is_given_up = is_approved
            && (!matches!(pairing, Pairing::Proven | Pairing::Unproven)
                || Objection::with_journal(&self.fs, &self.dir, &journal)?
                    == Some(Objection::Outvoted));
        if is_given_up {
            (stored, applied) = (StoredState::absent(), 0);
        }
        let (boot, log_error) = match has_wal.then(|| self.dry_run()?.lock_log()) {
            Some(Err(error)) if error.is_log_damage() => (None, Some(error)),
            opened => (opened.transpose()?, None),
        };
        let durable_index = journal.durable_index * u64::from(journal.is_about(&scan));

        let restored_at = self.restore_snapshot()?;
        let is_fresh = is_fresh_restore(&stored, restored_at);
        let had_data = restored_at.is_some()
            || self.exists(&self.dir.provenance())?
            || self.exists(&self.dir.promotion_receipt())?;
        let has_stray_wal = (is_fresh || applied == 0 && had_data) && self.stray_wal()?.is_some();
        let lacks_member = |members: &Cluster| {
            let wal = scan.metadata.as_ref();
            stored.has_restored_keys && wal.is_some_and(|wal| members.member(wal.node_id).is_none())
        };
        // The WAL of an earlier restore with the same IDs looks like this one's, until it records a snapshot.
        let is_before_restore = has_stray_wal
            || scan.origin() != Origin::Restored
            || matches!(pairing, Pairing::Behind(_))
            || stored.members.as_ref().is_some_and(lacks_member);
        let log = match &boot {
            _ if is_fresh && scan.has_run && is_before_restore => Log::BeforeRestore,
            _ if is_fresh && has_stray_wal => Log::Misplaced,
            _ if pairing == Pairing::Foreign && !is_given_up => Log::Foreign,
            None if has_wal => Log::Corrupt,
            None => Log::Missing,
            Some(boot) if boot.is_unfinished() && applied == 0 => Log::Missing,
            Some(boot)
                if boot.lacks_entry(applied, stored.term) || durable_index > boot.last_index() =>
            {
                Log::Shortened
            }
            Some(_) => Log::Intact,
        };
        // Without the data volume, a WAL that needs a `.snap` file can fail to open although it is intact.
        let may_be_intact = log == Log::Intact || applied == 0 && scan.needs_snap_file;
        let is_behind = may_be_intact && matches!(pairing, Pairing::Behind(_));
        let state = match stored.corruption {
            Some(_) if pairing == Pairing::Doubtful => Db::Unidentified,
            Some(_) if self.is_edited(&database) => Db::Edited,
            Some(_) => Db::Corrupt,
            None if is_given_up => Db::Corrupt,
            None if applied == 0 && (is_behind || has_stray_wal) => Db::Missing,
            None if applied == 0 => Db::Empty,
            None if is_behind => Db::Behind,
            None => Db::Intact,
        };
        let has_run = scan.has_run || has_wal && applied > scan.last_index() && !is_fresh;
        let restore = if !has_wal && self.exists(&self.dir.staged())? {
            Restore::Unfinished
        } else if (is_fresh || scan.origin() == Origin::Restored) && !has_run {
            Restore::Fresh
        } else if is_fresh || self.is_restored(&scan)? {
            Restore::Earlier
        } else {
            Restore::None
        };

        let snapshot = boot.as_ref().and_then(|boot| boot.snapshot.as_ref());
        let target = rebuild_target(snapshot, &stored, &scan);
        let mut commit = boot.as_ref().map_or(0, Bootstrapped::commit_index);
        // The end of an older WAL can have entries that a later leader replaced.
        if let Some(last) = scan.at(target.0.min(scan.last_index()))
            && (log == Log::Intact || last.term == stored.term)
        {
            commit = commit.max(last.index);
        }
        Ok(Examination {
            local: Local {
                finding: journal.finding(&scan),
                log,
                database: state,
                restore,
                knows_extent: stored.index.is_some() || durable_index > 0,
                is_one_of_two: state == Db::Intact
                    && (target.0, target.1.voters().count()) == (applied, 2),
            },
            snapshot_index: snapshot.map_or(0, |snapshot| snapshot.metadata.index),
            commit: commit.max(scan.hard_state.commit),
            pairing,
            journal,
            is_approved,
            database,
            stored,
            scan,
            wal_dir: self.dir.wal.clone(),
            log_error,
            target,
        })
    }
}

/// `restored_at` is the index of the restore's `.snap` file.
fn is_fresh_restore(stored: &StoredState, restored_at: Option<u64>) -> bool {
    stored.has_restored_keys || restored_at.is_some() && stored.index == restored_at
}

/// The newest membership that was recorded when it was applied: the database's, or the snapshot's.
fn rebuild_target(
    snapshot: Option<&Snapshot>,
    stored: &StoredState,
    scan: &LogScan,
) -> (u64, Cluster) {
    let snapshot_index = snapshot.map_or(0, |snapshot| snapshot.metadata.index);
    if let (Some(index), Some(members)) = (stored.index, &stored.members)
        && index >= snapshot_index
        && members.members().next().is_some()
    {
        return (index, members.clone());
    }
    let Some(snapshot) = snapshot else {
        return (0, Cluster::new(0, 0));
    };
    let in_file = snapshot
        .data
        .as_ref()
        .and_then(|json| Cluster::from_v2(&varve_v2store::Store::from_json(json).ok()?, 0, 0).ok());
    let members = in_file.unwrap_or_else(|| {
        // The WAL's record has only IDs.
        let logged = scan.members_after(Cluster::new(0, 0), 0..snapshot_index);
        let mut members = Cluster::new(0, 0);
        logged.removed().for_each(|id| members.restore_removed(id));
        let state = &snapshot.metadata.conf_state;
        for &id in state.voters.iter().chain(&state.learners) {
            members.restore_member(Member {
                id,
                is_learner: state.learners.contains(&id),
                ..logged.member(id).cloned().unwrap_or_default()
            });
        }
        members
    });
    (snapshot_index, members)
}
