//! Combines the evidence in a data directory with the flags, and with what this start has tried so far.
use std::collections::BTreeSet;
use std::time::Duration;

use varve_machine::StartError;
use varve_state::StartAdvice as _;
use varve_state::directory::decision::{Archived, Flags, Progress, Seen, Source};
use varve_state::directory::repair::{DiskError, Failure};
use varve_state::evidence::{
    Damage, Db, Depth, Examination, Finding, Log, Origin, Restore, StoredState, identify,
};
use varve_state::recover::Provenance;
use varve_wal::outline::FIRST_TERM;

use super::Repair;
use crate::peers::callers::Callee;
use crate::peers::routes::{Early, Starting};
use crate::seeded::RecoveryBug;
use crate::start::advice;
use crate::start::lost::Timelines;

/// Restarts and repairs in a row after which a member that never became ready exits.
pub(super) const MAX_ATTEMPTS: u32 = 6;
/// Failures to open the same files that are followed by another attempt, such as one without the saved key index.
pub(super) const MAX_FAILURES: u32 = 3;

/// A data directory that needs more than an ordinary start.
#[derive(Debug)]
pub(crate) struct Case {
    pub(super) flags: Flags,
    pub(super) found: Examination,
    pub(super) progress: Progress,
    provenance: Option<Provenance>,
    /// What was mounted when the files were read.
    pub(super) volumes: Volumes,
    /// The failure that led here, or else what the examination found.
    pub(super) cause: Option<StartError>,
    /// The peer URLs of each other member.
    pub(super) peers: Vec<Vec<String>>,
    /// Set until a sole voter has listened for its cluster.
    pub(super) listening: Option<Listening>,
    /// What the archive has for an empty member, or why it is unusable.
    pub(super) archive: Option<Result<Timelines, StartError>>,
    /// Why the WAL and the archive have failed as sources, and why peers have in the latest round.
    pub(super) source_failures: Vec<SourceFailure>,
    pub(super) peer_failures: Vec<SourceFailure>,
    /// Whether a source's database was rejected because it differs from this member's.
    pub(super) contradicts_donor: bool,
    /// Whether the start of the repair was logged.
    pub(super) has_begun: bool,
    /// When to log again that the member is waiting.
    pub(super) next_log: Duration,
}

#[derive(Debug)]
pub(super) struct SourceFailure {
    pub(super) text: String,
    pub(super) disk: Option<DiskError>,
}

impl SourceFailure {
    pub(super) fn new(source: &str, failure: &Failure) -> Self {
        Self {
            text: format!("{source}: {failure}"),
            disk: DiskError::of(&**failure),
        }
    }
}

/// A wait for requests from the cluster of `callee`.
#[derive(Clone, Debug)]
pub(super) struct Listening {
    pub(super) callee: Callee,
    pub(super) has_begun: bool,
    /// The time of the second round. The first one examines the files, and accepts no connections meanwhile.
    pub(super) since: Option<Duration>,
}

/// Changes when a volume is mounted over the WAL or the database, or when a WAL appears.
pub(super) type Volumes = ([Option<(u64, u64)>; 2], [bool; 2]);

impl Case {
    /// What to tell peers that ask in the meantime. `token` is the hash of this member's token.
    pub(super) fn early(&self, token: u64) -> Early {
        let Examination {
            local,
            scan,
            stored,
            ..
        } = &self.found;
        // Only a bootstrap writes entries in the first term.
        let has_applied =
            local.log != Log::Intact && local.database != Db::Empty && stored.term != FIRST_TERM;
        let has_run = local.restore != Restore::Fresh && (scan.has_run || has_applied);
        let token = has_run.then_some(token);
        match self.found.cluster_id() {
            _ if local.has_no_data() => Early::NoData,
            Some(cluster_id) if local.log == Log::Intact => Early::HasLog(Starting {
                cluster_id,
                last_index: scan.last_index(),
                origin: scan.origin(),
                token,
                provenance: self.provenance,
                is_forced: self.flags.force_new_cluster,
            }),
            _ => token.map_or(Early::Unknown, Early::HasRun),
        }
    }
}

