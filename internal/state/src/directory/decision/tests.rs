//! The rules of ADR 23, checked for every combination of local evidence with one peer, and for a sample with more.
use std::sync::atomic::{AtomicUsize, Ordering};

use varve_diagnosis::remedy::Remedy;

use super::*;
use crate::evidence::Local;

const BOOLS: [bool; 2] = [false, true];
const UNTRIED: Progress = Progress {
    source: None,
    archive: Archived::Nothing,
    seen: Seen::Nothing,
    is_contested: false,
    is_exhausted: false,
    is_stuck: false,
    is_catching_up: false,
    is_following: false,
    has_disk_error: false,
};
const SOURCES: [Option<Source>; 3] = [None, Some(Source::Wal), Some(Source::Archive)];

/// Takes digits off a number, so that counting enumerates all combinations.
struct Digits(usize);

impl Digits {
    fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        let value = values[self.0 % values.len()];
        self.0 /= values.len();
        value
    }
}

fn all<T>(make: impl Fn(&mut Digits) -> T) -> Vec<T> {
    let values = (0..).map_while(|number| {
        let mut digits = Digits(number);
        let value = make(&mut digits);
        (digits.0 == 0).then_some(value)
    });
    values.collect()
}

fn members() -> Vec<(Flags, Local)> {
    let mut members = all(|d| {
        let (founds_cluster, is_declared_existing) =
            d.pick(&[(true, false), (false, true), (false, false)]);
        let flags = Flags {
            auto_repair: d.pick(&BOOLS),
            auto_rejoin: d.pick(&BOOLS),
            restores_archive: true,
            checks_restore: true,
            force_new_cluster: d.pick(&BOOLS),
            founds_cluster,
            is_declared_existing,
        };
        let local = Local {
            finding: d.pick(&[
                Finding::None,
                Finding::Corruption,
                Finding::StartFails,
                Finding::Outvoted,
                Finding::LostEntries,
                Finding::Replaced,
            ]),
            log: d.pick(&[
                Log::Missing,
                Log::Corrupt,
                Log::Shortened,
                Log::Foreign,
                Log::BeforeRestore,
                Log::Misplaced,
                Log::Intact,
            ]),
            database: d.pick(&[
                Db::Empty,
                Db::Missing,
                Db::Behind,
                Db::Unidentified,
                Db::Intact,
                Db::Corrupt,
                Db::Edited,
            ]),
            restore: d.pick(&[
                Restore::None,
                Restore::Unfinished,
                Restore::Fresh,
                Restore::Earlier,
            ]),
            knows_extent: d.pick(&BOOLS),
            is_one_of_two: d.pick(&BOOLS),
        };
        (flags, local)
    });
    members.retain(|(_, local)| {
        (!local.is_one_of_two || local.database == Db::Intact && local.knows_extent)
            && (local.restore != Restore::Unfinished || local.log == Log::Missing)
    });
    members
}

fn progresses() -> Vec<Progress> {
    all(|d| Progress {
        source: d.pick(&SOURCES),
        archive: d.pick(&[
            Archived::Nothing,
            Archived::Unread,
            Archived::Own,
            Archived::Unclear,
        ]),
        seen: d.pick(&[Seen::Nothing, Seen::PeerData, Seen::OwnRun]),
        is_contested: false,
        is_exhausted: d.pick(&BOOLS),
        is_stuck: false,
        is_catching_up: d.pick(&BOOLS),
        is_following: false,
        has_disk_error: d.pick(&BOOLS),
    })
}

/// The verdict on a plan where the files or the archive decide, whatever the peers say.
fn local_verdict(e: &Evidence, plan: Plan) -> Option<bool> {
    let (local, archive) = (e.local, e.progress.archive);
    let (is_stop, is_unfinished) = (
        matches!(plan, Plan::Stop(_)),
        local.restore == Restore::Unfinished,
    );
    if local.has_no_data() {
        return match plan {
            Plan::ReadArchive => Some(archive == Archived::Unread),
            Plan::RestoreArchive => Some(archive == Archived::Own && e.peers.is_empty()),
            Plan::Stop(Reason::Archive) => {
                Some(matches!(archive, Archived::Own | Archived::Unclear))
            }
            // A member does not start empty while its data may be elsewhere.
            Plan::Start if archive != Archived::Nothing => Some(false),
            _ => is_unfinished.then_some(is_stop),
        };
    }
    match (local.log, local.database) {
        (Log::Misplaced, _) => Some(plan == Plan::MoveLog),
        // The right volume may yet be mounted, so nothing is written.
        (Log::BeforeRestore | Log::Foreign, _)
        | (_, Db::Missing | Db::Behind | Db::Unidentified) => Some(is_stop),
        _ if is_unfinished || e.flags.force_new_cluster && e.progress.is_catching_up => {
            Some(is_stop)
        }
        _ => None,
    }
}

