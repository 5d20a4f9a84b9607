//! Chooses the message and the advice for a start that stops: a pure function, like the decision itself.
use varve_diagnosis::advice::{self, Advice};

use super::{Evidence, Match, Reason, Standing};
use crate::evidence::{Db, Log, Restore};

/// What only the advice depends on. None of it changes the plan.
#[derive(Clone, Copy, Debug)]
pub struct Circumstances {
    /// Whether the peers can commit a membership change without this member.
    pub peers_have_quorum: bool,
    /// Whether that quorum has not committed all that this member acknowledged.
    pub quorum_is_behind: bool,
    /// Whether the other of two voters lacks such entries.
    pub partner_is_behind: bool,
    /// Whether a source's database was rejected because it differs from this member's.
    pub contradicts_donor: bool,
    /// Whether the WAL is neither proven nor ruled out as a source.
    pub wal_may_suffice: bool,
    /// Whether the database is intact and ahead of the WAL, and lists this member as the only voter.
    pub can_continue_alone: bool,
}

/// Returns what is wrong, and what the operator can do.
pub fn explain(
    reason: Reason,
    evidence: &Evidence,
    facts: Circumstances,
) -> (&'static str, Advice) {
    let (flags, local) = (evidence.flags, evidence.local);
    let problem = local.problem().unwrap_or_default();
    let (is_alone, is_forced) = (evidence.peers.is_empty(), flags.force_new_cluster);
    let partner = evidence.partner().map(|(_, partner)| partner.log);
    let by_quorum = |advice| match partner {
        Some(_) if reason == Reason::OtherHistory => advice::OTHER_HISTORY_OF_TWO,
        Some(Match::Unreported) => advice::ONE_OF_TWO_BESIDE_ETCD,
        Some(_) if facts.partner_is_behind => advice::PARTNER_DIFFERS,
        Some(_) => advice::ONE_OF_TWO,
        None if matches!(reason, Reason::Log | Reason::Database) && facts.quorum_is_behind => {
            advice::QUORUM_IS_BEHIND
        }
        None if facts.peers_have_quorum => advice,
        None => advice::AWAIT_QUORUM,
    };
    let is_disputed =
        facts.contradicts_donor || evidence.any(|peer| peer.standing == Some(Standing::Disputed));
    let is_fresh = local.restore == Restore::Fresh;
    match reason {
        Reason::Database => (
            match (flags.auto_repair, local.knows_extent) {
                (false, _) => "--auto-repair is off",
                (true, true) => "no source for the database",
                (true, false) => {
                    "no source for the database, which may have entries that the WAL has lost"
                }
            },
            match by_quorum(advice::REPLACE) {
                _ if is_fresh => advice::RESTORED_DATABASE,
                _ if is_forced && !is_alone => advice::RECOVER,
                _ if !flags.auto_repair => advice::REPAIR_IS_OFF,
                _ if is_alone && facts.wal_may_suffice => advice::SOLE_WAL_MAY_SUFFICE,
                _ if is_alone => advice::RECOVER_SOLE,
                _ if is_disputed && partner.is_some() => advice::DONOR_DIFFERS_OF_TWO,
                _ if is_disputed => by_quorum(advice::DONOR_DIFFERS),
                advice::AWAIT_QUORUM if facts.wal_may_suffice => advice::WAL_MAY_SUFFICE,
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
                _ if facts.can_continue_alone && partner.is_none() && !facts.peers_have_quorum => {
                    advice::RECOVER
                }
                advice::REJOIN if flags.auto_rejoin => advice::REPLACE,
                advice => advice,
            },
        ),
        Reason::NoData if evidence.may_be_new_cluster() => (
            "the data directory is empty, and not all members have confirmed that the cluster is new",
            advice::UNCONFIRMED_BOOTSTRAP,
        ),
        Reason::NoData if flags.auto_rejoin => (
            "the data directory is empty, and the member failed to rejoin its cluster",
            by_quorum(advice::NO_DATA),
        ),
        Reason::NoData => (
            "the data directory is empty, but the cluster has already been bootstrapped",
            by_quorum(advice::HAS_RUN),
        ),
        Reason::Following => (
            "the data directory is empty, and this member failed to join the recovered cluster that member/repair names",
            advice::FOLLOWING,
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
            if facts.peers_have_quorum {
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
    }
}
