//! Every call by every kind of caller: the same code and text as etcd's.

use std::fmt::Write as _;

use bytes::Bytes;
use tonic::{Code, Status};
use varve_proto::authpb::permission::Type::{Read, Readwrite, Write};
use varve_proto::etcdserverpb::alarm_request::AlarmAction;
use varve_proto::etcdserverpb::watch_request::RequestUnion;
use varve_proto::etcdserverpb::{
    AlarmRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest,
    AuthRoleGrantPermissionRequest, AuthRoleListRequest, AuthRoleRevokePermissionRequest,
    AuthStatusRequest, AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserDeleteRequest,
    AuthUserGetRequest, AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserRevokeRoleRequest,
    CompactionRequest, Compare, DefragmentRequest, DeleteRangeRequest, HashKvRequest, HashRequest,
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, MemberAddRequest, MemberListRequest, MemberPromoteRequest,
    MemberRemoveRequest, MemberUpdateRequest, MoveLeaderRequest, PutRequest, RangeRequest,
    SnapshotRequest, StatusRequest, WatchCreateRequest, WatchRequest,
};

use super::{Api, jwt, jwt_flag, populate};
use crate::client::{block_on, delete, get, op_put, op_range, op_txn, put, txn};
use crate::harness::{Member, Program, Server, binary, is_varve, scratch};

/// Far in the future, in seconds since 1970.
const NEVER: u64 = 4_102_444_800;

/// The lease that the key "z" has.
const LEASE: i64 = 77;

/// What every caller gets for every call. Users have roles of the same name: `reader` reads a to c, `writer`
/// writes a to c, `partial` reads and writes the key a alone, `plain` has a role without permissions.
///
/// ok: carried out. empty: nobody says who he is. denied: permission denied. token: invalid auth token.
/// old: the token is older than the rules. Anything else is the server's own text.
const TABLE: &str = include_str!("matrix.txt");

fn range(key: &str, end: &str) -> RangeRequest {
    RangeRequest {
        range_end: Bytes::copy_from_slice(end.as_bytes()),
        ..get(key)
    }
}

fn delete_range(key: &str, end: &str, prev_kv: bool) -> DeleteRangeRequest {
    DeleteRangeRequest {
        range_end: Bytes::copy_from_slice(end.as_bytes()),
        prev_kv,
        ..delete(key)
    }
}

fn with_previous(key: &str) -> PutRequest {
    PutRequest {
        prev_kv: true,
        ..put(key, "v")
    }
}

fn leased(key: &str) -> PutRequest {
    PutRequest {
        lease: LEASE,
        ..put(key, "v")
    }
}

/// The first answer of a watch: created, or cancelled with a reason in place of a status.
async fn watch(api: &mut Api, key: &str, end: &str) -> Result<(), Status> {
    let create = WatchCreateRequest {
        key: Bytes::copy_from_slice(key.as_bytes()),
        range_end: Bytes::copy_from_slice(end.as_bytes()),
        ..WatchCreateRequest::default()
    };
    let request = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    let requests =
        tokio_stream::StreamExt::chain(tokio_stream::once(request), tokio_stream::pending());
    let mut answers = api.watch.watch(requests).await?.into_inner();
    let first = answers.message().await?.unwrap();
    if first.canceled {
        return Err(Status::unknown(first.cancel_reason));
    }
    Ok(())
}

async fn keep_alive(api: &mut Api) -> Result<(), Status> {
    let request = LeaseKeepAliveRequest { id: LEASE };
    let requests =
        tokio_stream::StreamExt::chain(tokio_stream::once(request), tokio_stream::pending());
    let mut answers = api.lease.lease_keep_alive(requests).await?.into_inner();
    answers.message().await.map(drop)
}

async fn snapshot(api: &mut Api) -> Result<(), Status> {
    let mut blobs = api
        .maintenance
        .snapshot(SnapshotRequest {})
        .await?
        .into_inner();
    while blobs.message().await?.is_some() {}
    Ok(())
}