fn peers() -> Vec<Peer> {
    let mut peers = all(|d| {
        Peer::Running(Running {
            log: d.pick(&[
                Match::Same,
                Match::Behind,
                Match::Purged,
                Match::Different,
                Match::Unknown,
                Match::Unreported,
            ]),
            listing: d.pick(&[
                Listing::Absent,
                Listing::Unstarted,
                Listing::Started,
                Listing::Replacement,
                Listing::Other,
            ]),
            is_restored: d.pick(&BOOLS),
            is_current: d.pick(&BOOLS),
            has_lost_entries: d.pick(&BOOLS),
            is_partner: d.pick(&BOOLS),
            standing: d.pick(&[
                None,
                Some(Standing::Confirmed),
                Some(Standing::Unconfirmed),
                Some(Standing::Disputed),
            ]),
            has_failed: d.pick(&BOOLS),
        })
    });
    // A partner lists this member as a voter.
    peers.retain(|peer| {
        !matches!(
            peer,
            Peer::Running(Running {
                is_partner: true,
                listing: Listing::Absent | Listing::Other,
                ..
            })
        )
    });
    peers.extend(all(|d| Peer::Starting {
        is_restored: d.pick(&BOOLS),
        has_lost_entries: d.pick(&BOOLS),
    }));
    peers.extend([Peer::Silent, Peer::Empty, Peer::Foreign, Peer::OtherToken]);
    peers
}

