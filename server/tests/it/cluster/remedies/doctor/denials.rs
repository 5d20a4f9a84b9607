//! Compactions that are denied to a user without the root role.
use std::process::Command;

use serde_json::Value;
use varve_testkit::{CLIENT_PORT, ClusterPermit, Process, is_healthy, program};

use super::super::{cluster, run, shell};
use crate::cluster::group::{Group, wait_for};
use crate::harness::{COMMAND_TIMEOUT, DIAL_TIMEOUT, own_address, require_varve, scratch};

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
    denial_in(&shell(group, &as_user(group, "root", "varvectl doctor -w json")).stdout)
}

fn denial_in(report: &[u8]) -> Option<Value> {
    let report: Value = serde_json::from_slice(report).unwrap();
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
        let anonymous = format!("{denied} --endpoints {}", group.seats[0].client_url());
        assert!(!shell(&group, &anonymous).status.success());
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

#[test]
fn a_certificate_without_a_user_is_reported_until_the_advice_is_followed() {
    const METRICS_PORT: u16 = CLIENT_PORT + 10;
    require_varve();
    let (dir, ip, _permit) = (scratch(), own_address(), ClusterPermit::acquire());
    let command = |name: &str, args: &str| {
        let mut command = Command::new(program(name));
        command.current_dir(&dir).args(args.split(' '));
        command
    };
    let args = format!(
        "certs create tls --member a={ip},127.0.0.1 --client root --client api --client other"
    );
    let created = command("varveutl", &args).output().unwrap();
    assert!(created.status.success(), "{created:?}");
    let flags = format!(
        "--name=a --certs-dir=tls --advertise-host={ip}:{CLIENT_PORT} --listen-metrics-urls=http://{ip}:{METRICS_PORT}"
    );
    let start = |extra: &str| {
        let mut varve = command("varve", &format!("{flags} {extra}"));
        let member = Process::spawn(&mut varve, dir.path().join("log")).unwrap();
        wait_for("the member", || {
            is_healthy((ip, METRICS_PORT)).then_some(())
        });
        member
    };
    let member = start("--client-cert-auth=false");
    let run_as = |user: &str, line: &str| {
        let script = format!(
            r#"varvectl() {{ "$0" "$@"; }}; {line} --certs-dir=tls --cert-name={user} --endpoints={ip}:{CLIENT_PORT} {DIAL_TIMEOUT} {COMMAND_TIMEOUT}"#
        );
        let mut shell = Command::new("sh");
        shell.current_dir(&dir).args(["-c", &script]);
        shell.arg(program("varvectl")).output().unwrap()
    };
    let succeeds = |user: &str, line: &str| run_as(user, line).status.success();
    let denial = || denial_in(&run_as("root", "varvectl doctor -w json").stdout);
    assert!(succeeds("root", "varvectl user add root:secret"));
    assert!(succeeds("root", "varvectl auth enable"));

    // The CA alone verifies the certificate, but its common name is no user.
    assert!(!succeeds("api", TXN));
    let found =
        denial_in(&run_as("root", "varvectl doctor -w json --user root:secret").stdout).unwrap();
    assert_eq!(found["severity"], "bad", "{found}");
    drop(member);
    let flag = found["steps"][3].as_str().unwrap().split('`').nth(1);
    let _member = start(flag.unwrap());
    assert_eq!(denial(), None);

    assert!(!succeeds("api", TXN));
    let found = denial().unwrap();
    assert_eq!(found["severity"], "bad", "{found}");
    for step in [2, 1] {
        let line = found["steps"][step].as_str().unwrap().split('`').nth(1);
        assert!(succeeds("root", &line.unwrap().replace("USER", "api")));
    }
    assert_eq!(denial(), None);
    assert!(succeeds("api", TXN));

    assert!(!succeeds("other", COMPACT));
    assert_eq!(denial().unwrap()["severity"], "note");
}
