//! Regression tests for etcd's security advisories and hardening changes, other than those about TLS.
use tempfile::TempDir;
use tokio_stream::StreamExt as _;
use tonic::Code;
use varve_proto::authpb::permission::Type;
use varve_proto::etcdserverpb::request_op::Request as Op;
use varve_proto::etcdserverpb::watch_request::RequestUnion;
use varve_proto::etcdserverpb::{
    AuthenticateRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest,
    RequestOp, TxnRequest, WatchCreateRequest, WatchRequest,
};

use super::{Api, populate};
use crate::harness::{CLIENT_PORT, Member, PEER_PORT, Server, scratch};
use crate::net_http::exchange;

/// The lease of the key `secret`.
const LEASE: i64 = 7;

/// A server with authentication enabled, and a user who can only read `r` and write `w`.
struct Fixture {
    user: Api,
    member: Member,
    _server: Server,
    _dir: TempDir,
}

impl Fixture {
    async fn start() -> Self {
        Self::start_with(&[]).await
    }

    async fn start_with(flags: &[&str]) -> Self {
        let dir = scratch();
        let mut member = Member::new(dir.path());
        member.flags.extend(flags.iter().map(ToString::to_string));
        member
            .flags
            .extend(["--bcrypt-cost=4", "--quota-backend-bytes=1000000"].map(str::to_owned));
        let server = member.start();
        let mut api = Api::connect(&server, None).await;
        api.lease
            .lease_grant(LeaseGrantRequest {
                id: LEASE,
                ttl: 3600,
            })
            .await
            .unwrap();
        api.kv
            .put(PutRequest {
                lease: LEASE,
                ..put("secret")
            })
            .await
            .unwrap();
        populate(
            &mut api,
            &[("user", &[(Type::Read, "r", ""), (Type::Write, "w", "")])],
        )
        .await;
        let login = AuthenticateRequest {
            name: "user".to_owned(),
            password: "pw".to_owned(),
        };
        let token = api
            .auth
            .authenticate(login)
            .await
            .unwrap()
            .into_inner()
            .token;
        Self {
            user: Api::connect(&server, Some(&token)).await,
            member,
            _server: server,
            _dir: dir,
        }
    }

    /// Runs `op` at several depths and in both branches of a transaction.
    async fn assert_txn(&mut self, mut op: Op, expected: Code) {
        for depth in 0..3 {
            let request = txn(op);
            let swapped = TxnRequest {
                failure: request.success.clone(),
                ..TxnRequest::default()
            };
            for request in [request.clone(), swapped] {
                let code = self
                    .user
                    .kv
                    .txn(request)
                    .await
                    .map_or_else(|status| status.code(), |_| Code::Ok);
                assert_eq!(code, expected, "depth {depth}");
            }
            op = Op::RequestTxn(request);
        }
    }
}

fn put(key: &'static str) -> PutRequest {
    PutRequest {
        key: key.into(),
        ..PutRequest::default()
    }
}

