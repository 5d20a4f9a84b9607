use varve_proto::etcdserverpb::AlarmType;

use super::*;
use crate::failure::Refusal;
use crate::reports::PrefixSpace;

const UNTRUSTED: Cause = Cause::TlsRejected(Refusal::Untrusted);

fn failed(cause: Cause) -> Result<StatusResponse, Failure> {
    Err(Failure::new(cause, "failed"))
}

struct Answer {
    member: Member,
    status: Result<StatusResponse, Failure>,
    metrics: Option<Metrics>,
}

fn three() -> Vec<Answer> {
    let answer = |id: u64| Answer {
        member: Member {
            id,
            name: format!("m{id}"),
            client_urls: vec!["http://127.0.0.1:2379".to_owned()],
            ..Member::default()
        },
        status: Ok(StatusResponse {
            version: "3.6.17".to_owned(),
            leader: 1,
            raft_index: 10_000,
            raft_applied_index: 10_000,
            db_size: 1 << 20,
            db_size_in_use: 1 << 20,
            ..StatusResponse::default()
        }),
        metrics: Some(Metrics::default()),
    };
    (1..=3).map(answer).collect()
}

fn examine(answers: &[Answer]) -> Vec<Examined<'_>> {
    let examined = answers.iter().map(|answer| Examined {
        member: &answer.member,
        status: answer.status.as_ref(),
        bypassed: None,
        metrics: answer.metrics.as_ref(),
    });
    examined.collect()
}

/// What is not as it should be.
fn found(answers: &[Answer], alarms: &[AlarmMember]) -> Vec<Finding> {
    let mut found = diagnose(&examine(answers), Some(alarms), None);
    found.retain(|finding| finding.weight != Weight::Good);
    found
}

fn texts(found: &[Finding]) -> Vec<&str> {
    found.iter().map(|finding| &finding.what[..]).collect()
}

#[test]
fn a_cluster_that_does_well_has_no_findings() {
    assert_eq!(texts(&found(&three(), &[])), [""; 0]);
    assert_eq!(texts(&found(&three()[..1], &[])), [""; 0]);
}

#[test]
fn each_trouble_is_found() {
    let check = |change: fn(&mut Vec<Answer>), expected: &[&str]| {
        let mut answers = three();
        change(&mut answers);
        assert_eq!(texts(&found(&answers, &[])), expected);
    };
    fn status(answers: &mut [Answer]) -> &mut StatusResponse {
        answers[1].status.as_mut().unwrap()
    }
    fn scrape(answers: &mut [Answer], text: &str) {
        answers[0].metrics = Some(Metrics::parse(text));
    }
    check(
        |a| a[2].status = failed(Cause::Refused),
        &[
            "Member m3 is unreachable",
            "The cluster is available, but one more failure will lose quorum",
        ],
    );
    check(
        |a| {
            a[2].status = failed(Cause::Refused);
            a[2].member.client_urls.clear();
            a[2].member.is_learner = true;
        },
        &[
            "Member m3 was added but has never started",
            "A cluster of 2 voting members tolerates no more failures than a cluster of 1",
        ],
    );
    check(
        |a| {
            a[1].status = failed(Cause::Refused);
            a[2].status = failed(Cause::Refused);
        },
        &[
            "Quorum lost: 2 of 3 voting members unreachable",
            "Member m2 is unreachable",
            "Member m3 is unreachable",
        ],
    );
    check(
        |a| a[1].status = failed(UNTRUSTED),
        &["Member m2 could not be checked"],
    );
    check(
        |a| a[0].status = failed(Cause::Refused),
        &[
            "The leader, member m1, is unreachable",
            "Member m1 is unreachable",
        ],
    );
    check(
        |a| a[0].status = failed(Cause::LoginRejected),
        &["Member m1 could not be checked"],
    );
    check(
        |a| status(a).leader = 2,
        &["Members report different leaders"],
    );
    check(
        |a| status(a).version = "3.5.1".to_owned(),
        &["Members run different versions: 3.5.1 (m2), 3.6.17 (m1, m3)"],
    );
    check(
        |a| status(a).raft_applied_index = 1,
        &["Member m2 is 9,999 entries behind"],
    );
    check(
        |a| status(a).db_size_quota = 1 << 20,
        &["Member m2: database uses 1.0 MiB of its 1.0 MiB quota"],
    );
    check(
        |a| scrape(a, "etcd_server_quota_backend_bytes 1048576"),
        &["Member m1: database uses 1.0 MiB of its 1.0 MiB quota"],
    );
    check(
        |a| {
            scrape(
                a,
                "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.5\"} 100",
            );
        },
        &["Member m1: WAL fsync p99 is between 0 and 500 ms (recommended: under 10 ms)"],
    );
    check(
        |a| {
            scrape(
                a,
                "varve_archive_behind_seconds 1\nvarve_archive_foreign_histories 1",
            );
        },
        &["Member m1: archive also has another cluster's history"],
    );
    check(
        |a| scrape(a, "varve_server_verdict_overridden 1"),
        &["Member m1: earlier backups can have the rejected data"],
    );
    check(
        |a| {
            scrape(
                a,
                "varve_archive_behind_seconds 90\nvarve_server_verdict_overridden 1",
            );
        },
        &["Member m1: archive is 90 s behind"],
    );
    check(
        |a| {
            scrape(
                a,
                "varve_archive_behind_seconds 1\nvarve_archive_restorable_revision 0",
            );
        },
        &["Member m1: archive has no verified recovery point"],
    );
}

