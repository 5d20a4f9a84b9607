//! Carries out a plan, and records what a running member has found.
use std::time::Duration;

use varve_raftnode::Node;
use varve_raftnode::membership::{Cluster, Member};
use varve_state::StartError;

use super::Repair;
use super::case::Case;
use super::decide::{Plan, Reason, decide};
use super::evidence::{Finding, Log, Peer, Source};
use super::image::Image;
use super::journal::{Damage, Journal, Owner};
use super::survey::{Network, Reached, Response, Survey};
use crate::config::EngineKind;
use crate::member::events::Ending;
use crate::member::history::{Depth, LogScan};
use crate::member::replace::{is_replacement, placeholder};
use crate::observe::metrics::{Action, Metrics};
use crate::peers::routes::{Origin, RejoinRequest, RejoinResponse, Standing};
use crate::seeded::RecoveryBug;
use crate::start::join::FirstStart;

/// Restarts and repairs in a row after which a member that never became ready exits.
const MAX_ATTEMPTS: u32 = 6;

/// How a member starts after its recovery.
#[derive(Debug, Default)]
pub(crate) struct Recovered {
    /// Its identity, if that does not follow from its WAL or its flags.
    pub(crate) first: Option<FirstStart>,
    /// Whether its files were replaced, so that earlier failures no longer count.
    pub(crate) is_repaired: bool,
}

/// What a member knew when it failed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Ended {
    pub(crate) durable_index: u64,
    /// The commit index of the leader that found entries missing.
    pub(crate) lost_index: u64,
    pub(crate) is_outvoted: bool,
    pub(crate) is_replaced: bool,
}

