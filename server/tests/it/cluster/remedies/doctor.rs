//! The remedies that `varvectl doctor` prints.
use serde_json::Value;
use varve_diagnosis::remedy::{Remedy, Subject};
use varve_proto::etcdserverpb::alarm_request::AlarmAction;
use varve_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use varve_proto::etcdserverpb::{AlarmRequest, AlarmType};

use super::{BTREE, LSM, NOT_STRICT, cluster, revision, run, shell, wal};
use crate::cluster::group::{Group, Seat, field, wait_for};
use crate::cluster::operator::{copy_dir, value};
use crate::cluster::repair::VALUE;

mod denials;
mod handshakes;

/// The only command in the finding that mentions `summary`.
fn doctor(group: &Group, flags: &[&str], summary: &str) -> String {
    let [command] = commands(group, flags, summary).try_into().unwrap();
    command
}

fn commands(group: &Group, flags: &[&str], summary: &str) -> Vec<String> {
    wait_for(summary, || {
        let args = [&["doctor", "-w=json"], flags].concat();
        let report = group.try_ctl(&[0], &args).stdout;
        let report: Value = serde_json::from_slice(&report).ok()?;
        let mut findings = report["findings"].as_array()?.iter();
        let finding = findings.find(|it| it["summary"].as_str().unwrap().contains(summary))?;
        let steps = finding["steps"]
            .as_array()?
            .iter()
            .filter_map(Value::as_str);
        let commands: Vec<_> = steps
            .filter(|it| it.starts_with("varvectl "))
            .map(str::to_owned)
            .collect();
        (!commands.is_empty()).then_some(commands)
    })
}

fn raise(group: &Group, alarm: AlarmType) {
    let request = AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id: u64::from_str_radix(&group.id(0, 0), 16).unwrap(),
        alarm: alarm.into(),
    };
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build().unwrap().block_on(async {
        let endpoint = tonic::transport::Endpoint::from_shared(group.seats[0].client_url());
        let channel = endpoint.unwrap().connect().await.unwrap();
        let mut client = MaintenanceClient::new(channel);
        client.alarm(request).await.unwrap();
    });
}

/// `doctor` prints this only for an alarm of a future release.
pub(super) fn list_alarms(remedy: Remedy) {
    let group = cluster(1, &[]);
    raise(&group, AlarmType::Nospace);
    let (command, url) = (remedy.for_cluster(), group.seats[0].client_url());
    let alarms = run(&group, &format!("{command} --endpoints {url}"), 0);
    assert!(alarms.contains("alarm:NOSPACE"), "{alarms}");
}

pub(super) fn show_space(_: Remedy) {
    let group = cluster(1, &["--quota-backend-bytes=1500000"]);
    group.ctl(&[0], &["put", "compact_rev_key", "1"]);
    assert!(!(0..1000).all(|_| put_large(&group)));
    let report = run(&group, &commands(&group, &[], "near the quota")[0], 0);
    assert!(report.contains("MiB") || report.contains("KiB"), "{report}");
}

pub(super) fn compare_hashes(_: Remedy) {
    let group = cluster(3, &[]);
    raise(&group, AlarmType::Corrupt);
    let hashes = run(&group, &doctor(&group, &[], "CORRUPT"), 0);
    let mut urls = group.seats.iter().map(Seat::client_url);
    assert!(urls.all(|url| hashes.contains(&url)), "{hashes}");
}

pub(super) fn check_users(_: Remedy) {
    const INCOMPLETE: &str = "empty passwords is incomplete";
    let group = cluster(1, &["--bcrypt-cost=4"]);
    for user in ["root:secret", "other:secret"] {
        group.ctl(&[0], &["user", "add", user]);
    }
    group.ctl(&[0], &["auth", "enable"]);
    let command = doctor(&group, &["--user=root:secret", "--users=1"], INCOMPLETE);
    assert!(command.contains(" --users 2 "), "{command}");
    // Its exit code also depends on the speed of the disk.
    let output = shell(&group, &format!("ETCDCTL_PASSWORD=secret {command}"));
    let report = String::from_utf8(output.stdout).unwrap();
    assert!(
        report.contains("m0 is the leader") && !report.contains(INCOMPLETE),
        "{report}"
    );
}

