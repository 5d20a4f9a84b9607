//! What holds of every schedule of whole members.

use std::thread;

use varve_sim::cluster::ActionSet::{self, Archive, Faults, Recovery};
use varve_sim::cluster::{Action, Op, Plan, Seeded, Stats, TICK, Timed, Who, run_seed};
use varve_sim::run;

/// Runs the seeds on two threads. `varve-sim` shrinks and explains one that fails.
pub(super) fn sweep(set: ActionSet, seeds: impl Iterator<Item = u64> + Clone + Send) -> Stats {
    let mut total = Stats::default();
    thread::scope(|scope| {
        let halves = [0, 1].map(|half| {
            let seeds = seeds.clone().skip(half).step_by(2);
            scope.spawn(move || {
                let run = |seed| {
                    run_seed(set, seed)
                        .unwrap_or_else(|violation| panic!("seed {seed}: {violation}"))
                        .stats
                };
                seeds.map(run).collect::<Vec<_>>()
            })
        });
        halves
            .into_iter()
            .flat_map(|half| half.join().expect("no seed fails"))
            .for_each(|stats| total.add(&stats));
    });
    total
}

#[test]
#[ignore = "needs time for a long seed sweep"]
fn faults_violate_nothing_and_reach_every_part() {
    const SEEDS: u64 = 400;
    let stats = sweep(Faults, 0..SEEDS);
    let enough = [
        (stats.elections, 2 * SEEDS),
        (stats.applied, 50 * SEEDS),
        (stats.answered, 50 * SEEDS),
        (stats.operations, 50 * SEEDS),
        (stats.events_seen, 50 * SEEDS),
        (stats.peer_requests, 20 * SEEDS),
        (stats.vanished, SEEDS),
        (stats.grants, SEEDS),
        (stats.renewals, SEEDS),
        (stats.compactions, SEEDS),
        (stats.joins, SEEDS / 5),
        (stats.removals, SEEDS / 40),
        (stats.exchanges, SEEDS / 10),
        (stats.v2_writes, SEEDS),
        (stats.kills, SEEDS / 4),
        (stats.stops, SEEDS / 4),
        (stats.descheduled, SEEDS / 10),
        (stats.crashes, SEEDS),
        (stats.disk_failures, SEEDS / 2),
        (stats.deferred_commits, SEEDS / 20),
        (stats.bad_pages, SEEDS / 4),
        (stats.restarts, SEEDS / 20),
        (stats.learner_operations, SEEDS / 4),
        (stats.stale_watches, SEEDS / 20),
        (stats.placements, SEEDS / 10),
        (stats.rejoins, SEEDS / 40),
        (stats.lease_handovers, SEEDS / 10),
        (stats.crashes_ahead_of_wal, SEEDS / 20),
        (stats.snapshots_received, SEEDS / 2),
        (stats.snapshots_rejected, 1),
    ];
    for (seen, least) in enough {
        assert!(seen >= least, "{seen} < {least}: {stats}");
    }
    // Most requests have an outcome that is known.
    assert!(stats.unknown * 3 < stats.operations, "{stats}");
}

#[test]
#[ignore = "needs time for a long seed sweep"]
fn no_history_loses_a_write_or_gets_anothers() {
    let stats = sweep(Recovery, 0..100);
    let counts = [
        stats.rejoins,
        stats.restarts,
        stats.outvoted,
        stats.fenced,
        stats.disk_failures,
        stats.late_mounts,
        stats.restores,
        stats.forced,
        stats.clones,
        stats.self_joins,
        stats.replaced,
        stats.promotions,
    ];
    assert!(counts.iter().all(|count| *count >= 5), "{stats}");
}

#[test]
#[ignore = "needs time for a long seed sweep"]
fn every_restore_is_exact_or_names_its_cause() {
    let stats = sweep(Archive, 0..120);
    let counts = [
        stats.by_time,
        stats.ambiguous,
        stats.uncertain,
        stats.unavailable,
        stats.hashes,
        stats.forks,
    ];
    assert!(counts.iter().all(|count| *count >= 5), "{stats}");
}

