//! Every diagnosis command and console page in every setup. Each gives its answer, or names what it could not reach.
pub(crate) mod browser;
mod cluster;

use std::thread::{scope, sleep};
use std::time::Duration;

use varve_testkit::{HttpRequest, Signal, wait_for};

use cluster::{Cluster, Setup};

/// Spreads the CPU load of concurrent checks.
const STAGGER: Duration = Duration::from_millis(100);
const REPORTS: [&str; 4] = [
    "load --cluster",
    "space --cluster",
    "slow --cluster",
    "watchers --cluster",
];
/// The pages that merge all members' reports.
const REPORT_PAGES: [&str; 3] = ["load", "watchers", "requests"];
/// The pages that need only the connected member, and a text that they have.
const LOCAL_PAGES: [(&str, &str); 5] = [
    ("keys", "session:1"),
    ("key?key=session:1", "first value"),
    ("space", "Prefix quota"),
    ("watch", "Watch"),
    ("pulse", "\"keys\":2"),
];
const UNDO_PAGE: &str = "undo?key=session:1&revision=1&delete_new=on";

/// A command or a page, its exit code or HTTP status if that is certain, and texts that it must have.
type Check<'a> = (&'a str, Option<i32>, &'a [&'a str]);

const UNDO: Check<'_> = (
    "undo session:1 --at-time=-1ms --overwrite --delete-new",
    Some(0),
    &["0 in conflict"],
);

fn verify((what, code, texts): Check<'_>, (actual, output): (i32, String)) {
    assert_eq!(actual, code.unwrap_or(actual), "{what}: {output}");
    for text in texts {
        assert!(output.contains(text), "{what} lacks {text:?}: {output}");
    }
}

/// Runs the commands, and opens the pages in both consoles. They run concurrently, because many wait for a timeout.
fn check(cluster: &Cluster, commands: &[Check<'_>], pages: &[Check<'_>]) {
    scope(|scope| {
        for &command in commands {
            sleep(STAGGER);
            scope.spawn(move || verify(command, cluster.ctl(command.0)));
        }
        for browser in &cluster.browsers {
            for &page in pages {
                sleep(STAGGER);
                scope.spawn(move || verify(page, browser.get(page.0)));
            }
        }
    });
    check_local_pages(cluster);
}

fn check_local_pages(cluster: &Cluster) {
    for browser in &cluster.browsers {
        for (page, text) in LOCAL_PAGES {
            verify((page, Some(200), &[text]), browser.get(page));
        }
    }
}

fn check_healthy(cluster: &Cluster) {
    let commands: [Check<'_>; 9] = [
        // A slow disk would make it exit with 1.
        (
            "doctor",
            None,
            &[
                "reachable: 3 of 3",
                "No active alarms",
                "Disk latency",
                "\"session:\"",
            ],
        ),
        ("top --interval=10ms", Some(0), &["leader", "%"]),
        (REPORTS[0], Some(0), &["\nsession: "]),
        (REPORTS[1], Some(0), &["\nsession: ", "1.0 MiB", "9000/s"]),
        ("slow --cluster --limit=0", Some(0), &["on member m1"]),
        (REPORTS[3], Some(0), &["Watchers: "]),
        ("history session:1", Some(0), &["(Put)"]),
        UNDO,
        ("endpoint status", Some(0), &["true"]),
    ];
    let mut pages: Vec<Check<'_>> = vec![
        ("", Some(200), &["role leader", "role follower"]),
        ("key?key=session:1", Some(200), &["Put by", "<bdi>m1"]),
        ("leases", Some(200), &["data-left"]),
        (UNDO_PAGE, Some(200), &["session:1"]),
    ];
    for page in REPORT_PAGES {
        pages.push((page, Some(200), &["Members included: m0, m1, m2."]));
    }
    // One at a time, so that the test's own load does not make a member look unreachable.
    for command in commands {
        verify(command, cluster.ctl(command.0));
    }
    for browser in &cluster.browsers {
        for &page in &pages {
            verify(page, browser.get(page.0));
        }
    }
    check_local_pages(cluster);
}