/// Incompressible, so that every engine needs the space.
fn large_value() -> String {
    std::iter::repeat_with(fastrand::alphanumeric)
        .take(100_000)
        .collect()
}

fn put_large(group: &Group) -> bool {
    group
        .try_ctl(&[0], &["put", "large", &large_value()])
        .status
        .success()
}

/// `doctor` prints this only for an etcd member that wastes 256 MiB, which is too much to write here.
pub(super) fn defragment(remedy: Remedy) {
    let group = cluster(1, &[BTREE]);
    assert!((0..10).all(|_| put_large(&group)));
    group.ctl(&[0], &["compaction", "current", "--physical"]);
    let size = || {
        field(
            &group.ctl(&[0], &["endpoint", "status", "-w=json"]),
            "dbSize",
        )
        .unwrap()
    };
    let member = Subject {
        client_url: group.seats[0].client_url(),
        ..Subject::default()
    };
    run(&group, &remedy.command(&member), 0);
    assert!(size() < 500_000);
    assert_eq!(value(&group, 0, "account"), VALUE);
}

pub(super) fn remove_member(_: Remedy) {
    let mut group = cluster(3, &[NOT_STRICT]);
    group.seats[2].stop();
    run(&group, &doctor(&group, &[], "m2 is unreachable"), 0);
    let list = group.ctl(&[0], &["member", "list"]);
    assert!(list.lines().count() == 2 && !list.contains("m2"), "{list}");
}

pub(super) fn free_space(_: Remedy) {
    for engine in [BTREE, LSM] {
        let group = cluster(3, &[engine, "--quota-backend-bytes=1500000"]);
        assert!(!(0..1000).all(|_| put_large(&group)));
        let command = doctor(&group, &[], "NOSPACE");
        run(&group, &command, 0);
        assert!(put_large(&group));
        assert_eq!(group.ctl(&[0], &["alarm", "list"]), "");

        // Without the alarm, a repetition must neither cost the history nor disarm another alarm.
        let before = format!("--rev={}", revision(&group) - 1);
        raise(&group, AlarmType::Corrupt);
        assert!(run(&group, &command, 1).contains("nothing was compacted"));
        assert!(group.ctl(&[0], &["alarm", "list"]).contains("CORRUPT"));
        group.ctl(&[0], &["alarm", "disarm"]);
        group.ctl(&[0], &["get", "account", &before]);
    }
}

#[test]
fn the_alarm_stays_while_live_keys_exceed_the_quota() {
    let mut group = cluster(1, &[]);
    assert!(put_large(&group));
    group.seats[0].stop();
    group.flags.push("--quota-backend-bytes=50000".to_owned());
    group.restart(0);
    assert!(!put_large(&group));
    let refusal = run(&group, &doctor(&group, &[], "NOSPACE"), 1);
    assert!(refusal.contains("too little of the quota"), "{refusal}");
    assert!(group.ctl(&[0], &["alarm", "list"]).contains("NOSPACE"));
}

#[test]
fn the_alarm_stays_until_live_keys_leave_room_for_writes() {
    for engine in [BTREE, LSM] {
        let mut group = cluster(1, &[engine]);
        for key in 0..10 {
            group.ctl(&[0], &["put", &format!("live/{key}"), &large_value()]);
        }
        group.ctl(&[0], &["compaction", "current", "--physical"]);
        group.ctl(&[0], &["defrag"]);
        let status = group.ctl(&[0], &["endpoint", "status", "-w=json"]);
        let quota = field(&status, "dbSize").unwrap() + 50_000;
        group.seats[0].stop();
        group.flags.push(format!("--quota-backend-bytes={quota}"));
        group.restart(0);
        assert!(!put_large(&group));
        let command = doctor(&group, &[], "NOSPACE");
        let refusal = run(&group, &command, 1);
        assert!(refusal.contains("delete keys"), "{refusal}");
        assert!(group.ctl(&[0], &["alarm", "list"]).contains("NOSPACE"));
        group.ctl(&[0], &["del", "--prefix", "live/"]);
        run(&group, &command, 0);
        assert!(put_large(&group));
    }
}