fn follows_the_rules(e: &Evidence, plan: Plan) -> bool {
    let (flags, local) = (e.flags, e.local);
    let running = |at: usize| match e.peers[at] {
        Peer::Running(peer) => peer,
        other => panic!("{plan:?} names {other:?}"),
    };
    let has_no_data = local.has_no_data();
    let is_unusable =
        matches!(local.database, Db::Corrupt | Db::Edited) || local.finding == Finding::StartFails;
    // `varveutl verify` fails wherever the files alone prevent a start.
    if matches!(plan, Plan::Stop(_))
        && local.problem().is_none()
        && !e.has_running_peer()
        && !e.progress.is_catching_up
    {
        return false;
    }
    if let Some(verdict) = local_verdict(e, plan) {
        return verdict;
    }
    if e.progress.is_exhausted
        && matches!(
            plan,
            Plan::Copy(_) | Plan::Fetch(_) | Plan::Rebuild(_) | Plan::Rejoin(_)
        )
    {
        return false;
    }
    // The only voter continues from its database.
    let has_log = local.log == Log::Intact
        || local.log == Log::Shortened
            && local.database == Db::Intact
            && (flags.force_new_cluster || e.peers.is_empty());
    let has_partner = e.any(|peer| peer.is_partner) && !e.any(|peer| peer.is_current);
    // A member that has lost entries runs under its ID only beside a partner with the same history.
    if matches!(plan, Plan::Start | Plan::Reindex)
        && (local.log, local.finding) == (Log::Intact, Finding::LostEntries)
        && !flags.force_new_cluster
        && local.restore != Restore::Fresh
        && e.any(|peer| match peer.log {
            Match::Different => peer.is_current || peer.is_partner,
            _ => peer.has_lost_entries && !has_partner,
        })
    {
        return false;
    }
    // A silent peer may know that this member has run, unless a quorum says otherwise.
    if matches!(plan, Plan::Start | Plan::Join(_))
        && has_no_data
        && flags.auto_rejoin
        && !flags.force_new_cluster
        && (flags.founds_cluster || e.waited < PEER_WAIT)
        && e.peers.contains(&Peer::Silent)
        && !e.any(|peer| peer.is_current || peer.log == Match::Unreported)
    {
        return false;
    }
    // A cluster that is known to have run is not bootstrapped again.
    if plan == Plan::Start
        && has_no_data
        && flags.founds_cluster
        && !flags.force_new_cluster
        && if flags.auto_rejoin {
            e.progress.seen == Seen::OwnRun && !e.any(|peer| peer.is_current)
        } else {
            e.progress.seen != Seen::Nothing && !e.has_running_peer()
        }
    {
        return false;
    }
    match plan {
        Plan::Copy(at) => {
            let peer = running(at);
            let is_confirmed = peer.standing == Some(Standing::Confirmed);
            flags.auto_repair
                && !flags.force_new_cluster
                && local.log == Log::Intact
                && (is_unusable
                    || local.finding == Finding::Outvoted
                        && local.restore == Restore::None
                        && is_confirmed)
                && matches!(peer.log, Match::Same | Match::Behind)
                && (is_confirmed || peer.standing == Some(Standing::Unconfirmed))
                && (local.knows_extent || peer.is_current)
                && !peer.has_failed
        }
        Plan::Rebuild(source) => {
            flags.auto_repair
                && has_log
                && is_unusable
                && local.knows_extent
                && e.progress.source == Some(source)
        }
        Plan::Rejoin(at) => {
            let peer = running(at);
            let has_lost_log = local.log != Log::Intact
                || matches!(local.finding, Finding::LostEntries | Finding::Replaced);
            flags.auto_rejoin
                && !flags.force_new_cluster
                && has_lost_log
                && (has_no_data
                    || local.restore != Restore::Fresh
                        && matches!(peer.log, Match::Same | Match::Purged))
                && !matches!(peer.listing, Listing::Absent | Listing::Other)
                && !peer.has_failed
        }
        Plan::Join(at) => {
            has_no_data && running(at).is_restored && running(at).listing == Listing::Unstarted
        }
        Plan::Fetch(at) => {
            let peer = running(at);
            let may_replace = flags.auto_repair
                && matches!(local.log, Log::Shortened | Log::Missing)
                && local.database == Db::Intact
                && local.restore != Restore::Fresh
                && peer.has_lost_entries
                && peer.log != Match::Different;
            !flags.force_new_cluster
                && has_partner
                && peer.is_partner
                && !peer.has_failed
                && (flags.is_declared_existing || local.log == Log::Shortened)
                && (may_replace || has_no_data && flags.auto_rejoin)
        }
        Plan::MoveLog | Plan::ReadArchive | Plan::RestoreArchive => false,
        Plan::Adopt => has_log && local.database == Db::Edited && !e.progress.has_disk_error,
        Plan::Start if has_no_data && flags.auto_rejoin && !flags.force_new_cluster => {
            let has_run = |peer: &Peer| match peer {
                Peer::Running(peer) => {
                    matches!(peer.listing, Listing::Started | Listing::Replacement)
                }
                other => *other == Peer::OtherToken,
            };
            !e.peers.iter().any(has_run)
                || has_partner
                    && !flags.founds_cluster
                    && e.any(|peer| peer.log == Match::Unreported)
        }
        Plan::Start | Plan::Reindex => has_no_data || has_log && !is_unusable,
        Plan::Wait => e.waited < REJOIN_WAIT && !flags.force_new_cluster,
        Plan::Stop(Reason::Exhausted) => e.progress.is_exhausted,
        // Where etcd starts and nothing is known to be wrong, so does Varve.
        Plan::Stop(_) if has_no_data => {
            flags.auto_rejoin || e.progress.seen != Seen::Nothing && !e.has_running_peer()
        }
        Plan::Stop(_) => {
            let is_suspect = matches!(local.finding, Finding::LostEntries | Finding::Replaced)
                || local.restore == Restore::Fresh;
            !has_log
                || is_unusable
                || is_suspect
                    && !flags.force_new_cluster
                    && (!e.peers.is_empty() || local.finding == Finding::Replaced)
        }
    }
}

