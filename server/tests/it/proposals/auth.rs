//! Permissions, passwords and tokens that etcd members must treat alike.
use std::io::Write as _;
use std::net::TcpStream;

use varve_proto::etcdserverpb::{AuthenticateResponse, InternalRaftRequest};
use varve_proto::prost::Message as _;
use varve_proto::rpc::Method;
use varve_testkit::{Signal, TIMEOUT, wait_for};

use super::{last_entry, replay, single};
use crate::cluster::group::{Group, varve};
use crate::harness::CLIENT_PORT;
use crate::preflight::expect;
use crate::raw::{field, send};

pub(super) fn enable(group: &Group) {
    group.ctl(&[0], &["user", "add", "root:pw"]);
    group.ctl(&[0], &["auth", "enable"]);
}

fn last_request(group: &Group) -> InternalRaftRequest {
    InternalRaftRequest::decode(last_entry(group)).unwrap()
}

fn auth_revision(group: &Group) -> u64 {
    let metrics = group.seats[0].metrics().unwrap();
    let value = metrics
        .lines()
        .find_map(|line| line.strip_prefix("etcd_debugging_auth_revision "));
    value.unwrap().parse().unwrap()
}

#[test]
fn a_reversed_range_that_etcd_may_deny_is_not_logged() {
    let group = single("3.7");
    group.ctl(&[0], &["role", "add", "r"]);
    group.ctl(&[0], &["user", "add", "u:pw"]);
    group.ctl(&[0], &["user", "grant-role", "u", "r"]);
    for (key, end) in [("a", "c"), ("c", "e")] {
        group.ctl(
            &[0],
            &["role", "grant-permission", "r", "readwrite", key, end],
        );
    }
    enable(&group);
    let input = group.dir.path().join("txn");
    for (range, is_logged) in [
        ("d a", false),
        ("c a", false),
        ("e d", false),
        ("d b", true),
        ("c c", true),
    ] {
        std::fs::write(&input, format!("\ndel {range}\nput b v\n\n\n")).unwrap();
        let mut txn = group.command(&[0], &["--user=u:pw", "txn"]);
        txn.stdin(std::fs::File::open(&input).unwrap());
        let text = if is_logged {
            "SUCCESS"
        } else {
            "permission denied"
        };
        expect(&mut txn, i32::from(!is_logged), text);
        assert_eq!(last_request(&group).txn.is_some(), is_logged, "{range}");
    }
}

#[test]
fn password_hashes_are_decoded_like_go_and_logged_canonically() {
    let mut group = single("3.7");
    group.ctl(&[0], &["user", "add", "u:pw"]);
    let change = [field(1, &[b"u"]), field(3, &[b"Q\rR=\n="])].concat();
    let before = auth_revision(&group);
    replay(&mut group, &[field(1103, &[&change])]);
    assert_eq!(auth_revision(&group), before + 1);
    send(&group, 0, Method::UserChangePassword, &[&change]).unwrap();
    let logged = last_request(&group).auth_user_change_password.unwrap();
    assert_eq!(logged.hashed_password, "QQ==");
}

#[test]
fn writes_stay_valid_on_a_member_that_accepted_a_long_password() {
    let mut group = single("3.4");
    replay(
        &mut group,
        &[field(1100, &[b"\x0a\x01u", &field(2, &[&[b'x'; 80]])])],
    );
    enable(&group);
    group.ctl(&[0], &["--user=root:pw", "put", "k", "v"]);
    assert_eq!(
        last_request(&group).header.unwrap().auth_revision,
        auth_revision(&group) + 1
    );
}

#[test]
fn a_token_has_the_index_that_the_clusters_release_expects() {
    for (compat, offset) in [("3.4", 1), ("3.5", 0)] {
        let group = single(compat);
        enable(&group);
        let wal = group.seats[0].data_dir.join("member/wal");
        let log = varve_wal::Wal::open_all_read_only(&varve_vfs::RealFs::shared(), &wal).unwrap();
        let before = log.read_all().unwrap().entries.pop().unwrap().index;
        let login = send(
            &group,
            0,
            Method::Authenticate,
            &[b"\x0a\x04root\x12\x02pw"],
        );
        let token = AuthenticateResponse::decode(login.unwrap()).unwrap().token;
        assert_eq!(
            token.split_once('.').unwrap().1,
            (before + offset).to_string()
        );
    }
}

