//! Unusual requests have the same effect on etcd and on Varve, whichever member receives them.
use varve_proto::etcdserverpb::TxnResponse;
use varve_proto::prost::Message as _;
use varve_proto::rpc::Method;

use crate::cluster::group::{Group, etcd, etcd_34, etcd_36, etcd_37, varve};
use crate::harness::Program;
use crate::nesting::{nested, put_nested};
use crate::preflight::{expect, preflight};
use crate::raw::{field, put_op, send};

const ETCD: usize = 0;
const VARVE: usize = 1;

fn pair(etcd: Program, compat: &str, cluster: &str) -> Group {
    let mut group = Group::new(vec![etcd, varve(compat)]).unwrap();
    group.flags = vec!["--bcrypt-cost=4".into(), "--max-txn-ops=9999".into()];
    group.start_all();
    group.wait_version(cluster);
    group
}

#[track_caller]
fn assert_same(group: &Group, args: &[&str]) {
    let [theirs, ours] = [ETCD, VARVE].map(|seat| {
        let mut lines: Vec<_> = group
            .ctl(&[seat], args)
            .lines()
            .map(str::to_owned)
            .collect();
        lines.sort();
        lines
    });
    assert_eq!(ours, theirs);
}

fn agree(etcd: Program, version: &str) {
    let group = pair(etcd, version, version);
    group.ctl(&[ETCD], &["put", "x", "v"]);
    let branches = [
        field(2, &[&put_op("k", "then")]),
        field(3, &[&put_op("k", "else")]),
    ]
    .concat();
    for (result, target) in (0..5).flat_map(|result| (0..6).map(move |target| (result, target))) {
        for key in *b"xy" {
            let compare = field(1, &[&[0x08, result, 0x10, target, 0x1a, 1, key, 0x20, 9]]);
            let [theirs, ours] = [ETCD, VARVE].map(|seat| {
                let response = send(&group, seat, Method::Txn, &[&compare, &branches]).unwrap();
                TxnResponse::decode(response).unwrap().succeeded
            });
            assert_eq!(ours, theirs, "{compare:?}");
        }
    }
    for seat in [ETCD, VARVE] {
        for (method, message) in [
            (Method::DeleteRange, &b"\x0a\x01a\x12\x00"[..]),
            (
                Method::Txn,
                &field(2, &[&put_op("k", "v"), b"\x12\x03\x0a\x01k"]),
            ),
            (Method::Put, b"\x0a\x01p\x1a\x010"),
            (Method::LeaseRevoke, b"\x0a\x01x"),
            (Method::UserGet, b"\x0a\x01\xe9"),
            (Method::RoleAdd, b"\x0a\x01r\x08\x01"),
            (Method::AuthStatus, b""),
            (Method::Alarm, b"\x08\x01\x10\x01"),
        ] {
            // The releases differ in which of these they accept.
            drop(send(&group, seat, method, &[message]));
        }
    }
    // A range at a future revision fails the transaction, also on the member that did not receive it.
    let future = field(2, &[&field(1, &[b"\x0a\x01k\x20\xff\x7f"])]);
    send(
        &group,
        VARVE,
        Method::Txn,
        &[&future, &field(2, &[&put_op("never", "v")])],
    )
    .unwrap_err();
    assert_same(&group, &["get", "never"]);
    if version == "3.7" {
        put_nested(&group.seats[VARVE].client_url(), &[4999]);
    }
    // etcd 3.5.1 panics on an unknown alarm type, and applies a nested put during a NOSPACE alarm.
    let seats: &[usize] = if version == "3.5" {
        &[VARVE]
    } else {
        &[ETCD, VARVE]
    };
    for &seat in seats {
        for alarm in [9, 1] {
            drop(send(
                &group,
                seat,
                Method::Alarm,
                &[b"\x08\x01\x10\x01\x18", &[alarm]],
            ));
        }
        drop(send(&group, seat, Method::Txn, &[&nested(2, "full")]));
    }
    assert_same(&group, &["role", "list"]);
    assert_same(&group, &["alarm", "list"]);
    group.equal_hashes();
    group.assert_no_damage();
}

#[test]
#[ignore = "needs etcd 3.4 (VARVE_ETCD34)"]
fn members_agree_at_3_4() {
    agree(etcd_34().unwrap(), "3.4");
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn members_agree_at_3_5() {
    agree(etcd().unwrap(), "3.5");
}

#[test]
#[ignore = "needs etcd 3.6 (VARVE_ETCD36)"]
fn members_agree_at_3_6() {
    agree(etcd_36().unwrap(), "3.6");
}

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37)"]
fn members_agree_at_3_7() {
    agree(etcd_37().unwrap(), "3.7");
}

#[test]
#[ignore = "needs etcd 3.4 (VARVE_ETCD34)"]
fn a_newer_compat_version_logs_only_what_etcd_3_4_knows() {
    let mut group = pair(etcd_34().unwrap(), "3.6", "3.4");
    group.seats[VARVE].stop();
    group.restart(VARVE);
    group.ctl_fails(&[VARVE], &["auth", "status"]);
    group.wait_healthy(ETCD);
    group.assert_no_damage();
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn writes_reach_an_old_member_that_accepted_an_invalid_permission() {
    let mut group = pair(etcd().unwrap(), "3.5", "3.5");
    expect(&mut preflight(&group, VARVE), 0, "upgrade it to 3.5.33");
    group.ctl(&[ETCD], &["user", "add", "root:pw"]);
    group.ctl(&[ETCD], &["role", "add", "r"]);
    group.ctl(
        &[ETCD],
        &["role", "grant-permission", "r", "read", "b", "a"],
    );
    group.ctl(&[ETCD], &["auth", "enable"]);
    group.ctl_flags.push("--user=root:pw".into());
    group.ctl(&[VARVE], &["put", "k", "v"]);
    assert_eq!(group.ctl(&[ETCD], &["get", "k"]), "k\nv\n");
}
