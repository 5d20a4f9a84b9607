//! With authentication enabled, a learner promotion forwarded to the leader's peer URL needs a root token.

use super::changes::add;
use super::group::{Group, etcd_37, varve};
use crate::harness::{CLIENT_PORT, PEER_PORT, Program};
use crate::net_http::exchange;

const LEADER: usize = 0;
const FOLLOWER: usize = 1;

fn authorization(group: &Group, user: &str) -> String {
    let body = format!(r#"{{"name":"{user}","password":"secret"}}"#);
    let address = group.seats[LEADER].address;
    let response = exchange(
        address,
        CLIENT_PORT,
        "POST /v3/auth/authenticate",
        "",
        body.as_bytes(),
    );
    let (_, body) = response.split_once("\r\n\r\n").unwrap();
    let body: serde_json::Value = serde_json::from_str(body).unwrap();
    format!("Authorization: {}\r\n", body["token"].as_str().unwrap())
}

fn check(leader: Program, follower: Program) {
    let mut group = Group::new(vec![leader, follower]).unwrap();
    group.start_all();
    if group.leader() != LEADER {
        group.ctl_at_last(
            &[LEADER, FOLLOWER],
            &["move-leader", &group.id(LEADER, LEADER)],
        );
    }
    let learner = group.add_seat(varve("3.7"));
    add(&mut group, &[LEADER], true, learner);
    group.ctl_at_last(&[learner], &["get", "k", "--consistency=s"]);
    let id = group.id(LEADER, learner);
    group.ctl(&[LEADER], &["user", "add", "root:secret"]);
    group.ctl(&[LEADER], &["user", "add", "app:secret"]);
    group.ctl(&[LEADER], &["auth", "enable"]);
    group.ctl_flags.push("--user=root:secret".to_owned());

    let line = format!(
        "POST /members/promote/{}",
        u64::from_str_radix(&id, 16).unwrap()
    );
    let promote =
        |headers: &str| exchange(group.seats[LEADER].address, PEER_PORT, &line, headers, b"");
    for headers in [
        "",
        "Authorization: unknown.1\r\n",
        &authorization(&group, "app"),
    ] {
        let response = promote(headers);
        assert!(response.starts_with("HTTP/1.1 500 "), "{headers}{response}");
    }

    // This fails if one of the requests above promoted the learner.
    group.ctl_at_last(&[FOLLOWER], &["member", "promote", &id]);
    let response = promote(&authorization(&group, "root"));
    assert!(response.starts_with("HTTP/1.1 412 "), "{response}");
}

#[test]
fn a_forwarded_promotion_requires_a_root_token() {
    check(varve("3.7"), varve("3.7"));
}

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37)"]
fn promotions_are_forwarded_to_and_from_etcd() {
    check(etcd_37().unwrap(), varve("3.7"));
    check(varve("3.7"), etcd_37().unwrap());
}