/// A Varve gives it back by itself, and the console has the metrics of one member only.
#[test]
fn only_an_etcd_is_told_to_give_back_unused_space() {
    let mut answers = three();
    answers[0].status.as_mut().unwrap().db_size = 1 << 30;
    let unused = "Member m1: 1023 MiB of the 1.0 GiB database is unused";
    assert_eq!(texts(&found(&answers, &[])), [unused]);
    for metrics in [Some(Metrics::parse("varve_client_in_flight_bytes 0")), None] {
        answers[0].metrics = metrics;
        assert_eq!(texts(&found(&answers, &[])), [""; 0]);
    }
}

#[test]
fn compressed_data_is_compared_with_the_smallest_quota() {
    let check = |stored: u64, quotas: [i64; 3]| {
        let mut answers = three();
        answers[0].metrics = Some(Metrics::parse(&format!(
            "varve_backend_snapshot_size_bytes {}\netcd_mvcc_db_total_size_in_bytes {}",
            3_u64 << 30,
            stored << 30
        )));
        for (answer, quota) in answers.iter_mut().zip(quotas) {
            answer.status.as_mut().unwrap().db_size_quota = quota << 30;
        }
        found(&answers, &[])
    };
    for (quotas, name) in [([2, 4, -1], "m1"), ([4, 2, 4], "m2")] {
        let found = check(1, quotas);
        let expected = format!(
            "Uncompressed, the data needs about 3.0 GiB, more than the 2.0 GiB quota of member {name}"
        );
        assert_eq!(texts(&found), [expected]);
        assert!(found[0].steps[0].contains("3.0 GiB of free disk space"));
    }
    assert_eq!(check(1, [4, 4, -1]), []);
    assert_eq!(check(3, [2, 2, 2]), []);
}

#[test]
fn the_reason_is_told_in_plain_words() {
    let mut answers = three();
    answers[2].status = Err(Failure::new(
        Cause::Refused,
        "connection error: desc = \"transport: Error while dialing: http://a:1: connection refused\"",
    ));
    let found = found(&answers, &[]);
    assert_eq!(found[0].why, "http://a:1: connection refused.");
}

#[test]
fn an_expired_certificate_is_not_a_missing_ca() {
    let mut answers = three();
    answers[2].status = failed(Cause::TlsRejected(Refusal::Expired));
    let steps = &found(&answers, &[])[0].steps;
    assert!(steps[0].contains("certs renew"), "{steps:?}");
}

