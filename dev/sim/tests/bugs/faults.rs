//! The checkers find each seeded bug in the handling of faults.
use std::ops::Range;

use varve_sim::Property;
use varve_sim::cluster::{FaultBug, Seeded, run_seed, run_seed_with};

/// One of `seeds` must violate `property` with a message that contains `text`, and pass without the bug.
fn check(bug: FaultBug, mut seeds: Range<u64>, property: Property, text: &str) {
    let found = seeds.find(|seed| {
        run_seed_with(*seed, Seeded::default(), Some(bug)).is_err_and(|violation| {
            violation.property == property && violation.to_string().contains(text)
        })
    });
    let Some(seed) = found else {
        panic!("{bug:?} was not found");
    };
    assert!(run_seed(seed, Seeded::default()).is_ok(), "seed {seed}");
}

#[test]
fn an_acknowledgement_before_the_sync_is_found() {
    check(
        FaultBug::EarlyAck,
        0..1000,
        Property::NoFailure,
        "out of range",
    );
}

#[test]
fn a_database_ahead_of_the_wal_is_found() {
    check(
        FaultBug::DatabaseAheadOfWal,
        0..1000,
        Property::NoFailure,
        "but the WAL",
    );
}

#[test]
fn a_double_retry_is_found() {
    check(
        FaultBug::DoubleRetry,
        0..1000,
        Property::Atomicity,
        "applied again",
    );
}

#[test]
fn a_vote_after_log_loss_is_found() {
    check(
        FaultBug::VoteAfterLogLoss,
        0..2000,
        Property::StateMachineSafety,
        "a different entry",
    );
}

#[test]
fn a_learner_read_without_read_index_is_found() {
    check(
        FaultBug::LearnerReadWithoutIndex,
        0..1000,
        Property::LinearizableReads,
        "",
    );
}

#[test]
fn a_watch_that_outlives_a_partition_is_found() {
    check(
        FaultBug::WatchOutlivesPartition,
        0..1000,
        Property::Watch,
        "stale watch",
    );
}

#[test]
fn endless_transfers_are_found() {
    check(
        FaultBug::EndlessTransfers,
        0..1000,
        Property::Recovery,
        "does not settle",
    );
}

#[test]
fn an_unvalidated_proposal_is_found() {
    check(
        FaultBug::UnvalidatedProposal,
        0..100,
        Property::StateMachineSafety,
        "not canonical",
    );
}
