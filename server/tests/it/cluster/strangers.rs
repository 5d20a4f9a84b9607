//! A caller that knows the public IDs cannot act as a member, and the members themselves still can.
use std::net::{IpAddr, Ipv4Addr};

use serde_json::{Value, json};
use varve_testkit::{HttpRequest, HttpResponse};

use super::group::{Group, etcd_34, varve, wait_for};
use super::operator::{wait_logged, wipe};
use super::repair::{VALUE, assert_serves_the_value, cluster, stop_and_corrupt};
use crate::certificates::Authority;
use crate::harness::{PEER_PORT, Program, binary, own_address, require_varve};

pub(super) const ALL: [usize; 3] = [0, 1, 2];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerTls {
    None,
    Auto,
    /// Clients have certificates from the peers' CA.
    SharedCa,
    SeparateCa,
    /// The CA is shared, and the peers have their own common name.
    AllowedCn,
}

/// A running cluster whose key `account` has `VALUE`.
pub(super) fn cluster_with(programs: Vec<Program>, tls: PeerTls) -> Group {
    require_varve();
    let mut group = Group::new(programs).unwrap();
    let mut addresses: Vec<IpAddr> = group.seats.iter().map(|it| it.address.into()).collect();
    addresses.push(Ipv4Addr::LOCALHOST.into());
    let [peers, clients] =
        ["peers", "clients"].map(|it| Authority::new(&group.dir.path().join(it)));
    let own = peers.issue("peer", 1, &addresses);
    let client_ca = if tls == PeerTls::SeparateCa {
        clients.ca()
    } else {
        peers.ca()
    };
    group.flags = match tls {
        PeerTls::None => Vec::new(),
        PeerTls::Auto => vec!["--peer-auto-tls".to_owned()],
        PeerTls::SharedCa | PeerTls::SeparateCa | PeerTls::AllowedCn => vec![
            format!("--peer-trusted-ca-file={}", peers.ca()),
            format!("--peer-cert-file={}", own.cert),
            format!("--peer-key-file={}", own.key),
            "--peer-client-cert-auth".to_owned(),
            format!("--trusted-ca-file={client_ca}"),
            format!("--cert-file={}", own.cert),
            format!("--key-file={}", own.key),
        ],
    };
    group.flags.push("--auto-rejoin".to_owned());
    if tls == PeerTls::AllowedCn {
        group.flags.push("--peer-cert-allowed-cn=peer".to_owned());
    }
    for seat in &mut group.seats {
        seat.secure = tls != PeerTls::None;
        if !matches!(tls, PeerTls::None | PeerTls::Auto) {
            let (plain, host) = (seat.client_url(), seat.address);
            seat.flags = vec![format!("--listen-client-urls={plain},https://{host}:2378")];
        }
    }
    group.start_all();
    for (key, value) in [("before", "x"), ("account", VALUE), ("after", "x")] {
        group.ctl(&[0], &["put", key, value]);
    }
    group.equal_hashes();
    group
}

pub(super) fn assert_is_repaired_from_a_peer(group: &mut Group, seat: usize) {
    let id = group.id(0, seat);
    stop_and_corrupt(group, seat);
    group.restart(seat);
    assert_serves_the_value(group, seat);
    assert_eq!(group.seats[seat].actions("repair_from_peer"), 1);
    assert_eq!(group.id(0, seat), id);
}

pub(super) fn assert_rejoins_after_a_wipe(group: &mut Group, seat: usize) {
    let id = group.id(0, seat);
    wipe(group, seat);
    group.start(seat, &ALL, "new");
    wait_for("the promotion", || {
        (group.seats[seat].actions("rejoin") == 1).then_some(())
    });
    assert_serves_the_value(group, seat);
    assert_ne!(group.id(0, seat), id);
}

/// Calls a peer route with what `/members` publishes.
fn post(group: &Group, seat: usize, route: &str, body: &Value) -> HttpResponse {
    let address = (group.seats[seat].address, PEER_PORT);
    let members = HttpRequest::get("/members").send(address).unwrap();
    HttpRequest::new("POST", route)
        .header(
            "X-Etcd-Cluster-ID",
            members.header("X-Etcd-Cluster-ID").unwrap(),
        )
        .header("X-Varve-Ticket", &"0".repeat(32))
        .body(body.to_string())
        .send(address)
        .unwrap()
}

fn assert_gets_no_copy(group: &Group, id: &str) {
    let body = json!({ "id": u64::from_str_radix(id, 16).unwrap() });
    let response = post(group, 0, "/varve/snapshot", &body);
    assert_eq!(response.status(), 403);
    assert!(!response.text().contains(VALUE));
}