#[test]
fn a_lagging_member_accepts_a_token_that_it_does_not_know_yet() {
    let mut group = Group::new(vec![varve("3.7"), varve("3.7"), varve("3.7")]).unwrap();
    group.flags = vec!["--bcrypt-cost=4".into()];
    group.start_all();
    let leader = group.leader();
    enable(&group);
    let lagging = (leader + 1) % 3;
    group.ctl_flags.push("--user=root:pw".into());
    group.ctl_at_last(&[lagging], &["get", "k"]);
    group.seats[lagging].signal(Signal::STOP);
    // A backlog before the login, so that the request arrives first.
    for _ in 0..8 {
        group.ctl_at_last(&[leader], &["put", "k", &"v".repeat(100_000)]);
    }
    let login = wait_for("a login", || {
        send(
            &group,
            leader,
            Method::Authenticate,
            &[b"\x0a\x04root\x12\x02pw"],
        )
        .ok()
    });
    let token = AuthenticateResponse::decode(login).unwrap().token;
    let mut socket = TcpStream::connect((group.seats[lagging].address, CLIENT_PORT)).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let body = r#"{"key":"eA==","serializable":true}"#;
    let headers = format!("Authorization: {token}\r\nContent-Length: {}", body.len());
    write!(
        socket,
        "POST /v3/kv/range HTTP/1.0\r\n{headers}\r\n\r\n{body}"
    )
    .unwrap();
    group.seats[lagging].signal(Signal::CONT);
    let response = std::io::read_to_string(socket).unwrap();
    assert_eq!(response.split(' ').nth(1), Some("200"), "{response}");
}

#[test]
fn a_logged_name_that_cannot_be_stored_is_skipped() {
    for kind in [1100, 1200] {
        let mut group = single("3.6");
        replay(
            &mut group,
            &[field(kind, &[&field(1, &[&vec![b'n'; 32_769]])])],
        );
        group.ctl(&[0], &["put", "k", "v"]);
        assert_eq!(
            group.ctl(&[0], &["user", "list"]) + &group.ctl(&[0], &["role", "list"]),
            ""
        );
        group.seats[0].stop();
        let files = std::fs::read_dir(group.seats[0].data_dir.join("member/snap")).unwrap();
        assert!(
            files
                .map(|file| file.unwrap().path())
                .any(|path| path.extension() == Some("snap".as_ref()))
        );
    }
}

#[test]
fn logged_names_keep_their_bytes() {
    let mut group = single("3.6");
    group.ctl(&[0], &["user", "add", "u:pw"]);
    let role = |name: &[u8]| field(1200, &[&field(1, &[name])]);
    let grant = field(1203, &[b"\x0a\x01\xe9\x12\x03\x12\x01k"]);
    let give = field(1104, &[b"\x0a\x01u\x12\x01\xe9"]);
    replay(
        &mut group,
        &[
            role(b"\xe9"),
            role(b"\xe8"),
            role(&[0xff; 11_000]),
            grant,
            give,
        ],
    );
    group.seats[0].stop();
    group.restart(0);
    enable(&group);
    assert_eq!(
        group
            .ctl(&[0], &["--user=root:pw", "role", "list"])
            .matches('\u{fffd}')
            .count(),
        11_002
    );
    group.ctl(&[0], &["--user=u:pw", "get", "k"]);
}

#[test]
fn an_administrators_revocation_is_never_outdated() {
    let group = single("3.5");
    send(&group, 0, Method::LeaseGrant, &[b"\x08\x7f\x10\x07"]).unwrap();
    enable(&group);
    group.ctl(&[0], &["--user=root:pw", "lease", "revoke", "7"]);
    assert_eq!(last_request(&group).header.unwrap().auth_revision, u64::MAX);
}

#[test]
fn an_empty_password_is_logged_with_its_hash_at_3_4() {
    let group = single("3.4");
    send(&group, 0, Method::UserAdd, &[b"\x0a\x01u"]).unwrap();
    assert_ne!(
        last_request(&group).auth_user_add.unwrap().hashed_password,
        ""
    );
}

#[test]
fn a_password_from_etcd_need_not_be_utf_8() {
    let mut group = single("3.4");
    let credentials = b"\x0a\x01u\x12\x04caf\xe9";
    replay(&mut group, &[field(1100, &[credentials])]);
    enable(&group);
    send(&group, 0, Method::Authenticate, &[credentials]).unwrap();
    send(
        &group,
        0,
        Method::Authenticate,
        &[b"\x0a\x01u\x12\x04caf\xe8"],
    )
    .unwrap_err();
}