fn alarm(kind: AlarmType) -> AlarmMember {
    AlarmMember {
        member_id: 1,
        alarm: kind.into(),
    }
}

#[test]
fn an_alarm_comes_before_notes_and_can_be_disarmed() {
    let mut answers = three();
    answers[1].status.as_mut().unwrap().version = "3.5.1".to_owned();
    let alarm = alarm(AlarmType::Nospace);
    let found = found(&answers, &[alarm]);
    let expected = [
        "Member m1 exceeded its storage quota (NOSPACE)",
        "Members run different versions: 3.5.1 (m2), 3.6.17 (m1, m3)",
    ];
    assert_eq!(texts(&found), expected);
    assert_eq!(found[0].alarm, Some(alarm));
    assert_eq!(
        found[0].steps.last().unwrap(),
        "varvectl alarm disarm --compact"
    );
}

#[test]
fn quorum_loss_comes_first_and_no_step_needs_quorum() {
    for (lost, first) in [
        (2, "Quorum lost: 2 of 3 voting members unreachable"),
        (1, "The cluster has no leader"),
    ] {
        let mut answers = three();
        for answer in &mut answers {
            let status = answer.status.as_mut().unwrap();
            (status.leader, status.db_size_quota) = (0, 1 << 20);
        }
        answers[0].metrics = Some(Metrics::parse("varve_quota_reserve_active 1"));
        answers[2].member.client_urls.clear();
        for answer in &mut answers[3 - lost..] {
            answer.status = failed(Cause::Refused);
        }
        let alarms = [AlarmType::Nospace, AlarmType::Corrupt, AlarmType::None].map(alarm);
        let found = found(&answers, &alarms);
        assert_eq!(found[0].what, first);
        for finding in &found {
            assert_eq!(finding.alarm, None);
            let text = format!("{} {}", finding.what, finding.steps.join(" ")).to_lowercase();
            for word in ["varvectl", "remove", "compact", "delete", "is available"] {
                assert!(!text.contains(word), "{text}");
            }
        }
    }
}

#[test]
fn quota_findings_name_the_fastest_growing_prefix() {
    let prefix = |prefix: &str, growth_bytes_per_second| PrefixSpace {
        prefix: prefix.to_owned(),
        growth_bytes_per_second,
        ..PrefixSpace::default()
    };
    let space = Space {
        prefixes: vec![
            prefix("big/", 5.0),
            prefix("hot/", 2048.0),
            prefix("idle/", 0.0),
        ],
        ..Space::default()
    };
    let mut answers = three();
    answers[0].status.as_mut().unwrap().db_size_quota = 1 << 20;
    answers[0].metrics = Some(Metrics::parse("varve_quota_reserve_active 1"));
    answers[1].metrics = Some(Metrics::parse("varve_quota_reserve_active 0"));
    let alarms = [alarm(AlarmType::Nospace)];
    let mut found = diagnose(&examine(&answers), Some(&alarms), Some(&space));
    found.retain(Finding::is_bad);
    let expected = [
        "Member m1 exceeded its storage quota (NOSPACE)",
        "Member m1 rejects writes because its database is near the quota",
        "Member m1: database uses 1.0 MiB of its 1.0 MiB quota",
    ];
    assert_eq!(texts(&found), expected);
    for finding in found {
        let growth = ". The fastest-growing prefix is \"hot/\" (2.0 KiB/s).";
        assert!(finding.why.ends_with(growth), "{}", finding.why);
    }
}

#[test]
fn a_disk_is_not_assessed_from_a_few_samples() {
    for bound in ["0.001", "0.5"] {
        for (samples, is_assessed) in [(2, false), (99, false), (100, true)] {
            let text =
                format!("etcd_disk_wal_fsync_duration_seconds_bucket{{le=\"{bound}\"}} {samples}");
            let mut answers = three();
            answers[0].metrics = Some(Metrics::parse(&text));
            let members = examine(&answers[..1]);
            let found = diagnose(&members, None, None);
            assert_eq!(found.iter().any(|it| it.what.contains("p99")), is_assessed);
            assert_eq!(unassessed_disks(&members).is_none(), is_assessed);
        }
    }
}

