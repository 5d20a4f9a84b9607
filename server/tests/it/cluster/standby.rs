//! The procedures of `docs/guide/src/standby.md`.
mod kubernetes;

use std::process::Command;

use serde_json::Value;
use varve_testkit::{CLIENT_PORT, HttpRequest};

use super::group::{Group, etcd_37, varve, wait_for};
use super::repair::failed_start;
use crate::golden::fingerprint;
use crate::harness::{Program, recover};

fn primary(programs: Vec<Program>, flags: &[&str]) -> Group {
    let mut group = Group::new(programs).unwrap();
    group.flags = ["--strict-reconfig-check=false"]
        .iter()
        .chain(flags)
        .map(ToString::to_string)
        .collect();
    group.start_all();
    group
}

/// Adds a seat as a serving learner to the cluster of `members`, and waits until it serves.
fn join(group: &mut Group, seat: usize, members: &[usize]) {
    let (name, url) = (&group.seats[seat].name, group.seats[seat].peer_url());
    group.ctl_at_last(
        &members[..1],
        &["member", "add", name, "--learner", "--peer-urls", &url],
    );
    group.seats[seat].flags.push("--serve-as-learner".into());
    group.start(seat, &[members, &[seat]].concat(), "existing");
    group.wait_healthy(seat);
}

