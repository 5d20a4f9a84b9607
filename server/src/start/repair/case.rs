//! Collects the evidence in a data directory. Nothing here writes to it.
use std::collections::BTreeSet;
use std::time::Duration;

use varve_proto::raftpb::Snapshot;
use varve_raftnode::membership::{Cluster, Member};
use varve_state::StartError;
use varve_state::database::Database;
use varve_state::dry_run_fs::DryRunFs;
use varve_wal::WalOptions;

use super::Repair;
use super::evidence::{Db, Finding, Flags, Local, Log, Restore, Seen, Source};
use super::identity::Volumes;
use super::journal::Journal;
use super::stored::StoredState;
use crate::member::history::{Depth, LogScan, follow};
use crate::peers::routes::{Early, Origin, Starting};
use crate::seeded::RecoveryBug;

/// A data directory that needs more than an ordinary start.
#[derive(Debug)]
pub(crate) struct Case {
    pub(super) flags: Flags,
    pub(super) local: Local,
    /// What was mounted when the files were read.
    pub(super) volumes: Volumes,
    pub(super) journal: Journal,
    pub(super) database: Database,
    pub(super) scan: LogScan,
    /// The failure that led here, or else what the examination found.
    pub(super) cause: Option<StartError>,
    /// The highest index that is known to be committed, and that the WAL has.
    pub(super) commit: u64,
    /// The highest index that this member is known to have applied or seen committed.
    pub(super) acknowledged: u64,
    /// The index of the Raft snapshot that the WAL continues.
    pub(super) snapshot_index: u64,
    /// The term of the last entry that the database has applied, or 0.
    pub(super) applied_term: u64,
    /// The index and the membership that a rebuild must reproduce.
    pub(super) target: (u64, Cluster),
    /// Whether that index is known to be at least the old database's.
    pub(super) is_target_current: bool,
    /// The peer URLs of each other member.
    pub(super) peers: Vec<Vec<String>>,
    /// Why the WAL and the archive have failed as sources, and why peers have in the latest round.
    pub(super) source_failures: Vec<String>,
    pub(super) peer_failures: Vec<String>,
    /// Whether a source's database was rejected because it differs from this member's.
    pub(super) contradicts_donor: bool,
    pub(super) seen: Seen,
    /// Whether the start of the repair was logged.
    pub(super) has_begun: bool,
    /// When to log again that the member is waiting.
    pub(super) next_log: Duration,
}

impl Case {
    pub(super) fn member_id(&self) -> Option<u64> {
        Some(self.scan.metadata.as_ref()?.node_id).filter(|_| self.local.log != Log::Missing)
    }

    pub(super) fn cluster_id(&self) -> Option<u64> {
        let metadata = self.scan.metadata.as_ref();
        let in_wal = metadata.map(|metadata| metadata.cluster_id);
        in_wal.or(self.journal.cluster_id)
    }

    pub(super) fn has_no_data(&self) -> bool {
        (self.local.log, self.local.database) == (Log::Missing, Db::Empty)
    }

    /// Whether the files show that this member has had a leader since its first start or its restore.
    fn has_run(&self) -> bool {
        // Only a bootstrap writes entries in term 1.
        let in_database = self.local.log != Log::Intact
            && self.local.database != Db::Empty
            && self.applied_term != 1;
        self.local.restore != Restore::Fresh && (self.scan.has_run || in_database)
    }

    /// What to tell peers that ask in the meantime. `token` is the hash of this member's token.
    pub(super) fn early(&self, token: u64) -> Early {
        let token = self.has_run().then_some(token);
        match self.cluster_id() {
            _ if self.has_no_data() => Early::NoData,
            Some(cluster_id) if self.local.log == Log::Intact => Early::HasLog(Starting {
                cluster_id,
                last_index: self.scan.last_index(),
                origin: self.scan.origin(),
                token,
            }),
            _ => token.map_or(Early::Unknown, Early::HasRun),
        }
    }
}

/// What a start would read from the WAL.
struct OpenedLog {
    snapshot: Option<Snapshot>,
    commit: u64,
    last_index: u64,
    /// Whether it lacks the last entry that the database has applied.
    is_behind: bool,
    is_unfinished: bool,
}

