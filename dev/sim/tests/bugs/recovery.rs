//! The simulator finds a seeded bug for each rule of ADR 19.
use varve_sim::cluster::Seeded;
use varve_sim::recovery::{RecoveryBug, run_seed};
use varve_sim::{Property, Violation};

/// One seed must fail with `text`, and pass without the bug.
fn assert_detected(bug: RecoveryBug, run: impl Fn(u64) -> Option<Violation>, text: &str) {
    let is_detected = |seed: &u64| {
        let violation = bug.enabled_during(|| run(*seed));
        violation.is_some_and(|violation| violation.to_string().contains(text))
    };
    let seed = (0..3000)
        .find(is_detected)
        .expect("a seed that detects the bug");
    assert_eq!(run(seed), None, "seed {seed} without the bug");
}

fn recovery(seed: u64) -> Option<Violation> {
    run_seed(seed).err()
}

#[test]
fn a_rebuild_from_a_shortened_wal_loses_a_write() {
    assert_detected(RecoveryBug::RebuildIgnoresExtent, recovery, "is missing");
}

#[test]
fn a_repeated_force_splits_the_cluster() {
    assert_detected(
        RecoveryBug::ForceRepeated,
        recovery,
        "intact files: Removed",
    );
}

#[test]
fn a_restored_member_gets_the_old_clusters_writes() {
    assert_detected(
        RecoveryBug::RestoreBesideCluster,
        recovery,
        "another history",
    );
}

#[test]
fn a_permanent_finding_stops_an_intact_member() {
    assert_detected(
        RecoveryBug::FindingIsPermanent,
        recovery,
        "exited with intact files",
    );
}

#[test]
fn a_voter_is_removed_before_its_rejoin_fails() {
    assert_detected(
        RecoveryBug::ReplaceBeforeCheck,
        recovery,
        "had itself replaced",
    );
}

#[test]
fn an_empty_voter_elects_a_member_that_lacks_a_write() {
    assert_detected(RecoveryBug::AnyPeerIsPartner, recovery, "is missing");
}

#[test]
fn an_unconfirmed_copy_outvotes_the_intact_member() {
    assert_detected(RecoveryBug::UncomparedAgrees, recovery, "was outvoted");
}

#[test]
fn a_promotion_that_trusts_the_stored_commit_index_loses_a_write() {
    assert_detected(RecoveryBug::PromotionSkipsTail, recovery, "is missing");
}

#[test]
fn a_promoted_standby_keeps_a_voter_of_the_primary_from_rejoining() {
    assert_detected(RecoveryBug::PromotedPeerIsOwn, recovery, "not healthy");
}

#[test]
fn a_checkpoint_ends_a_renewed_lease_early() {
    let cluster = |seed| varve_sim::cluster::run_seed(seed, Seeded::default()).err();
    assert_detected(
        RecoveryBug::RenewalKeepsCheckpoint,
        cluster,
        &format!("{}:", Property::Leases),
    );
}

#[test]
fn a_local_learner_limit_splits_the_membership() {
    let cluster = |seed| varve_sim::cluster::run_seed(seed, Seeded::default()).err();
    assert_detected(
        RecoveryBug::LocalLearnerLimit,
        cluster,
        "a different configuration",
    );
}
