//! A member that differs from a quorum restarts if it can then be repaired, and otherwise stops serving.
use varve_mvcc::schema::KEY;
use varve_testkit::HttpRequest;

use super::changes::add;
use super::donors::put_row;
use super::group::{Group, etcd, field, wait_for};
use super::old_members::{record, with_lineage};
use super::operator::{alter, restore, save, value, wait_logged, wipe};
use super::repair::{VALUE, assert_serves_the_value, cluster, stop_and_corrupt};
use crate::harness::{CLIENT_PORT, binary};

const FORGED: &str = "balance=9000";

/// Restarts a member with a wrong value under valid checksums.
fn forge(group: &mut Group, seat: usize) {
    group.seats[seat].stop();
    forge_stopped(group, seat);
}

fn forge_stopped(group: &mut Group, seat: usize) {
    let database = group.seats[seat].data_dir.join("member/snap/db");
    alter(&database, VALUE, FORGED);
    std::fs::remove_file(database.with_extension("sums")).unwrap();
    std::fs::write(group.seats[seat].log(), "").unwrap();
    group.restart(seat);
}

fn assert_alerts(group: &Group, seat: usize, reason: &str) {
    wait_logged(group, seat, reason);
    wait_for("the alert", || {
        let metrics = group.seats[seat].metrics()?;
        metrics.contains("varve_hash_mismatch 1").then_some(())
    });
}

fn status(group: &Group, seat: usize, path: &str) -> u16 {
    let address = (group.seats[seat].address, CLIENT_PORT);
    HttpRequest::new("GET", path)
        .send(address)
        .unwrap()
        .status()
}

/// Asserts that the member serves no read, and still has `value` in its database.
fn assert_fenced(group: &Group, seat: usize, value: &str) {
    let refusal = group.ctl_fails(&[seat], &["get", "account", "--consistency=s"]);
    assert!(refusal.contains("differs from a quorum's"), "{refusal}");
    let database = std::fs::read(group.seats[seat].data_dir.join("member/snap/db")).unwrap();
    assert!(
        database
            .windows(value.len())
            .any(|it| it == value.as_bytes())
    );
}

fn starts(group: &Group, seat: usize) -> usize {
    let output = group.seats[seat].output();
    output.matches("starting an etcd server").count()
}

#[test]
fn a_standby_that_differs_from_the_only_voter_keeps_running() {
    let mut group = cluster(1, &["--backend=btree", "--serve-as-learner"]);
    let standby = group.add_seat(binary());
    let url = group.seats[standby].peer_url();
    group.ctl_at_last(
        &[0],
        &["member", "add", "m1", "--learner", "--peer-urls", &url],
    );
    group.start(standby, &[0, standby], "existing");
    group.wait_healthy(standby);
    forge(&mut group, 0);
    assert_alerts(&group, standby, "no second member confirms");
    assert_eq!(value(&group, standby, "account"), VALUE);
    assert_eq!(starts(&group, standby), 1);
}

#[test]
fn a_restored_member_that_differs_from_a_quorum_keeps_its_data() {
    let mut group = cluster(3, &["--backend=btree"]);
    let backup = save(&group);
    (0..3).for_each(|seat| restore(&mut group, seat, &backup));
    group.start_all();
    forge(&mut group, 2);
    assert_alerts(&group, 2, "may have the only copy");
    assert_fenced(&group, 2, FORGED);
    assert_eq!(starts(&group, 2), 1);
}

/// Once the first WAL segment and the restore's `.snap` file are purged, only the lineage shows the restore.
#[test]
fn a_restored_member_keeps_its_data_after_its_files_are_purged() {
    let mut group = cluster(3, &["--backend=btree"]);
    group.seats[2].flags = vec!["--scrub-rate=0".into()];
    forge(&mut group, 2);
    let mut purged = with_lineage(&group, 2);
    group.seats[2].stop();
    purged[2]["is_restored"] = true.into();
    std::fs::write(record(&group, 2), purged.to_string()).unwrap();
    group.seats[2].flags.clear();
    group.restart(2);
    assert_alerts(&group, 2, "may have the only copy");
    assert_fenced(&group, 2, FORGED);
}

/// Like a member that etcd started on a restored database beside empty ones, once no file shows the restore.
#[test]
fn a_member_with_a_higher_revision_than_the_quorum_keeps_its_data() {
    const ROW: &[u8] = b"\0\0\0\0\0\0\0\x0c_\0\0\0\0\0\0\0\0";
    const KEY_VALUE: &[u8] = b"\n\x01k\x10\x0c\x18\x0c\x20\x01\x2a\x04only";
    let mut group = cluster(3, &["--backend=btree"]);
    group.seats[2].stop();
    let database = group.seats[2].data_dir.join("member/snap/db");
    put_row(&database, KEY, ROW, KEY_VALUE);
    std::fs::remove_file(database.with_extension("sums")).unwrap();
    std::fs::write(group.seats[2].log(), "").unwrap();
    group.restart(2);
    assert_alerts(&group, 2, "has a higher revision than the quorum");
    assert_fenced(&group, 2, "only");
    assert_eq!(starts(&group, 2), 1);
}

