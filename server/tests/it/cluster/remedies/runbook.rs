//! The recoveries that need a source besides the member's own files.
use varve_diagnosis::remedy::Remedy;

use super::{
    BTREE, advised, cluster, database, recover_and_start, restore_flags, revision, run, wal,
    with_later_write, zero,
};
use crate::cluster::group::Group;
use crate::cluster::operator::value;
use crate::cluster::repair::{assert_serves_the_value, flip};
use crate::harness::binary;

#[test]
fn the_only_voter_with_a_corrupt_wal_is_compared_with_its_learner() {
    let mut group = cluster(1, &[BTREE]);
    let learner = group.add_seat(binary());
    let urls = format!("--peer-urls={}", group.seats[learner].peer_url());
    group.ctl_at_last(&[0], &["member", "add", "m1", "--learner", &urls]);
    group.start(learner, &[0, learner], "existing");
    assert_serves_the_value(&group, learner);
    group.seats[learner].stop();
    group.ctl(&[0], &["put", "later", "x"]);
    group.seats[0].stop();
    assert!(flip(&wal(&group, 0)) > 0);
    group.start(learner, &[0, learner], "existing");
    let command = advised(&mut group, 0, Remedy::Recover);
    group.seats[learner].stop();
    let command = format!("{command} --alone");
    let plan = run(
        &group,
        &format!("{command} {}/m1", group.dir.path().display()),
        1,
    );
    let (_, choice) = plan.split_once("To choose, pass ").expect(&plan);
    let (choice, _) = choice.split_once(", or else ").unwrap();
    recover_and_start(&mut group, &format!("{command} {choice}"), &["m1"]);
    assert_eq!(value(&group, 0, "later"), "x");
}

/// Runs a restore, and checks that the result has the key `later`.
fn recover_first_member(group: &mut Group, restore: &str) {
    let member = restore_flags(group, "new".as_ref());
    run(group, &format!("varveutl {restore} {member}"), 0);
    group.seats[0].data_dir = group.dir.path().join("new");
    group.seats[0].flags.clear();
    group.restart(0);
    assert_eq!(value(group, 0, "later"), "x");
}

#[test]
fn a_stale_members_database_is_rolled_forward_with_a_damaged_members_wal() {
    let mut group = cluster(3, &[BTREE]);
    group.seats[1].stop();
    group.ctl_at_last(&[0], &["put", "later", "x"]);
    for seat in [0, 2] {
        group.seats[seat].kill();
    }
    zero(&database(&group));
    recover_first_member(
        &mut group,
        "restore --snapshot it*1\\) --skip-hash-check --ignore-database --include-uncommitted wal*0",
    );
}

#[test]
fn the_snapshot_that_a_member_was_restored_from_can_be_rolled_forward() {
    let mut group = with_later_write();
    let last = revision(&group);
    group.seats[0].stop();
    assert!(flip(&database(&group)) > 0);
    let roll = "--ignore-database --include-uncommitted it*0\\) --source-wal-dir wal*0";
    let refusal = run(
        &group,
        &format!("varveutl restore --snapshot ORIGIN {roll} --data-dir new"),
        1,
    );
    assert!(refusal.contains("repeat that restore"), "{refusal}");

    let again = restore_flags(&group, "again".as_ref());
    run(
        &group,
        &format!("varveutl snapshot restore ORIGIN {again} --bump-revision=1000"),
        0,
    );
    let restore = format!(
        "restore --snapshot again --skip-hash-check --allow-unproven {roll} --bump-revision=0"
    );
    recover_first_member(&mut group, &restore);
    assert_eq!(revision(&group), last);
}
