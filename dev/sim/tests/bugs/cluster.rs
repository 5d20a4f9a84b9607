//! The checkers of whole members bite: every mistake that can be switched on is found within a bounded
//! number of seeds, and its plan becomes short.

use std::ops::Range;

use varve_sim::Property;
use varve_sim::cluster::{EngineBug, Seeded, SeededBug, explain, run_seed};

/// Looks for the bug in these seeds, by one of these properties; then explains what it found. Where many schedules miss the
/// bug, the search begins shortly before one that does not, or did not when this was written.
#[expect(
    clippy::print_stdout,
    reason = "what was found, for who asks with --nocapture"
)]
fn check(bug: SeededBug, seeds: Range<u64>, properties: &[Property]) {
    let seeded = Seeded::one(bug);
    let found = seeds.clone().find_map(|seed| {
        let violation = run_seed(seed, seeded).err()?;
        properties
            .contains(&violation.property)
            .then_some((seed, violation))
    });
    let Some((seed, violation)) = found else {
        panic!("{bug:?} is not found in seeds {seeds:?}");
    };
    println!("{bug:?}: seed {seed}: {violation}");
    // The same schedule is sound without it.
    assert!(run_seed(seed, Seeded::default()).is_ok());

    let failure = explain(seed, seeded, 400, 40).expect("what fails once fails again");
    assert_eq!(failure.violation.property, violation.property);
    assert!(failure.plan.actions.len() < failure.actions_before / 2);
    assert!(!failure.lines.is_empty() && failure.lines.len() <= 40);
    println!(
        "{} of {} actions left after {} tries",
        failure.plan.actions.len(),
        failure.actions_before,
        failure.tried
    );
}

#[test]
fn an_index_committed_apart_from_its_data_is_found() {
    check(SeededBug::IndexApart, 0..100, &[Property::Atomicity]);
}

#[test]
fn a_snapshot_sent_before_the_commit_it_claims_is_found() {
    check(
        SeededBug::SnapshotBeforeCommit,
        0..200,
        &[Property::Atomicity],
    );
}

#[test]
fn a_log_released_before_the_database_is_durable_is_found() {
    check(SeededBug::LogReleasedEarly, 0..500, &[Property::NoFailure]);
}

#[test]
fn a_lease_revoked_by_an_old_leader_is_found() {
    check(
        SeededBug::RevokedByOldLeader,
        3440..8000,
        &[Property::Leases],
    );
}

#[test]
fn a_waiter_answered_before_the_commit_is_found() {
    check(
        SeededBug::AnsweredBeforeCommit,
        0..200,
        &[
            Property::Durability,
            Property::Revisions,
            Property::Linearizability,
        ],
    );
}

#[test]
fn a_downgrade_that_a_leader_forgets_is_found() {
    check(
        SeededBug::ForgottenDowngrade,
        0..200,
        &[Property::Downgrades],
    );
}

#[test]
fn a_permission_taken_away_before_the_commit_is_found() {
    check(
        SeededBug::PermittedWhenProposed,
        0..800,
        &[Property::Permissions],
    );
}

#[test]
fn a_snapshot_without_the_keys_of_the_v2_api_is_found() {
    let bug = SeededBug::SnapshotWithoutV2Keys;
    check(bug, 0..500, &[Property::StateMachineSafety]);
}

/// What a broken engine shows: a member that cannot start again, or another content than the others have.
const BROKEN_ENGINE: [Property; 2] = [Property::NoFailure, Property::Atomicity];

#[test]
fn a_file_of_the_lsm_engine_removed_too_early_is_found() {
    let bug = SeededBug::Engine(EngineBug::RemovedEarly);
    check(bug, 3870..8000, &BROKEN_ENGINE);
}

#[test]
fn pairs_of_the_lsm_engine_marked_dead_too_early_are_found() {
    let bug = SeededBug::Engine(EngineBug::DeadEarly);
    check(bug, 0..1000, &BROKEN_ENGINE);
}

#[test]
fn pairs_that_the_lsm_engine_revives_are_found() {
    let bug = SeededBug::Engine(EngineBug::RevivedByRewrite);
    check(bug, 920..4000, &BROKEN_ENGINE);
}
