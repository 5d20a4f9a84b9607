//! Which members preflight checks when the database, or the whole data directory, is behind the cluster.
use varve_testkit::{Process, Signal};

use super::{expect, preflight};
use crate::cluster::group::{Group, etcd, etcd_34, varve, wait_for};

/// A cluster that accepts conf changes at once, and whose databases stay behind their WALs.
fn with_deferred_commits(members: usize, flags: &[&str]) -> Group {
    let mut group = Group::new(vec![varve("3.6"); members]).unwrap();
    group.flags = vec![
        "--backend-batch-interval=1h".into(),
        "--strict-reconfig-check=false".into(),
    ];
    group
        .flags
        .extend(flags.iter().map(|&flag| flag.to_owned()));
    group.start_all();
    // m0 then has every member's name.
    group.wait_healthy(0);
    group
}

#[test]
fn peers_are_read_from_the_wal_if_the_database_is_behind() {
    let mut group = with_deferred_commits(3, &[]);
    expect(&mut preflight(&group, 0), 0, "member \"m2\" (etcd 3.6");
    let change = |group: &mut Group, args: &[&str]| {
        group.ctl(&[0], args);
        // The commit index reaches the WAL with the next entry.
        group.ctl_at_last(&[0], &["put", "key", "value"]);
        for seat in [0, 1] {
            group.seats[seat].kill();
        }
        expect(&mut preflight(group, 0), 1, "member \"m1\" is down")
    };

    let (id, url) = (group.id(0, 2), group.seats[2].peer_url());
    group.seats[2].stop();
    group.wait_healthy(0);
    let report = change(&mut group, &["member", "remove", &id]);
    assert!(!report.contains(&url), "{report}");

    group.start(1, &[1], "existing");
    group.restart(0);
    let add = ["member", "add", "m2", "--learner", "--peer-urls", &url];
    let report = change(&mut group, &add);
    assert!(report.contains(&url), "{report}");
}

#[test]
fn a_new_member_without_a_log_gets_a_warning_about_its_peers() {
    const WARNING: &str = "does not list this member yet";
    // The leader must not change before it is killed.
    let mut group = with_deferred_commits(2, &["--election-timeout=5000"]);
    let new = group.add_seat(varve("3.6"));
    let url = group.seats[new].peer_url();
    let leader = group.leader();
    let add = ["member", "add", "m2", "--learner", "--peer-urls", &url];
    group.ctl(&[1 - leader], &add);
    // The other voter still responds to the new member, but cannot become the leader and send it the log.
    group.seats[leader].kill();
    group.start(new, &[0, 1, new], "existing");
    let wal = group.seats[new]
        .data_dir
        .join("member/wal/0000000000000000-0000000000000000.wal");
    wait_for("the WAL", || wal.exists().then_some(()));
    group.seats[new].kill();

    let check = |group: &Group, status, text| {
        let mut command = preflight(group, new);
        command.arg("--initial-cluster-state=existing");
        command.args(["--initial-advertise-peer-urls", &url, "--initial-cluster"]);
        expect(
            command.arg(group.initial_cluster(&[0, 1, new])),
            status,
            text,
        )
    };
    check(&group, 1, WARNING);

    group.restart(leader);
    group.start(new, &[0, 1, new], "existing");
    wait_for("the learner to serve", || {
        let read = group.try_ctl(&[new], &["get", "key", "--consistency=s"]);
        read.status.success().then_some(())
    });
    let report = check(&group, 0, "Preflight passed");
    assert!(!report.contains(WARNING), "{report}");
}

#[test]
fn peers_add_members_to_a_stopped_members_list_but_remove_none() {
    const WARNING: &str = "member list differs from the data directory's";
    let mut group = with_deferred_commits(4, &[]);
    group.seats[0].stop();
    let report = expect(&mut preflight(&group, 0), 0, "Preflight passed");
    assert!(!report.contains(WARNING), "{report}");

    let new = group.add_seat(varve("3.6"));
    let url = group.seats[new].peer_url();
    group.wait_healthy(1);
    group.ctl(
        &[1],
        &["member", "add", "m4", "--learner", "--peer-urls", &url],
    );
    let added = group.id(1, new);
    let leader = group.leader();
    let removed = if leader == 3 { 2 } else { 3 };
    group.ctl(&[leader], &["member", "remove", &group.id(leader, removed)]);
    group.seats[removed].kill();

    let report = expect(&mut preflight(&group, 0), 1, WARNING);
    for member in [added, format!("\"m{removed}\"")] {
        assert!(
            report.contains(&format!("member {member} is down")),
            "{report}"
        );
    }
}

#[test]
fn a_change_that_may_not_be_committed_is_a_warning() {
    // The leader must still accept the proposal after it loses its quorum.
    let group = with_deferred_commits(2, &["--election-timeout=10000"]);
    let leader = group.leader();
    let id = group.id(leader, 1 - leader);
    let mut remove = group.command(&[leader], &["member", "remove", &id]);
    group.seats[1 - leader].signal(Signal::STOP);
    let _client = Process::spawn(&mut remove, group.dir.path().join("remove.log")).unwrap();
    wait_for("the change to reach the WAL", || {
        let report = expect(preflight(&group, leader).arg("--offline"), 0, "");
        report
            .contains("a membership change whose outcome")
            .then_some(())
    });
}

#[test]
#[ignore = "needs etcd 3.4 (VARVE_ETCD34)"]
fn etcd_3_4_rows_ahead_of_the_index_do_not_revive_a_rejected_member() {
    let mut group = Group::new(vec![etcd_34().unwrap(); 2]).unwrap();
    group.flags = vec!["--strict-reconfig-check=false".into()];
    group.start_all();
    let leader = group.leader();
    let (id, url) = (
        group.id(leader, 1 - leader),
        group.seats[1 - leader].peer_url(),
    );
    let error = group.ctl_fails(&[leader], &["member", "add", "again", "--peer-urls", &url]);
    assert!(error.contains("Peer URLs already exists"), "{error}");
    group.ctl(&[leader], &["member", "remove", &id]);
    group.seats[leader].stop();
    let report = expect(&mut preflight(&group, leader), 0, "Preflight passed");
    assert!(
        !report.contains(&url) && !report.contains("membership change"),
        "{report}"
    );
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn an_updated_learner_of_etcd_3_5_is_compared_with_the_voters() {
    let mut group = Group::new(vec![etcd().unwrap()]).unwrap();
    group.start_all();
    let new = group.add_seat(etcd().unwrap());
    let url = group.seats[new].peer_url();
    group.ctl_at_last(
        &[0],
        &["member", "add", "m1", "--learner", "--peer-urls", &url],
    );
    group.start(new, &[0, new], "existing");
    group.ctl(
        &[0],
        &["member", "update", &group.id(0, new), "--peer-urls", &url],
    );
    group.ctl(&[0], &["put", "key", "value"]);
    wait_for("the learner to catch up", || {
        let read = group.try_ctl(&[new], &["get", "key", "--consistency=s"]);
        (read.stdout == b"key\nvalue\n").then_some(())
    });
    let check = |group: &Group| {
        let flags = ["--serve-as-learner", "--quota-backend-bytes=100000"];
        let report = expect(preflight(group, new).args(flags), 1, "is 100000 here");
        assert!(!report.contains("without TLS"), "{report}");
    };
    check(&group);
    group.seats[new].stop();
    check(&group);

    group.seats[0].stop();
    let mut command = preflight(&group, new);
    let report = expect(command.arg("--serve-as-learner"), 1, "is down");
    assert!(!report.contains("without TLS"), "{report}");
}
