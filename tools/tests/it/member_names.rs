//! The commands that accept a member's name instead of its ID.
use varve_server::Server;
use varve_testkit::{PEER_PORT, TIMEOUT, loopback_address, wait_for};

use crate::diagnosis::{Ctl, builder, endpoint, start};

#[test]
fn a_unique_name_selects_a_member_and_any_other_changes_nothing() {
    let member = |name| builder().name(name).flag("strict-reconfig-check", false);
    // "a" is also a valid ID.
    let mut servers = Server::start_cluster(["a", "west", "third"].map(member)).unwrap();
    for server in &servers {
        server.wait_ready(TIMEOUT).unwrap();
    }
    let ctl = Ctl::at(&format!(
        "{},{}",
        endpoint(&servers[0]),
        endpoint(&servers[1])
    ));
    let ids = [0, 1, 2].map(|at| format!("{:x}", servers[at].member_id()));
    let list = || {
        wait_for("the member list", || {
            let run = ctl.run(&["member", "list"]);
            (run.code == Some(0)).then_some(run.out)
        })
    };

    let third = servers.pop().unwrap();
    let renamed = third.to_builder().name("west");
    third.shutdown().unwrap();
    let third = start(renamed);
    let before = list();
    for (name, error) in [
        ("west", "ambiguous"),
        ("north", "No member is named north"),
        ("", "invalid syntax"),
    ] {
        for command in [&["member", "remove"][..], &["move-leader"]] {
            let run = ctl.run(&[command, &[name]].concat());
            assert!(run.code == Some(128) && run.err.contains(error), "{run:?}");
        }
    }
    let run = ctl.run(&["member", "remove", "north", "--compat-version=3.5"]);
    assert!(run.err.starts_with("Error: bad member ID arg"), "{run:?}");
    let run = ctl.run(&["member", "remove", "b"]);
    assert!(run.err.contains("member not found"), "{run:?}");
    assert_eq!(list(), before);

    let url = format!("--peer-urls={}", servers[0].peer_url());
    assert!(ctl.good(&["member", "update", "a", &url]).contains(&ids[0]));
    let run = ctl.run(&["member", "promote", "a"]);
    assert!(run.err.contains("can only promote a learner"), "{run:?}");

    // The leader must be among the endpoints, and the restarted member can lead.
    let all = [&servers[0], &servers[1], &third].map(endpoint).join(",");
    let moved = Ctl::at(&all).good(&["move-leader", "a"]);
    assert!(moved.trim_end().ends_with(&ids[0]), "{moved}");
    let leader = Ctl::at(&endpoint(&servers[0]));
    leader.good(&["member", "remove", &ids[2]]);
    assert!(leader.good(&["member", "remove", "west"]).contains(&ids[1]));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_member_that_has_not_started_is_listed_after_an_unknown_hexadecimal_name() {
    let server = start(builder());
    let ctl = Ctl::at(&endpoint(&server));
    let url = format!("--peer-urls=http://{}:{PEER_PORT}", loopback_address());
    ctl.good(&["member", "add", "d", "--learner", &url]);
    let run = ctl.run(&["member", "remove", "d"]);
    assert!(run.err.contains("(not started)"), "{run:?}");
}
