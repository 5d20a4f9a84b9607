//! Automatic recovery together with an operator.
use varve_sim::recovery::{Stats, run_seed};

#[test]
fn no_history_loses_a_write_or_gets_anothers() {
    let mut total = Stats::default();
    for seed in 0..250 {
        total.add(&run_seed(seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation}")));
    }
    let counts = [
        total.rejoins,
        total.restarts,
        total.outvoted,
        total.interrupted,
        total.late_mounts,
        total.restores,
        total.forced,
        total.clones,
        total.replaced,
    ];
    assert!(counts.iter().all(|count| *count >= 5), "{total}");
}

#[test]
fn a_seed_is_repeatable() {
    for seed in 0..5 {
        assert_eq!(run_seed(seed), run_seed(seed));
    }
}