impl Repair<'_> {
    /// Returns `None` if nothing speaks against an ordinary start.
    ///
    /// `failures` is the number of attempts to start that have failed since the last repair, and `cause` the last error.
    pub(crate) fn examine(
        &self,
        cause: Option<StartError>,
        failures: u32,
    ) -> Result<Option<Case>, StartError> {
        let recovery = self.dir.recovery();
        if self.fs.exists(&recovery).unwrap_or(false) {
            let what = format!(
                "`varve recover` is running or was interrupted, because {} exists",
                recovery.display()
            );
            return Err(StartError::unrecovered(None, what, advice::FINISH_RECOVERY));
        }
        let (config, volumes, has_wal) = (self.config, self.volumes(), self.has_wal()?);
        let (journal, database) = (self.journal()?, self.database()?);
        if journal.is_corrupt {
            tracing::warn!(path = %self.dir.repair_journal().display(), "ignoring a corrupt repair journal");
        }
        let (is_forced, is_edited) = (self.forces_new_cluster()?, self.is_edited(&database));
        let is_suspect = cause.is_some() || journal.pending.is_some() || is_edited;
        let may_be_catching_up = is_forced && !journal.was_forced && journal.replaced_index > 0;
        if !is_suspect && !may_be_catching_up && self.looks_ordinary(&database)? {
            return Ok(None);
        }

        let mut stored = StoredState::read(&database, is_suspect)?;
        // A start completes a database whose creation was interrupted, and otherwise fails and comes back here.
        if !is_suspect && !has_wal && stored.index.unwrap_or_default() == 0 {
            stored = StoredState::absent();
        }
        if RecoveryBug::FindingIsPermanent.is_enabled() && journal.pending == Some(Damage::Database)
        {
            stored.corruption = journal.error();
        }
        let ignores_extent =
            RecoveryBug::RebuildIgnoresExtent.is_enabled() && stored.corruption.is_some();
        if ignores_extent {
            (stored.index, stored.members) = (Some(0), None);
        }
        let ignores_pairing =
            RecoveryBug::FingerprintIgnored.is_enabled() && stored.corruption.is_none();
        stored
            .fingerprint
            .take_if(|_| ignores_extent || ignores_pairing);

        let mut found = self.files.examine(database, stored, journal)?;
        let auto_repair = config.auto_repair || found.is_approved;
        found.local.finding = match found.local.finding {
            kept @ (Finding::LostEntries | Finding::Replaced) => kept,
            _ if failures > 1 => Finding::StartFails,
            _ if failures == 1 || is_edited => Finding::Corruption,
            recorded if auto_repair => recorded,
            _ => Finding::None,
        };
        let sole_voter_of = self.sole_voter_of(&found);
        let listening = self.listening(&found, sole_voter_of, is_forced);
        // It lacks none of its own cluster's entries, so it may start once that leader is silent.
        if found.local.finding == Finding::LostEntries
            && found.journal.other_leader.is_some()
            && sole_voter_of.is_none()
        {
            found.local.finding = Finding::None;
        }
        let Examination { journal, scan, .. } = &found;
        let is_wal_proven =
            found.is_wal_proven() || ignores_extent && scan.origin() == Origin::Empty;
        let may_restore = self.may_restore() && !has_wal;
        let peers = self.peers_of(&found);
        let had_peers = found.local.finding == Finding::LostEntries
            || found.local.has_no_data() && !peers.is_empty();
        let progress = Progress {
            is_contested: sole_voter_of.is_some() && had_peers && !is_forced,
            source: is_wal_proven
                .then_some(Source::Wal)
                .or(self.archive_source()),
            archive: if may_restore {
                Archived::Unread
            } else {
                Archived::Nothing
            },
            seen: Seen::Nothing,
            is_exhausted: journal.attempts >= MAX_ATTEMPTS,
            is_stuck: failures > MAX_FAILURES,
            is_catching_up: may_be_catching_up
                && journal.is_for_member(scan)
                && scan.has_run
                && scan.hard_state.commit < journal.replaced_index,
            is_following: journal.follows.is_some(),
            has_disk_error: false,
        };
        let recorded = journal
            .error()
            .filter(|_| found.local.finding != Finding::None);
        let cause = (found.log_error.take().or(cause))
            .or(found.stored.corruption.take())
            .or(recorded);
        Ok(Some(Case {
            flags: Flags {
                auto_repair,
                restores_archive: config.automation.archive_restore,
                checks_restore: config.automation.restore_check
                    && !RecoveryBug::RestoreBesideCluster.is_enabled(),
                auto_rejoin: config.auto_rejoin,
                force_new_cluster: is_forced,
                founds_cluster: config.initial_cluster_is_new,
                is_declared_existing: config.is_declared_existing(),
            },
            peers,
            listening,
            provenance: found
                .cluster_id()
                .and_then(|id| Provenance::read(&self.fs, &self.dir, id)),
            found,
            progress,
            volumes,
            cause,
            archive: None,
            source_failures: Vec::new(),
            peer_failures: Vec::new(),
            contradicts_donor: false,
            has_begun: false,
            next_log: Duration::ZERO,
        }))
    }

    pub(super) fn archive_source(&self) -> Option<Source> {
        self.config.archive.as_ref().map(|_| Source::Archive)
    }

    pub(super) fn volumes(&self) -> Volumes {
        let (fs, dir) = (&self.fs, &self.dir);
        let has_wal = |wal| varve_raftnode::has_wal(fs, wal).unwrap_or(false);
        (
            [&dir.wal, &dir.snap].map(|dir| identify(fs, dir).ok().flatten()),
            [has_wal(&dir.wal), has_wal(&dir.default_wal())],
        )
    }

    /// Whether this start forces a new cluster. The restart after a failure does not repeat that, because the cluster
    /// may have grown since.
    pub(crate) fn forces_new_cluster(&self) -> Result<bool, StartError> {
        if !self.config.force_new_cluster || RecoveryBug::ForceRepeated.is_enabled() {
            return Ok(self.config.force_new_cluster);
        }
        let journal = self.journal()?;
        Ok(!journal.was_forced || !journal.is_for_member(&self.scan(Depth::Beginning)?))
    }

    /// The current members' URLs. The flags can be out of date, so they count only if the files lack a member's URLs.
    pub(super) fn peers_of(&self, found: &Examination) -> Vec<Vec<String>> {
        let members = found.members();
        let own_id = found
            .scan
            .metadata
            .as_ref()
            .map(|metadata| metadata.node_id);
        let others = members.members().filter(|member| Some(member.id) != own_id);
        let mut peers: Vec<_> = others.map(|member| member.peer_urls.clone()).collect();
        let is_complete = members.members().next().is_some()
            && peers.iter().all(|urls| !urls.is_empty())
            && found.scan.covers(found.target.0, found.commit);
        if !is_complete {
            let initial = self.config.initial_cluster.members("").unwrap_or_default();
            let initial = initial.into_iter().filter(|m| m.name != self.config.name);
            peers.extend(initial.map(|member| member.peer_urls));
            peers.extend(found.journal.peer_urls.iter().map(|url| vec![url.clone()]));
        }
        let mut seen: BTreeSet<String> = self.own_urls().into_iter().collect();
        peers.retain(|urls| !urls.is_empty() && urls.iter().all(|url| seen.insert(url.clone())));
        peers
    }
}
