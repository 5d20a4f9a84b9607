//! Puts a plan into words: for the log, for the fatal message and for `varve preflight`.
use std::time::Duration;

use varve_machine::StartError;
use varve_state::StartAdvice as _;
use varve_state::directory::decision::{
    Circumstances, Evidence, Listing, Match, Peer, Plan, Reason, Source, decide, explain,
};
use varve_state::directory::repair::DiskError;
use varve_state::evidence::{Db, Log};

use super::Repair;
use super::case::{Case, SourceFailure};
use super::survey::{Network, Response, Survey};
use crate::config::Config;
use crate::peers::routes::{Early, Standing};
use crate::start::advice::Advice;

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
        let (found, acknowledged) = (&self.found, self.found.acknowledged());
        let partner = survey.evidence.partner();
        let partner = partner.and_then(|(at, _)| survey.reached(at).history.as_ref());
        let facts = Circumstances {
            peers_have_quorum: survey.peers_have_quorum(),
            quorum_is_behind: survey.quorum_lacks(acknowledged),
            partner_is_behind: partner.is_some_and(|history| {
                history.last_index < acknowledged
                    || found.local.is_one_of_two
                        && !history.reaches(found.target.0, found.stored.term)
            }),
            contradicts_donor: self.contradicts_donor,
            wal_may_suffice: reason == Reason::Database
                && !found.is_wal_proven()
                && found.wal_objection().is_none(),
            can_continue_alone: self.can_continue_alone(),
        };
        let (what, advice) = explain(reason, &survey.evidence, facts);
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
        if self.failures().any(|it| it.disk == Some(DiskError::Full)) {
            text += "; first free disk space for a second copy of the database, and restart";
        }
        (text, advice)
    }

    fn can_continue_alone(&self) -> bool {
        let voters = self.found.target.1.voters().map(|voter| voter.id);
        (self.found.local.log, self.found.local.database) == (Log::Shortened, Db::Intact)
            && voters.eq(self.found.member_id())
    }

    pub(super) fn has_disk_error(&self) -> bool {
        self.failures().any(|failure| failure.disk.is_some())
    }

    fn failures(&self) -> impl Iterator<Item = &SourceFailure> {
        self.peer_failures.iter().chain(&self.source_failures)
    }

    fn details(&self, survey: &Survey) -> String {
        let peers = survey.evidence.peers.iter().zip(&survey.responses);
        let peers = peers
            .zip(&survey.urls)
            .filter_map(|((peer, response), url)| {
                Some(format!("{url}: {}", describe(*peer, response)?))
            });
        let failures = self.failures().map(|failure| &failure.text);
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
            let step = match decide(&at_end) {
                Plan::Stop(reason) => Some(self.explain(reason, survey).1),
                _ => None,
            };
            let [advice_code, remedy, remedy_command] = config.remedy(step);
            tracing::warn!(
                reason,
                advice = step.map(|it| it.for_member(&config.subject())),
                advice_code,
                remedy,
                remedy_command,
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