#[test]
fn the_reserve_is_freed_although_it_raises_no_alarm() {
    for engine in [BTREE, LSM] {
        let group = cluster(3, &[engine, "--quota-backend-bytes=1500000"]);
        group.ctl(&[0], &["put", "compact_rev_key", "1"]);
        assert!(!(0..1000).all(|_| put_large(&group)));
        run(&group, &commands(&group, &[], "near the quota")[1], 0);
        assert!((0..5).all(|_| put_large(&group)));
    }
}

#[test]
fn freeing_space_fails_while_live_keys_reach_the_reserve() {
    let mut group = cluster(1, &[BTREE]);
    group.ctl(&[0], &["put", "compact_rev_key", "1"]);
    for key in 0..13 {
        group.ctl(&[0], &["put", &format!("live/{key}"), &large_value()]);
    }
    group.seats[0].stop();
    group.flags.push("--quota-backend-bytes=1550000".to_owned());
    group.restart(0);
    assert!(!put_large(&group));
    let command = &commands(&group, &[], "near the quota")[1];
    let refusal = run(&group, command, 1);
    assert!(refusal.contains("delete keys"), "{refusal}");
    group.ctl(&[0], &["del", "--prefix", "live/"]);
    run(&group, command, 0);
    assert!(put_large(&group));
}

fn full() -> Group {
    let group = cluster(1, &["--quota-backend-bytes=1500000"]);
    assert!(!(0..1000).all(|_| put_large(&group)));
    group
}

#[test]
fn space_is_freed_on_the_member_and_not_at_its_advertised_url() {
    for has_same_ids in [false, true] {
        free_space_beside_another_cluster(has_same_ids);
    }
}

fn free_space_beside_another_cluster(has_same_ids: bool) {
    let (mut group, mut other) = (full(), cluster(1, &[]));
    if has_same_ids {
        group.seats[0].stop();
        other.seats[0].stop();
        let dirs = |group: &Group| [group.seats[0].data_dir.clone(), wal(group, 0)];
        for (from, to) in dirs(&group).iter().zip(&dirs(&other)) {
            std::fs::remove_dir_all(to).unwrap();
            copy_dir(from, to);
        }
        other.restart(0);
        other.ctl(&[0], &["alarm", "disarm"]);
        group.restart(0);
    }
    other.ctl(&[0], &["put", "later", "x"]);
    group.seats[0].stop();
    let flag = format!("--advertise-client-urls={}", other.seats[0].client_url());
    group.seats[0].flags.push(flag);
    group.start(0, &[0], "new");
    wait_for("the new URL", || {
        let list = String::from_utf8(group.try_ctl(&[0], &["member", "list"]).stdout).unwrap();
        list.contains(&other.seats[0].client_url()).then_some(())
    });
    let url = group.seats[0].client_url();
    let command = Remedy::FreeSpace.for_cluster();
    run(&group, &format!("{command} --endpoints {url}"), 0);
    assert!(put_large(&group));
    other.ctl(&[0], &["get", "account", "--rev=2"]);

    // A later compaction of the other cluster is no proof either.
    assert!(!(0..1000).all(|_| put_large(&group)));
    other.ctl(&[0], &["alarm", "disarm"]);
    other.ctl(&[0], &["compaction", "current", "--physical"]);
    other.ctl(&[0], &["defrag"]);
    while revision(&other) <= revision(&group) {
        other.ctl(&[0], &["put", "later", "x"]);
    }
    other.ctl(&[0], &["compaction", "current"]);
    run(&group, &format!("{command} --endpoints {url}"), 0);
    assert!(put_large(&group));
}

#[test]
fn corruption_comes_before_space() {
    let group = full();
    raise(&group, AlarmType::Corrupt);
    let refusal = run(&group, &doctor(&group, &[], "NOSPACE"), 1);
    assert!(refusal.contains("resolve that first"), "{refusal}");
    assert_eq!(group.ctl(&[0], &["alarm", "list"]).lines().count(), 2);
}
