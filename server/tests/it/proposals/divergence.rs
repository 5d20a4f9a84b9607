//! Entries that members may have decided differently.
use super::{append, auth, replay};
use crate::cluster::group::{Group, varve};
use crate::preflight::expect;
use crate::raw::{field, put_op};

fn cluster(compat: &str, size: usize) -> Group {
    let mut group = Group::new(vec![varve(compat); size]).unwrap();
    group.flags = vec!["--bcrypt-cost=4".into()];
    group.start_all();
    group.wait_version(compat);
    group
}

/// Two members that have applied different requests at one index.
fn diverged(compat: &str, requests: [Vec<u8>; 2]) -> Group {
    let mut group = cluster(compat, 2);
    group.ctl(&[0], &["put", "k", "v"]);
    group.equal_hashes();
    for seat in &mut group.seats {
        seat.kill();
    }
    for (seat, request) in requests.into_iter().enumerate() {
        append(&group, seat, &[request]);
    }
    group.start_all();
    group
}

#[test]
fn a_new_member_gets_a_snapshot_only_for_an_entry_that_0_2_decides_differently() {
    let txn = |result: &[u8]| {
        field(
            6,
            &[
                &field(1, &[result, b"\x1a\x01k"]),
                &field(2, &[&put_op("k", "v")]),
            ],
        )
    };
    for (request, is_withheld) in [
        (field(1200, &[b"\x08\x01\x0a\x01r"]), true),
        (txn(b"\x08\x04"), true),
        (field(1203, &[b"\x0a\x01r\x12\x05\x08\x07\x12\x01k"]), true),
        (field(1204, &[b"\x0a\x01r\x1a\x01\0"]), true),
        (txn(b"\x08\x01"), false),
    ] {
        let mut group = cluster("3.7", 1);
        replay(&mut group, &[request]);
        group.seats[0].stop();
        group.restart(0);
        let seat = group.add_seat(varve("3.7"));
        let url = group.seats[seat].peer_url();
        group.ctl(&[0], &["member", "add", "new", "--peer-urls", &url]);
        group.start(seat, &[0, seat], "existing");
        group.wait_healthy(seat);
        group.seats[seat].stop();
        assert_eq!(
            group.seats[seat].output().contains("applying snapshot"),
            is_withheld
        );
    }
}

#[test]
fn doctor_compares_revisions_at_one_index() {
    for (kind, finding) in [
        (4, "different revisions"),
        (1200, "different auth revisions"),
    ] {
        let group = diverged("3.7", [field(kind, &[b"\x0a\x01r"]), field(10, &[])]);
        expect(&mut group.command(&[0], &["doctor"]), 1, finding);
    }
}

#[test]
fn doctor_finds_an_empty_root_password_through_any_endpoint() {
    let root = |password: &[u8]| field(1100, &[b"\x0a\x04root", &field(2, &[password])]);
    let group = diverged("3.4", [root(b"pw"), root(b"")]);
    group.ctl(&[0], &["auth", "enable"]);
    for (seats, user) in [
        (&[0][..], "root:pw"),
        (&[1, 0], "root:pw"),
        (&[1], "root:pw"),
        (&[1], "root:wrong"),
    ] {
        let mut doctor = group.command(seats, &["doctor", "--user", user]);
        expect(
            &mut doctor,
            1,
            "accepts an empty password for user \"root\"",
        );
    }
}

#[test]
fn doctor_names_a_member_whose_passwords_it_cannot_check() {
    let group = cluster("3.7", 1);
    group.ctl(
        &[0],
        &[
            "member",
            "add",
            "new",
            "--learner",
            "--peer-urls=unix://new:0",
        ],
    );
    auth::enable(&group);
    let report =
        String::from_utf8(group.try_ctl(&[0], &["doctor", "--user=root:pw"]).stdout).unwrap();
    assert!(report.contains("empty passwords is incomplete"), "{report}");
}
