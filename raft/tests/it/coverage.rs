//! Maps the Raft paper and etcd's behavior to tests. This module checks that every name in its tables is that of a
//! test, and that every script is listed.
//!
//! In a row of a table, a name in backticks that ends in `.rs` or `.txt` is a file; after the name of a
//! file of tests come the names of tests in it, until the next file. Under a heading whose first paragraph
//! says "unless another file is named", rows begin with the file named there.
//!
//! # Scenarios in `tests/data`
//!
//! | File | Scenario |
//! |---|---|
//! | `read_index.txt` | Linearizable reads: positions as contexts, batched reads, and reads before a term's first commit |
//! | `stale_read.txt` | A stale read caused by a duplicate request and a late acknowledgment |
//! | `async_crash.txt` | A crash that loses an asynchronously written vote and entries |
//! | `async_overwrite.txt` | In-flight writes overwritten by two successive leaders |
//! | `async_own_vote.txt` | A candidate that wins before its own vote is durable |
//! | `commit_lag.txt` | A follower with a full window learns the commit index after its next acknowledgment |
//! | `forwarding.txt` | Forwarded proposals and transfers, and `disable_proposal_forwarding` |
//! | `learner_promotion.txt` | A promoted learner counts toward quorum and becomes leader |
//! | `prevote_lease.txt` | Pre-vote, CheckQuorum and `ForgetLeader` together |
//! | `removed_leader_steps_down.txt` | `step_down_on_removal` at the end of a joint change |
//! | `snapshot_lost.txt` | Retrying a lost snapshot |
//! | `uncommitted_limit.txt` | The limit on uncommitted bytes |
//!
//! # The Raft paper and thesis
//!
//! Tests are in `paper.rs` unless another file is named.
//!
//! | Section | Tests |
//! |---|---|
//! | 5.1 terms | `a_node_that_learns_of_a_later_term_follows`, `a_message_of_an_earlier_term_has_no_effect` |
//! | 5.2 elections | `a_node_starts_as_a_follower`, `a_leader_sends_heartbeats_to_everyone_at_every_interval`, `a_node_without_a_leader_campaigns_in_a_new_term_and_votes_for_itself`, `a_majority_of_votes_wins_and_a_majority_of_refusals_loses`, `a_follower_votes_once_per_term_first_come_first_served`, `a_candidate_that_meets_the_leader_of_its_term_follows_it`, `election_timeouts_spread_between_one_and_two_intervals`, `members_with_different_seeds_rarely_campaign_together` |
//! | 5.3 replication | `a_leader_appends_a_proposal_and_sends_it_with_what_precedes_it`, `an_entry_is_committed_once_a_majority_has_it`, `committing_an_entry_commits_all_before_it_also_of_earlier_terms`, `followers_learn_what_is_committed_and_apply_it_in_order`, `a_follower_refuses_an_append_after_an_entry_it_does_not_have`, `a_follower_deletes_what_conflicts_with_the_leader_and_keeps_what_does_not`, `a_leader_makes_every_follower_log_its_own` |
//! | 5.4.1 election restriction | `a_vote_request_tells_the_end_of_the_log`, `a_node_does_not_vote_for_a_log_behind_its_own` |
//! | 5.4.2 entries of earlier terms | `a_leader_commits_entries_of_earlier_terms_only_along_with_one_of_its_own`, `log/tests.rs`: `only_entries_of_the_present_term_are_committed_by_counting` |
//! | 5.4.3, 5.5 safety, crashes | `a_leader_that_was_cut_off_gives_up_what_it_could_not_commit`, `node/tests.rs`: `a_restarted_node_continues_where_it_was` |
//! | 5.6 time | `elections.rs`: `a_leader_without_a_quorum_steps_down`, `a_leader_with_a_quorum_stays` |
//! | 6 joint consensus | `membership.rs`: `a_joint_change_takes_both_majorities`, `a_joint_change_is_left_by_the_leader_on_its_own`, `a_member_that_is_added_gets_the_log_and_counts`, `a_member_that_is_removed_counts_no_more`; `elections.rs`: `while_a_leader_is_heard_from_nobody_else_is_voted_for` |
//! | 7 snapshots | `flow.rs`: `a_follower_behind_the_log_gets_a_snapshot_and_nothing_else_meanwhile`, `a_snapshot_that_arrives_lets_the_follower_catch_up`, `a_snapshot_of_what_is_committed_is_ignored_and_one_of_what_is_there_fast_forwards` |
//! | 8 reads | `reads.rs`: `any_member_reads_at_the_commit_index`, `a_new_leader_answers_reads_after_its_first_commit`, `a_deposed_leader_answers_no_reads` |
//! | figure 3, election safety | `figure_three.rs`: `election_safety_at_most_one_leader_is_elected_in_a_term` |
//! | figure 3, leader append-only | `figure_three.rs`: `leader_append_only_a_leader_never_overwrites_or_deletes_its_entries` |
//! | figure 3, log matching | `figure_three.rs`: `log_matching_an_entry_in_two_logs_has_the_same_entries_before_it` |
//! | figure 3, leader completeness | `figure_three.rs`: `leader_completeness_what_is_committed_is_in_the_log_of_every_later_leader` |
//! | figure 3, state machine safety | `figure_three.rs`: `state_machine_safety_no_two_members_apply_different_entries_at_an_index` |
//! | all five, with late messages and lossy disks | `varve-sim raft` |
//! | thesis 3.10 transfer | `elections.rs`: `leadership_can_go_around`, `a_transfer_hands_over_at_once_to_whoever_is_up_to_date`, `a_transfer_waits_until_the_transferee_has_everything`, `no_proposals_are_taken_during_a_transfer_nor_is_it_forever` |
//! | thesis 4.2.1 learners | `elections.rs`: `a_learner_counts_neither_for_commits_nor_for_a_quorum`, `a_learner_does_not_campaign`, `a_promoted_learner_can_be_elected` |
//! | thesis 6.4 reads | `reads.rs`: `a_read_waits_for_a_quorum`, `one_round_confirms_all_reads_that_wait`; leases: `a_lease_answers_without_asking`, `a_lease_ends_with_the_quorum` |
//! | thesis 9.6 pre-vote | `elections.rs`: `a_pre_vote_changes_neither_term_nor_vote`, `a_member_that_was_cut_off_does_not_disturb_with_pre_votes`, `a_cluster_that_is_migrated_to_pre_votes_does_not_lock_up` |
//! | thesis 10.2.1 parallel writes | `async_writes.rs`: `appends_leave_while_the_leader_writes`, `nothing_that_rests_on_a_write_leaves_before_it`, `writes_are_pipelined` |
//!
//! # Interoperability with etcd
//!
//! | Behavior | Tests |
//! |---|---|
//! | `ConfChange` is not converted to `ConfChangeV2` implicitly | `compat.rs`: `a_change_of_the_older_kind_stays_of_the_older_kind` |
//! | A rejected configuration change is applied as a no-op with node ID 0 | `compat.rs`: `a_change_rejected_by_the_application_still_counts_as_applied`; `confchange/tests.rs`: `a_change_that_etcd_rejected_on_apply_changes_nothing` |
//! | Explicit zeros (gogo) and omitted zeros (3.7) are equivalent | `compat.rs`: `verbose_and_sparse_encodings_mean_the_same` |
//! | An empty snapshot in a message means no snapshot | `compat.rs`: `an_empty_snapshot_in_any_message_is_none`; `message/tests.rs`: `an_empty_snapshot_is_none` |
//! | An empty entry has no payload size; limits count encoded bytes | `entry/tests.rs`: `an_entry_without_payload_weighs_nothing`, `the_size_of_an_entry_is_that_of_its_encoding` |
//! | Local messages, including `MsgForgetLeader`, are never sent; responses from unknown peers are rejected | `compat.rs`: `responses_never_cross_the_network_nor_do_local_kinds`; `node/tests.rs`: `local_messages_and_strangers_answers_are_refused`; `message/tests.rs`: `kinds_are_local_responses_or_from_peers` |
//! | Any heartbeat context is echoed, but only positions are interpreted | `reads.rs`: `contexts_of_heartbeats_are_echoed_whatever_they_are`; `read_index/tests.rs`: `echoes_are_read_defensively` |
//! | A duplicate request and a late acknowledgment cause no stale read | `reads.rs`: `late_acks_of_an_old_read_do_not_release_a_newer_one`; `stale_read.txt`; raftnode also gives each retry a new ID |
//! | `CampaignTransfer` has etcd's encoding and overrides the leader lease | `elections.rs`: `a_transfer_request_carries_the_bytes_other_versions_look_for`, `only_an_election_the_leader_asked_for_overrides_its_lease` |
//! | If an older peer's rejection has no term, its index hint is used | `compat.rs`: `a_refusal_without_a_term_moves_the_probe_to_its_hint`, `probing_takes_one_round_per_term_that_differs` |
//! | Defaults match etcd: CheckQuorum, pre-vote, safe reads, 10 election ticks, 1 heartbeat tick, synchronous writes | `config/tests.rs`: `etcds_settings_are_the_default_and_fine` |
//! | A read before a term's first commit is queued | `reads.rs`: `a_new_leader_answers_reads_after_its_first_commit` |
//! | A ReadIndex response does not advance the commit index | `compat.rs`: `an_answer_to_a_read_does_not_move_the_commit_index` |
//! | A vote rejection carries a term but no commit index | `compat.rs`: `a_refused_vote_tells_its_term_and_no_more` |
//! | A full in-flight window still allows empty appends | `flow.rs`: `with_a_full_window_heartbeats_bring_empty_appends` |
//! | An acknowledgment of the matched index ends probing | `flow.rs`: `a_follower_that_has_everything_leaves_probing_with_its_next_heartbeat` |
//! | Any snapshot that lets replication resume ends the snapshot state | `flow.rs`: `a_snapshot_that_arrives_lets_the_follower_catch_up`, `a_snapshot_reported_as_delivered_lets_the_leader_probe_behind_it` |
//! | The commit index is sent eagerly if it can advance the follower | `tracker/progress/tests.rs`: `a_commit_index_is_sent_early_only_if_it_can_move_the_follower`; `commit_lag.txt` |
//! | Leaving joint consensus is retried, including across a leadership transfer | `membership.rs`: `leaving_a_joint_change_is_tried_again_after_a_transfer_that_failed`, `leaving_a_joint_change_is_up_to_the_next_leader_if_the_first_one_could_not`, `leaving_a_joint_change_is_proposed_once` |
//! | A node does not campaign with a pending snapshot or configuration change | `flow.rs`: `no_election_is_started_while_a_snapshot_is_being_applied`; `elections.rs`: `a_node_waits_with_a_campaign_for_changes_it_has_yet_to_apply` |
//! | A node's own vote and acknowledgment count only once durable | `async_writes.rs`: `a_candidate_leads_only_once_its_own_vote_is_durable`, `a_single_voter_commits_when_its_disk_has_the_entry` |
//! | A delayed write from an earlier term marks nothing as stable (ABA) | `async_writes.rs`: `a_write_of_an_earlier_term_exposes_nothing`, `every_write_vouches_for_the_whole_log_while_some_of_it_is_not_written` |
//! | Unknown message, entry and change types are handled safely | `compat.rs`: `messages_of_a_kind_from_the_future_tell_their_term_and_no_more`, `entries_of_a_kind_from_the_future_are_replicated_untouched`; `message/tests.rs`: `a_kind_of_a_later_version_is_kept_as_a_number`; `confchange/tests.rs`: `unknown_kinds_are_refused_and_kept_as_numbers` |
//! | Arbitrary peer input causes no panic | `compat.rs`: `what_is_cut_off_or_garbled_is_an_error_or_another_message_and_never_a_panic`; `hostile.rs`: `nothing_a_peer_sends_makes_a_node_panic`; fuzz target raft_message |
//!
//! # Options and limits
//!
//! | Feature | Tests |
//! |---|---|
//! | CheckQuorum | `elections.rs`: `a_leader_without_a_quorum_steps_down`, `a_leader_learns_of_a_later_term_from_a_member_that_is_stuck_in_it` |
//! | ForgetLeader | `elections.rs`: `a_follower_that_forgot_its_leader_votes_and_learns_again`, `a_follower_does_not_forget_a_leader_that_serves_reads_by_lease` |
//! | Stepping down on removal | `membership.rs`: `a_leader_that_is_removed_steps_down_if_told_to`, `a_leader_that_becomes_a_learner_steps_down_if_told_to`; `removed_leader_steps_down.txt` |
//! | Proposal forwarding | `flow.rs`: `followers_forward_proposals_unless_told_not_to` |
//! | Configuration change validation | `membership.rs`: `changes_that_do_not_fit_the_present_configuration_become_empty_entries`, `without_validation_a_leader_takes_any_change_that_means_something`, `one_change_at_a_time_is_under_way` |
//! | In-flight message and byte limits | `flow.rs`: `a_full_window_stops_appends_until_something_is_acknowledged`, `the_window_is_limited_in_bytes_too` |
//! | Message size limit | `flow.rs`: `messages_are_cut_at_their_size_but_carry_one_entry_at_least` |
//! | Uncommitted size limit | `flow.rs`: `a_leader_takes_on_a_limited_amount_of_uncommitted_payload`; `uncommitted_limit.txt` |
//! | Apply size limit | `log/tests.rs`: `what_is_being_applied_is_bounded_across_hand_outs`, `an_entry_that_did_not_fit_waits_although_there_is_room_for_a_smaller_one` |
//! | Snapshot and reachability reports | `flow.rs`: `a_snapshot_reported_as_lost_is_sent_again_after_a_heartbeat`, `who_was_not_heard_from_gets_no_snapshot`, `a_follower_that_is_probed_gets_one_append_per_heartbeat` |
//! | MustSync | `node/tests.rs`: `only_terms_votes_and_entries_need_an_fsync` |
//! | Payload sharing and buffer reuse | `flow.rs`: `payloads_are_shared_and_never_copied`; `node/tests.rs`: `the_vectors_of_a_ready_that_is_given_back_serve_again` |
//! | Equivalence of synchronous and asynchronous writes | `async_writes.rs`: `both_ways_of_writing_agree` |
//! | Stopping on a storage error | `node/tests.rs`: `storage_that_fails_stops_the_node`, `storage_that_fails_within_a_tick_stops_the_node_too` |

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// This module's documentation.
fn tables() -> String {
    let lines: Vec<&str> = include_str!("coverage.rs")
        .lines()
        .filter_map(|line| line.strip_prefix("//! "))
        .collect();
    lines.join("\n")
}