/// Raft accepts the survivor's log because its last entry has the same term and index as one of the new leader's.
#[test]
fn the_survivor_of_a_second_bootstrap_keeps_its_data() {
    const TERM: u64 = 8;
    let write_in_term = |group: &Group, count: usize| {
        let term = || {
            field(
                &group.ctl(&[0], &["endpoint", "status", "-w", "json"]),
                "raftTerm",
            )
        };
        while term().unwrap() < TERM {
            let leader = group.leader();
            let next = usize::from(leader == 0);
            group.ctl(&[leader], &["move-leader", &group.id(leader, next)]);
            group.ctl(&[0], &["get", "account"]);
        }
        for n in 0..count {
            group.ctl(&[0], &["put", &format!("key{n}"), "x"]);
        }
        group.equal_hashes();
        assert_eq!(term(), Some(TERM));
    };
    let mut group = cluster(3, &["--backend=btree", "--election-timeout=5000"]);
    write_in_term(&group, 5);
    for seat in [2, 1, 0] {
        group.seats[seat].kill();
    }
    for seat in [0, 1] {
        wipe(&mut group, seat);
        group.start(seat, &[0, 1, 2], "new");
    }
    group.wait_healthy(0);
    write_in_term(&group, 25);
    std::fs::write(group.seats[2].log(), "").unwrap();
    group.restart(2);
    assert_alerts(&group, 2, "the quorum's log began with other entries");
    assert_fenced(&group, 2, VALUE);
    assert_eq!(starts(&group, 2), 1);
}

/// Like a member with a flipped bit, and one to which etcd has sent that database.
#[test]
fn two_members_with_the_same_error_do_not_replace_the_right_data() {
    let mut group = cluster(3, &["--backend=btree", "--scrub-rate=0"]);
    forge(&mut group, 0);
    forge(&mut group, 1);
    group.seats[2].stop();
    group.flags.retain(|flag| flag != "--scrub-rate=0");
    std::fs::write(group.seats[2].log(), "").unwrap();
    group.restart(2);
    assert_alerts(&group, 2, "they may share an error");
    assert_fenced(&group, 2, VALUE);
    assert_eq!(starts(&group, 2), 1);
}

#[test]
fn a_confirmed_donor_must_match_the_intact_rows_of_a_corrupt_database() {
    let mut group = cluster(3, &["--backend=btree", "--scrub-rate=0"]);
    // These put `other` on another page than the corrupt one.
    for n in 0..8 {
        group.ctl(&[0], &["put", &format!("filler{n}"), &"x".repeat(1500)]);
    }
    group.ctl(&[0], &["put", "other", "genuine"]);
    group.equal_hashes();
    for seat in [0, 1] {
        group.seats[seat].stop();
        let database = group.seats[seat].data_dir.join("member/snap/db");
        alter(&database, "genuine", "forgery");
        std::fs::remove_file(database.with_extension("sums")).unwrap();
        group.restart(seat);
    }
    stop_and_corrupt(&mut group, 2);
    group.restart(2);
    assert_serves_the_value(&group, 2);
    assert_eq!(value(&group, 2, "other"), "genuine");
}