fn utl(args: &[&str]) -> Value {
    let output = Command::new(varve_testkit::program("varveutl"))
        .args(args)
        .arg("-w=json")
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Recovers a stopped seat alone, with these further arguments. Returns the revision of its data.
fn recover_alone(group: &Group, seat: usize, args: &[String]) -> i64 {
    let seat = &group.seats[seat];
    let own = [
        "--alone".to_owned(),
        format!("--name={}", seat.name),
        format!("--data-dir={}", seat.data_dir.display()),
        format!("--initial-advertise-peer-urls={}", seat.peer_url()),
    ];
    let result = recover(&[&own, args].concat()).unwrap();
    let (_, revision) = result.split_once("Recovered revision ").unwrap();
    revision.split(' ').next().unwrap().parse().unwrap()
}

/// Recovers a stopped seat into a new directory, and points it at that. Returns the revision of its data.
fn promote(group: &mut Group, seat: usize) -> i64 {
    let new = group.dir.path().join("promoted");
    let old = std::mem::replace(&mut group.seats[seat].data_dir, new);
    let before = fingerprint(&old);
    let revision = recover_alone(group, seat, &[format!("--use={}", old.display())]);
    assert_eq!(fingerprint(&old), before);
    revision
}

fn get(group: &Group, seat: usize, key: &str) -> String {
    group
        .ctl(&[seat], &["get", key, "--print-value-only"])
        .trim()
        .to_owned()
}

fn everything(group: &Group, seat: usize) -> Value {
    serde_json::from_str(&group.ctl(&[seat], &["get", "", "--prefix", "-w=json"])).unwrap()
}

/// Makes the learner `to` the only voter in place of `from`, under writes that must all survive.
fn move_site(group: &mut Group, from: usize, to: usize) {
    let (old, new) = (group.id(from, from), group.id(from, to));
    let before = everything(group, from);
    let mut acknowledged = Vec::new();
    std::thread::scope(|scope| {
        let operator = scope.spawn(|| {
            group.ctl_at_last(&[from], &["member", "promote", &new]);
            group.ctl_at_last(&[from, to], &["move-leader", &new]);
            group.ctl_at_last(&[to], &["member", "remove", &old]);
        });
        for key in (0..u32::MAX).map(|n| format!("~move/{to}/{n}")) {
            if group
                .try_ctl(&[to], &["put", &key, "kept"])
                .status
                .success()
            {
                acknowledged.push(key);
            }
            if operator.is_finished() {
                break;
            }
        }
    });
    group.seats[from].wait_end();
    let (after, keys) = (
        everything(group, to),
        group.ctl(&[to], &["get", "~move/", "--prefix", "--keys-only"]),
    );
    assert!(!acknowledged.is_empty());
    assert!(
        acknowledged
            .iter()
            .all(|key| keys.lines().any(|line| line == key))
    );
    assert_eq!(
        after["header"]["cluster_id"],
        before["header"]["cluster_id"]
    );
    assert!(
        after["kvs"]
            .as_array()
            .unwrap()
            .starts_with(before["kvs"].as_array().unwrap())
    );
}

#[test]
fn a_planned_move_keeps_every_write_and_old_revisions() {
    let mut group = primary(vec![varve("3.6")], &[]);
    let standby = group.add_seat(varve("3.6"));
    join(&mut group, standby, &[0]);
    for value in ["first", "second"] {
        group.ctl(&[0], &["put", "key", value]);
    }
    move_site(&mut group, 0, standby);
    assert_eq!(
        group.ctl(&[standby], &["get", "key", "--rev=2"]),
        "key\nfirst\n"
    );
}

#[test]
fn users_leases_and_v2_keys_survive_a_promotion_and_the_return() {
    let mut group = primary(
        vec![varve("3.5")],
        &["--enable-v2", "--snapshot-count=8", "--bcrypt-cost=4"],
    );
    let standby = group.add_seat(varve("3.5"));
    let [wal, archive] =
        ["wal", "archive"].map(|name| group.dir.path().join(name).display().to_string());
    std::fs::create_dir(&archive).unwrap();
    let archive = format!("file://{archive}");
    let flags = vec![
        "--backend=lsm".to_owned(),
        format!("--wal-dir={wal}"),
        format!("--archive={archive}"),
    ];
    let await_histories = |count| {
        wait_for("the archive's histories", || {
            (utl(&["archive", "list", "--from", &archive])["histories"]
                .as_array()
                .unwrap()
                .len()
                == count)
                .then_some(())
        });
    };
    group.seats[standby].flags.clone_from(&flags);
    join(&mut group, standby, &[0]);
    let first_site = (group.seats[0].address, CLIENT_PORT);
    let put_v2 = |path| {
        assert_eq!(
            HttpRequest::new("PUT", path)
                .form("value=v2")
                .send(first_site)
                .unwrap()
                .status(),
            201
        );
    };
    put_v2("/v2/keys/early");
    let granted = group.ctl(&[0], &["lease", "grant", "3600"]);
    let lease = granted.split(' ').nth(1).unwrap();
    group.ctl(&[0], &["put", "lock", "held", "--lease", lease]);
    group.ctl(&[0], &["user", "add", "root:secret"]);
    group.ctl(&[0], &["auth", "enable"]);
    put_v2("/v2/keys/late");
    group.ctl_flags = vec!["--user=root:secret".into()];
    let before = everything(&group, standby);
    await_histories(1);
    group.seats[standby].stop();
    group.ctl(&[0], &["put", "lost", "with the site"]);
    group.seats[0].kill();

    group.seats[standby]
        .flags
        .push("--force-new-cluster".into());
    let output = failed_start(&mut group, standby);
    assert!(output.contains("run varve recover --alone"), "{output}");
    group.seats[standby].flags.pop();

    recover_alone(&group, standby, &flags);
    group.restart(standby);
    assert_eq!(everything(&group, standby)["kvs"], before["kvs"]);
    await_histories(2);

    std::fs::remove_dir_all(&group.seats[0].data_dir).unwrap();
    join(&mut group, 0, &[standby]);
    move_site(&mut group, standby, 0);
    assert_eq!(get(&group, 0, "lost"), "");
    assert!(
        group
            .ctl(&[0], &["lease", "timetolive", lease, "--keys"])
            .contains("[lock]")
    );
    for path in ["/v2/keys/early", "/v2/keys/late"] {
        assert_eq!(
            HttpRequest::get(path).send(first_site).unwrap().status(),
            200
        );
    }
    group.ctl_flags.clear();
    assert!(
        group
            .ctl_fails(&[0], &["get", "lock"])
            .contains("user name is empty")
    );
}

/// Promotes a new seat at its own URLs with unchanged flags, and checks that both clusters serve their own data.
fn promote_beside(group: &mut Group) -> usize {
    let voters = group.running();
    let standby = group.add_seat(varve("3.7"));
    join(group, standby, &voters);
    group.ctl(&[standby], &["put", "site", "both"]);
    let members = group.ctl(&[0], &["member", "list"]);
    group.seats[standby].stop();
    // A recovery refuses while the primary serves, so that is away for the moment.
    for &voter in &voters {
        group.seats[voter].stop();
    }
    promote(group, standby);
    for &voter in &voters {
        group.start(voter, &voters, "new");
    }
    group.wait_healthy(0);
    group.start(standby, &[&voters[..], &[standby]].concat(), "existing");
    group.wait_healthy(standby);
    wait_for("the primary to reach the promoted member", || {
        group.seats[standby]
            .output()
            .contains("cluster ID mismatch")
            .then_some(())
    });
    group.ctl(&[0], &["put", "site", "first"]);
    assert_eq!(get(group, standby, "site"), "both");
    group.ctl(&[standby], &["put", "site", "second"]);
    for voter in voters {
        assert_eq!(get(group, voter, "site"), "first");
    }
    assert_eq!(group.ctl(&[0], &["member", "list"]), members);
    assert_eq!(group.ctl(&[0], &["alarm", "list"]), "");
    standby
}

#[test]
fn a_reachable_primary_keeps_serving_and_recovering() {
    // With the default token, a member without a WAL has the least evidence of which cluster is its own.
    let flags = [
        "--auto-rejoin",
        "--max-learners=2",
        "--initial-cluster-token=etcd-cluster",
    ];
    let mut group = primary(vec![varve("3.7"); 3], &flags);
    let standby = promote_beside(&mut group);
    let before = everything(&group, standby);
    group.seats[2].stop();
    std::fs::remove_dir_all(group.seats[2].data_dir.join("member/wal")).unwrap();
    group.start(2, &[0, 1, 2, standby], "existing");
    super::operator::wait_logged(&group, 2, "remove the learners until the rejoin is done");
    assert_eq!(everything(&group, standby), before);

    // The primary still lists this address, but must not become the promoted member's source.
    group.seats[standby].stop();
    std::fs::remove_dir_all(group.seats[standby].data_dir.join("member/wal")).unwrap();
    group.start(standby, &[0, 1, 2, standby], "existing");
    assert!(!group.seats[standby].wait_end().success());
    assert!(
        !group.seats[standby]
            .data_dir
            .join("member/corrupt")
            .exists()
    );

    group.ctl_at_last(&[0], &["member", "remove", &group.id(0, standby)]);
    group.wait_healthy(2);
    assert_eq!(get(&group, 2, "site"), "first");
}

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37)"]
fn a_reachable_etcd_primary_keeps_serving() {
    promote_beside(&mut primary(vec![etcd_37().unwrap()], &[]));
}