fn check(evidence: &mut Evidence) {
    for waited in [Duration::ZERO, PEER_WAIT, REJOIN_WAIT] {
        evidence.waited = waited;
        let plan = decide(evidence);
        assert!(
            follows_the_rules(evidence, plan),
            "{plan:?} for {evidence:#?}"
        );
        if let Plan::Stop(reason) = plan {
            check_advice(reason, evidence);
        }
    }
}

/// Tries one combination of the circumstances. The calls go through all of them in turn.
fn check_advice(reason: Reason, e: &Evidence) {
    static CALLS: AtomicUsize = AtomicUsize::new(0);
    let mut d = Digits(CALLS.fetch_add(1, Ordering::Relaxed));
    let has_quorum = e.any(|peer| peer.is_current);
    let facts = Circumstances {
        peers_have_quorum: has_quorum
            || d.pick(&BOOLS) && e.any(|peer| peer.log == Match::Unreported),
        quorum_is_behind: has_quorum && d.pick(&BOOLS),
        partner_is_behind: d.pick(&BOOLS),
        contradicts_donor: d.pick(&BOOLS),
        wal_may_suffice: d.pick(&BOOLS),
        can_continue_alone: d.pick(&BOOLS),
    };
    let (_, advice) = explain(reason, e, facts);
    let is_true = match advice.code {
        // These say that the other members have all the data.
        "REPLACE" | "REJOIN" => facts.peers_have_quorum && !facts.quorum_is_behind,
        "ONE_OF_TWO" => e.partner().is_some() && !facts.partner_is_behind,
        "AWAIT_QUORUM" | "WAL_MAY_SUFFICE" => !facts.peers_have_quorum,
        "RECOVER_SOLE" | "SOLE_WAL_MAY_SUFFICE" => e.peers.is_empty(),
        _ => true,
    };
    let can_help = match advice.remedy {
        Some(Remedy::AutoRepair) => !e.flags.auto_repair,
        Some(Remedy::Rejoin) => !e.flags.auto_rejoin || reason == Reason::Archive,
        Some(Remedy::RebuildFromWal) => facts.wal_may_suffice,
        Some(Remedy::Recover) => !facts.peers_have_quorum || e.flags.force_new_cluster,
        _ => true,
    };
    assert!(
        is_true && can_help,
        "{} for {reason:?}, {facts:?} and {e:#?}",
        advice.code
    );
}

#[test]
fn every_plan_follows_the_rules() {
    let (peers, progresses) = (peers(), progresses());
    let mut rng = fastrand::Rng::with_seed(1);
    for (flags, local) in members() {
        let mut evidence = Evidence {
            flags,
            local,
            peers: Vec::new(),
            progress: UNTRIED,
            waited: Duration::ZERO,
        };
        for progress in &progresses {
            evidence.progress = *progress;
            check(&mut evidence);
        }
        // A source matters only for an unusable database, and no peer matters where the files decide.
        let is_unusable = matches!(local.database, Db::Corrupt | Db::Edited)
            || local.finding == Finding::StartFails;
        let sources = match local_verdict(&evidence, Plan::Wait) {
            Some(_) => &[],
            None if is_unusable => &SOURCES[..],
            None => &SOURCES[..1],
        };
        for &source in sources {
            evidence.progress = Progress { source, ..UNTRIED };
            for peer in &peers {
                evidence.peers.clear();
                evidence.peers.push(*peer);
                check(&mut evidence);
            }
        }
        for _ in 0..300 {
            // The last few are the peers that are not running.
            let from = rng.choice([0, peers.len() - 8]).unwrap();
            evidence.progress = progresses[rng.usize(..progresses.len())];
            evidence.peers.truncate(rng.usize(1..4));
            evidence
                .peers
                .insert(0, peers[rng.usize(from..peers.len())]);
            check(&mut evidence);
        }
    }
}

