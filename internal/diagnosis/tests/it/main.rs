//! Findings about learners and leader placement.
#![cfg(test)]
mod checklist;
mod clients;

use varve_diagnosis::failure::{Cause, Failure};
use varve_diagnosis::{Examined, Finding, Metrics, Weight, diagnose};
use varve_proto::etcdserverpb::{Member, StatusResponse};

/// Diagnoses two voters and a learner, given their metrics and the leader that each reports, if it is reachable.
fn findings(metrics: [&str; 3], leaders: [Option<u64>; 3]) -> Vec<Finding> {
    let members = [1, 2, 3].map(|id| Member {
        id,
        name: format!("m{id}"),
        is_learner: id == 3,
        ..Member::default()
    });
    let statuses = leaders.map(|leader| {
        Some(StatusResponse {
            leader: leader?,
            ..StatusResponse::default()
        })
    });
    let metrics = metrics.map(Metrics::parse);
    let refused = Failure::new(Cause::Refused, "connection refused");
    let examined = [0, 1, 2].map(|at| Examined {
        member: &members[at],
        status: statuses[at].as_ref().ok_or(&refused),
        bypassed: None,
        metrics: Some(&metrics[at]),
    });
    diagnose(&examined, None, None)
}

#[test]
fn replication_findings_follow_the_metrics() {
    use Weight::{Bad, Good, Note};
    let check = |metrics, weight, text: &str| {
        let found = findings(metrics, [Some(1); 3]);
        assert!(
            found
                .iter()
                .any(|it| it.weight == weight && it.what.contains(text)),
            "{text}: {found:#?}"
        );
    };
    let arbiter = "varve_server_leader_priority 0";
    check(
        [arbiter, "", ""],
        Note,
        "The arbiter, member m1, is the leader",
    );
    check(["", arbiter, ""], Good, "m1 1, m2 0 (arbiter)");
    check(
        ["", "varve_server_leader_priority 2", ""],
        Note,
        "m2 has a higher priority",
    );
    let rtt = "etcd_network_peer_round_trip_time_seconds";
    let rtt = format!("{rtt}_sum{{To=\"2\"}} 0.5\n{rtt}_count{{To=\"2\"}} 4");
    check([&rtt, "", ""], Good, "from m1: 125 ms to m2");

    let (one, two) = ("varve_server_max_learners 1", "varve_server_max_learners 2");
    check([one, "", two], Bad, "m1 has 1, m3 has 2");
    check(["", "", two], Note, "could not be checked on m1, m2");
    check(
        ["", "", "varve_server_replication_lag_seconds 30"],
        Bad,
        "is lagging",
    );
    check(
        ["", "", "varve_server_leader_contact_age_seconds 30"],
        Bad,
        "has no contact",
    );

    check(
        ["", "", "varve_hash_matched_revision{peer=\"1\"} 0"],
        Note,
        "not been compared",
    );
    let healed =
        "varve_hash_matched_revision{peer=\"1\"} 9\nvarve_hash_mismatched_revision{peer=\"1\"} 7";
    check(
        ["", "", healed],
        Note,
        "differed from member m1 at revision 7",
    );
}

#[test]
fn a_cut_off_learner_says_nothing_about_the_cluster() {
    let mut found = findings([""; 3], [Some(1), Some(1), Some(0)]);
    found.retain(Finding::is_bad);
    assert!(
        found.len() == 1 && found[0].what.starts_with("Learner m3 has no contact"),
        "{found:#?}"
    );

    let found = findings([""; 3], [None, None, Some(0)]);
    assert_eq!(found[0].what, "Only learners are reachable");
    assert!(
        !found
            .iter()
            .any(|it| it.what.contains("Quorum lost") || it.what.contains("has no leader")),
        "{found:#?}"
    );
}

#[test]
fn a_stalled_comparison_is_not_ok() {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    for (uncompared, hours, weight) in [
        (0, 4, Weight::Good),
        (1, 0, Weight::Note),
        (0, 7, Weight::Note),
    ] {
        let metrics = [
            "varve_hash_matched_revision{peer=\"1\"} 9".to_owned(),
            format!("varve_hash_uncompared_peers {uncompared}"),
            format!(
                "varve_hash_matched_timestamp_seconds{{peer=\"1\"}} {}",
                now - hours * 3600
            ),
        ];
        let found = findings(["", "", &metrics.join("\n")], [Some(1); 3]);
        let result = found.iter().find(|it| it.what.contains("match")).unwrap();
        assert_eq!(result.weight, weight, "{result:?}");
    }
}

#[test]
fn a_learner_beside_etcd_blocks_a_rejoin_at_any_limit() {
    for limit in [1, 2] {
        let varve = format!("varve_server_auto_rejoin 1\nvarve_server_max_learners {limit}");
        let rejoin = |second: &str| {
            findings([&varve, second, &varve], [Some(1); 3])
                .into_iter()
                .find(|it| it.what.contains("--auto-rejoin"))
        };
        assert!(rejoin("").unwrap().steps[0].contains("remove the learners"));
        assert_eq!(rejoin(&varve).is_some(), limit == 1);
    }
}
