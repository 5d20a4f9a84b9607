//! Logging in.

use tonic::Code;
use varve_proto::authpb::permission::Type::Read;
use varve_proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleRevokePermissionRequest, AuthUserChangePasswordRequest,
    AuthUserGetRequest, AuthenticateRequest, PutRequest, RangeRequest, RangeResponse,
};

use super::{Api, populate, service};
use crate::client::{assert_refused, block_on, get};
use crate::harness::{Member, Server, scratch};

pub(super) async fn log_in(
    server: &Server,
    name: &str,
    password: &str,
) -> Result<String, tonic::Status> {
    let request = AuthenticateRequest {
        name: name.to_owned(),
        password: password.to_owned(),
    };
    let mut nobody = Api::connect(server, None).await;
    let answer = nobody.auth.authenticate(request).await?;
    Ok(answer.into_inner().token)
}

/// A client with the token of a user.
pub(super) async fn user(server: &Server, name: &str, password: &str) -> Api {
    let token = log_in(server, name, password).await.unwrap();
    Api::connect(server, Some(&token)).await
}

#[test]
fn a_user_logs_in_and_reads_what_his_role_permits() {
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.flags.push("--bcrypt-cost=4".to_owned());
    let server = member.start();
    block_on(async {
        let mut nobody = Api::connect(&server, None).await;
        assert_refused(
            log_in(&server, "alice", "pw").await,
            Code::FailedPrecondition,
            "etcdserver: authentication is not enabled",
        );
        populate(&mut nobody, &[("alice", &[(Read, "a", "c")])]).await;
        assert_refused(
            log_in(&server, "alice", "wrong").await,
            Code::InvalidArgument,
            "etcdserver: authentication failed, invalid user ID or password",
        );
        let mut alice = user(&server, "alice", "pw").await;
        alice.kv.range(get("b")).await.unwrap();
        let denied = "etcdserver: permission denied";
        assert_refused(
            alice.kv.range(get("c")).await,
            Code::PermissionDenied,
            denied,
        );

        // What is taken away is gone with the answer that takes it.
        let mut root = user(&server, "root", "pw").await;
        let revoke = AuthRoleRevokePermissionRequest {
            role: "alice".to_owned(),
            key: "a".into(),
            range_end: "c".into(),
        };
        root.auth.role_revoke_permission(revoke).await.unwrap();
        assert_refused(
            alice.kv.range(get("b")).await,
            Code::PermissionDenied,
            denied,
        );

        // A new password ends the tokens of the old one.
        let change = AuthUserChangePasswordRequest {
            name: "alice".to_owned(),
            password: "new".to_owned(),
            ..AuthUserChangePasswordRequest::default()
        };
        root.auth.user_change_password(change).await.unwrap();
        let unknown = "etcdserver: invalid auth token";
        assert_refused(
            alice.kv.range(get("b")).await,
            Code::Unauthenticated,
            unknown,
        );
        assert!(log_in(&server, "alice", "pw").await.is_err());
        log_in(&server, "alice", "new").await.unwrap();
    });
    // Users outlive a crash; tokens that are remembered do not.
    server.kill();
    let server = member.start();
    block_on(async {
        let mut alice = user(&server, "alice", "new").await;
        let own = AuthUserGetRequest {
            name: "alice".to_owned(),
        };
        let roles = alice.auth.user_get(own).await.unwrap().into_inner().roles;
        assert_eq!(roles, ["alice"]);
    });
    server.stop();
}

/// Runs `call` while root keeps adding roles.
async fn amid_auth_changes<T>(root: &mut Api, call: impl Future<Output = T>) -> T {
    let changes = async {
        for number in 0..50_000 {
            let name = format!("role{number}");
            root.auth
                .role_add(AuthRoleAddRequest { name })
                .await
                .unwrap();
        }
    };
    tokio::select! {
        outcome = call => outcome,
        () = changes => panic!("the call is starved"),
    }
}

#[test]
fn a_login_is_not_starved_by_unrelated_auth_changes() {
    let dir = scratch();
    let server = Member::new(dir.path()).start();
    block_on(async {
        populate(&mut Api::connect(&server, None).await, &[]).await;
        let mut root = user(&server, "root", "pw").await;
        amid_auth_changes(&mut root, log_in(&server, "root", "pw"))
            .await
            .unwrap();
    });
    server.stop();
}

#[test]
fn an_auth_change_does_not_abort_a_range_that_is_being_sent() {
    const KEYS: usize = 40;
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.flags.push("--bcrypt-cost=4".to_owned());
    let server = member.start();
    block_on(async {
        populate(&mut Api::connect(&server, None).await, &[]).await;
        let token = log_in(&server, "root", "pw").await.unwrap();
        let mut root = Api::connect(&server, Some(&token)).await;
        for number in 0..KEYS {
            let put = PutRequest {
                key: format!("k{number}").into(),
                value: vec![0; 1 << 20].into(),
                ..PutRequest::default()
            };
            root.kv.put(put).await.unwrap();
        }
        // As a streaming call, it returns at the response's header, and flow control holds back the rest.
        let mut grpc = tonic::client::Grpc::new(service(&server, Some(&token)).await)
            .max_decoding_message_size(usize::MAX);
        grpc.ready().await.unwrap();
        let range = RangeRequest {
            range_end: "l".into(),
            ..get("k")
        };
        let path = "/etcdserverpb.KV/Range".parse().unwrap();
        let codec = tonic_prost::ProstCodec::<RangeRequest, RangeResponse>::default();
        let response = grpc.server_streaming(tonic::Request::new(range), path, codec);
        let mut response = response.await.unwrap().into_inner();
        let name = "other".to_owned();
        root.auth
            .role_add(AuthRoleAddRequest { name })
            .await
            .unwrap();
        assert_eq!(response.message().await.unwrap().unwrap().kvs.len(), KEYS);
    });
    server.stop();
}