impl Ended {
    pub(crate) fn new(node: &Node, ending: Option<&Ending>, is_outvoted: bool) -> Self {
        Self {
            durable_index: node.published().durable().get(),
            lost_index: match ending {
                Some(Ending::LogLost(_, index)) => *index,
                _ => 0,
            },
            is_outvoted,
            is_replaced: false,
        }
    }
}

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
        let mut survey = self.survey(case, network, waited);
        case.peer_failures.clear();
        case.seen = survey.evidence.seen;
        loop {
            let plan = decide(&survey.evidence);
            let failure = match plan {
                Plan::Wait => {
                    case.log_wait(&survey, waited);
                    return Ok(None);
                }
                Plan::Stop(reason) => return Err(case.refusal(reason, &survey)),
                Plan::MoveLog => {
                    self.move_stray_wal(case)?;
                    return Ok(None);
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
                let url = &survey.reached(at).url;
                case.peer_failures.push(format!("{url}: {failure}"));
                // The next round begins with another peer.
                case.peers.rotate_left(1);
            } else {
                case.source_failures.push(failure);
                let was_wal = plan == Plan::Rebuild(Source::Wal);
                case.local.source = self.archive_source().filter(|_| was_wal);
                survey.evidence.local = case.local;
            }
        }
    }

    /// The inner error is the failure of a source, after which nothing has changed and another plan is possible.
    fn execute(
        &self,
        plan: Plan,
        case: &mut Case,
        survey: &Survey,
        network: &dyn Network,
    ) -> Result<Result<Recovered, String>, StartError> {
        let mut recovered = Recovered::default();
        match plan {
            Plan::Start | Plan::Wait | Plan::MoveLog | Plan::Stop(_) => {}
            Plan::Reindex => self.remove_saved_index(&case.database)?,
            // Adopting is final.
            Plan::Adopt if case.may_still_have_source() => {
                return Err(case.refusal(Reason::Database, survey));
            }
            Plan::Adopt => {
                tracing::warn!(
                    path = %case.database.path().display(),
                    "the database file was replaced and does not match the old file's checksums; using it as it is"
                );
                let mut sidecars = case.database.files();
                sidecars.pop();
                self.quarantine(&self.plan_quarantine(&sidecars)?, &mut case.journal)?;
                self.note_database();
            }
            Plan::Join(peer) => {
                case.journal.has_joined = !RecoveryBug::JoinForgotten.is_enabled();
                self.save(&case.journal)?;
                recovered.first = self.join_restored(survey.reached(peer));
            }
            Plan::Fetch(peer) => {
                // A new WAL changes what the next start does, so these checks precede it.
                self.begin_repair(case)?;
                self.plan_quarantine(&case.database.files())?;
                let image = match self.fetch(case, survey.reached(peer), network)? {
                    Ok(image) => image,
                    Err(failure) => return Ok(Err(failure)),
                };
                self.ensure_log(survey.reached(peer))?;
                case.journal.replaced_index = case.acknowledged;
                return self.replace_database(case, Action::RepairFromPeer, |_| Ok(image));
            }
            Plan::Copy(peer) => {
                let is_confirmed = matches!(survey.evidence.peers[peer],
                    Peer::Running(peer) if peer.standing == Some(Standing::Confirmed));
                let fetch =
                    |case: &mut Case| self.copy(case, survey.reached(peer), is_confirmed, network);
                return self.replace_database(case, Action::RepairFromPeer, fetch);
            }
            Plan::Rebuild(source) => {
                let action = match source {
                    Source::Wal => Action::RepairFromWal,
                    Source::Archive => Action::RepairFromArchive,
                };
                return self.replace_database(case, action, |case| self.rebuild(case, source));
            }
            Plan::Rejoin(peer) => return self.rejoin(case, survey.reached(peer), network),
        }
        if case.journal.pending.is_some() {
            tracing::info!(
                cause = case.journal.cause,
                "the last run's finding is not confirmed; starting normally"
            );
            case.journal.close_finding();
            self.save(&case.journal)?;
        }
        Ok(Ok(recovered))
    }

    fn join_restored(&self, peer: &Reached) -> Option<FirstStart> {
        let id = peer.listed.as_ref()?.id;
        tracing::warn!(
            peer = peer.url,
            name = self.config.name,
            "the cluster was restored from a snapshot, but this member is empty; getting the database from the leader"
        );
        Some(joining(id, peer.cluster_id, peer.members.clone()))
    }

    fn replace_database(
        &self,
        case: &mut Case,
        action: Action,
        fetch: impl FnOnce(&mut Case) -> Result<Image, String>,
    ) -> Result<Result<Recovered, String>, StartError> {
        self.begin_repair(case)?;
        // The lock keeps another process from starting on this directory.
        let boot = self.open_log()?;
        self.plan_quarantine(&case.database.files())?;
        let image = match fetch(case) {
            Ok(image) => image,
            Err(failure) => return self.remove_scratch().map(|()| Err(failure)),
        };
        let journal = &mut case.journal;
        (journal.completed, journal.installing) = (Some(action), Some(image.clone()));
        journal.attempts += 1;
        journal.owner = Owner::of(&case.scan);
        journal.uses_lsm = case.database.kind == EngineKind::Lsm;
        self.save(journal)?;
        self.install(&case.database, boot, &image, journal)?;
        tracing::warn!(action = action.label(), "rebuilt the database");
        journal.close_finding();
        self.save(journal)?;
        Ok(Ok(Recovered {
            first: None,
            is_repaired: true,
        }))
    }

    /// Replaces the database with a received one, or else from the WAL, without a decision. Returns false if that source
    /// does not fit the WAL.
    #[cfg(feature = "stepped")]
    pub(crate) fn repair_from(
        &self,
        received: Option<varve_proto::raftpb::Snapshot>,
        accepts_older: bool,
    ) -> Result<bool, StartError> {
        let Some(mut case) = self.examine(
            Some(StartError::Damaged("a repair was requested".to_owned())),
            1,
        )?
        else {
            return Ok(false);
        };
        let result = match received {
            None if case.local.source != Some(Source::Wal) => return Ok(false),
            None => self.replace_database(&mut case, Action::RepairFromWal, |case| {
                self.rebuild(case, Source::Wal)
            }),
            Some(snapshot) => {
                let (index, term) = (snapshot.metadata.index, snapshot.metadata.term);
                let is_in_wal = case.scan.at(index).is_some_and(|own| own.term == term);
                if index < case.target.0 && !(accepts_older && is_in_wal) {
                    return Ok(false);
                }
                let fetch = |case: &mut Case| self.catch_up(case, Image::received(snapshot));
                self.replace_database(&mut case, Action::RepairFromPeer, fetch)
            }
        };
        result?.map(|_| true).map_err(StartError::Other)
    }

    fn begin_repair(&self, case: &mut Case) -> Result<(), StartError> {
        if case.journal.attempts >= MAX_ATTEMPTS {
            case.journal.attempts = 0;
            self.save(&case.journal)?;
            return Err(case.exhausted());
        }
        if !std::mem::replace(&mut case.has_begun, true)
            && let Some(error) = &case.cause
        {
            tracing::error!(%error, "the data directory is damaged; starting a repair");
        }
        Ok(())
    }

    /// Removing a voter cannot be undone, so the files are known to be movable before the cluster is asked.
    fn rejoin(
        &self,
        case: &mut Case,
        peer: &Reached,
        network: &dyn Network,
    ) -> Result<Result<Recovered, String>, StartError> {
        self.begin_repair(case)?;
        let old_id = case.scan.metadata.as_ref().map(|metadata| metadata.node_id);
        if !case.has_no_data() && !RecoveryBug::ReplaceBeforeCheck.is_enabled() {
            self.plan_abandonment()?;
        }
        let request = RejoinRequest {
            peer_urls: self.own_urls(),
            // Earlier releases record only `lost_id`.
            had_log: !case.has_no_data() || case.journal.had_log || case.journal.lost_id.is_some(),
            // A leader remembers the acknowledgements of a member that lost everything before it was published.
            lost_id: case
                .member_id()
                .or(old_id.filter(|_| case.local.finding == Finding::LostEntries)),
            max_learners: Some(self.config.max_learners),
            log_may_return: case.local.log != Log::Corrupt,
            aliases: peer
                .listed
                .iter()
                .flat_map(|m| m.peer_urls.clone())
                .collect(),
        };
        let (id, members) = match network.rejoin(peer, &request) {
            Ok(RejoinResponse::Joined { id, members }) => (id, members),
            Ok(RejoinResponse::Wait(reason)) | Err(reason) => return Ok(Err(reason)),
            Ok(_) => return Ok(Err("the membership has changed".to_owned())),
        };
        tracing::warn!(local_member_id = %format_args!("{id:x}"), "rejoining the cluster as a learner with a new ID");
        if !case.has_no_data()
            || case.local.log == Log::Missing && old_id.is_some_and(|old| old != id)
        {
            let journal = &mut case.journal;
            journal.close_finding();
            journal.attempts += 1;
            (journal.abandoning, journal.had_log) = (true, true);
            journal.uses_lsm = case.database.kind == EngineKind::Lsm;
            (journal.lost_id, journal.cluster_id) = (old_id, Some(peer.cluster_id));
            journal.token = Some(self.token_hash());
            journal.peer_urls = members.iter().flat_map(|m| m.peer_urls.clone()).collect();
            self.save(journal)?;
            self.abandon(journal)?;
        }
        Ok(Ok(Recovered {
            first: Some(joining(id, peer.cluster_id, members)),
            is_repaired: true,
        }))
    }

    fn abandon(&self, journal: &mut Journal) -> Result<(), StartError> {
        self.quarantine(&self.plan_abandonment()?, journal)?;
        journal.close_finding();
        self.save(journal)
    }

    /// Finishes the irreversible part of a plan that was interrupted, whatever the flags are now. Returns whether it did.
    pub(crate) fn resume(&self) -> Result<bool, StartError> {
        let mut journal = self.journal()?;
        if !journal.abandoning && journal.installing.is_none() {
            return Ok(false);
        }
        let scan = self.scan(Depth::Beginning)?;
        // An operator may have put other files here since.
        let is_fresh_restore = scan.origin() == Origin::Restored && !scan.has_run;
        let member_id = scan.metadata.as_ref().map(|metadata| metadata.node_id);
        if journal.abandoning
            && !is_fresh_restore
            && (member_id.is_none() || member_id == journal.lost_id)
        {
            return self.abandon(&mut journal).map(|()| true);
        }
        if let Some(image) = journal.installing.take() {
            let boot = match self.open_log() {
                _ if !journal.is_for_member(&scan) => None,
                Err(error) if error.is_log_damage() => None,
                boot => Some(boot?),
            };
            let reinstall = |boot| self.reinstall(&self.database()?, boot, &image, &mut journal);
            if boot.map_or(Ok(false), reinstall)? {
                tracing::warn!("completed an interrupted repair of the database");
                journal.close_finding();
                return self.save(&journal).map(|()| true);
            }
            journal.completed = None;
            tracing::warn!("the database that an interrupted repair prepared is no longer usable");
        }
        journal.abandoning = false;
        self.save(&journal).map(|()| false)
    }

    /// Called when a peer says that this member was removed from `cluster`, its last known membership.
    ///
    /// # Errors
    /// A rejoin has removed it, and not an operator. That happens if it ran before its volume was mounted.
    pub(crate) fn after_removal(
        &self,
        cluster: &Cluster,
        network: &dyn Network,
        ended: &mut Ended,
    ) -> Result<(), StartError> {
        if !self.config.auto_rejoin || cluster.is_removed(cluster.local_id) {
            return Ok(());
        }
        let others = cluster.members().filter(|m| m.id != cluster.local_id);
        let urls: Vec<_> = others.map(|member| member.peer_urls.clone()).collect();
        let placeholder = placeholder(&self.own_urls());
        let lists_replacement = |peer: &Reached| {
            let is_staged = |member: &Member| member.peer_urls.contains(&placeholder);
            peer.listed.as_ref().is_some_and(|m| is_replacement(m.id))
                || peer.members.iter().any(is_staged)
        };
        ended.is_replaced = network.ask(&urls, 0).iter().any(|response| {
            matches!(response, Response::Running(peer) if peer.cluster_id == cluster.cluster_id && lists_replacement(peer))
        });
        if ended.is_replaced {
            let cause = "the cluster has replaced this member with a new ID";
            return Err(StartError::LogLost(cause.to_owned()));
        }
        Ok(())
    }

    /// Records the failure of a member that has stopped. Returns whether it should restart to recover.
    pub(crate) fn record(&self, error: &StartError, ended: Ended) -> bool {
        let (damage, is_enabled) = match error {
            // A WAL that has lost entries opens normally, so the loss is recorded even if it cannot be repaired.
            StartError::LogLost(_) => (Damage::Log, self.config.auto_rejoin),
            _ if error.is_database_damage() && self.config.auto_repair => (Damage::Database, true),
            _ => return false,
        };
        let record = || {
            let Some(owner) = Owner::of(&self.scan(Depth::Fingerprints)?) else {
                return Ok(false);
            };
            let earlier = self.journal()?;
            let may_restart = is_enabled && earlier.attempts < MAX_ATTEMPTS;
            self.save(&Journal {
                pending: Some(damage),
                cause: error.to_string(),
                owner: Some(owner),
                is_outvoted: ended.is_outvoted,
                is_replaced: ended.is_replaced,
                lost_index: ended.lost_index,
                durable_index: ended.durable_index,
                was_forced: earlier.was_forced
                    || self.config.force_new_cluster && ended.durable_index > 0,
                attempts: if may_restart { earlier.attempts + 1 } else { 0 },
                ..earlier
            })?;
            Ok::<_, StartError>(may_restart)
        };
        record().unwrap_or_else(|error| {
            tracing::error!(%error, "failed to schedule a repair");
            false
        })
    }

    /// Whether this start forces a new cluster. The restart after a failure does not repeat that, because the cluster
    /// may have grown since.
    pub(crate) fn forces_new_cluster(&self) -> Result<bool, StartError> {
        if !self.config.force_new_cluster || RecoveryBug::ForceRepeated.is_enabled() {
            return Ok(self.config.force_new_cluster);
        }
        let journal = self.journal()?;
        if !journal.was_forced {
            self.reject_force_during_catch_up(&journal)?;
        }
        Ok(!journal.was_forced || !journal.is_for_member(&self.scan(Depth::Beginning)?))
    }

    /// Whether an empty WAL is that of a join, and not of an interrupted bootstrap.
    pub(crate) fn has_joined(&self) -> Result<bool, StartError> {
        Ok(self.journal()?.has_joined)
    }

    /// Called once the member's threads run.
    pub(crate) fn started(&self, metrics: &Metrics) -> Result<(), StartError> {
        self.note_database();
        if let Err(error) = self.record_owner() {
            tracing::warn!(%error, "failed to record the cluster ID");
        }
        let mut journal = self.journal()?;
        if let Some(action) = journal.completed {
            metrics.faults().count(action);
        }
        if std::mem::take(&mut journal.was_forced) {
            if self.config.force_new_cluster {
                tracing::warn!(
                    "ignored --force-new-cluster, which the run before this recovery had already applied; the next start applies it again unless you remove it"
                );
            }
            self.save(&journal)?;
        }
        Ok(())
    }

    pub(super) fn scan(&self, depth: Depth) -> Result<LogScan, StartError> {
        if !varve_raftnode::has_wal(&self.fs, &self.dir.wal)? {
            return Ok(LogScan::default());
        }
        Ok(LogScan::read(&self.fs, &self.dir.wal, depth).map_err(varve_raftnode::Error::from)?)
    }
}

fn joining(id: u64, cluster_id: u64, mut members: Vec<Member>) -> FirstStart {
    members.retain(|member| member.id != id);
    FirstStart {
        id,
        cluster_id,
        initial: Vec::new(),
        remotes: members,
    }
}