#[test]
fn disk_latency_is_reported_as_a_bucket_range() {
    for (lower, upper, range, weight) in [
        ("0.008", "0.016", "between 8 and 16 ms", Weight::Note),
        ("0.016", "0.032", "between 16 and 32 ms", Weight::Bad),
        ("8.192", "+Inf", "above 8192 ms", Weight::Bad),
    ] {
        let name = "etcd_disk_wal_fsync_duration_seconds_bucket";
        let text = format!("{name}{{le=\"{lower}\"}} 1\n{name}{{le=\"{upper}\"}} 100");
        let mut members = three();
        members[0].metrics = Some(Metrics::parse(&text));
        let finding = &found(&members, &[])[0];
        assert!(finding.what.contains(range), "{}", finding.what);
        assert_eq!(finding.weight, weight);
    }
}

#[test]
fn a_quorum_behind_tls_errors_is_not_reported_as_lost() {
    for (refusal, step) in [
        (Refusal::ByPeer, "client certificate"),
        (Refusal::OtherName, "lists the host"),
        (Refusal::Untrusted, "CA bundle"),
    ] {
        let mut answers = three();
        answers[0].status.as_mut().unwrap().leader = 0;
        for answer in &mut answers[1..] {
            answer.status = failed(Cause::TlsRejected(refusal));
        }
        let found = found(&answers, &[]);
        let expected = [
            "The members that could be checked have no leader",
            "Member m2 could not be checked",
            "Member m3 could not be checked",
        ];
        assert_eq!(texts(&found), expected);
        assert!(found[1].steps[0].contains(step), "{found:?}");
    }
}

/// The findings when the second and the third member fail alike.
fn found_after(failure: Failure) -> Vec<Finding> {
    let mut answers = three();
    (answers[1].status, answers[2].status) = (Err(failure.clone()), Err(failure));
    diagnose(&examine(&answers), None, None)
}

#[test]
fn a_leaderless_member_beside_unknown_ones_is_told_how_to_recover() {
    let mut answers = three();
    answers[0].status = Ok(StatusResponse::default());
    for (cause, is_told) in [(Cause::Unknown, true), (Cause::LoginRejected, false)] {
        (answers[1].status, answers[2].status) = (failed(cause), failed(cause));
        let found = diagnose(&examine(&answers), None, None);
        assert_eq!(found[0].what, NO_LEADER_SEEN);
        assert_eq!(found[0].steps.join(" ").contains("varve recover"), is_told);
    }
}

#[test]
fn only_the_cause_decides_whether_a_member_is_down() {
    let found = found_after(Failure::new(Cause::Unknown, "connection refused"));
    assert_eq!(found[0].what, "Member m2 could not be checked");
    assert!(!found.iter().any(|it| it.what.contains("reachable")));
    let found = found_after(Failure::new(Cause::Refused, "x509: expired"));
    assert!(found[0].what.starts_with("Quorum lost"));
}

#[test]
fn no_error_proves_that_an_unseen_quorum_is_down() {
    let causes = [
        Cause::Refused,
        Cause::TimedOut,
        UNTRUSTED,
        Cause::LoginRejected,
    ];
    for (second, third) in causes.iter().flat_map(|a| causes.map(|b| (*a, b))) {
        let mut answers = three();
        answers[0].status.as_mut().unwrap().leader = 0;
        (answers[1].status, answers[2].status) = (failed(second), failed(third));
        let found = found(&answers, &[]);
        assert!(found[0].why.contains("are running, they may"), "{found:?}");
        assert!(!texts(&found).contains(&"The cluster has no leader"));
    }
    // One of two voters has no quorum by itself.
    let mut answers = three();
    answers[1].status = failed(Cause::Refused);
    assert_eq!(
        found(&answers[..2], &[])[0].why,
        "The cluster cannot accept writes."
    );
}