#[test]
fn a_follower_joins_the_recovered_cluster_or_none() {
    let (peers, progresses) = (peers(), progresses());
    let mut rng = fastrand::Rng::with_seed(1);
    let mut joins = 0;
    for (flags, local) in members()
        .into_iter()
        .filter(|(_, local)| local.has_no_data() && local.restore != Restore::Unfinished)
    {
        for (at, peer) in peers.iter().enumerate().step_by(7) {
            let other = peers[peers.len() - 1 - at % 8];
            let evidence = Evidence {
                flags,
                local,
                peers: [other, *peer][..rng.usize(..3)].to_vec(),
                progress: Progress {
                    is_following: true,
                    ..progresses[rng.usize(..progresses.len())]
                },
                waited: rng
                    .choice([Duration::ZERO, PEER_WAIT, REJOIN_WAIT])
                    .unwrap(),
            };
            let lists = |test: fn(Listing) -> bool| evidence.any(|peer| test(peer.listing));
            let plan = decide(&evidence);
            joins += usize::from(matches!(plan, Plan::Join(_)));
            let is_allowed = match plan {
                Plan::Join(_) => lists(|it| it == Listing::Unstarted),
                Plan::Rejoin(_) => flags.auto_rejoin && lists(Listing::has_run),
                Plan::Wait => evidence.waited < REJOIN_WAIT,
                Plan::Stop(_) => evidence.waited >= REJOIN_WAIT || lists(Listing::has_run),
                _ => false,
            };
            assert!(is_allowed, "{plan:?} for {evidence:#?}");
        }
    }
    assert!(joins > 0);
}

#[test]
fn files_that_keep_failing_to_open_end_the_start() {
    for (flags, local) in members() {
        let evidence = Evidence {
            flags,
            local,
            peers: vec![Peer::Silent],
            progress: Progress {
                is_stuck: true,
                source: Some(Source::Wal),
                ..UNTRIED
            },
            waited: Duration::ZERO,
        };
        assert_eq!(decide(&evidence), Plan::Stop(Reason::Stuck), "{evidence:?}");
    }
}

#[test]
fn damage_is_repaired_when_a_healthy_peer_proves_the_history() {
    let peer = Peer::Running(Running {
        log: Match::Same,
        listing: Listing::Started,
        is_restored: false,
        is_current: true,
        has_lost_entries: true,
        is_partner: false,
        standing: Some(Standing::Confirmed),
        has_failed: false,
    });
    for (finding, log, database, expected) in [
        (Finding::Corruption, Log::Intact, Db::Intact, Plan::Reindex),
        (Finding::Corruption, Log::Intact, Db::Corrupt, Plan::Copy(1)),
        (Finding::StartFails, Log::Intact, Db::Empty, Plan::Copy(1)),
        (Finding::Outvoted, Log::Intact, Db::Intact, Plan::Copy(1)),
        (
            Finding::Corruption,
            Log::Shortened,
            Db::Corrupt,
            Plan::Rejoin(1),
        ),
        (
            Finding::Corruption,
            Log::Corrupt,
            Db::Intact,
            Plan::Rejoin(1),
        ),
        (
            Finding::LostEntries,
            Log::Intact,
            Db::Intact,
            Plan::Rejoin(1),
        ),
        (Finding::Replaced, Log::Intact, Db::Intact, Plan::Rejoin(1)),
        (Finding::None, Log::Missing, Db::Empty, Plan::Rejoin(1)),
    ] {
        let evidence = Evidence {
            flags: Flags {
                auto_repair: true,
                auto_rejoin: true,
                restores_archive: true,
                checks_restore: true,
                force_new_cluster: false,
                founds_cluster: true,
                is_declared_existing: false,
            },
            local: Local {
                finding,
                log,
                database,
                restore: Restore::None,
                knows_extent: true,
                is_one_of_two: false,
            },
            peers: vec![Peer::Silent, peer],
            progress: Progress {
                source: Some(Source::Wal),
                ..UNTRIED
            },
            waited: Duration::ZERO,
        };
        assert_eq!(decide(&evidence), expected, "{evidence:#?}");
    }
}

#[test]
fn neither_silence_nor_a_lack_of_peers_lets_a_contested_sole_voter_run() {
    for (flags, local) in members() {
        for peers in [vec![], vec![Peer::Silent], vec![Peer::Empty, Peer::Silent]] {
            let evidence = Evidence {
                flags,
                local,
                peers,
                progress: Progress {
                    is_contested: true,
                    source: Some(Source::Wal),
                    archive: Archived::Own,
                    ..UNTRIED
                },
                waited: REJOIN_WAIT,
            };
            assert!(matches!(decide(&evidence), Plan::Stop(_)), "{evidence:?}");
        }
    }
}
