//! Point-in-time recovery under simulated faults.
use varve_sim::archive::{Stats, run_seed};

#[test]
#[ignore = "needs time for a long seed sweep"]
fn every_restore_is_exact_or_names_its_cause() {
    let mut total = Stats::default();
    for seed in 0..150 {
        total.add(&run_seed(seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation}")));
    }
    let counts = [
        total.by_time,
        total.ambiguous,
        total.uncertain,
        total.unavailable,
        total.hashes,
        total.forks,
    ];
    assert!(counts.iter().all(|count| *count >= 5), "{total}");
}

/// Seed 12082 rolls back twice and holds only an election. The others stop a member whose clock is ahead.
#[test]
fn rare_schedules_pass() {
    for seed in [6052, 10544, 12082, 14100, 17862] {
        run_seed(seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    }
}

#[test]
fn a_seed_is_repeatable() {
    for seed in 0..5 {
        assert_eq!(run_seed(seed), run_seed(seed));
    }
}
