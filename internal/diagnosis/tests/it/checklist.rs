//! The production checklist, which must tell fine, faulty and unknown apart.
use std::time::UNIX_EPOCH;

use varve_diagnosis::Weight::{Good, Note};
use varve_diagnosis::{Examined, Finding, Metrics, Weight, checklist};
use varve_proto::etcdserverpb::{Member, StatusResponse};

const SENT: &str = "varve_snapshot_sent_timestamp_seconds";
const COMPACTED: &str = "etcd_debugging_mvcc_db_compaction_last";
const STARTED: &str = "process_start_time_seconds";

/// A sample with a time that is `hours` from now.
fn at(metric: &str, hours: i64) -> String {
    let now = i64::try_from(UNIX_EPOCH.elapsed().unwrap().as_secs()).unwrap();
    format!("{metric} {}\n", now + hours * 3600)
}

/// The metrics of a member with default flags. Those in `changes` replace the defaults.
fn varve(changes: &str) -> String {
    let defaults = format!(
        "{}{SENT} 0\n{COMPACTED} 0\nvarve_server_auto_compaction 0\nvarve_server_auto_rejoin 0",
        at(STARTED, -100)
    );
    let is_kept = |line: &&str| !changes.contains(line.split_once(' ').unwrap().0);
    let kept: Vec<_> = defaults.lines().filter(is_kept).collect();
    format!("{}\n{changes}", kept.join("\n"))
}

/// Checks two members. An empty text stands for unreachable metrics.
fn findings(texts: [&str; 2], leader: u64) -> Vec<Finding> {
    let members = [1, 2].map(|id| Member {
        id,
        name: format!("m{id}"),
        ..Member::default()
    });
    let status = StatusResponse {
        leader,
        ..StatusResponse::default()
    };
    let metrics = texts.map(|text| (!text.is_empty()).then(|| Metrics::parse(text)));
    checklist(&[0, 1].map(|at| Examined {
        member: &members[at],
        status: Ok(&status),
        bypassed: None,
        metrics: metrics[at].as_ref(),
    }))
}

#[track_caller]
fn check(first: &str, second: &str, weight: Weight, text: &str) {
    let found = findings([first, second], 1);
    let is_expected = |it: &Finding| it.weight == weight && it.what.contains(text);
    assert!(found.iter().any(is_expected), "{text}: {found:#?}");
    assert!(!found.iter().any(Finding::is_bad), "{found:#?}");
}

#[test]
fn backups_are_missing_only_if_every_member_would_know() {
    let (plain, etcd) = (varve(""), at(STARTED, -100));
    check(&plain, &plain, Note, "no archive, and no snapshot");
    check(
        &plain,
        &varve(&at(SENT, -26)),
        Note,
        "no archive, and no snapshot",
    );
    for unknown in [&varve(&at(STARTED, -1)), &etcd, ""] {
        check(&plain, unknown, Note, "Backups could not be confirmed");
        check(&varve(&at(SENT, -24)), unknown, Good, "a snapshot 24 h");
    }
    let archive = |seconds: u32| varve(&format!("varve_archive_behind_seconds {seconds}"));
    check(&archive(1), "", Good, "the archive is up to date");
    check(
        &archive(1),
        &archive(600),
        Note,
        "an archive needs attention",
    );
}

#[test]
fn compaction_is_judged_by_flags_and_by_evidence() {
    let (plain, etcd) = (varve(""), at(STARTED, -100));
    let (auto, fresh) = (
        varve("varve_server_auto_compaction 1"),
        varve(&at(STARTED, -1)),
    );
    check(&auto, &auto, Good, "automatic on every voting member");
    check(&auto, &plain, Note, "retention is set on m1, but not on m2");
    check(&fresh, &varve(&at(COMPACTED, -3)), Good, "last run 3 h");
    check(&etcd, &at(COMPACTED, -3), Good, "last run 3 h");
    // One member that has run long enough would have seen a compaction.
    for old in [&plain, &varve(&at(COMPACTED, -26))] {
        check(
            &fresh,
            old,
            Note,
            "no client has compacted in the last 25 hours",
        );
    }
    for (first, second) in [
        (&fresh, &*fresh),
        (&plain, &*etcd),
        (&auto, ""),
        (&etcd, &*etcd),
    ] {
        check(first, second, Note, "Compaction could not be confirmed");
    }
}

#[test]
fn auto_rejoin_is_compared_between_members() {
    let (off, on) = (varve(""), varve("varve_server_auto_rejoin 1"));
    check(&on, &on, Good, "--auto-rejoin is set on every member");
    check(&off, &on, Note, "--auto-rejoin is set on m2, but not on m1");
    check(&on, "", Note, "could not be checked on m2");
    let found = findings([&off, &off], 1);
    assert!(!found.iter().any(|it| it.what.contains("rejoin")));
}

#[test]
fn an_outage_hides_the_flags_but_not_the_certificates() {
    let file = |name: &str, hours| {
        let metric = format!("varve_certificate_expiry_timestamp_seconds{{file=\"{name}\"}}");
        at(&metric, hours)
    };
    let valid = varve(&file("ca.crt", 31 * 24));
    let expired = valid.clone() + &file("/my tls/peer.crt", -72);
    let found = findings([&valid, &expired], 0);
    let summaries: Vec<_> = found[1..].iter().map(|it| &*it.what).collect();
    let expected = [
        "Member m2: a certificate in /my tls/peer.crt expired 3 days ago",
        "Certificate and CA files are valid for at least 30 days on: m1",
    ];
    assert_eq!(summaries, expected);
    assert_eq!(found[1].steps[1], "varveutl certs renew '/my tls' peer");

    check(
        &file("ca.crt", 29 * 24 + 1),
        "",
        Note,
        "ca.crt expires in 29 days",
    );
    let unreadable = "varve_certificate_expiry_timestamp_seconds{file=\"a.crt\"} 0";
    check(unreadable, "", Note, "failed to read the expiry of a.crt");
}