#[test]
fn a_survivor_is_not_advised_to_restore_a_backup() {
    let mut answers = three();
    for answer in &mut answers[1..] {
        answer.status = failed(Cause::Refused);
    }
    let steps = found(&answers, &[])[0].steps.join(" ");
    assert!(steps.contains("varve recover"), "{steps}");
    assert!(!steps.contains("restore"), "{steps}");
}

#[test]
fn a_standby_is_promoted_and_never_forced() {
    for lost in [&[0][..], &[0, 1], &[0, 1, 2]] {
        let mut answers = three();
        answers[2].member.is_learner = true;
        for at in lost {
            answers[*at].status = failed(Cause::Refused);
        }
        let steps = found(&answers, &[])[0].steps.join(" ");
        assert!(steps.contains("Promote the standby"), "{steps}");
        assert!(!steps.contains("--force-new-cluster"), "{steps}");
    }
}

#[test]
fn another_servers_status_is_neither_health_nor_an_outage() {
    for cause in [Cause::OtherMember, Cause::OtherCluster] {
        let found = found_after(Failure::new(cause, ""));
        assert_eq!(found[0].what, "Member m2 could not be checked");
        assert_eq!(found[0].weight, Weight::Bad);
        assert!(!found.iter().any(|it| it.what.contains("reachable")));
    }
}

#[test]
fn a_grpc_proxy_is_not_a_healthy_cluster_of_one() {
    let mut answers = three();
    let proxy = &mut answers[0].member;
    (proxy.id, proxy.client_urls) = (0, vec!["proxy:23790".to_owned()]);
    let found = diagnose(&examine(&answers[..1]), None, None);
    assert!(found[0].is_bad() && found[0].why.contains("gRPC proxy"));
    assert!(!found.iter().any(|it| it.what.contains("reachable")));
}

#[test]
fn a_full_disk_is_a_fault() {
    for deferred in [0, 1] {
        let mut answers = three();
        let metrics = format!("varve_backend_commits_deferred {deferred}\n");
        answers[1].metrics = Some(Metrics::parse(&metrics));
        let found = diagnose(&examine(&answers), None, None);
        let full = found
            .iter()
            .filter(|it| it.is_bad() && it.what.contains("is full"));
        assert_eq!(full.count(), deferred);
    }
}

#[test]
fn each_members_program_is_named() {
    let etcd = "etcd_server_version{server_version=\"3.6.17\"} 1\n";
    let mut answers = three();
    let own = [
        "",
        "varve_build_info{version=\"0.5.0\"} 1\nvarve_backend_engine{engine=\"lsm\"} 1",
        "varve_client_in_flight_bytes 0",
    ];
    for (answer, own) in answers.iter_mut().zip(own) {
        answer.metrics = Some(Metrics::parse(&format!("{etcd}{own}")));
    }
    let expected = [
        "Varve 0.5.0 (as etcd 3.6.17) runs on: m2",
        "etcd 3.6.17 runs on: m1",
    ];
    assert_eq!(texts(&identity::programs(&examine(&answers))), expected);
    assert_eq!(identity::programs(&examine(&three())), []);
    let expected = [
        "The bbolt engine is used by: m1",
        "The lsm engine is used by: m2",
    ];
    assert_eq!(texts(&identity::engines(&examine(&answers))), expected);
}

#[test]
fn a_revision_of_15_digits_is_a_note() {
    for (revision, expected) in [
        (REVISION_LIMIT - 1, &[][..]),
        (REVISION_LIMIT, &[Weight::Note]),
    ] {
        let mut answers = three();
        let status = answers[0].status.as_mut().unwrap();
        status.header.get_or_insert_default().revision = revision;
        let weights: Vec<_> = found(&answers, &[]).iter().map(|it| it.weight).collect();
        assert_eq!(weights, expected);
    }
}
