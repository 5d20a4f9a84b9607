//! The audit log, with users.
use serde_json::{Value, json};
use varve_proto::authpb::permission::Type;
use varve_proto::etcdserverpb::{LeaseGrantRequest, PutRequest};

use super::users::{log_in, user};
use super::{Api, populate};
use crate::client::{block_on, delete, get, op_range, put, txn};
use crate::cluster::group::wait_for;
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