/// All calls, in this order. Those that root may make change nothing that a later one depends on.
async fn ask_all(api: &mut Api) -> Vec<(&'static str, Result<(), Status>)> {
    let name = || "nobody".to_owned();
    let compared = Compare {
        key: Bytes::from_static(b"z"),
        ..Compare::default()
    };
    vec![
        ("Range a", api.kv.range(get("a")).await.map(drop)),
        ("Range a-c", api.kv.range(range("a", "c")).await.map(drop)),
        ("Range a-d", api.kv.range(range("a", "d")).await.map(drop)),
        ("Range all", api.kv.range(range("\0", "\0")).await.map(drop)),
        ("Put a", api.kv.put(put("a", "v")).await.map(drop)),
        (
            "Put a with prev_kv",
            api.kv.put(with_previous("a")).await.map(drop),
        ),
        (
            "Put a with the lease of z",
            api.kv.put(leased("a")).await.map(drop),
        ),
        ("Put z", api.kv.put(put("z", "v")).await.map(drop)),
        (
            "DeleteRange a-c",
            api.kv
                .delete_range(delete_range("a", "c", false))
                .await
                .map(drop),
        ),
        (
            "DeleteRange a-c with prev_kv",
            api.kv
                .delete_range(delete_range("a", "c", true))
                .await
                .map(drop),
        ),
        (
            "Txn reads a",
            api.kv.txn(txn([op_range(get("a"))])).await.map(drop),
        ),
        (
            "Txn writes a",
            api.kv.txn(txn([op_put(put("a", "v"))])).await.map(drop),
        ),
        ("Txn compares z", {
            let mut request = txn([op_range(get("a"))]);
            request.compare.push(compared);
            api.kv.txn(request).await.map(drop)
        }),
        (
            "Txn in Txn writes z",
            api.kv
                .txn(txn([op_txn(txn([op_put(put("z", "v"))]))]))
                .await
                .map(drop),
        ),
        (
            "Compact",
            api.kv
                .compact(CompactionRequest {
                    revision: 1 << 40,
                    physical: false,
                })
                .await
                .map(drop),
        ),
        ("Watch a-c", watch(api, "a", "c").await),
        ("Watch a-d", watch(api, "a", "d").await),
        (
            "LeaseGrant",
            api.lease
                .lease_grant(LeaseGrantRequest { ttl: 600, id: 0 })
                .await
                .map(drop),
        ),
        ("LeaseKeepAlive", keep_alive(api).await),
        (
            "LeaseTimeToLive",
            api.lease
                .lease_time_to_live(LeaseTimeToLiveRequest {
                    id: LEASE,
                    keys: false,
                })
                .await
                .map(drop),
        ),
        (
            "LeaseTimeToLive with keys",
            api.lease
                .lease_time_to_live(LeaseTimeToLiveRequest {
                    id: LEASE,
                    keys: true,
                })
                .await
                .map(drop),
        ),
        (
            "LeaseLeases",
            api.lease
                .lease_leases(LeaseLeasesRequest {})
                .await
                .map(drop),
        ),
        (
            "MemberList",
            api.cluster
                .member_list(MemberListRequest::default())
                .await
                .map(drop),
        ),
        (
            "MemberAdd",
            api.cluster
                .member_add(MemberAddRequest {
                    peer_urls: vec!["http://127.0.0.1:1".to_owned()],
                    is_learner: true,
                })
                .await
                .map(drop)
                .or_else(|status| {
                    if status.message().contains("unhealthy") {
                        Ok(())
                    } else {
                        Err(status)
                    }
                }),
        ),
        (
            "MemberRemove",
            api.cluster
                .member_remove(MemberRemoveRequest { id: 1 })
                .await
                .map(drop),
        ),
        (
            "MemberUpdate",
            api.cluster
                .member_update(MemberUpdateRequest {
                    id: 1,
                    peer_urls: vec!["http://127.0.0.1:2".to_owned()],
                })
                .await
                .map(drop),
        ),
        (
            "MemberPromote",
            api.cluster
                .member_promote(MemberPromoteRequest { id: 1 })
                .await
                .map(drop),
        ),
        (
            "Status",
            api.maintenance.status(StatusRequest {}).await.map(drop),
        ),
        (
            "Alarm list",
            api.maintenance
                .alarm(AlarmRequest::default())
                .await
                .map(drop),
        ),
        (
            "Alarm disarm",
            api.maintenance
                .alarm(AlarmRequest {
                    action: AlarmAction::Deactivate.into(),
                    member_id: 1,
                    alarm: 1,
                })
                .await
                .map(drop),
        ),
        (
            "Defragment",
            api.maintenance
                .defragment(DefragmentRequest {})
                .await
                .map(drop),
        ),
        ("Hash", api.maintenance.hash(HashRequest {}).await.map(drop)),
        (
            "HashKV",
            api.maintenance
                .hash_kv(HashKvRequest::default())
                .await
                .map(drop),
        ),
        ("Snapshot", snapshot(api).await),
        (
            "MoveLeader",
            api.maintenance
                .move_leader(MoveLeaderRequest { target_id: 1 })
                .await
                .map(drop),
        ),
        (
            "AuthStatus",
            api.auth.auth_status(AuthStatusRequest {}).await.map(drop),
        ),
        (
            "AuthEnable",
            api.auth.auth_enable(AuthEnableRequest {}).await.map(drop),
        ),
        (
            "UserAdd",
            api.auth
                .user_add(AuthUserAddRequest {
                    name: "root".to_owned(),
                    ..AuthUserAddRequest::default()
                })
                .await
                .map(drop),
        ),
        (
            "UserGet reader",
            api.auth
                .user_get(AuthUserGetRequest {
                    name: "reader".to_owned(),
                })
                .await
                .map(drop),
        ),
        (
            "UserList",
            api.auth.user_list(AuthUserListRequest {}).await.map(drop),
        ),
        (
            "UserDelete",
            api.auth
                .user_delete(AuthUserDeleteRequest { name: name() })
                .await
                .map(drop),
        ),
        (
            "UserChangePassword",
            api.auth
                .user_change_password(AuthUserChangePasswordRequest {
                    name: name(),
                    ..Default::default()
                })
                .await
                .map(drop),
        ),
        (
            "UserGrantRole",
            api.auth
                .user_grant_role(AuthUserGrantRoleRequest {
                    user: name(),
                    role: name(),
                })
                .await
                .map(drop),
        ),
        (
            "UserRevokeRole",
            api.auth
                .user_revoke_role(AuthUserRevokeRoleRequest {
                    name: "root".to_owned(),
                    role: "root".to_owned(),
                })
                .await
                .map(drop),
        ),
        (
            "RoleAdd",
            api.auth
                .role_add(AuthRoleAddRequest {
                    name: "root".to_owned(),
                })
                .await
                .map(drop),
        ),
        (
            "RoleGet reader",
            api.auth
                .role_get(AuthRoleGetRequest {
                    role: "reader".to_owned(),
                })
                .await
                .map(drop),
        ),
        (
            "RoleList",
            api.auth.role_list(AuthRoleListRequest {}).await.map(drop),
        ),
        (
            "RoleDelete",
            api.auth
                .role_delete(AuthRoleDeleteRequest { role: name() })
                .await
                .map(drop),
        ),
        (
            "RoleGrantPermission",
            api.auth
                .role_grant_permission(AuthRoleGrantPermissionRequest {
                    name: name(),
                    perm: None,
                })
                .await
                .map(drop),
        ),
        (
            "RoleRevokePermission",
            api.auth
                .role_revoke_permission(AuthRoleRevokePermissionRequest {
                    role: name(),
                    ..Default::default()
                })
                .await
                .map(drop),
        ),
        (
            "LeaseRevoke of no lease",
            api.lease
                .lease_revoke(LeaseRevokeRequest { id: 5 })
                .await
                .map(drop)
                // Whoever may ask is told that there is none.
                .or_else(|status| match status.code() {
                    Code::NotFound => Ok(()),
                    _ => Err(status),
                }),
        ),
        (
            "LeaseRevoke",
            api.lease
                .lease_revoke(LeaseRevokeRequest { id: LEASE })
                .await
                .map(drop),
        ),
    ]
}

