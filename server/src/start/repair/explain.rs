//! Puts a plan into words: for the log, for the fatal message and for `varve preflight`.
use std::time::Duration;

use rustix::io::Errno;
use varve_state::StartError;
use varve_state::directory::decision::{
    Evidence, Listing, Match, Peer, Plan, Reason, Source, decide,
};
use varve_state::directory::evidence::{Db, Log, Restore};

use super::Repair;
use super::case::Case;
use super::survey::{Network, Response, Survey};
use crate::config::Config;
use crate::peers::routes::{Early, Standing};
use crate::start::advice::{self, Advice};

const FIRST_LOG_AFTER: Duration = Duration::from_secs(1);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

impl Case {
    pub(super) fn log_begin(&mut self) {
        if !std::mem::replace(&mut self.has_begun, true)
            && let Some(error) = &self.cause
        {
            tracing::error!(%error, "the data directory is damaged; starting a repair");
        }
    }

    fn explain(&self, reason: Reason, survey: &Survey) -> (String, Advice) {
        let (found, local) = (&self.found, self.found.local);
        let problem = local.problem().unwrap_or_default();
        let is_alone = self.peers.is_empty();
        let is_forced = self.flags.force_new_cluster;
        let partner = survey.evidence.partner().map(|(at, _)| survey.reached(at));
        let by_quorum = |advice| match partner.map(|partner| &partner.history) {
            Some(_) if reason == Reason::OtherHistory => advice::OTHER_HISTORY_OF_TWO,
            Some(Some(history))
                if history.last_index < found.acknowledged()
                    || local.is_one_of_two
                        && !history.reaches(found.target.0, found.stored.term) =>
            {
                advice::PARTNER_DIFFERS
            }
            Some(Some(_)) => advice::ONE_OF_TWO,
            Some(None) => advice::ONE_OF_TWO_BESIDE_ETCD,
            None if matches!(reason, Reason::Log | Reason::Database)
                && survey.quorum_lacks(found.acknowledged()) =>
            {
                advice::QUORUM_IS_BEHIND
            }
            None if survey.peers_have_quorum() => advice,
            None => advice::AWAIT_QUORUM,
        };
        let is_disputed = self.contradicts_donor
            || survey
                .evidence
                .any(|peer| peer.standing == Some(Standing::Disputed));
        let is_fresh = local.restore == Restore::Fresh;
        let wal_may_suffice =
            reason == Reason::Database && !found.is_wal_proven() && found.wal_objection().is_none();
        let (what, advice) = match reason {
            Reason::Database => (
                match (self.flags.auto_repair, local.knows_extent) {
                    (false, _) => "--auto-repair is off",
                    (true, true) => "no source for the database",
                    (true, false) => {
                        "no source for the database, which may have entries that the WAL has lost"
                    }
                },
                match by_quorum(advice::REPLACE) {
                    _ if is_fresh => advice::RESTORED_DATABASE,
                    _ if is_forced && !is_alone => advice::RECOVER,
                    _ if !self.flags.auto_repair => advice::REPAIR_IS_OFF,
                    _ if is_alone && wal_may_suffice => advice::SOLE_WAL_MAY_SUFFICE,
                    _ if is_alone => advice::RECOVER_SOLE,
                    _ if is_disputed && partner.is_some() => advice::DONOR_DIFFERS_OF_TWO,
                    _ if is_disputed => by_quorum(advice::DONOR_DIFFERS),
                    advice::AWAIT_QUORUM if wal_may_suffice => advice::WAL_MAY_SUFFICE,
                    advice => advice,
                },
            ),
            Reason::Log => (
                problem,
                match by_quorum(advice::REJOIN) {
                    _ if is_fresh => advice::RESTORE_AGAIN,
                    _ if is_alone && local.database == Db::Intact => advice::RECOVER_SOLE,
                    // With both files damaged, members may have joined that neither lists.
                    _ if is_alone || is_forced => advice::RECOVER,
                    _ if self.can_continue_alone()
                        && partner.is_none()
                        && !survey.peers_have_quorum() =>
                    {
                        advice::RECOVER
                    }
                    advice::REJOIN if self.flags.auto_rejoin => advice::REPLACE,
                    advice => advice,
                },
            ),
            Reason::NoData if survey.evidence.may_be_new_cluster() => (
                "the data directory is empty, and not all members have confirmed that the cluster is new",
                advice::UNCONFIRMED_BOOTSTRAP,
            ),
            Reason::NoData if self.flags.auto_rejoin => (
                "the data directory is empty, and the member failed to rejoin its cluster",
                by_quorum(advice::NO_DATA),
            ),
            Reason::NoData => (
                "the data directory is empty, but the cluster has already been bootstrapped",
                by_quorum(advice::HAS_RUN),
            ),
            Reason::NotAlone if local.has_no_data() => (
                "the data directory is empty and --initial-cluster lists only this member, but its cluster has others",
                advice::EMPTY_FOUNDER,
            ),
            Reason::NotAlone if is_fresh => (
                "this member was restored as the only one, but the cluster that it belonged to is still running",
                advice::RESTORED_FOUNDER,
            ),
            Reason::NotAlone => (
                "this member would serve a second cluster",
                advice::OTHER_LEADER,
            ),
            Reason::Removed => (
                "no member has the peer URLs and the ID of this one",
                advice::REMOVED,
            ),
            Reason::OtherToken => (
                "the data directory is empty, and a cluster with another --initial-cluster-token has a member at these URLs",
                advice::OTHER_TOKEN,
            ),
            Reason::OtherHistory => (
                "the other members have the same cluster ID, but another history",
                by_quorum(advice::OTHER_HISTORY),
            ),
            Reason::RestoreBesideCluster => (
                "this member was restored from a snapshot, but the cluster that it belonged to is still running",
                if survey.peers_have_quorum() {
                    advice::FINISH_RESTORE
                } else {
                    advice::STOP_OLD_MEMBERS
                },
            ),
            Reason::RestoreBesideLog => (problem, advice::CLEAR_WAL),
            Reason::RestoreUnfinished => (problem, advice::FINISH_STAGED),
            Reason::Unpaired if local.log == Log::Foreign => (problem, advice::FOREIGN_LOG),
            Reason::Unpaired if is_fresh || local.log == Log::Missing => {
                (problem, advice::RESTORE_AGAIN)
            }
            Reason::Unpaired => (problem, advice::UNPAIRED),
            Reason::PartnerDiffers => (problem, advice::PARTNER_DIFFERS),
            Reason::Archive => (
                "the data directory is empty, but the cluster has already been bootstrapped",
                advice::HAS_RUN,
            ),
            Reason::CatchingUp => (
                "failed to force a new cluster: a repair has not caught up with the database that it replaced",
                advice::FINISH_CATCH_UP,
            ),
            Reason::Stuck => (problem, advice::CHECK_DISK),
            Reason::Exhausted => (
                "the member was repaired repeatedly without becoming ready",
                advice::CHECK_DISK,
            ),
        };
        let details = match reason {
            Reason::Unpaired | Reason::RestoreBesideLog | Reason::RestoreUnfinished => {
                let [database, wal] = found.describe();
                format!("database: {database}; WAL: {wal}")
            }
            Reason::NotAlone => Vec::from_iter(found.journal.peer_urls.clone()).join(", "),
            _ => self.details(survey),
        };
        let mut text = if details.is_empty() {
            what.to_owned()
        } else {
            format!("{what} ({details})")
        };
        if self.source_failed_with(Errno::NOSPC) {
            text += "; first free disk space for a second copy of the database, and restart";
        }
        (text, advice)
    }

