//! The audit log's records of v2 requests.
use serde_json::{Value, json};

use super::http::ask;
use super::member;
use crate::harness::{require_varve, scratch};

const JSON: &str = "application/json";
const FORM: &str = "application/x-www-form-urlencoded";
/// `root:secret`
const ROOT: &str = "cm9vdDpzZWNyZXQ=";

#[test]
fn changes_name_their_caller_and_errors_quote_no_values() {
    require_varve();
    let dir = scratch();
    let path = dir.path().join("audit.log");
    let mut member = member(dir.path());
    member.flags.push(format!("--audit-log={}", path.display()));
    let server = member.start();
    let root = r#"{"user":"root","password":"secret"}"#;
    for (method, target, body, credentials, status) in [
        ("PUT", "auth/users/root", (JSON, root), "", 201),
        ("PUT", "auth/enable", (JSON, ""), "", 200),
        ("PUT", "auth/roles/r", (JSON, r#"{"role":"r"}"#), ROOT, 201),
        ("DELETE", "auth/roles/r", (JSON, ""), ROOT, 200),
        ("PUT", "keys/k", (FORM, "value=secret"), ROOT, 201),
        ("PUT", "keys/k?prevValue=x", (FORM, "value=y"), ROOT, 412),
    ] {
        let target = format!("/v2/{target}");
        let response = ask(member.address, method, &target, body, credentials);
        assert_eq!(response.status, status, "{target}: {}", response.body);
    }
    server.stop();

    let text = std::fs::read_to_string(&path).unwrap();
    assert!(!text.contains("secret") && !text.contains("$2"), "{text}");
    let records = text.lines().map(|line| {
        let r: Value = serde_json::from_str(line).unwrap();
        assert!(r["address"].as_str().unwrap().starts_with("127."), "{r}");
        json!([r["method"], r["user"], r["keys"][0]["key"], r["outcome"]])
    });
    let expected = json!([
        ["v2 auth PUT", "", "users/root", "ok"],
        ["v2 auth PUT", "", "roles/guest", "ok"],
        ["v2 auth PUT", "", "enabled", "ok"],
        ["v2 auth PUT", "root", "roles/r", "ok"],
        ["v2 auth DELETE", "root", "roles/r", "ok"],
        ["v2 PUT", "root", "/k", "ok"],
        ["v2 PUT", "root", "/k", "failed"],
    ]);
    assert_eq!(records.collect::<Value>(), expected);
}