/// The names in backticks, in order.
fn quoted(line: &str) -> impl Iterator<Item = &str> {
    line.split('`').skip(1).step_by(2)
}

/// Whether a name is that of a file of this kind.
fn is(name: &str, kind: &str) -> bool {
    Path::new(name).extension().is_some_and(|end| end == kind)
}

/// Whether `text` has a test of this name.
fn has_test(text: &str, name: &str) -> bool {
    let head = format!("fn {name}(");
    let mut attribute = false;
    for line in text.lines().map(str::trim_start) {
        if line.starts_with("#[test]") {
            attribute = true;
        } else if line.starts_with("fn ") {
            if attribute && line.starts_with(&head) {
                return true;
            }
            attribute = false;
        }
    }
    false
}

/// Where a file is that the tables call by a short name: of integration tests, or of the sources.
fn file(name: &str) -> Option<PathBuf> {
    let integration = root().join("tests/it").join(name);
    let source = root().join("src").join(name);
    [integration, source]
        .into_iter()
        .find(|path| Path::is_file(path))
}

/// What is wrong with the tables, and how many tests they name.
fn check(tables: &str) -> (Vec<String>, usize) {
    let (mut wrong, mut tests) = (Vec::new(), 0);
    let mut default = None;
    for line in tables.lines() {
        if line.starts_with('#') {
            default = None;
        }
        if line.contains("unless another file is named") {
            default = quoted(line).find(|name| is(name, "rs"));
        }
        if !line.starts_with('|') {
            continue;
        }
        let mut current = default;
        for name in quoted(line) {
            if is(name, "rs") {
                if file(name).is_none() {
                    wrong.push(format!("there is no file {name}"));
                }
                current = Some(name);
            } else if is(name, "txt") {
                let short = name.strip_prefix("tests/data/").unwrap_or(name);
                if !root().join("tests/data").join(short).is_file() {
                    wrong.push(format!("there is no script {name}"));
                }
            } else if let Some(of) = current
                && name.matches('_').count() >= 2
                && !name.contains(' ')
            {
                let text = file(of).and_then(|path| fs::read_to_string(path).ok());
                tests += 1;
                if !has_test(&text.unwrap_or_default(), name) {
                    wrong.push(format!("there is no test {name} in {of}"));
                }
            }
        }
    }
    (wrong, tests)
}