#[test]
fn servers_are_exchanged_there_and_back_while_the_lead_moves() {
    const SEEDS: usize = 12;
    let exchanges = |seed: &u64| {
        let plan = Plan::draw(Faults, *seed);
        plan.settings.old == 0
            && plan
                .actions
                .iter()
                .any(|timed| matches!(timed.action, Action::Downgrade { .. }))
    };
    let stats = sweep(Faults, (0..).filter(exchanges).take(SEEDS));
    assert!(stats.exchanges >= SEEDS as u64, "{stats}");
}

#[test]
fn a_seed_repeats_its_run_exactly_and_differs_from_others() {
    let mut hashes = std::collections::BTreeSet::new();
    for (set, seeds) in [(Faults, 20), (Recovery, 4), (Archive, 4)] {
        for seed in 0..seeds {
            let plan = Plan::draw(set, seed);
            assert_eq!(plan, Plan::draw(set, seed));
            let [first, second] = [0, 50].map(|lines| run(&plan, Seeded::default(), lines));
            assert_eq!(
                (first.hash, first.stats),
                (second.hash, second.stats),
                "{set:?} {seed}"
            );
            assert!(!second.lines.is_empty() && hashes.insert(first.hash));
        }
    }
}

fn timed(time: u64, action: Action) -> Timed {
    Timed { time, action }
}

/// A leader that can write nothing goes on to speak; that it hands over is seen by another election.
#[test]
fn a_leader_whose_disk_stands_still_hands_over() {
    for seed in 0..10 {
        let mut plan = Plan::draw(Faults, seed);
        plan.end = 100 * TICK;
        // A priority transfer would count as an election too.
        plan.settings.priorities = None;
        plan.settings.interrupts_rewrites = false;
        plan.settings.weather.loss = 0;
        plan.settings.weather.stray = 0;
        let elections = |plan: &Plan| {
            let outcome = run(plan, Seeded::default(), 10_000);
            assert!(outcome.violation.is_none(), "{:?}", outcome.violation);
            // The final lease checks cause elections too.
            let lines = outcome.lines.iter();
            let lines = lines.take_while(|line| !line.contains("faults end"));
            lines.filter(|line| line.contains("leads in term")).count()
        };
        plan.actions.clear();
        let calm = elections(&plan);
        // Three election timeouts are borne.
        let borne = 3 * plan.settings.numbers.election_ticks;
        for (time, more) in [(borne - 2, false), (borne + 20, true)] {
            let (at, time) = (Who::Leader(1), time * TICK);
            let put = Op::Put { key: 0 };
            plan.actions = vec![
                timed(40 * TICK, Action::StallDisk { at, time }),
                timed(41 * TICK, Action::Client { at, op: put }),
            ];
            let stalled = elections(&plan);
            assert_eq!(stalled > calm, more, "seed {seed}, {time} ms");
        }
    }
}

/// The server and `Replica` share this check. The run without it shows that the scenario does cost the quorum.
#[test]
fn only_the_strict_check_keeps_a_removal_from_costing_the_quorum() {
    for (is_strict, removed, keeps_quorum) in [(true, 3, true), (true, 5, true), (false, 3, false)]
    {
        let mut plan = Plan::draw(Faults, 0);
        // Recovery plans have a reliable network.
        plan.settings = Plan::draw(Recovery, 0).settings;
        (plan.settings.members, plan.settings.is_strict) = (5, is_strict);
        plan.end = 200 * TICK;
        let (at, who, down) = (Who::Slot(1), Who::Slot(removed), plan.end);
        let kill = |slot| {
            timed(
                60 * TICK,
                Action::Kill {
                    at: Who::Slot(slot),
                    down,
                },
            )
        };
        let op = Op::Put { key: 0 };
        plan.actions = vec![
            kill(4),
            kill(5),
            timed(140 * TICK, Action::Leave { at, who }),
            timed(170 * TICK, Action::Client { at, op }),
        ];
        let outcome = run(&plan, Seeded::default(), 100_000);
        assert_eq!(outcome.violation, None);
        let succeeded = |request| {
            let mut lines = outcome
                .lines
                .iter()
                .take_while(|line| !line.contains("faults end"));
            lines.any(|line| line.contains(request) && line.contains(": Ok("))
        };
        assert_eq!(succeeded("responds to Other"), !is_strict || removed == 5);
        assert_eq!(succeeded("responds to Operation"), keeps_quorum);
    }
}
