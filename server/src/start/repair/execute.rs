//! Carries out a plan.
//!
//! Before it asks for a replacement or writes to the WAL, the member moves a trial file from each directory involved.
//! It moves only the contents of directories, because they may be mount points or symbolic links. `--force-new-cluster`
//! appends to the WAL only after the database has opened. A rebuild takes the membership from the old database or the
//! snapshot. Only conf changes after the last readable membership are subject to today's `--max-learners`, as in etcd.
use std::time::Duration;

use varve_machine::StartError;
use varve_raftnode::membership::Member;
use varve_state::directory::decision::{Archived, Peer, Plan, Reason, Source, decide};
use varve_state::directory::repair::Failure;
use varve_state::evidence::{Finding, Image, Log, Repaired};
use varve_state::layout::unusable;

use super::Repair;
use super::case::{Case, SourceFailure};
use super::survey::{Network, Reached, Survey};
use crate::config::EngineKind;
use crate::peers::routes::{RejoinRequest, RejoinResponse, Standing};
use crate::seeded::RecoveryBug;
use crate::start::join::FirstStart;
use crate::start::lost::Timelines;

/// How a member starts after its recovery.
#[derive(Debug, Default)]
pub(crate) struct Recovered {
    /// Its identity, if that does not follow from its WAL or its flags.
    pub(crate) first: Option<FirstStart>,
    /// Whether its files were replaced, so that earlier failures no longer count.
    pub(crate) is_repaired: bool,
}

/// The inner error is the failure of a source, after which nothing has changed and another plan is possible.
type Outcome = Result<Result<Recovered, Failure>, StartError>;