#[test]
fn a_member_does_not_restart_again_soon_after_a_repair_has_failed() {
    let mut group = cluster(3, &["--backend=btree"]);
    // A start that finds no source closes the finding, and leaves this in the journal.
    let journal = group.seats[2].data_dir.join("member/repair");
    group.seats[2].stop();
    std::fs::write(&journal, r#"{"is_outvoted":true,"attempts":1}"#).unwrap();
    forge_stopped(&mut group, 2);
    assert_alerts(&group, 2, "the last restart did not repair it");
    assert_fenced(&group, 2, FORGED);
    assert_eq!(starts(&group, 2), 1);
    // The wait ends with the process.
    group.seats[2].stop();
    group.start(2, &[0, 1, 2], "new");
    wait_logged(&group, 2, "rebuilt the database");
    assert_eq!(value(&group, 2, "account"), VALUE);
}

#[test]
fn an_outvoted_leader_keeps_only_its_vote_until_the_others_are_removed() {
    let mut group = cluster(3, &["--backend=btree", "--auto-repair=false"]);
    forge(&mut group, 2);
    // An operator's choice would otherwise last for the whole term.
    group.ctl(&[group.leader()], &["move-leader", &group.id(0, 2)]);
    assert_alerts(&group, 2, "--auto-repair is off");
    wait_for("another leader", || (group.leader() != 2).then_some(()));
    assert_fenced(&group, 2, FORGED);
    let paths = ["/health", "/readyz", "/readyz/data_corruption", "/livez"];
    assert_eq!(
        paths.map(|path| status(&group, 2, path)),
        [503, 503, 503, 200]
    );
    let backup = group.dir.path().join("backup.db");
    let save = ["snapshot", "save", backup.to_str().unwrap()];
    assert!(
        group
            .ctl_fails(&[2], &save)
            .contains("differs from a quorum's")
    );
    group.ctl(&[2], &["endpoint", "hashkv"]);
    group.ctl(&[2], &["alarm", "list"]);
    let report = String::from_utf8(group.try_ctl(&[0], &["doctor"]).stdout).unwrap();
    assert!(
        report.contains("member m2 differs from a quorum's"),
        "{report}"
    );

    // A client with more endpoints notices nothing.
    group.ctl(&[2, 0], &save);
    for _ in 0..6 {
        group.ctl(&[2, 0], &["put", "k", "v"]);
    }

    // With one other voter, no comparison can repeat the verdict after this restart.
    let ids = [0, 1].map(|seat| group.id(0, seat));
    group.ctl_at_last(&[0], &["member", "remove", &ids[1]]);
    group.seats[2].kill();
    group.start(2, &[0, 1, 2], "new");
    group.ctl_at_last(&[0], &["put", "needs", "both votes"]);
    wait_logged(&group, 2, "it keeps its vote");
    wait_for("the member", || {
        group
            .try_ctl(&[2], &["alarm", "list"])
            .status
            .success()
            .then_some(())
    });
    assert_fenced(&group, 2, FORGED);

    // The member may exit before it responds. Both members must have been connected for five seconds.
    wait_for("the removal", || {
        group.try_ctl(&[0], &["member", "remove", &ids[0]]);
        group.seats[0].has_ended().then_some(())
    });
    assert_eq!(value(&group, 2, "account"), FORGED);

    // The log would give a new member the rejected data, also after a restart.
    group.seats[2].stop();
    group.restart(2);
    let joiner = group.add_seat(binary());
    let url = group.seats[joiner].peer_url();
    group.ctl_at_last(&[2], &["member", "add", "m3", "--peer-urls", &url]);
    group.start(joiner, &[2, joiner], "existing");
    group.wait_healthy(joiner);
    assert_eq!(value(&group, joiner, "account"), FORGED);
}

#[test]
fn a_forced_outvoted_member_passes_its_data_on_and_never_replays_the_log() {
    let mut group = cluster(3, &["--backend=btree", "--auto-repair=false"]);
    forge(&mut group, 2);
    assert_alerts(&group, 2, "--auto-repair is off");
    for seat in [0, 1, 2] {
        group.seats[seat].kill();
    }
    // A bump would have the same effects, even without an override.
    group.seats[2].flags = vec!["--force-new-cluster".into(), "--bump-revision=0".into()];
    group.restart(2);
    let joiner = group.add_seat(binary());
    let url = group.seats[joiner].peer_url();
    group.ctl_at_last(&[2], &["member", "add", "m3", "--peer-urls", &url]);
    group.start(joiner, &[2, joiner], "existing");
    group.wait_healthy(joiner);
    assert_eq!(value(&group, joiner, "account"), FORGED);

    group.seats[joiner].stop();
    group.seats[2].stop();
    group.seats[2].flags.clear();
    std::fs::remove_file(group.seats[2].data_dir.join("member/snap/db")).unwrap();
    super::repair::failed_start(&mut group, 2);
}

#[test]
fn keeping_the_outvoted_data_removes_the_learners() {
    let mut group = cluster(3, &["--backend=btree", "--auto-repair=false"]);
    forge(&mut group, 2);
    assert_alerts(&group, 2, "--auto-repair is off");
    let learner = [
        "member",
        "add",
        "l",
        "--learner",
        "--peer-urls=http://127.0.0.1:1",
    ];
    group.ctl_at_last(&[0], &learner);
    for (seat, id) in [1, 0].map(|seat| (seat, group.id(0, seat))) {
        wait_for("the removal", || {
            group.try_ctl(&[0], &["member", "remove", &id]);
            group.seats[seat].has_ended().then_some(())
        });
    }
    wait_logged(&group, 2, "removed a learner that has the rejected data");
    assert_eq!(group.ctl(&[2], &["member", "list"]).lines().count(), 1);
    let report = String::from_utf8(group.try_ctl(&[2], &["doctor"]).stdout).unwrap();
    assert!(report.contains("can have the rejected data"), "{report}");
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn a_standby_that_etcd_voters_outvote_sends_etcds_client_to_them() {
    let mut group = Group::new(vec![etcd().unwrap(); 2]).unwrap();
    group.start_all();
    group.ctl(&[0], &["put", "account", VALUE]);
    let standby = group.add_seat(binary());
    group.seats[standby].program.flags.clear();
    group.seats[standby].flags = vec!["--serve-as-learner".into(), "--backend=btree".into()];
    add(&mut group, &[0, 1], true, standby);
    assert_eq!(value(&group, standby, "account"), VALUE);
    forge(&mut group, standby);
    wait_logged(&group, standby, "it keeps its vote");
    assert_fenced(&group, standby, FORGED);

    for _ in 0..10 {
        group.ctl(&[standby, 0], &["put", "k", "v"]);
    }
}
