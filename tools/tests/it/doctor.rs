//! `varvectl doctor` with more than one cluster, and at a standby.
use serde_json::json;
use varve_server::Server;
use varve_testkit::{PEER_PORT, TIMEOUT, loopback_address};

use crate::diagnosis::{Ctl, builder, endpoint, start};

fn at(servers: &[Server]) -> Ctl {
    let endpoints: Vec<_> = servers.iter().map(endpoint).collect();
    Ctl::at(&endpoints.join(","))
}

#[track_caller]
fn assert_split(ctl: &Ctl, evidence: &str) {
    let report = ctl.json(&["doctor", "--command-timeout=1m"]);
    let first = &report["findings"][0];
    let has = |field: &str, text| first[field].as_str().unwrap().contains(text);
    assert!(has("summary", "different clusters"), "{report}");
    assert!(has("detail", evidence), "{report}");
    assert_eq!(report["healthy"], false);
}

#[test]
fn two_cluster_ids_are_reported_with_and_without_passwords() {
    let servers = [start(builder()), start(builder())];
    assert_split(&at(&servers), "different cluster IDs");
    for server in &servers {
        Ctl::at(&endpoint(server)).enable_auth("alice");
    }
    assert_split(&at(&servers).user("root"), "different cluster IDs");
}

#[test]
fn clones_with_equal_ids_are_two_clusters() {
    let url = format!("http://{}:{PEER_PORT}", loopback_address());
    let clone = || start(builder().flag("initial-advertise-peer-urls", &url));
    let servers = [clone(), clone()];
    assert_eq!(servers[0].member_id(), servers[1].member_id());
    assert_split(&at(&servers), "one member ID");
}

#[test]
fn members_that_were_forced_apart_are_two_clusters() {
    let servers = builder().start_cluster(2).unwrap();
    for server in &servers {
        server.wait_ready(TIMEOUT).unwrap();
    }
    let text = at(&servers).run(&["doctor", "--command-timeout=1m"]).out;
    assert!(text.contains("runs on: m"), "{text}");
    assert!(!text.contains("different clusters"), "{text}");

    let builders: Vec<_> = servers.iter().map(Server::to_builder).collect();
    for server in servers {
        server.shutdown().unwrap();
    }
    let forced = builders.into_iter();
    let forced: Vec<_> = forced
        .map(|it| start(it.flag("force-new-cluster", true)))
        .collect();
    assert_split(&at(&forced), "under different leaders");
}

#[test]
fn a_client_url_that_leads_to_another_cluster_is_not_a_healthy_member() {
    let other = start(builder());
    let server = start(builder().flag("advertise-client-urls", other.client_url()));
    let ctl = Ctl::at(&endpoint(&server));
    assert_split(&ctl, "different cluster IDs");
    let top = ctl.json(&["top", "--interval=10ms"]);
    assert!(top["members"][0]["error"].is_string(), "{top}");
}

#[test]
fn one_member_at_two_addresses_is_listed_once_with_its_program() {
    let server = start(builder());
    let port = server.client_addr().unwrap().port();
    let ctl = Ctl::at(&format!("{},localhost:{port}", endpoint(&server)));
    let report = ctl.json(&["doctor", "--command-timeout=1m"]);
    let members = report["members"].as_array().unwrap();
    assert_eq!(members.len(), 1, "{report}");
    assert_eq!(
        json!([
            members[0]["id"],
            members[0]["program"],
            members[0]["version"]
        ]),
        json!([
            format!("{:x}", server.member_id()),
            "varve",
            env!("CARGO_PKG_VERSION")
        ])
    );
}

#[test]
fn a_standbys_operator_is_sent_to_the_promotion() {
    let primary = start(builder().name("east"));
    let standby = builder().name("west").flag("serve-as-learner", true);
    let standby = standby.bind().unwrap();
    let (east, west) = (
        primary.peer_url().to_string(),
        standby.peer_url().to_string(),
    );
    let add = ["member", "add", "west", "--learner", "--peer-urls", &west];
    Ctl::at(&endpoint(&primary)).good(&add);
    let standby = standby.join(&format!("east={east},west={west}")).unwrap();
    standby.wait_ready(TIMEOUT).unwrap();
    primary.shutdown().unwrap();

    let ctl = Ctl::at(&endpoint(&standby));
    // With a user, the login fails, and only the metrics show that this is a learner.
    for ctl in [&ctl.user("root"), &ctl] {
        let text = ctl.run(&["doctor", "--command-timeout=2s"]).out;
        assert!(text.contains("\"Promote the standby\""), "{text}");
        for wrong in ["--force-new-cluster", "Recovering from quorum loss"] {
            assert!(!text.contains(wrong), "{text}");
        }
    }
}
