//! The audit log, with users.
use serde_json::{Value, json};
use varve_proto::authpb::permission::Type;
use varve_proto::etcdserverpb::{LeaseGrantRequest, PutRequest};
use varve_testkit::{CLIENT_PORT, HttpRequest};

use super::users::{log_in, user};
use super::{Api, populate};
use crate::client::{block_on, delete, get, op_range, put, txn};
use crate::cluster::group::wait_for;
use crate::diagnosis::browser::Browser;
use crate::harness::{Member, require_varve, scratch};

#[test]
fn writes_are_recorded_with_their_user_and_without_secrets() {
    require_varve();
    let dir = scratch();
    let path = dir.path().join("audit.log");
    let mut member = Member::new(dir.path());
    member.flags = vec![
        "--bcrypt-cost=4".to_owned(),
        format!("--audit-log={}", path.display()),
    ];
    let server = member.start();
    let token = block_on(async {
        populate(
            &mut Api::connect(&server, None).await,
            &[("ada", &[(Type::Readwrite, "a", "b")])],
        )
        .await;
        let mut ada = user(&server, "ada", "pw").await;
        ada.kv.put(put("a1", "top secret")).await.unwrap();
        ada.kv.put(put("z", "top secret")).await.unwrap_err();
        ada.kv.txn(txn([op_range(get("a1"))])).await.unwrap();
        ada.kv.delete_range(delete("a1")).await.unwrap();
        ada.kv.delete_range(delete("a1")).await.unwrap();
        let lease = ada
            .lease
            .lease_grant(LeaseGrantRequest { ttl: 5, id: 0 })
            .await
            .unwrap()
            .into_inner()
            .id;
        ada.kv
            .put(PutRequest {
                lease,
                ..put("a2", "")
            })
            .await
            .unwrap();
        // The key disappears before its expiry is recorded.
        wait_for("the lease's expiry", || {
            let text = std::fs::read_to_string(&path).unwrap();
            text.contains("LeaseExpiry").then_some(())
        });
        log_in(&server, "ada", "wrong password").await.unwrap_err();
        log_in(&server, "root", "pw").await.unwrap()
    });
    assert!(
        !server
            .get("/varve/changes?revisions=3")
            .unwrap_or_default()
            .contains("ada")
    );
    server.stop();

    let text = std::fs::read_to_string(&path).unwrap();
    for secret in ["secret", "\"pw\"", "wrong password", "$2", &token] {
        assert!(!text.contains(secret), "{secret}");
    }
    let records = text
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap());
    let summary: Vec<_> = records
        .skip_while(|record| record["method"] != "Put")
        .map(|r| {
            json!([
                r["method"],
                r["user"],
                r["keys"][0]["key"],
                r["revision"],
                r["outcome"]
            ])
        })
        .collect();
    let expected = json!([
        ["Put", "ada", "a1", 2, "ok"],
        ["Put", "ada", "z", null, "failed"],
        ["DeleteRange", "ada", "a1", 3, "ok"],
        ["DeleteRange", "ada", "a1", null, "ok"],
        ["LeaseGrant", "ada", null, null, "ok"],
        ["Put", "ada", "a2", 4, "ok"],
        ["LeaseExpiry", null, null, 5, "ok"],
        ["Authenticate", "", null, null, "failed"],
        ["Authenticate", "", null, null, "ok"],
    ]);
    assert_eq!(Value::from(summary), expected);
}

#[test]
fn records_name_their_target_and_the_console_users_address() {
    require_varve();
    let dir = scratch();
    let path = dir.path().join("audit.log");
    let mut member = Member::new(dir.path());
    member.flags = vec![
        "--console=write".to_owned(),
        format!("--audit-log={}", path.display()),
    ];
    let server = member.start();
    let address = (member.address, CLIENT_PORT);
    let post = |path: &str, body: &str| {
        let request = HttpRequest::new("POST", &format!("/v3/{path}")).body(body);
        serde_json::from_slice::<Value>(request.send(address).unwrap().body()).unwrap()
    };
    let cases = [
        (
            "cluster/member/add",
            r#"{"peerURLs":["bad"],"isLearner":true}"#,
            r#""peer_urls":["bad"],"learner":true"#,
        ),
        (
            "cluster/member/update",
            r#"{"ID":10,"peerURLs":["bad"]}"#,
            r#""member":"a","peer_urls":["bad"]"#,
        ),
        (
            "maintenance/alarm",
            r#"{"action":2,"memberID":10,"alarm":1}"#,
            r#""action":"DEACTIVATE","member":"a","alarm":"NOSPACE""#,
        ),
        (
            "maintenance/downgrade",
            r#"{"action":1,"version":"1.0"}"#,
            r#""action":"ENABLE","version":"1.0""#,
        ),
        (
            "auth/role/grant",
            r#"{"name":"r","perm":{"permType":1,"key":"YQ==","range_end":"Yg=="}}"#,
            r#""permission":"WRITE","keys":[{"op":"grant","key":"a","range_end":"b"}]"#,
        ),
        (
            "auth/role/revoke",
            r#"{"role":"r","key":"YQ=="}"#,
            r#""name":"r","keys":[{"op":"revoke","key":"a"}]"#,
        ),
    ];
    for (path, body, _) in cases {
        post(path, body);
    }
    let lease = post("lease/grant", r#"{"TTL":600}"#);
    let lease: u64 = lease["ID"].as_str().unwrap().parse().unwrap();
    assert_eq!(
        Browser::new(address, "/")
            .post("write", "key64=YWJj&seen=0")
            .0,
        303
    );
    server.stop();

    let text = std::fs::read_to_string(&path).unwrap();
    for (_, _, target) in cases {
        assert!(text.contains(target), "{target}: {text}");
    }
    assert!(
        text.contains(&format!(r#""lease":"{lease:016x}""#)),
        "{text}"
    );
    let write = text.lines().find(|line| line.contains("\"abc\"")).unwrap();
    assert!(write.contains(r#""address":"127."#), "{write}");
}
