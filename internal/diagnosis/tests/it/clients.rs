//! Findings about clients that a member denies or cannot shake hands with.
use varve_diagnosis::Weight::{Bad, Note};

use super::findings;

#[test]
fn only_handshakes_that_keep_failing_are_bad() {
    for (reason, age, streak, expected) in [
        ("server_certificate", "inf", 0, None),
        ("server_certificate", "1", 2, Some(Note)),
        ("server_certificate", "30", 15, Some(Bad)),
        ("client_certificate", "0", 3600, Some(Bad)),
        ("client_certificate", "61", 3600, Some(Note)),
        ("client_certificate", "601", 3600, None),
        ("no_certificate", "1", 2, None),
        ("no_certificate", "1", 3600, Some(Note)),
        ("no_certificate", "61", 3600, None),
    ] {
        for listener in ["client", "peer"] {
            let labels = format!("{{listener=\"{listener}\",reason=\"{reason}\"}}");
            let metrics = format!(
                "varve_tls_handshake_failure_age_seconds{labels} {age}\n\
                 varve_tls_handshake_failure_streak_seconds{labels} {streak}"
            );
            let mut found = findings(["", &metrics, ""], [Some(1); 3]);
            found.retain(|it| it.what.starts_with("Member m2: TLS handshakes"));
            let weights: Vec<_> = found.iter().map(|it| it.weight).collect();
            assert_eq!(weights, expected.as_slice(), "{metrics}");
        }
    }
}

#[test]
fn a_denial_on_any_member_is_one_finding() {
    let denied = "varve_compaction_denied{client=\"kubernetes\"} 1";
    let permitted = "varve_compaction_denied{client=\"kubernetes\"} 0";
    let mut found = findings([denied, permitted, denied], [Some(1); 3]);
    found.retain(|it| it.what.contains("denied"));
    assert!(found.len() == 1 && found[0].is_bad(), "{found:#?}");
    assert!(found[0].steps[0].ends_with("m1, m3."), "{found:#?}");
}

#[test]
fn members_that_wait_for_authentication_are_named() {
    let metrics = [
        "varve_server_awaits_auth 1",
        "varve_server_awaits_auth 0",
        "",
    ];
    let mut found = findings(metrics, [Some(1); 3]);
    found.retain(|it| it.what.starts_with("Authentication"));
    assert!(found.len() == 1 && found[0].is_bad(), "{found:#?}");
    assert!(found[0].what.ends_with(": m1"), "{found:#?}");
}

#[test]
fn members_with_open_v2_keys_are_named() {
    let strict = "varve_server_v2_open 0\nvarve_server_v2_open_in_etcd 1";
    let [old, new] = ["3.4.23", "3.6.0"]
        .map(|version| format!("etcd_server_version{{server_version=\"{version}\"}} 1"));
    let closed = "varve_server_v2_open 0";
    for (metrics, expected) in [
        ([closed, "varve_server_v2_open 1", ""], &["m2"][..]),
        ([strict, &old, &new], &["m2 (if it has --enable-v2)"]),
        ([strict; 3], &[]),
        ([closed, &old, &old], &[]),
    ] {
        let mut found = findings(metrics, [Some(1); 3]);
        found.retain(|it| it.weight == Note);
        let names = found
            .iter()
            .filter_map(|it| it.what.split_once("v2 keys on: "));
        let names: Vec<_> = names.map(|(_, names)| names).collect();
        assert_eq!(names, expected, "{found:#?}");
    }
}
