//! The recoveries that a message leaves to the guide, because only the operator can choose their source.
use varve_state::directory::advice::Remedy;

use super::{
    BTREE, advised, cluster, database, number_after, restore_and_start, revision, run, wal,
    with_later_write, zero,
};
use crate::cluster::group::Group;
use crate::cluster::operator::{value, wait_logged};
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
    group.start(0, &[0], "new");
    wait_logged(&group, 0, "use the source with the latest writes");
    group.seats[0].kill();
    group.seats[learner].stop();

    // These are the runbook's steps.
    let standby = run(&group, "varveutl promote m1 --dry-run", 0);
    let database = run(&group, "etcd-dump-db info it*0\\)", 0);
    let position = |text: &str, label| {
        let line = text.lines().find(|line| line.contains(label)).unwrap();
        ["term ", "index "].map(|name| number_after(line, name))
    };
    assert!(
        position(&database, "applied") > position(&standby, "Last entry"),
        "{database}{standby}"
    );
    recover_first_member(&mut group, "snapshot restore it*0\\) --skip-hash-check");
}

/// Runs a runbook's restore, and checks that the result has the key `later`.
fn recover_first_member(group: &mut Group, restore: &str) {
    let peer = group.seats[0].peer_url();
    let member =
        format!("--name m0 --initial-cluster m0={peer} --initial-advertise-peer-urls {peer}");
    run(
        group,
        &format!("varveutl {restore} --data-dir new {member}"),
        0,
    );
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
    let command = advised(&mut group, 0, Remedy::RollForward);
    let refusal = run(&group, &command.replace("BACKUP", "ORIGIN"), 1);
    assert!(refusal.contains("repeat that restore"), "{refusal}");

    let peer = group.seats[0].peer_url();
    let again = format!(
        "varveutl snapshot restore ORIGIN --data-dir again --name m0 --initial-cluster m0={peer} \
         --initial-advertise-peer-urls {peer} --initial-cluster-token tkn"
    );
    run(&group, &again, 0);
    let command = command.replace("BACKUP", "again --skip-hash-check --allow-unproven");
    restore_and_start(&mut group, &command);
    assert_eq!(value(&group, 0, "later"), "x");
    assert_eq!(revision(&group), last);
}
