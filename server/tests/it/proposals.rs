//! What enters the Raft log, and how entries that were not validated are applied.

mod auth;
mod divergence;
mod peer_urls;

use bytes::Bytes;
use tonic::Code;
use varve_proto::etcdserverpb::request_op::Request;
use varve_proto::etcdserverpb::{InternalRaftRequest, TxnResponse};
use varve_proto::prost::Message as _;
use varve_proto::raftpb::Entry;
use varve_proto::rpc::Method;
use varve_proto::walpb::Snapshot;
use varve_vfs::RealFs;
use varve_wal::{Wal, WalOptions};

use crate::cluster::group::{Group, varve, wait_for};
use crate::nesting::nested;
use crate::preflight::expect;
use crate::raw::{field, put_op, send};

fn single(compat: &str) -> Group {
    let mut group = Group::new(vec![varve(compat)]).unwrap();
    group.flags = vec!["--bcrypt-cost=4".into(), "--max-txn-ops=9999".into()];
    group.start_all();
    group.wait_version(compat);
    group
}

fn last_entry(group: &Group) -> Bytes {
    let wal = group.seats[0].data_dir.join("member/wal");
    let log = Wal::open_all_read_only(&RealFs::shared(), &wal).unwrap();
    log.read_all().unwrap().entries.pop().unwrap().data.unwrap()
}

/// Restarts the member with these requests committed at the end of its WAL.
fn replay(group: &mut Group, requests: &[Vec<u8>]) {
    group.seats[0].stop();
    append(group, 0, requests);
    group.restart(0);
}

/// Commits requests at the end of a stopped member's WAL.
fn append(group: &Group, seat: usize, requests: &[Vec<u8>]) {
    let wal = group.seats[seat].data_dir.join("member/wal");
    let log = Wal::open(
        &RealFs::shared(),
        &wal,
        &Snapshot::default(),
        WalOptions::default(),
    );
    let (stored, mut log) = log.unwrap().read_all().unwrap();
    let mut state = stored.hard_state.unwrap();
    state.commit = stored.entries.last().unwrap().index;
    for request in requests {
        state.commit += 1;
        let data = [request.clone(), field(100, &[b"\x08\x01"])].concat();
        let entry = Entry {
            term: state.term,
            index: state.commit,
            data: Some(data.into()),
            ..Entry::default()
        };
        log.save(Some(&state), [&entry], true).unwrap();
    }
    log.close().unwrap();
}

#[track_caller]
fn assert_not_logged(group: &Group, method: Method, message: &[u8], code: Code) {
    let before = last_entry(group);
    let status = send(group, 0, method, &[message]).unwrap_err();
    assert_eq!(status.code(), code, "{method:?}: {status}");
    assert_eq!(last_entry(group), before, "{method:?}");
}

#[test]
fn invalid_requests_are_not_logged() {
    let group = single("3.7");
    let long_name = field(1, &[&vec![b'n'; 32_769]]);
    for (method, message, code) in [
        (Method::LeaseRevoke, &b"\x0a\x01x"[..], Code::Internal),
        (Method::UserGet, b"\x0a\x01\xe9", Code::Internal),
        (Method::AuthEnable, b"\xff", Code::Internal),
        (
            Method::RoleGrantPermission,
            b"\x0a\x01r",
            Code::InvalidArgument,
        ),
        (
            Method::RoleGrantPermission,
            b"\x12\x06\x12\x01b\x1a\x01a",
            Code::InvalidArgument,
        ),
        (
            Method::RoleGrantPermission,
            b"\x12\x05\x08\x07\x12\x01a",
            Code::InvalidArgument,
        ),
        (Method::Alarm, b"\x08\x01\x18\x09", Code::FailedPrecondition),
        (Method::RoleAdd, &long_name, Code::InvalidArgument),
        (Method::UserAdd, &long_name, Code::InvalidArgument),
        (Method::Status, b"\x7a", Code::Internal),
        (Method::Defragment, b"\x7a", Code::Internal),
        (Method::Txn, &nested(5000, "k"), Code::InvalidArgument),
    ] {
        assert_not_logged(&group, method, message, code);
    }
}

#[test]
fn requests_that_old_releases_fail_to_reject_are_not_logged() {
    let group = single("3.5");
    send(&group, 0, Method::Alarm, &[b"\x08\x01\x10\x01\x18\x01"]).unwrap();
    assert_not_logged(
        &group,
        Method::Txn,
        &nested(2, "k"),
        Code::ResourceExhausted,
    );
    group.ctl(&[0], &["user", "add", "root:pw"]);
    group.ctl(&[0], &["auth", "enable"]);
    for method in [Method::DeleteRange, Method::RoleAdd] {
        assert_not_logged(&group, method, b"\x0a\x01k", Code::InvalidArgument);
    }
    group.ctl(&[0], &["--user=root:pw", "alarm", "disarm"]);
    assert_not_logged(&group, Method::Txn, &nested(2, "k"), Code::InvalidArgument);
}

