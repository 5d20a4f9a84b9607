//! Puts a plan into words: for the log, for the fatal message and for `varve preflight`.
use std::time::Duration;

use varve_state::StartError;

use super::Repair;
use super::case::Case;
use super::decide::{Plan, Reason, decide};
use super::evidence::{Listing, Log, Match, Peer, Restore, Source};
use super::survey::{Network, Response, Survey};
use crate::peers::routes::Standing;

const FIRST_LOG_AFTER: Duration = Duration::from_secs(1);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

macro_rules! add_again {
    () => {
        "add it again (etcdctl member add), move its data directory aside, and start it with --initial-cluster-state=existing"
    };
}

macro_rules! replace {
    () => {
        concat!("remove this member (etcdctl member remove), ", add_again!())
    };
}

const REPLACE_DATABASE: &str = concat!(
    "this member's database is unusable, and the other members have a quorum and all the data. If --auto-repair is off, \
     restart with --auto-repair=true. Otherwise, ",
    replace!()
);
const REPLACE_LOG: &str = concat!(
    "this member has lost Raft entries, so it must not vote under its current ID. The other members have a quorum and all \
     the data: restart this member with --auto-rejoin. If that is already set, ",
    replace!()
);
const AWAIT_QUORUM: &str = "the other members have no quorum. Keep the data directory, start them, and then start this \
    member again. If a quorum is lost for good, start the most recent intact member with --force-new-cluster. If no member \
    is intact, restore a backup on all of them (varveutl snapshot restore)";
const SOLE_DATABASE: &str = "this member's database is unusable, and there is no other member. Copy the data directory \
    first. If --auto-repair is off, restart with --auto-repair=true. Otherwise, restore a recent backup (varveutl snapshot \
    restore), or recover the readable keys with varveutl salvage. If the database still opens, \
    --auto-repair=false starts with it as it is";
const SOLE_LOG: &str = "this member's WAL is corrupt or incomplete, and no other member can replace it. Keep the data \
    directory. If the WAL is on another volume, mount it and start again. Otherwise, the database has all but the last \
    moments of data. With the lsm engine, first run: varve convert --to btree DATA_DIR. Then run: varveutl snapshot restore \
    DATA_DIR/member/snap/db --skip-hash-check --bump-revision 1000000000 --mark-compacted --data-dir NEW_DIR. That also \
    needs this member's name and peer URL flags, and it writes a btree database. If the database is corrupt too, recover its readable keys with varveutl salvage";
const RESTORE_AGAIN: &str = "this member was restored, but its files are incomplete. If a volume is not mounted, mount it \
    and start again. Otherwise, move its data directory aside and repeat the restore (varveutl snapshot restore), with the \
    same --wal-dir as the server";
const CLEAR_WAL: &str = "move the contents of the WAL directory aside, and start again. If the restore wrote no WAL to \
    member/wal, move the data directory aside too, and repeat the restore (varveutl snapshot restore)";
const NO_DATA: &str = concat!(
    "if this member's volume is not mounted, mount it and start again. If its data is lost, ",
    replace!()
);
const REMOVED: &str = concat!(
    "if this member was removed on purpose, do not start it again. Otherwise, ",
    add_again!()
);
const OTHER_HISTORY: &str = concat!(
    "the cluster was restored or forced without this member, or this directory is a copy. To keep this member's data, \
     start it at another address with --force-new-cluster. To use the other members' data instead, ",
    replace!()
);
const FINISH_RESTORE: &str = concat!(
    "to finish the restore, stop all members, restore the same snapshot on each, and then start them. A new \
     --initial-cluster-token keeps restored members apart from old ones. To keep the running cluster's data instead, ",
    replace!()
);
const RESTORE_DIFFERS: &str = concat!(
    "keep the data directory, and compare it with a peer's (etcd-dump-db diff). If the other members have the right data, ",
    replace!(),
    ". Only if they were meant to be restored and were not, repeat the restore on all members, which discards their writes"
);
const OTHER_TOKEN: &str = concat!(
    "if this member belongs to the running cluster, start it with that cluster's --initial-cluster-token. If it starts a \
     new cluster, stop the old members first. To join the running cluster under a new ID regardless, ",
    replace!()
);
const CHECK_DISK: &str = "check the disk with dmesg and smartctl, and then start the member again. The files from before \
    the first repair are in member/corrupt";

impl Case {
    pub(super) fn refusal(&mut self, reason: Reason, survey: &Survey) -> StartError {
        let (why, advice) = self.explain(reason, survey);
        StartError::unrecovered(self.cause.take(), why, advice)
    }