fn txn(op: Op) -> TxnRequest {
    TxnRequest {
        success: vec![RequestOp { request: Some(op) }],
        ..TxnRequest::default()
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn cve_2026_33413_cluster_lease_and_maintenance_calls_require_a_user() {
    let fixture = Fixture::start().await;
    for (path, body) in [
        ("cluster/member/list", "{}"),
        ("maintenance/alarm", "{}"),
        (
            "maintenance/alarm",
            r#"{"action":"ACTIVATE","alarm":"NOSPACE"}"#,
        ),
        ("maintenance/status", "{}"),
        ("kv/compaction", r#"{"revision":2}"#),
        ("lease/grant", r#"{"TTL":60}"#),
        ("lease/keepalive", r#"{"ID":7}"#),
        ("lease/timetolive", r#"{"ID":7}"#),
        ("lease/revoke", r#"{"ID":7}"#),
        ("lease/leases", "{}"),
    ] {
        let response = exchange(
            fixture.member.address,
            CLIENT_PORT,
            &format!("POST /v3/{path}"),
            "",
            body.as_bytes(),
        );
        assert!(
            response.contains("user name is empty"),
            "{path}: {response}"
        );
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn cve_2026_33343_nested_transactions_are_authorized() {
    let mut fixture = Fixture::start().await;
    fixture.assert_txn(Op::RequestPut(put("w")), Code::Ok).await;
    for op in [
        Op::RequestPut(put("secret")),
        Op::RequestRange(RangeRequest {
            key: "secret".into(),
            ..RangeRequest::default()
        }),
        Op::RequestDeleteRange(DeleteRangeRequest {
            key: "secret".into(),
            ..DeleteRangeRequest::default()
        }),
        Op::RequestTxn(TxnRequest {
            compare: vec![Compare {
                key: "secret".into(),
                ..Compare::default()
            }],
            ..TxnRequest::default()
        }),
    ] {
        fixture.assert_txn(op, Code::PermissionDenied).await;
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn prev_kv_and_lease_attachment_in_a_transaction_are_authorized() {
    let mut fixture = Fixture::start().await;
    for request in [
        PutRequest {
            prev_kv: true,
            ..put("w")
        },
        PutRequest {
            lease: LEASE,
            ..put("w")
        },
    ] {
        fixture
            .assert_txn(Op::RequestPut(request), Code::PermissionDenied)
            .await;
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn ghsa_xg4h_6gfc_h4m8_one_readable_key_does_not_allow_an_open_ended_watch() {
    let mut fixture = Fixture::start().await;
    for (end, is_denied) in [("", false), ("\0", true), ("z", true)] {
        let create = WatchCreateRequest {
            key: "r".into(),
            range_end: end.into(),
            ..WatchCreateRequest::default()
        };
        let request = WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        };
        let requests = tokio_stream::once(request).chain(tokio_stream::pending());
        let mut responses = fixture
            .user
            .watch
            .watch(requests)
            .await
            .unwrap()
            .into_inner();
        let response = responses.message().await.unwrap().unwrap();
        assert_eq!(response.canceled, is_denied, "{end:?}");
        assert_eq!(
            response.cancel_reason.contains("permission denied"),
            is_denied
        );
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn nested_transactions_count_against_the_quota() {
    let mut fixture = Fixture::start().await;
    fixture.user.kv.put(put("w")).await.unwrap();
    let large = PutRequest {
        value: vec![0; 1_100_000].into(),
        ..put("w")
    };
    let nested = txn(Op::RequestTxn(txn(Op::RequestPut(large))));
    let status = fixture.user.kv.txn(nested).await.unwrap_err();
    assert_eq!(
        status.message(),
        "etcdserver: mvcc: database space exceeded"
    );
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn peer_lease_requests_are_bounded() {
    let fixture = Fixture::start().await;
    for line in ["POST /leases", "POST /leases/internal"] {
        let response = exchange(
            fixture.member.address,
            PEER_PORT,
            line,
            "",
            &vec![0; (64 << 10) + 1],
        );
        assert!(response.starts_with("HTTP/1.1 413"), "{response}");
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn the_snapshot_envelope_is_bounded() {
    // Earlier releases send their whole v2 store in it.
    let mut fixture = Fixture::start_with(&["--compat-version=3.6"]).await;
    let header = fixture
        .user
        .kv
        .put(put("w"))
        .await
        .unwrap()
        .into_inner()
        .header
        .unwrap();
    let headers = format!(
        "X-Etcd-Cluster-ID: {:x}\r\nX-Server-Version: 3.5.0\r\nX-Min-Cluster-Version: 3.0.0\r\n",
        header.cluster_id
    );
    // Only the length prefix is sent. Up to the limit, the server tries to read the message.
    for (length, is_read) in [(64_u64 << 20, true), ((64 << 20) + 1, false)] {
        let response = exchange(
            fixture.member.address,
            PEER_PORT,
            "POST /raft/snapshot",
            &headers,
            &length.to_be_bytes(),
        );
        assert!(
            response.contains("failed to decode raft message"),
            "{response}"
        );
        assert_eq!(response.contains("unexpected EOF"), is_read, "{response}");
    }
}
