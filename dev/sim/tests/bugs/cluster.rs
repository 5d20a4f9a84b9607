//! The simulation of whole servers finds every seeded bug.

use varve_sim::cluster::{ActionSet, Bug, Plan, run_seed};
use varve_sim::{Violation, explain, judge};

/// How many consecutive seeds may miss a bug.
const SEEDS: u64 = 2000;

/// Returns the first plan from `first` on that fails with `text`. It must pass without the bug.
#[expect(clippy::print_stdout, reason = "`--show-output` shows the seed")]
fn find(name: &str, set: ActionSet, first: u64, text: &str) -> (Plan, Violation) {
    let bug = Bug::parse(name).expect("a known bug");
    let found = (first..first + SEEDS).find_map(|seed| {
        let plan = Plan::draw(set, seed);
        let result = bug.enabled_in(plan.clone(), |plan, seeded| judge(&plan, seeded));
        let violation = result.err().filter(|v| v.to_string().contains(text))?;
        Some((seed, plan, violation))
    });
    let (seed, plan, violation) = found.unwrap_or_else(|| panic!("{name} was not found"));
    // If this is far beyond `first`, update the table, because the search is slow.
    println!("seed {seed} finds {name}");
    assert_eq!(
        run_seed(set, seed).err(),
        None,
        "seed {seed} without {name}"
    );
    (plan, violation)
}

/// Declares a test for each bug: its action set, a seed shortly before one that finds it, and part of the violation.
macro_rules! bugs {
    ($($test:ident: $name:ident, $set:ident, $first:literal, $text:literal;)*) => {
        const NAMES: &[&str] = &[$(stringify!($name)),*];
        $(#[test]
        fn $test() {
            find(stringify!($name), ActionSet::$set, $first, $text);
        })*
    };
}