    /// A missing database is rebuilt without a comparison, which lets an operator supply the proof.
    pub(super) fn override_advice(&self) -> String {
        format!(
            "if you know that the WAL is complete and that the member was not started from a backup, move {} aside to \
             rebuild it",
            self.database.path().display()
        )
    }

    pub(super) fn exhausted(&mut self) -> StartError {
        let why = "the member was repaired repeatedly without becoming ready".to_owned();
        StartError::unrecovered(self.cause.take(), why, CHECK_DISK)
    }

    fn explain(&self, reason: Reason, survey: &Survey) -> (String, &'static str) {
        let is_alone = self.peers.is_empty() || self.flags.force_new_cluster;
        let by_quorum = |advice| {
            if survey.peers_have_quorum() {
                advice
            } else {
                AWAIT_QUORUM
            }
        };
        let is_fresh = self.local.restore == Restore::Fresh;
        let (what, advice) = match reason {
            Reason::Database => (
                match (self.flags.auto_repair, self.local.knows_extent) {
                    (false, _) => "--auto-repair is off",
                    (true, true) => "no source for the database",
                    (true, false) => {
                        "no source for the database, which may have entries that the WAL has lost"
                    }
                },
                match (is_fresh, is_alone) {
                    (true, _) => RESTORE_AGAIN,
                    (_, true) => SOLE_DATABASE,
                    _ => by_quorum(REPLACE_DATABASE),
                },
            ),
            Reason::Log => (
                match self.local.log {
                    Log::Shortened => "the WAL ends before entries that the member has applied",
                    _ => "the member cannot start from this WAL",
                },
                match (is_fresh, is_alone) {
                    (true, _) => RESTORE_AGAIN,
                    (_, true) => SOLE_LOG,
                    _ => by_quorum(REPLACE_LOG),
                },
            ),
            Reason::NoData => (
                "the data directory is empty, and the member failed to rejoin its cluster",
                by_quorum(NO_DATA),
            ),
            Reason::Removed => (
                "no member has the peer URLs and the ID of this one",
                REMOVED,
            ),
            Reason::OtherToken => (
                "the data directory is empty, and a cluster with another --initial-cluster-token has a member at these URLs",
                OTHER_TOKEN,
            ),
            Reason::OtherHistory => (
                "the other members have the same cluster ID, but another history",
                by_quorum(OTHER_HISTORY),
            ),
            Reason::RestoreBesideCluster => (
                "this member was restored from a snapshot, but the cluster that it belonged to is still running",
                if survey.peers_have_quorum() {
                    FINISH_RESTORE
                } else {
                    STOP_OLD_MEMBERS
                },
            ),
            Reason::RestoreBesideLog => (
                "the database was restored from a snapshot, but the WAL is from before the restore",
                CLEAR_WAL,
            ),
            Reason::RestoreOutvoted => (
                "this member was restored from a snapshot, and a quorum has other data",
                RESTORE_DIFFERS,
            ),
        };
        let details = self.details(survey);
        let mut text = if details.is_empty() || reason == Reason::RestoreBesideLog {
            what.to_owned()
        } else {
            format!("{what} ({details})")
        };
        if reason == Reason::Database && self.flags.auto_repair && self.local.source.is_some() {
            text = format!("{text}; {}", self.override_advice());
        }
        (text, advice)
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

    pub(super) fn log_wait(&mut self, survey: &Survey, waited: Duration) {
        if waited >= self.next_log.max(FIRST_LOG_AFTER) {
            self.next_log = waited + LOG_INTERVAL;
            let reason = self.details(survey);
            tracing::warn!(
                reason,
                "this member cannot start yet and is waiting for its peers"
            );
        }
    }
}

const STOP_OLD_MEMBERS: &str = "to finish the restore, stop the members that were not restored, restore the same snapshot \
    on each, and then start all members. A new --initial-cluster-token keeps restored members apart from old ones";

fn describe(peer: Peer, response: &Response) -> Option<&str> {
    let running = match (peer, response) {
        (_, Response::Failed(error)) => return Some(error),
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
            Plan::MoveLog => "move the restored WAL from member/wal to --wal-dir".to_owned(),
            Plan::Join(peer) => format!(
                "join the restored cluster of {} and get its database",
                url(peer)
            ),
            Plan::Copy(peer) => format!("move the database aside and copy it from {}", url(peer)),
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
            Plan::Stop(reason) => return Err(case.refusal(reason, &survey)),
        }))
    }
}