impl Repair<'_> {
    /// Asks the peers once and acts on the evidence. Returns `None` if the member has to wait and try again.
    ///
    /// # Errors
    /// The member cannot start.
    pub(super) fn attempt(
        &self,
        case: &mut Case,
        network: &dyn Network,
        waited: Duration,
    ) -> Result<Option<Recovered>, StartError> {
        network.announce(case.early(self.token_hash()));
        if self.listens(case, network, waited) {
            return Ok(None);
        }
        let mut survey = self.survey(case, network, waited);
        case.peer_failures.clear();
        case.progress = survey.evidence.progress;
        loop {
            survey.evidence.progress = case.progress;
            let plan = decide(&survey.evidence);
            let failure = match plan {
                Plan::Wait => {
                    case.log_wait(self.config, &survey, waited);
                    return Ok(None);
                }
                Plan::Stop(reason) => {
                    if reason == Reason::Exhausted {
                        case.found.journal.attempts = 0;
                        self.save(&case.found.journal)?;
                    }
                    // The advice is to force the member, which the next start must then not ignore.
                    if reason == Reason::NotAlone
                        && std::mem::take(&mut case.found.journal.was_forced)
                    {
                        self.save(&case.found.journal)?;
                    }
                    return Err(self.refusal(case, reason, &survey));
                }
                Plan::MoveLog => return self.move_stray_wal(&mut case.found).map(|()| None),
                Plan::ReadArchive | Plan::RestoreArchive => {
                    if self.use_archive(case) {
                        return Ok(None);
                    }
                    continue;
                }
                _ => match self.execute(plan, case, &survey, network)? {
                    Ok(recovered) => return Ok(Some(recovered)),
                    Err(failure) => failure,
                },
            };
            if let Plan::Copy(at) | Plan::Fetch(at) | Plan::Rejoin(at) = plan
                && let Peer::Running(peer) = &mut survey.evidence.peers[at]
            {
                peer.has_failed = true;
                if plan == Plan::Fetch(at) && case.contradicts_donor {
                    peer.standing = Some(Standing::Disputed);
                }
                let url = &survey.reached(at).url;
                case.peer_failures.push(SourceFailure::new(url, &failure));
                // The next round begins with another peer.
                case.peers.rotate_left(1);
            } else {
                let was_wal = plan == Plan::Rebuild(Source::Wal);
                let name = if was_wal { "WAL" } else { "archive" };
                case.source_failures
                    .push(SourceFailure::new(name, &failure));
                case.progress.source = self.archive_source().filter(|_| was_wal);
            }
            case.progress.has_disk_error = case.has_disk_error();
        }
    }

    /// Asks the peers once, and acts only if a restored cluster awaits this empty member.
    pub(crate) fn join_restored(
        &self,
        network: &dyn Network,
        waited: Duration,
    ) -> Result<Option<Recovered>, StartError> {
        let Some(mut case) = self.examine(None, 0)? else {
            return Ok(None);
        };
        let survey = self.survey(&case, network, waited);
        match decide(&survey.evidence) {
            plan @ Plan::Join(_) => Ok(self.execute(plan, &mut case, &survey, network)?.ok()),
            _ => Ok(None),
        }
    }

    /// Reads the archive, or restores from it once it has been read. Returns whether the files were restored.
    fn use_archive(&self, case: &mut Case) -> bool {
        let outcome = match case.archive.take() {
            Some(Ok(timelines)) => match timelines.restore(self.config, &self.files) {
                Ok(()) => return true,
                Err(error) => Err(error),
            },
            _ => Timelines::read(self.config),
        };
        case.progress.archive = match &outcome {
            Ok(timelines) if timelines.are_unrelated() => Archived::Nothing,
            Ok(timelines) if timelines.own().is_some() => Archived::Own,
            _ => Archived::Unclear,
        };
        case.archive = Some(outcome);
        false
    }

    fn execute(
        &self,
        plan: Plan,
        case: &mut Case,
        survey: &Survey,
        network: &dyn Network,
    ) -> Outcome {
        let snap = &self.dir.snap;
        if !self.fs.exists(snap).map_err(unusable(snap))? {
            self.dir.prepare(&self.fs)?;
        }
        let mut recovered = Recovered::default();
        match plan {
            Plan::Reindex => self.remove_saved_index(case)?,
            Plan::Adopt => {
                tracing::warn!(
                    path = %case.found.database.path().display(),
                    "the database file was replaced and does not match the old file's checksums; using it as it is"
                );
                self.drop_checksums(&mut case.found)?;
            }
            Plan::Join(peer) => {
                case.found.journal.has_joined = !RecoveryBug::JoinForgotten.is_enabled();
                self.save(&case.found.journal)?;
                let peer = survey.reached(peer);
                tracing::warn!(
                    peer = peer.url,
                    name = self.config.name,
                    "the cluster was restored from a snapshot, but this member is empty; getting the database from the leader"
                );
                recovered.first = Some(joining(peer.listed_id(), peer, peer.members.clone()));
            }
            Plan::Fetch(partner) => return self.fetch(case, survey.reached(partner), network),
            Plan::Copy(at) => {
                let is_confirmed = matches!(survey.evidence.peers[at],
                    Peer::Running(peer) if peer.standing == Some(Standing::Confirmed));
                let copy =
                    |case: &mut Case| self.copy(case, survey.reached(at), is_confirmed, network);
                return self.replace_database(case, Repaired::Peer, copy);
            }
            Plan::Rebuild(Source::Wal) => {
                let rebuild = |case: &mut Case| self.rebuild_from_wal(&case.found);
                return self.replace_database(case, Repaired::Wal, rebuild);
            }
            Plan::Rebuild(Source::Archive) => {
                let rebuild = |case: &mut Case| self.rebuild_from_archive(case);
                return self.replace_database(case, Repaired::Archive, rebuild);
            }
            Plan::Rejoin(peer) => return self.rejoin(case, survey.reached(peer), network),
            _ => {}
        }
        let journal = &mut case.found.journal;
        if journal.pending.is_some() {
            tracing::info!(
                cause = journal.cause,
                "the last run's finding is not confirmed; starting normally"
            );
            journal.close_finding();
            self.save(journal)?;
        }
        Ok(Ok(recovered))
    }

    fn remove_saved_index(&self, case: &Case) -> Result<(), StartError> {
        let path = case.found.database.index_file()?;
        match path.as_ref().map(|path| (path, self.fs.remove_file(path))) {
            Some((path, Err(error))) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(unusable(path)(error))
            }
            _ => Ok(()),
        }
    }

    fn replace_database(
        &self,
        case: &mut Case,
        source: Repaired,
        prepare: impl FnOnce(&mut Case) -> Result<Image, Failure>,
    ) -> Outcome {
        case.log_begin();
        let boot = self.lock_log()?;
        self.plan_quarantine(&case.found.database.files())?;
        let image = match prepare(case) {
            Ok(image) => image,
            Err(failure) => return self.remove_scratch().map(|()| Err(failure)),
        };
        let journal = &mut case.found.journal;
        (journal.completed, journal.attempts) = (Some(source), journal.attempts + 1);
        self.install(&mut case.found, boot, &image)?;
        tracing::warn!(
            action = super::findings::action(source).label(),
            "rebuilt the database"
        );
        Ok(Ok(Recovered {
            first: None,
            is_repaired: true,
        }))
    }

    /// Recovers one of two voters under its old ID, from the other voter's database.
    ///
    /// It must not replay the log from the beginning: an earlier membership can make it the only voter, and it would then
    /// elect itself. Nor can it keep its own database, whose history nothing proves without the lost entries.
    fn fetch(&self, case: &mut Case, partner: &Reached, network: &dyn Network) -> Outcome {
        // A new WAL changes what the next start does, so these checks precede it.
        case.log_begin();
        self.plan_quarantine(&case.found.database.files())?;
        let image = match self.copy_partner(case, partner, network) {
            Ok(image) => image,
            Err(failure) => return Ok(Err(failure)),
        };
        if !self.has_wal()? {
            let (dir, id) = (&self.dir, partner.listed_id());
            varve_raftnode::create(
                &self.fs,
                &dir.wal,
                &dir.snap,
                &[],
                id,
                partner.cluster_id,
                self.wal,
            )?;
        }
        case.found.journal.replaced_index = case.found.acknowledged();
        self.replace_database(case, Repaired::Peer, |_| Ok(image))
    }

    /// Replaces the database with a received one, or else from the WAL, without a decision. Returns false if that source
    /// does not fit the WAL.
    #[cfg(feature = "stepped")]
    pub(crate) fn repair_from(
        &self,
        received: Option<varve_proto::raftpb::Snapshot>,
        accepts_older: bool,
    ) -> Result<bool, StartError> {
        let cause = StartError::Damaged("a repair was requested".to_owned());
        let Some(mut case) = self.examine(Some(cause), 1)? else {
            return Ok(false);
        };
        let result = match received {
            None if case.found.wal_objection().is_some() => return Ok(false),
            None => self.replace_database(&mut case, Repaired::Wal, |case| {
                self.rebuild_from_wal(&case.found)
            }),
            Some(snapshot) => {
                let (index, term) = (snapshot.metadata.index, snapshot.metadata.term);
                let is_in_wal = case
                    .found
                    .scan
                    .at(index)
                    .is_some_and(|own| own.term == term);
                if index < case.found.target.0 && !(accepts_older && is_in_wal) {
                    return Ok(false);
                }
                let fetch = |case: &mut Case| self.catch_up(case, Image::received(snapshot));
                self.replace_database(&mut case, Repaired::Peer, fetch)
            }
        };
        result?
            .map(|_| true)
            .map_err(|failure| StartError::Other(failure.to_string()))
    }

    /// Removing a voter cannot be undone, so the files are known to be movable before the cluster is asked.
    fn rejoin(&self, case: &mut Case, peer: &Reached, network: &dyn Network) -> Outcome {
        case.log_begin();
        let early = case.early(self.token_hash());
        let found = &mut case.found;
        let (local, old_id) = (
            found.local,
            found.scan.metadata.as_ref().map(|wal| wal.node_id),
        );
        if !local.has_no_data() && !RecoveryBug::ReplaceBeforeCheck.is_enabled() {
            self.plan_abandonment()?;
        }
        let request = RejoinRequest {
            peer_urls: self.own_urls(),
            // Earlier releases record only `lost_id`.
            had_log: !local.has_no_data()
                || found.journal.had_log
                || found.journal.lost_id.is_some(),
            // A leader remembers the acknowledgements of a member that lost everything before it was published.
            lost_id: found
                .member_id()
                .or(old_id.filter(|_| local.finding == Finding::LostEntries)),
            max_learners: self.config.max_learners,
            early,
            log_may_return: local.log != Log::Corrupt,
            aliases: peer
                .listed
                .iter()
                .flat_map(|m| m.peer_urls.clone())
                .collect(),
        };
        let (id, members) = match network.rejoin(peer, &request) {
            Ok(RejoinResponse::Joined { id, members }) => (id, members),
            Ok(RejoinResponse::Wait(reason)) | Err(reason) => return Ok(Err(reason.into())),
            Ok(_) => return Ok(Err("the membership has changed".into())),
        };
        tracing::warn!(local_member_id = %format_args!("{id:x}"), "rejoining the cluster as a learner with a new ID");
        if !local.has_no_data() || old_id.is_some_and(|old| old != id) {
            let journal = &mut found.journal;
            journal.close_finding();
            journal.attempts += 1;
            (journal.abandoning, journal.had_log) = (true, true);
            journal.uses_lsm = found.database.kind == EngineKind::Lsm;
            (journal.lost_id, journal.cluster_id) = (old_id, Some(peer.cluster_id));
            journal.token = Some(self.token_hash());
            journal.peer_urls = members.iter().flat_map(|m| m.peer_urls.clone()).collect();
            self.save(journal)?;
            self.abandon(journal)?;
        }
        Ok(Ok(Recovered {
            first: Some(joining(id, peer, members)),
            is_repaired: true,
        }))
    }
}

fn joining(id: u64, peer: &Reached, mut members: Vec<Member>) -> FirstStart {
    members.retain(|member| member.id != id);
    FirstStart {
        id,
        cluster_id: peer.cluster_id,
        initial: Vec::new(),
        remotes: members,
    }
}
