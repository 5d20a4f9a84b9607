//! Compactions that are denied to a user without the root role.
use serde_json::Value;

use super::super::{cluster, run, shell};
use crate::cluster::group::Group;

/// What Kubernetes' API server sends before it compacts.
const TXN: &str = r#"printf 'ver("compact_rev_key") = "0"\n\nput compact_rev_key 1\n\nget compact_rev_key\n\n' | varvectl txn"#;
const COMPACT: &str = "varvectl compaction 2";

/// The user `app` may read and write the keys under `prefix`.
fn with_role(prefix: &str) -> Group {
    let group = cluster(1, &["--bcrypt-cost=4"]);
    let grant = ["role", "grant-permission", "app", "readwrite", prefix];
    for command in [
        &["user", "add", "root:secret"][..],
        &["user", "add", "app:secret"],
        &["role", "add", "app"],
        &[&grant[..], &["--prefix"]].concat(),
        &["user", "grant-role", "app", "app"],
        &["auth", "enable"],
    ] {
        group.ctl(&[0], command);
    }
    group
}

fn as_user(group: &Group, user: &str, command: &str) -> String {
    let url = group.seats[0].client_url();
    format!("{command} --endpoints {url} --user {user}:secret")
}

fn is_denied(group: &Group, command: &str) -> bool {
    let output = shell(group, &as_user(group, "app", command));
    let is_denied = String::from_utf8_lossy(&output.stderr).contains("permission denied");
    assert_eq!(output.status.success(), !is_denied, "{output:?}");
    is_denied
}

fn finding(group: &Group) -> Option<Value> {
    let report = shell(group, &as_user(group, "root", "varvectl doctor -w json")).stdout;
    let report: Value = serde_json::from_slice(&report).unwrap();
    let mut findings = report["findings"].as_array().unwrap().iter();
    let found = findings.find(|it| it["summary"].as_str().unwrap().contains("denied"));
    found.cloned()
}

#[test]
fn doctor_reports_a_denied_compaction_until_its_advice_is_followed() {
    for (prefix, permitted, denied, severity) in [
        ("/registry/", None, TXN, "bad"),
        ("", Some(TXN), COMPACT, "bad"),
        ("", None, COMPACT, "note"),
    ] {
        let group = with_role(prefix);
        assert!(permitted.is_none_or(|command| !is_denied(&group, command)));
        assert!(is_denied(&group, "varvectl user list"));
        assert_eq!(finding(&group), None);

        assert!(is_denied(&group, denied));
        let found = finding(&group).unwrap();
        assert_eq!(found["severity"], severity, "{found}");
        assert!(!group.seats[0].metrics().unwrap().contains("\"app\""));

        let message = found["steps"][0].as_str().unwrap().split('\'').nth(1);
        let log = group.seats[0].output();
        let line = log.lines().find(|it| it.contains(message.unwrap()));
        let line: Value = serde_json::from_str(line.unwrap()).unwrap();
        let command = found["steps"][1].as_str().unwrap().split('`').nth(1);
        let command = command
            .unwrap()
            .replace("USER", line["user-name"].as_str().unwrap());
        run(&group, &as_user(&group, "root", &command), 0);
        assert_eq!(finding(&group), None);
        assert!(!is_denied(&group, denied));
    }
}
