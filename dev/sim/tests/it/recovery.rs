//! Automatic recovery together with an operator.
use varve_sim::recovery::{Stats, run_seed};

#[test]
#[ignore = "needs time for a long seed sweep"]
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
        total.promotions,
    ];
    assert!(counts.iter().all(|count| *count >= 5), "{total}");
}

/// In each, a restored member loses a file, and a replacement then gets its log.
#[test]
fn a_lost_restore_snapshot_does_not_cost_new_members_the_restored_keys() {
    for seed in [5429, 10641, 16920, 24662, 27214, 28294, 40121, 49881] {
        run_seed(seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    }
}

#[test]
fn a_restored_member_may_exit_after_a_forged_leader_has_sent_it_a_snapshot() {
    assert!(run_seed(44656).unwrap().refusals > 0);
}

#[test]
fn a_seed_is_repeatable() {
    for seed in 0..5 {
        assert_eq!(run_seed(seed), run_seed(seed));
    }
}