    /// Whether the database is intact and ahead of the WAL, and lists this member as the only voter.
    fn can_continue_alone(&self) -> bool {
        let voters = self.found.target.1.voters().map(|voter| voter.id);
        (self.found.local.log, self.found.local.database) == (Log::Shortened, Db::Intact)
            && voters.eq(self.found.member_id())
    }

    pub(super) fn has_disk_error(&self) -> bool {
        let mut errors = [Errno::NOSPC, Errno::DQUOT, Errno::IO].into_iter();
        errors.any(|errno| self.source_failed_with(errno))
    }

    fn source_failed_with(&self, errno: Errno) -> bool {
        let text = std::io::Error::from(errno).to_string();
        let mut failures = self.peer_failures.iter().chain(&self.source_failures);
        failures.any(|failure| failure.contains(&text))
    }

    fn details(&self, survey: &Survey) -> String {
        let peers = survey.evidence.peers.iter().zip(&survey.responses);
        let peers = peers
            .zip(&survey.urls)
            .filter_map(|((peer, response), url)| {
                Some(format!("{url}: {}", describe(*peer, response)?))
            });
        let failures = self.peer_failures.iter().chain(&self.source_failures);
        peers
            .chain(survey.failures.iter().chain(failures).cloned())
            .collect::<Vec<_>>()
            .join("; ")
    }