#[test]
fn writes_that_an_alarm_rejects_are_not_logged() {
    let group = single("3.5");
    send(&group, 0, Method::Alarm, &[b"\x08\x01\x10\x01\x18\x01"]).unwrap();
    assert_not_logged(&group, Method::Put, b"\x0a\x01k", Code::ResourceExhausted);
    assert_not_logged(
        &group,
        Method::LeaseGrant,
        b"\x08\x09",
        Code::ResourceExhausted,
    );
    send(&group, 0, Method::Alarm, &[b"\x08\x01\x10\x01\x18\x02"]).unwrap();
    for (method, message) in [
        (Method::Put, &b"\x0a\x01k"[..]),
        (Method::DeleteRange, b"\x0a\x01k"),
        (Method::Compact, b"\x08\x01"),
        (Method::LeaseGrant, b"\x08\x09"),
        (Method::LeaseRevoke, b"\x08\x09"),
    ] {
        assert_not_logged(&group, method, message, Code::DataLoss);
    }
    assert_not_logged(&group, Method::Put, b"", Code::InvalidArgument);
}

#[test]
fn a_transaction_that_reads_history_is_logged_with_nested_checks() {
    let group = single("3.6");
    let range = field(2, &[&field(1, &[b"\x0a\x01k\x20\x01"])]);
    let response = send(
        &group,
        0,
        Method::Txn,
        &[&range, &field(2, &[&put_op("k", "v")])],
    )
    .unwrap();
    assert_eq!(TxnResponse::decode(response).unwrap().responses.len(), 2);
    let logged = InternalRaftRequest::decode(last_entry(&group))
        .unwrap()
        .txn
        .unwrap();
    let Some(Request::RequestTxn(checks)) = &logged.success[2].request else {
        panic!("{logged:?}");
    };
    assert!(
        matches!(&checks.success[0].request, Some(Request::RequestRange(range)) if range.revision == 1)
    );
    assert!(logged.failure.is_empty());
    // The checks do not count toward the client's limit.
    let large = field(
        2,
        &[&field(
            1,
            &[&field(1, &[&vec![b'k'; 1 << 20]]), b"\x20\x01"],
        )],
    );
    send(
        &group,
        0,
        Method::Txn,
        &[&large, &field(2, &[&put_op("k", "v")])],
    )
    .unwrap();
}

#[test]
fn entries_are_canonical() {
    let group = single("3.7");
    for (method, message) in [
        (Method::DeleteRange, &b"\x0a\x01k\x12\x00"[..]),
        (Method::Put, b"\x20\x02\x0a\x01a\x0a\x01k\x78\x01"),
        (Method::Txn, &field(2, &[&field(4, &[]), &put_op("k", "v")])),
        (Method::RoleAdd, b"\x0a\x81\x00r"),
    ] {
        send(&group, 0, method, &[message]).unwrap();
        let entry = last_entry(&group);
        assert_eq!(
            InternalRaftRequest::decode(&entry[..])
                .unwrap()
                .encode_to_vec(),
            entry
        );
    }
}

#[test]
fn only_a_3_4_cluster_logs_plaintext_passwords() {
    for (compat, logged) in [("3.4", "secret"), ("3.5", "")] {
        let group = single(compat);
        group.ctl(&[0], &["user", "add", "u:secret"]);
        let entry = InternalRaftRequest::decode(last_entry(&group)).unwrap();
        assert_eq!(entry.auth_user_add.unwrap().password, logged);
    }
}

#[test]
fn a_password_and_an_archived_entry_do_not_determine_its_fingerprint() {
    let group = single("3.4");
    let check = |password: &str| {
        let logged = last_entry(&group);
        let archived = varve_machine::auth::credentials::remove(&logged, 4);
        let archived = archived.unwrap().unwrap();
        let mut guess = InternalRaftRequest::decode(&*archived).unwrap();
        assert_eq!(guess.encode_to_vec(), archived);
        if let Some(add) = &mut guess.auth_user_add {
            add.password = password.to_owned();
        }
        if let Some(change) = &mut guess.auth_user_change_password {
            change.password = password.to_owned();
        }
        assert_eq!(guess, InternalRaftRequest::decode(&*logged).unwrap());
        assert!(guess.encoded_len() + 32 <= logged.len());
    };
    group.ctl(&[0], &["user", "add", "u:first"]);
    check("first");
    group.set_password(0, "u", "second");
    check("second");
}