#[test]
fn nobody_else_gets_the_copy_or_the_place_of_a_running_stopped_or_starting_member() {
    let mut group = cluster(3, &[]);
    let ids = ALL.map(|seat| group.id(0, seat));
    for id in &ids {
        assert_gets_no_copy(&group, id);
    }
    let list = group.ctl(&[0], &["member", "list"]);
    wipe(&mut group, 2);
    assert_gets_no_copy(&group, &ids[2]);

    // Both wait for a peer that is down, and meanwhile respond that they are starting.
    let other = group.add_seat(binary());
    let down = format!("down=http://{}:{PEER_PORT}", own_address());
    for seat in [2, other] {
        group.seats[seat].flags = vec!["--auto-rejoin".to_owned()];
        let peers = format!("{},{down}", group.initial_cluster(&[seat]));
        group.start_with(seat, &peers, "new");
        wait_logged(&group, seat, "is waiting for its peers");
    }
    assert_gets_no_copy(&group, &ids[2]);
    let [listed, elsewhere] = [2, other].map(|seat| group.seats[seat].peer_url());
    let mut both = [&listed, &elsewhere];
    both.sort();
    for (peer_urls, aliases) in [
        (vec![&elsewhere], vec![&listed]),
        (both.to_vec(), vec![]),
        (vec![&listed], vec![]),
    ] {
        let body = json!({
            "peer_urls": peer_urls, "aliases": aliases, "had_log": true, "log_may_return": false, "max_learners": 1,
            "early": "NoData",
        });
        let response = wait_for("the cluster to notice that the member is down", || {
            let text = post(&group, 0, "/varve/rejoin", &body).text();
            let is_early = ["still running", "no quorum", "too few"]
                .iter()
                .any(|it| text.contains(it));
            (!is_early).then_some(text)
        });
        assert!(response.contains("not reachable"), "{body}: {response}");
    }
    assert_eq!(group.ctl(&[0], &["member", "list"]), list);
}

#[test]
fn only_the_new_leader_gets_the_leases() {
    let mut group = cluster(2, &[]);
    let (old, new) = (0, 1);
    // The new leader does not fetch them, so they stay available.
    group.seats[new].stop();
    group.seats[new].flags = vec!["--disable-actions=lease_handover".to_owned()];
    group.restart(new);
    if group.leader() != old {
        group.ctl_at_last(&[new], &["move-leader", &group.id(old, old)]);
    }
    group.ctl(&[old], &["lease", "grant", "600"]);
    let status = group.ctl(&[old], &["endpoint", "status", "-w", "json"]);
    let term = super::group::field(&status, "raftTerm").unwrap();
    group.ctl(&[old], &["move-leader", &group.id(old, new)]);
    let body = json!({ "term": term, "index": 0 });
    assert_eq!(post(&group, old, "/varve/leases", &body).text(), "[]");
}

#[test]
fn members_repair_and_rejoin_over_peer_tls_that_identifies_no_member() {
    for tls in [PeerTls::Auto, PeerTls::SharedCa] {
        let mut group = cluster_with(vec![binary(); 3], tls);
        assert_is_repaired_from_a_peer(&mut group, 2);
        assert_rejoins_after_a_wipe(&mut group, 2);
    }
}

#[test]
#[ignore = "needs etcd 3.4 (VARVE_ETCD34)"]
fn a_member_is_repaired_although_its_last_entry_has_a_password() {
    let mut group = Group::new(vec![varve("3.4"), varve("3.4"), etcd_34().unwrap()]).unwrap();
    group.flags = vec![
        "--bcrypt-cost=4".to_owned(),
        "--snapshot-count=5".to_owned(),
    ];
    group.start_all();
    group.wait_version("3.4");
    for _ in 0..10 {
        group.ctl(&[0], &["put", "account", VALUE]);
    }
    group.ctl(&[2], &["user", "add", "root:secret"]);
    group.ctl(&[0], &["get", "k"]);
    stop_and_corrupt(&mut group, 0);
    group.restart(0);
    assert_serves_the_value(&group, 0);
}

#[test]
#[ignore = "needs etcd 3.4 (VARVE_ETCD34)"]
fn no_fingerprint_tests_a_password_that_etcd_3_4_logged() {
    let mut group = Group::new(vec![varve("3.4"), etcd_34().unwrap()]).unwrap();
    group.flags = vec!["--bcrypt-cost=4".to_owned()];
    group.start_all();
    group.wait_version("3.4");
    let durable = |group: &Group| {
        let status = group.ctl(&[1], &["endpoint", "status", "-w", "json"]);
        let commit = super::group::field(&status, "raftIndex").unwrap();
        wait_for("the entry in the WAL", || {
            let text = post(group, 0, "/varve/history", &json!({"commit": commit})).text();
            let anchor = serde_json::from_str::<Value>(&text).unwrap()["anchor"].take();
            (anchor["index"] == commit).then_some(anchor["fingerprint"] != 0)
        })
    };
    group.ctl(&[1], &["user", "add", "root:first"]);
    assert!(!durable(&group));
    // A conf change extends the fingerprint before it.
    let (id, url) = (group.id(1, 1), group.seats[1].peer_url());
    group.ctl(&[1], &["member", "update", &id, "--peer-urls", &url]);
    assert!(!durable(&group));
    group.set_password(1, "root", "second");
    assert!(!durable(&group));
    group.ctl(&[1], &["user", "grant-role", "root", "root"]);
    assert!(durable(&group));

    // etcd ignores the salt in Varve's entries.
    group.ctl(&[0], &["user", "add", "u:third"]);
    group.set_password(0, "root", "fourth");
    group.ctl(&[1], &["auth", "enable"]);
    for (login, user) in [("--user=u:third", "u"), ("--user=root:fourth", "root")] {
        for seat in [0, 1] {
            group.ctl(&[seat], &[login, "user", "get", user]);
        }
    }
}