fn cell(outcome: &Result<(), Status>) -> String {
    let Err(status) = outcome else {
        return "ok".to_owned();
    };
    // A watch is refused by a reason, which holds code and text.
    let text = status.message();
    let (code, text) = match text.strip_prefix("rpc error: code = ") {
        Some(rest) => rest.split_once(" desc = ").unwrap(),
        None => (code_name(status.code()), text),
    };
    match (code, text) {
        ("InvalidArgument", "etcdserver: user name is empty") => "empty".to_owned(),
        ("PermissionDenied", "etcdserver: permission denied") => "denied".to_owned(),
        ("Unauthenticated", "etcdserver: invalid auth token") => "token".to_owned(),
        ("InvalidArgument", "etcdserver: revision of auth store is old") => "old".to_owned(),
        _ => format!("{code}: {}", text.trim_start_matches("etcdserver: ")),
    }
}

fn code_name(code: Code) -> &'static str {
    match code {
        Code::InvalidArgument => "InvalidArgument",
        Code::PermissionDenied => "PermissionDenied",
        Code::Unauthenticated => "Unauthenticated",
        Code::NotFound => "NotFound",
        Code::FailedPrecondition => "FailedPrecondition",
        Code::OutOfRange => "OutOfRange",
        Code::Unavailable => "Unavailable",
        Code::Unimplemented => "Unimplemented",
        Code::Unknown => "Unknown",
        _ => "another code",
    }
}