    pub(super) fn log_wait(&mut self, config: &Config, survey: &Survey, waited: Duration) {
        if waited >= self.next_log.max(FIRST_LOG_AFTER) {
            self.next_log = waited + LOG_INTERVAL;
            let reason = self.details(survey);
            // The wait can last minutes, so the operator gets the advice of the exit that would follow it.
            let at_end = Evidence {
                waited: Duration::MAX,
                ..survey.evidence.clone()
            };
            let advice = match decide(&at_end) {
                Plan::Stop(reason) => {
                    Some(self.explain(reason, survey).1.for_member(&config.subject()))
                }
                _ => None,
            };
            tracing::warn!(
                reason,
                advice,
                "this member cannot start yet and is waiting for its peers"
            );
        }
    }
}

fn describe(peer: Peer, response: &Response) -> Option<&str> {
    let running = match (peer, response) {
        (_, Response::Failed(error)) => return Some(error),
        (_, Response::Early(Early::HasRun(_))) => return Some("it has data, but no usable WAL"),
        (Peer::Running(running), _) => running,
        (Peer::Empty, _) => return Some("it has no data"),
        (Peer::OtherToken, _) => return Some("its cluster has another token"),
        (Peer::Foreign, _) => return Some("it belongs to another cluster"),
        _ => return Some("it is starting"),
    };
    Some(match (running.log, running.standing) {
        (Match::Unreported, _) => "it runs etcd or an older release",
        (Match::Different, _) => "its log has other entries",
        _ if running.listing == Listing::Absent => "it does not list this member",
        (_, Some(Standing::Disputed)) => "its database differs from another member's",
        _ if running.has_failed => return None,
        (Match::Purged | Match::Unknown, _) => "its WAL has no entry to compare with this member's",
        (Match::Behind, _) => "it is behind this member",
        _ if running.is_current => return None,
        _ => "it has no quorum",
    })
}

impl Repair<'_> {
    pub(super) fn refusal(&self, case: &mut Case, reason: Reason, survey: &Survey) -> StartError {
        match case.archive.take().filter(|_| reason == Reason::Archive) {
            Some(Err(error)) => return error,
            // A running cluster has more than its archive.
            Some(Ok(found)) if !survey.peers_have_quorum() => {
                return found.refusal(self.config);
            }
            _ => {}
        }
        if let Some(cause) = case.cause.take_if(|_| reason == Reason::Stuck) {
            return cause;
        }
        let (why, advice) = case.explain(reason, survey);
        // The cause of an unpaired database only repeats the reason.
        let cause = case.cause.take().filter(|_| reason != Reason::Unpaired);
        StartError::unrecovered(cause, why, advice)
    }

    /// What a start would do once it has stopped waiting, or `None` for an ordinary start. Changes nothing.
    ///
    /// # Errors
    /// The error with which it would exit.
    pub(crate) fn preview(
        &self,
        case: &mut Case,
        network: &dyn Network,
    ) -> Result<Option<String>, StartError> {
        let survey = self.survey(case, network, Duration::MAX);
        let url = |peer| &survey.reached(peer).url;
        Ok(Some(match decide(&survey.evidence) {
            Plan::Start | Plan::Wait => return Ok(None),
            Plan::Reindex => {
                "rebuild the key index from the database, which passes its checksums".to_owned()
            }
            Plan::Adopt => {
                "use the replaced database file as it is, and compute its checksums again"
                    .to_owned()
            }
            Plan::ReadArchive | Plan::RestoreArchive => {
                "look for this member's data in the archive".to_owned()
            }
            Plan::MoveLog => "move the restored WAL from member/wal to --wal-dir".to_owned(),
            Plan::Join(peer) => format!(
                "join the restored cluster of {} and get its database",
                url(peer)
            ),
            Plan::Fetch(peer) => format!(
                "move the database aside and copy it from {}, unless the two differ at a revision",
                url(peer)
            ),
            Plan::Copy(peer) => {
                format!("move the database aside and copy it from {}", url(peer))
            }
            Plan::Rebuild(Source::Wal) => {
                "move the database aside and rebuild it from the WAL".to_owned()
            }
            Plan::Rebuild(Source::Archive) => {
                "move the database aside and rebuild it from the archive, if that matches the WAL"
                    .to_owned()
            }
            Plan::Rejoin(peer) => format!(
                "have {} replace this member with a new ID, and move its files aside",
                url(peer)
            ),
            Plan::Stop(reason) => return Err(self.refusal(case, reason, &survey)),
        }))
    }
}