#[test]
fn every_test_the_tables_name_exists() {
    let text = tables();
    let (wrong, tests) = check(&text);
    assert_eq!(wrong, [""; 0]);
    assert!(tests > 100, "{tests} names: the tables are not read");
}

#[test]
fn a_name_that_is_no_test_is_found() {
    let rows = "| x | `coverage.rs`: `a_name_that_is_no_test_is_found`, `not_a_real_test` |\n\
                | y | `no_such_file.rs` |\n\
                | z | `no_such_script.txt`, `tests/data/stale_read.txt` |\n\
                not in a row: `not_a_real_test`";
    let (wrong, tests) = check(rows);
    assert_eq!(tests, 2);
    assert_eq!(
        wrong,
        [
            "there is no test not_a_real_test in coverage.rs",
            "there is no file no_such_file.rs",
            "there is no script no_such_script.txt",
        ]
    );
    assert!(!has_test("fn has_no_attribute() {}", "has_no_attribute"));
}

#[test]
fn every_script_is_listed_with_what_it_covers() {
    let text = tables();
    let listed: BTreeSet<String> = text
        .lines()
        .filter(|line| line.starts_with("| `"))
        .filter_map(|line| quoted(line).next().map(str::to_owned))
        .filter(|name| is(name, "txt"))
        .collect();
    let there: BTreeSet<String> = fs::read_dir(root().join("tests/data"))
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    assert_eq!(listed, there);
}

#[test]
fn the_example_of_three_nodes_stays_short() {
    let example = fs::read_to_string(root().join("examples/three_nodes.rs")).unwrap();
    let lines = example.lines().count();
    assert!(lines <= 80, "{lines} lines");
}