/// The table as a server gives it.
async fn table(server: &Server) -> String {
    let mut nobody = Api::connect(server, None).await;
    nobody
        .lease
        .lease_grant(LeaseGrantRequest {
            ttl: 600,
            id: LEASE,
        })
        .await
        .unwrap();
    nobody.kv.put(leased("z")).await.unwrap();
    populate(
        &mut nobody,
        &[
            ("plain", &[]),
            ("reader", &[(Read, "a", "c")]),
            ("writer", &[(Write, "a", "c")]),
            ("partial", &[(Readwrite, "a", "")]),
        ],
    )
    .await;
    let mut root = Api::connect(server, Some(&jwt("root", 1 << 40, NEVER))).await;
    let status = root.auth.auth_status(AuthStatusRequest {}).await.unwrap();
    let revision = status.into_inner().auth_revision;
    let callers = [
        ("nobody", None),
        ("forged", Some("letters.17".to_owned())),
        ("expired", Some(jwt("reader", revision, 1))),
        ("old", Some(jwt("reader", revision - 1, NEVER))),
        ("plain", Some(jwt("plain", revision, NEVER))),
        ("reader", Some(jwt("reader", revision, NEVER))),
        ("writer", Some(jwt("writer", revision, NEVER))),
        ("partial", Some(jwt("partial", revision, NEVER))),
        ("root", Some(jwt("root", revision, NEVER))),
    ];
    let mut text = format!("{:<30}", "call");
    let mut columns = Vec::new();
    for (name, token) in callers {
        write!(text, "{name:<8}").unwrap();
        let mut api = Api::connect(server, token.as_deref()).await;
        columns.push(ask_all(&mut api).await);
    }
    for row in 0..columns[0].len() {
        write!(text, "\n{:<30}", columns[0][row].0).unwrap();
        for column in &columns {
            write!(text, "{:<8}", cell(&column[row].1)).unwrap();
        }
    }
    let lines: Vec<&str> = text.lines().map(str::trim_end).collect();
    lines.join("\n") + "\n"
}

/// The table since etcd 3.7, where everybody may ask whether authentication is on.
fn table_of_37() -> String {
    let row = "AuthStatus                    ok      token   token   ok      ok      ok      ok      ok      ok";
    let lines = TABLE.lines().map(|line| match line.split(' ').next() {
        Some("AuthStatus") => row,
        _ => line,
    });
    lines.collect::<Vec<_>>().join("\n") + "\n"
}

fn check(program: Program, expected_table: &str) {
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.program = program;
    member.flags.push(jwt_flag(dir.path()));
    let server = member.start();
    let found = block_on(table(&server));
    server.stop();
    for (found, expected) in found.lines().zip(expected_table.lines()) {
        assert_eq!(found, expected, "the whole table:\n{found}\n");
    }
    assert_eq!(found, expected_table);
}

#[test]
fn every_caller_gets_what_the_table_says() {
    check(binary(), TABLE);
    if is_varve() {
        let flags = vec!["--compat-version=3.7".to_owned()];
        check(Program { flags, ..binary() }, &table_of_37());
    }
}

#[test]
#[ignore = "needs etcd 3.6 (VARVE_ETCD36), etcd 3.7 (VARVE_ETCD37)"]
fn the_table_is_etcds() {
    for (variable, table) in [("VARVE_ETCD36", TABLE), ("VARVE_ETCD37", &table_of_37())] {
        let path = varve_testkit::required_path(variable);
        let flags = Vec::new();
        check(Program { path, flags }, table);
    }
}