#[test]
fn a_3_4_cluster_rejects_newer_requests() {
    let group = single("3.4");
    assert_not_logged(&group, Method::AuthStatus, b"", Code::Unimplemented);
    assert_not_logged(
        &group,
        Method::Downgrade,
        b"\x08\x01\x12\x033.3",
        Code::Unimplemented,
    );
    assert_not_logged(
        &group,
        Method::UserChangePassword,
        b"\x0a\x01u\x1a\x04aGFz",
        Code::FailedPrecondition,
    );
}

#[test]
fn malformed_entries_are_applied_as_etcd_3_7_decodes_them() {
    for compat in ["3.6", "3.7"] {
        let mut group = single(compat);
        let requests = [
            field(9, &[b"\x0a\x01x"]),
            field(9, &[b"\xff"]),
            field(1200, &[b"\x0a\x01r\x08\x01"]),
            field(4, &[b"\x0a\x01p\x1a\x010"]),
            field(6, &[&field(2, &[&put_op("t", "v"), b"\x08\x01"])]),
            field(4, &[b"\x0a\x01z\x12\x01v"]),
            // An explicit empty range end means one key, as it did in Varve 0.2.
            field(5, &[b"\x0a\x01a\x12\x00"]),
        ];
        replay(&mut group, &requests);
        assert_eq!(
            group.ctl(&[0], &["get", "", "--prefix"]),
            "p\n\nt\nv\nz\nv\n"
        );
        assert_eq!(group.ctl(&[0], &["role", "list"]), "r\n");
    }
}

#[test]
fn doctor_finds_an_empty_password_until_it_is_reset() {
    let mut group = single("3.4");
    replay(&mut group, &[field(1100, &[b"\x0a\x03app"])]);
    group.ctl(&[0], &["user", "add", "root:pw"]);
    group.ctl(&[0], &["auth", "enable"]);
    group.ctl_flags.push("--user=root:pw".into());
    let mut doctor = group.command(&[0], &["doctor"]);
    expect(
        &mut doctor,
        1,
        "m0 accepts an empty password for user \"app\"",
    );
    group.set_password(0, "app", "new");
    let report = String::from_utf8(doctor.output().unwrap().stdout).unwrap();
    assert!(!report.contains("empty password"), "{report}");
}

#[test]
fn a_logged_permission_of_an_unknown_type_grants_nothing() {
    let mut group = single("3.4");
    group.ctl(&[0], &["role", "add", "r"]);
    group.ctl(&[0], &["user", "add", "u:pw"]);
    group.ctl(&[0], &["user", "grant-role", "u", "r"]);
    replay(
        &mut group,
        &[field(1203, &[b"\x0a\x01r\x12\x05\x08\x07\x12\x01k"])],
    );
    // This command must work without AuthStatus.
    let file = group.dir.path().join("root");
    std::fs::write(&file, "pw").unwrap();
    group.ctl(
        &[0],
        &[
            "auth",
            "enable",
            "--root-password-file",
            file.to_str().unwrap(),
        ],
    );
    assert!(
        group
            .ctl_fails(&[0], &["--user=u:pw", "get", "k"])
            .contains("permission denied")
    );
}

#[test]
fn a_downgrade_to_3_4_ends_when_only_varve_runs() {
    let mut group = Group::new(vec![varve("3.5"); 2]).unwrap();
    group.start_all();
    group.wait_version("3.5");
    group.ctl(&[0], &["downgrade", "enable", "3.4"]);
    // The second member must have applied the downgrade before it restarts.
    group.wait_healthy(1);
    for seat in [0, 1] {
        group.seats[seat].stop();
        group.seats[seat].program = varve("3.4");
        group.restart(seat);
    }
    wait_for("the end of the downgrade", || {
        let status = send(&group, 0, Method::Downgrade, &[]).unwrap_err();
        (status.code() == Code::Unimplemented).then_some(())
    });
}

#[test]
fn a_put_that_needs_a_key_deleted_before_it_is_not_logged() {
    let group = single("3.7");
    let delete = |from: &[u8]| field(3, &[&field(1, &[from]), b"\x12\x01\0"]);
    let inside = |op: &[u8]| field(4, &[&field(2, &[op])]);
    let txn = |first: &[u8], second: &[u8]| [field(2, &[first]), field(2, &[second])].concat();
    for ignore in [b"\x28\x01", b"\x30\x01"] {
        let put = field(2, &[b"\x0a\x01k", ignore]);
        for request in [
            txn(&delete(b"k"), &put),
            txn(&delete(b"\0"), &inside(&put)),
            txn(&inside(&delete(b"a")), &inside(&put)),
        ] {
            assert_not_logged(&group, Method::Txn, &request, Code::InvalidArgument);
        }
        for request in [
            txn(&delete(b"l"), &put),
            txn(&put, &delete(b"a")),
            [field(2, &[&delete(b"a")]), field(3, &[&put])].concat(),
        ] {
            group.ctl(&[0], &["put", "k", "v"]);
            send(&group, 0, Method::Txn, &[&request]).unwrap();
        }
    }
}