/// Checks the tools while the member m2 provides no reports. `reason` is in each explanation.
fn check_without_m2(cluster: &Cluster, reason: &str, health: &str, headline: &str) {
    let error = [&*cluster.urls[2], reason];
    let gap = [
        "Members included: m0, m1.",
        "Member m2 is not included",
        reason,
    ];
    let (health, headline) = ([health], [headline]);
    let mut commands: Vec<Check<'_>> = vec![
        ("doctor", None, &health),
        ("top --interval=10ms", Some(0), &["leader", "m2"]),
        ("history session:1", None, &["(Put)"]),
        UNDO,
    ];
    commands.extend(REPORTS.map(|command| (command, Some(1), &error[..])));
    let mut pages: Vec<Check<'_>> = vec![
        ("", Some(200), &headline),
        ("leases", Some(200), &["data-left"]),
        (UNDO_PAGE, Some(200), &["session:1"]),
    ];
    pages.extend(REPORT_PAGES.map(|page| (page, Some(200), &gap[..])));
    check(cluster, &commands, &pages);
}

/// Kills two members. Console sessions continue.
fn check_without_quorum(cluster: &mut Cluster, commands: &[Check<'_>]) {
    cluster.members.truncate(1);
    wait_for("the leader to be lost", || {
        let metrics = HttpRequest::get("/metrics").send(cluster.http[0]).unwrap();
        metrics
            .text()
            .contains("etcd_server_has_leader 0")
            .then_some(())
    });
    let mut pages: Vec<Check<'_>> = vec![
        ("", Some(200), &["Quorum lost: 2 of 3"]),
        ("leases", None, &["quorum"]),
        (UNDO_PAGE, None, &["quorum"]),
    ];
    for page in REPORT_PAGES {
        pages.push((
            page,
            Some(200),
            &["Members included: m0.", "m1 is not included"],
        ));
    }
    check(cluster, commands, &pages);
    for browser in &mut cluster.browsers {
        verify(("sign-in", Some(503), &["quorum"]), browser.sign_in());
    }
}

#[test]
fn with_passwords_and_then_without_quorum() {
    let mut cluster = Cluster::start(Setup::Passwords);
    check_healthy(&cluster);
    // A member must accept a token before it has applied the login.
    for round in 0..30 {
        let token = cluster.token(round % 3);
        let request = HttpRequest::get("/varve/watchers").header("Authorization", &token);
        let response = request.send(cluster.http[(round + 1) % 3]).unwrap();
        assert_eq!(response.status(), 200, "{}", response.text());
    }
    let mut commands: Vec<Check<'_>> = vec![(
        "doctor",
        Some(1),
        &["have no leader", "at Raft index", "failed to read metrics"],
    )];
    for command in
        REPORTS
            .into_iter()
            .chain(["load", "top", "history session:1", "endpoint status"])
    {
        commands.push((command, Some(1), &["quorum"]));
    }
    check_without_quorum(&mut cluster, &commands);
}

#[test]
fn with_client_certificates_and_then_without_quorum() {
    let mut cluster = Cluster::start(Setup::Certificates);
    check_healthy(&cluster);
    let mut commands: Vec<Check<'_>> = vec![
        ("doctor", Some(1), &["Quorum lost: 2 of 3"]),
        ("top --interval=10ms", Some(0), &["down", "Member m1: "]),
    ];
    commands.extend(REPORTS.map(|command| (command, Some(1), &["Connection refused"][..])));
    check_without_quorum(&mut cluster, &commands);
}

#[test]
fn with_a_jwt_and_then_a_frozen_member() {
    let cluster = Cluster::start(Setup::Jwt);
    check_healthy(&cluster);
    cluster.members[2].signal(Signal::STOP).unwrap();
    wait_for("a leader", || {
        (cluster.ctl("put session:2 v").0 == 0).then_some(())
    });
    let unreachable = "Member m2 is unreachable";
    check_without_m2(&cluster, "timed out", unreachable, unreachable);
}

#[test]
fn with_separate_http_urls() {
    check_healthy(&Cluster::start(Setup::HttpUrls));
}

#[test]
#[ignore = "needs etcd 3.6 (VARVE_ETCD36)"]
fn with_an_etcd_member() {
    let etcd = varve_testkit::required_path("VARVE_ETCD36");
    let cluster = Cluster::start(Setup::Etcd(etcd));
    check_without_m2(&cluster, "runs etcd", "reachable: 3 of 3", "role leader");
}