bugs! {
    an_index_committed_apart_from_its_data: IndexApart, Faults, 3, "atomicity:";
    a_snapshot_sent_before_its_commit: SnapshotBeforeCommit, Faults, 17, "atomicity:";
    a_log_released_before_the_database_is_durable: LogReleasedEarly, Faults, 65, "could not open its intact files";
    a_lease_revoked_by_an_old_leader: RevokedByOldLeader, Faults, 70, "leases:";
    a_response_before_the_commit: AnsweredBeforeCommit, Faults, 0, "";
    a_forgotten_downgrade: ForgottenDowngrade, Faults, 35, "downgrades:";
    a_permission_checked_only_before_the_commit: PermittedWhenProposed, Faults, 0, "permissions:";
    a_snapshot_without_v2_keys: SnapshotWithoutV2Keys, Faults, 6, "state machine safety:";
    an_lsm_file_removed_early: RemovedEarly, Faults, 392, "could not open its intact files";
    lsm_records_marked_dead_early: DeadEarly, Faults, 41, "";
    lsm_records_revived_by_a_rewrite: RevivedByRewrite, Faults, 24, "";
    an_acknowledgement_before_the_sync: EarlyAck, Faults, 6, "out of range";
    a_database_ahead_of_the_wal: DatabaseAheadOfWal, Faults, 102, "but the WAL";
    a_double_retry: DoubleRetry, Faults, 0, "applied again";
    a_vote_after_log_loss: VoteAfterLogLoss, Faults, 476, "a different entry";
    a_learner_read_without_read_index: LearnerReadWithoutIndex, Faults, 172, "linearizable reads:";
    a_watch_that_outlives_a_partition: WatchOutlivesPartition, Faults, 150, "stale watch";
    endless_transfers: EndlessTransfers, Faults, 4, "does not settle";
    a_rejected_snapshot_that_is_retried_at_once: RejectionIgnored, Faults, 7, "does not back off";
    an_unvalidated_proposal: UnvalidatedProposal, Faults, 0, "not canonical";
    a_checkpoint_that_ends_a_renewed_lease: RenewalKeepsCheckpoint, Faults, 0, "ended early";
    a_local_learner_limit: LocalLearnerLimit, Faults, 6, "a different configuration";
    leases_counted_before_the_grant_is_applied: LeasesCountedEarly, Faults, 453, "leases:";
    a_transfer_that_is_published_late: TransferPublishedLate, Faults, 38, "leases:";
    progress_that_passes_an_event: ProgressPassesEvent, Faults, 90, "progress was reported";
    a_previous_value_compacted_before_its_delivery: CompactedBeforeDelivery, Faults, 225, "is in the index but not in the backend";
    a_rebuild_from_a_shortened_wal: RebuildIgnoresExtent, Recovery, 135, "state machine safety:";
    a_repeated_force: ForceRepeated, Recovery, 77, "was forced again";
    a_forgotten_force_that_acts_again: ForceNotRecorded, Recovery, 8, "was forced again";
    a_force_beside_the_member_that_removed_it: ForceBesideRemover, Recovery, 9, "forced beside the member";
    a_force_that_keeps_the_revision: ForceKeepsRevision, Recovery, 9, "can repeat a revision";
    a_wiped_member_that_votes: EmptyMemberVotes, Recovery, 1, "state machine safety:";
    a_restore_beside_the_old_cluster: RestoreBesideCluster, Recovery, 5, "no client wrote this value";
    a_permanent_finding: FindingIsPermanent, Recovery, 55, "intact files";
    a_voter_replaced_before_its_rejoin_fails: ReplaceBeforeCheck, Recovery, 20, "had itself replaced";
    an_empty_voter_that_keeps_its_id: AnyPeerIsPartner, Recovery, 10, "state machine safety:";
    an_unconfirmed_copy_that_outvotes: UncomparedAgrees, Recovery, 12, "was outvoted";
    a_promotion_that_skips_the_tail: PromotionSkipsTail, Recovery, 62, "different content";
    a_recovery_that_repeats_revisions: RevisionRepeated, Recovery, 62, "repeats revisions";
    a_promoted_standby_taken_for_a_peer: PromotedPeerIsOwn, Recovery, 355, "not healthy";
    a_wal_of_another_history: FingerprintIgnored, Recovery, 43, "state machine safety:";
    a_join_that_restarts_as_a_bootstrap: JoinForgotten, Recovery, 13, "has revision 1";
    an_old_member_that_joins_a_restored_cluster: OldMemberAdmitted, Recovery, 17, "keeps running beside";
    a_founder_that_does_not_listen: SoleVoterStartsAtOnce, Recovery, 4, "starts a second cluster";
    a_founder_that_ignores_the_leader: OtherLeaderIgnored, Recovery, 11, "state machine safety:";
    a_discarded_removal: RemovalDiscarded, Recovery, 2, "in a second cluster";
    a_restart_without_a_donor: RestartWithoutDonor, Recovery, 5, "was outvoted";
    an_outvoted_member_that_serves: OutvotedMemberServes, Recovery, 17, "knows that it is outvoted";
    a_verdict_that_a_restart_forgets: VerdictForgotten, Recovery, 17, "knows that it is outvoted";
    a_log_that_is_sent_after_an_override: RejectedLogSent, Recovery, 49, "that the operator rejected";
    a_join_that_is_recorded_late: JoinRecordedLate, Recovery, 1, "not healthy";
    a_promotion_of_an_operators_learner: AddedLearnerPromoted, Recovery, 1, "promoted itself";
    a_removed_joiner_that_returns: RemovedJoinerReturns, Recovery, 1, "is back after its removal";
    a_leftover_that_undoes_a_repeated_restore: LeftoverAdopted, Recovery, 68, "repeats the revisions of an earlier restore";
    a_follower_that_is_not_pinned: FollowForgotten, Recovery, 13, "without the recovered member";
    members_restored_to_different_points: ClusterIdIgnoresPoint, Archive, 3, "state machine safety:";
    a_stale_claim_of_a_partitioned_member: UnconfirmedHeartbeat, Archive, 6, "claims an age";
    a_spliced_rollback: IndexIdentifiesEntry, Archive, 0, "exact restore:";
}

#[test]
fn every_bug_has_a_test() {
    let tested: Vec<_> = NAMES
        .iter()
        .map(|name| format!("{:?}", Bug::parse(name).unwrap()))
        .collect();
    for bug in Bug::all() {
        assert!(tested.contains(&format!("{bug:?}")), "{bug:?}");
    }
}

#[test]
fn a_failing_plan_of_each_set_is_shrunk() {
    for (name, set) in [
        ("DoubleRetry", ActionSet::Faults),
        ("RestoreBesideCluster", ActionSet::Recovery),
        ("IndexIdentifiesEntry", ActionSet::Archive),
    ] {
        let (plan, violation) = find(name, set, 0, "");
        let shrink = |plan, seeded| explain(plan, seeded, 60, 40);
        let failure = Bug::parse(name).unwrap().enabled_in(plan, shrink).unwrap();
        assert_eq!(failure.violation.property, violation.property);
        assert!(failure.actions < failure.actions_before, "{name}");
        assert!((1..=40).contains(&failure.lines.len()));
    }
}
