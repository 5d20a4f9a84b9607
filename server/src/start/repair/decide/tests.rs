//! The rules of ADR 19, checked for every combination of local evidence with one peer, and for a sample with more.
use super::*;
use crate::start::repair::evidence::{Flags, Local};

const BOOLS: [bool; 2] = [false, true];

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
        let flags = Flags {
            auto_repair: d.pick(&BOOLS),
            auto_rejoin: d.pick(&BOOLS),
            force_new_cluster: d.pick(&BOOLS),
            founds_cluster: d.pick(&BOOLS),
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
                Log::BeforeRestore,
                Log::Misplaced,
                Log::Intact,
            ]),
            database: d.pick(&[Db::Empty, Db::Intact, Db::Corrupt, Db::Swapped]),
            restore: d.pick(&[Restore::None, Restore::Fresh, Restore::Earlier]),
            knows_extent: d.pick(&BOOLS),
            is_one_of_two: d.pick(&BOOLS),
            source: d.pick(&[None, Some(Source::Wal), Some(Source::Archive)]),
        };
        (flags, local)
    });
    members.retain(|(_, local)| {
        !local.is_one_of_two || local.database == Db::Intact && local.knows_extent
    });
    members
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
    let has_no_data = (local.log, local.database) == (Log::Missing, Db::Empty);
    let is_unusable =
        matches!(local.database, Db::Corrupt | Db::Swapped) || local.finding == Finding::StartFails;
    match local.log {
        Log::BeforeRestore => return matches!(plan, Plan::Stop(_)),
        Log::Misplaced => return plan == Plan::MoveLog,
        _ => {}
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
            e.seen == Seen::OwnRun && !e.any(|peer| peer.is_current)
        } else {
            e.seen != Seen::Nothing && !e.has_running_peer()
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
                && local.source == Some(source)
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
                && (may_replace || has_no_data && flags.auto_rejoin && !flags.founds_cluster)
        }
        Plan::MoveLog => false,
        Plan::Adopt => has_log && local.database == Db::Swapped,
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
        // Where etcd starts and nothing is known to be wrong, so does Varve.
        Plan::Stop(_) if has_no_data => {
            flags.auto_rejoin || e.seen != Seen::Nothing && !e.has_running_peer()
        }
        Plan::Stop(_) => {
            let is_suspect = matches!(
                local.finding,
                Finding::Outvoted | Finding::LostEntries | Finding::Replaced
            ) || local.restore == Restore::Fresh;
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
    }
}

#[test]
fn every_plan_follows_the_rules() {
    let peers = peers();
    let mut rng = fastrand::Rng::with_seed(1);
    for (flags, local) in members() {
        let mut evidence = Evidence {
            flags,
            local,
            peers: Vec::new(),
            seen: Seen::Nothing,
            waited: Duration::ZERO,
        };
        check(&mut evidence);
        for peer in &peers {
            evidence.peers.clear();
            evidence.peers.push(*peer);
            check(&mut evidence);
        }
        for _ in 0..100 {
            // The last few are the peers that are not running.
            let from = rng.choice([0, peers.len() - 8]).unwrap();
            evidence.seen = [Seen::Nothing, Seen::PeerData, Seen::OwnRun][rng.usize(..3)];
            evidence.peers.truncate(rng.usize(1..4));
            evidence
                .peers
                .insert(0, peers[rng.usize(from..peers.len())]);
            check(&mut evidence);
        }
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
                force_new_cluster: false,
                founds_cluster: true,
            },
            local: Local {
                finding,
                log,
                database,
                restore: Restore::None,
                knows_extent: true,
                is_one_of_two: false,
                source: Some(Source::Wal),
            },
            peers: vec![Peer::Silent, peer],
            seen: Seen::Nothing,
            waited: Duration::ZERO,
        };
        assert_eq!(decide(&evidence), expected, "{evidence:#?}");
    }
}