impl Repair<'_> {
    /// Returns `None` if nothing speaks against an ordinary start. Without `--wal-dir`, that reads only the beginning of the WAL.
    ///
    /// `failures` is the number of attempts to start that have failed since the last repair, and `cause` the last error.
    pub(crate) fn examine(
        &self,
        cause: Option<StartError>,
        failures: u32,
    ) -> Result<Option<Case>, StartError> {
        let volumes = self.volumes();
        let has_wal = varve_raftnode::has_wal(&self.fs, &self.dir.wal)?;
        let journal = self.journal()?;
        let database = self.database()?;
        self.check_wal_owner(&database)?;
        let is_swapped = self.is_swapped(&database);
        let is_suspect = cause.is_some() || journal.pending.is_some() || is_swapped;
        let restored_at = self.restore_snapshot()?;
        let is_fresh_restore = |stored: &StoredState| {
            stored.is_in_first_term && stored.has_keys
                || restored_at.is_some() && stored.index == restored_at
        };
        if !is_suspect {
            let scan = self.scan(Depth::Beginning)?;
            if (scan.has_run || scan.origin() == Origin::Empty)
                && !(restored_at.is_some()
                    && is_fresh_restore(&StoredState::read(&database, false)?))
            {
                return Ok(None);
            }
        }

        let scan = self.scan(Depth::Entries)?;
        let mut stored = StoredState::read(&database, is_suspect)?;
        // A start completes a database whose creation was interrupted, and otherwise fails and comes back here.
        if !is_suspect && !has_wal && stored.index.unwrap_or_default() == 0 {
            (stored.corruption, stored.index) = (None, Some(0));
        }
        let finding = match journal.finding(&scan, self.config.auto_repair) {
            kept @ (Finding::LostEntries | Finding::Replaced) => kept,
            _ if failures > 1 => Finding::StartFails,
            _ if failures == 1 || is_swapped => Finding::Corruption,
            recorded => recorded,
        };
        if finding == Finding::Corruption && RecoveryBug::FindingIsPermanent.is_enabled() {
            stored.corruption = journal.error();
        }
        let mut applied = stored.index.unwrap_or_default();
        if stored.corruption.is_some() && RecoveryBug::RebuildIgnoresExtent.is_enabled() {
            (applied, stored.members) = (0, None);
        }
        let (opened, log_error) = match has_wal.then(|| self.read_log(applied, stored.term)) {
            Some(Err(error)) if error.is_log_damage() => (None, Some(error)),
            opened => (opened.transpose()?, None),
        };
        let is_fresh_restore = is_fresh_restore(&stored);
        let has_stray_wal = is_fresh_restore && self.stray_wal()?.is_some();
        let snapshot = opened.as_ref().and_then(|opened| opened.snapshot.as_ref());
        // The WAL of an earlier restore looks like this one's, until it records a snapshot.
        let is_past_database = |snapshot: &Snapshot| {
            let received = self.dir.received_db(snapshot.metadata.index);
            snapshot.metadata.index > applied && !self.fs.exists(&received).unwrap_or(true)
        };
        let is_before_restore = is_fresh_restore
            && scan.has_run
            && (has_stray_wal
                || scan.origin() != Origin::Restored
                || snapshot.is_some_and(is_past_database));
        let log = match &opened {
            _ if is_before_restore => Log::BeforeRestore,
            _ if has_stray_wal => Log::Misplaced,
            None if has_wal => Log::Corrupt,
            None => Log::Missing,
            Some(opened) if opened.is_unfinished && applied == 0 => Log::Missing,
            Some(opened) if opened.is_behind || journal.applied(&scan) > opened.last_index => {
                Log::Shortened
            }
            Some(_) => Log::Intact,
        };
        let is_restored = scan.origin() == Origin::Restored || is_fresh_restore;
        let has_run = scan.has_run || has_wal && applied > scan.last_index() && !is_fresh_restore;
        let target = rebuild_target(snapshot, &stored, &scan);
        let commit = opened.as_ref().map_or(scan.hard_state.commit, |o| o.commit);
        // The end of an older WAL can have entries that a later leader replaced.
        let commit = match scan.at(target.0.min(scan.last_index())) {
            Some(last) if log == Log::Intact || last.term == stored.term => commit.max(last.index),
            _ => commit,
        };
        let snapshot_index = snapshot.map_or(0, |snapshot| snapshot.metadata.index);
        let local = Local {
            is_one_of_two: stored.corruption.is_none()
                && (target.0, target.1.voters().count()) == (applied, 2),
            finding,
            log,
            database: match (&stored.corruption, stored.index) {
                (Some(_), _) if is_swapped => Db::Swapped,
                (Some(_), _) => Db::Corrupt,
                (None, Some(0)) => Db::Empty,
                (None, _) => Db::Intact,
            },
            restore: match (is_restored, has_run) {
                // etcd begins a new WAL for a restored database that has none.
                (false, _) if restored_at.is_some() => Restore::Earlier,
                (false, _) => Restore::None,
                (true, false) => Restore::Fresh,
                (true, true) => Restore::Earlier,
            },
            knows_extent: stored.index.is_some() || journal.applied(&scan) > 0,
            source: if !is_restored
                && restored_at.is_none()
                && !scan.began_over_data
                && scan.covers(0, target.0)
            {
                Some(Source::Wal)
            } else {
                self.archive_source()
            },
        };
        let recorded = || journal.error().filter(|_| finding != Finding::None);
        Ok(Some(Case {
            flags: Flags {
                auto_repair: self.config.auto_repair,
                auto_rejoin: self.config.auto_rejoin,
                force_new_cluster: self.forces_new_cluster()?,
                founds_cluster: self.config.initial_cluster_is_new,
            },
            cause: log_error
                .or(cause)
                .or(stored.corruption.take())
                .or_else(recorded),
            peers: self.peers_of(&target, &scan, commit, &journal),
            acknowledged: commit.max(applied),
            applied_term: stored.term,
            snapshot_index,
            is_target_current: stored.index.is_some_and(|index| index <= target.0),
            volumes,
            local,
            journal,
            database,
            scan,
            commit,
            target,
            source_failures: Vec::new(),
            peer_failures: Vec::new(),
            contradicts_donor: false,
            seen: Seen::Nothing,
            has_begun: false,
            next_log: Duration::ZERO,
        }))
    }

    pub(super) fn archive_source(&self) -> Option<Source> {
        self.config.archive.as_ref().map(|_| Source::Archive)
    }

    /// Opens the WAL as a repair would, on a file system that discards all writes.
    fn read_log(&self, applied: u64, term: u64) -> Result<OpenedLog, StartError> {
        let fs = DryRunFs::shared(self.fs.clone(), &self.dir.snap)
            .map_err(varve_state::data_dir::unusable(&self.dir.snap))?;
        let options = WalOptions {
            prefill: false,
            inline_pipeline: true,
            ..self.wal
        };
        let boot = varve_raftnode::open_with_durable_state(
            &fs,
            &self.dir.wal,
            &self.dir.snap,
            options,
            |_| true,
        )?;
        Ok(OpenedLog {
            commit: boot.commit_index(),
            last_index: boot.last_index(),
            is_behind: boot.lacks_entry(applied, term),
            is_unfinished: boot.is_unfinished(),
            snapshot: boot.snapshot,
        })
    }

    /// The current members' URLs. The flags can be out of date, so they count only if the files lack a member's URLs.
    fn peers_of(
        &self,
        (index, members): &(u64, Cluster),
        scan: &LogScan,
        commit: u64,
        journal: &Journal,
    ) -> Vec<Vec<String>> {
        let members = follow(members.clone(), &scan.entries, *index..commit);
        let own_id = scan.metadata.as_ref().map(|metadata| metadata.node_id);
        let others = members.members().filter(|member| Some(member.id) != own_id);
        let mut peers: Vec<_> = others.map(|member| member.peer_urls.clone()).collect();
        let is_complete = members.members().next().is_some()
            && peers.iter().all(|urls| !urls.is_empty())
            && scan.covers(*index, commit);
        if !is_complete {
            let initial = self.config.initial_cluster.members("").unwrap_or_default();
            let initial = initial.into_iter().filter(|m| m.name != self.config.name);
            peers.extend(initial.map(|member| member.peer_urls));
            peers.extend(journal.peer_urls.iter().map(|url| vec![url.clone()]));
        }
        let mut seen: BTreeSet<String> = self.own_urls().into_iter().collect();
        peers.retain(|urls| !urls.is_empty() && urls.iter().all(|url| seen.insert(url.clone())));
        peers
    }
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
        let logged = follow(Cluster::new(0, 0), &scan.entries, 0..snapshot_index);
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
