//! Who may take a lock or lead: whoever may write its own key and read those of the others.

use bytes::Bytes;
use tonic::{Code, Status};
use varve_proto::authpb::permission::Type::{Read, Readwrite, Write};
use varve_proto::etcdserverpb::kv_client::KvClient;
use varve_proto::etcdserverpb::{AuthStatusRequest, RangeRequest};
use varve_proto::v3electionpb::election_client::ElectionClient;
use varve_proto::v3electionpb::{CampaignRequest, LeaderRequest};
use varve_proto::v3lockpb::lock_client::LockClient;
use varve_proto::v3lockpb::{LockRequest, UnlockRequest};

use super::{Api, jwt, jwt_flag, populate, service};
use crate::client::{block_on, get};
use crate::harness::{Member, require_varve, scratch};

const NAME: Bytes = Bytes::from_static(b"jobs");
/// Far in the future, in seconds since 1970.
const NEVER: u64 = 4_102_444_800;
const DENIED: &str = "etcdserver: permission denied";

/// etcd's own client stands between these services and the store, and drops the codes.
#[track_caller]
fn check<T>(answer: Result<T, Status>, refused: Option<&str>) -> Option<T> {
    match (answer, refused) {
        (Ok(answer), None) => Some(answer),
        (Err(status), Some(text)) => {
            assert_eq!((status.code(), status.message()), (Code::Unknown, text));
            None
        }
        (answer, expected) => panic!("{:?}, expected {expected:?}", answer.map(drop)),
    }
}

#[test]
fn locks_and_elections_ask_for_permissions_of_their_keys() {
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.flags.push(jwt_flag(dir.path()));
    let server = member.start();
    block_on(async {
        let mut nobody = Api::connect(&server, None).await;
        let users: &[(&str, &[_])] = &[
            ("worker", &[(Readwrite, "jobs/", "jobs0")]),
            ("reader", &[(Read, "jobs/", "jobs0")]),
            ("writer", &[(Write, "jobs/", "jobs0")]),
        ];
        populate(&mut nobody, users).await;
        let mut root = Api::connect(&server, Some(&jwt("root", 1 << 40, NEVER))).await;
        let status = root.auth.auth_status(AuthStatusRequest {}).await.unwrap();
        let revision = status.into_inner().auth_revision;
        let token = |user| Some(jwt(user, revision, NEVER));
        let empty = "etcdserver: user name is empty";
        for (token, lock, unlock, leader) in [
            (None, Some(empty), Some(empty), Some(empty)),
            (token("worker"), None, None, None),
            (
                token("reader"),
                Some(DENIED),
                Some(DENIED),
                Some("election: no leader"),
            ),
            (token("writer"), Some(DENIED), None, Some(DENIED)),
        ] {
            let service = service(&server, token.as_deref()).await;
            let mut locks = LockClient::new(service.clone());
            let mut elections = ElectionClient::new(service);
            let request = LockRequest {
                name: NAME,
                lease: 0,
            };
            let owned = check(locks.lock(request).await, lock);
            let key = owned.map_or(Bytes::from_static(b"jobs/1"), |a| a.into_inner().key);
            check(locks.unlock(UnlockRequest { key }).await, unlock);
            let request = CampaignRequest {
                name: NAME,
                ..CampaignRequest::default()
            };
            let elected = check(elections.campaign(request).await, lock);
            check(elections.leader(LeaderRequest { name: NAME }).await, leader);
            if let Some(key) = elected.and_then(|answer| answer.into_inner().leader) {
                let key = key.key;
                check(locks.unlock(UnlockRequest { key }).await, None);
            }
        }
    });
    server.stop();
}

#[test]
fn only_a_user_who_may_write_learns_of_a_prefix_quota() {
    require_varve();
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.flags.push(jwt_flag(dir.path()));
    member.flags.push("--prefix-quota=jobs/=1KiB".to_owned());
    let server = member.start();
    block_on(async {
        let users: &[(&str, &[_])] = &[
            ("worker", &[(Readwrite, "jobs/", "jobs0")]),
            ("reader", &[(Read, "jobs/", "jobs0")]),
        ];
        populate(&mut Api::connect(&server, None).await, users).await;
        let mut root = Api::connect(&server, Some(&jwt("root", 1 << 40, NEVER))).await;
        let status = root.auth.auth_status(AuthStatusRequest {}).await.unwrap();
        let revision = status.into_inner().auth_revision;
        for (user, expected) in [("reader", DENIED), ("worker", "(--prefix-quota)")] {
            let token = jwt(user, revision, NEVER);
            let mut elections = ElectionClient::new(service(&server, Some(token.as_str())).await);
            let request = CampaignRequest {
                name: NAME,
                value: Bytes::from(vec![0_u8; 2000]),
                ..CampaignRequest::default()
            };
            let error = elections.campaign(request).await.unwrap_err();
            assert!(error.message().ends_with(expected), "{user}: {error}");
        }
    });
    server.stop();
}

#[test]
fn a_canceled_waiter_leaves_the_queue() {
    require_varve();
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.flags.push(jwt_flag(dir.path()));
    let server = member.start();
    block_on(async {
        populate(&mut Api::connect(&server, None).await, &[]).await;
        let mut root = Api::connect(&server, Some(&jwt("root", 1 << 40, NEVER))).await;
        let status = root.auth.auth_status(AuthStatusRequest {}).await.unwrap();
        let token = jwt("root", status.into_inner().auth_revision, NEVER);
        let service = service(&server, Some(token.as_str())).await;
        let mut kv = KvClient::new(service.clone());
        let mut wait_for_keys = async |count| {
            let queue = RangeRequest {
                range_end: "jobs0".into(),
                ..get("jobs/")
            };
            while kv.range(queue.clone()).await.unwrap().get_ref().count != count {
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            }
        };
        let mut locks = LockClient::new(service);
        let request = LockRequest {
            name: NAME,
            lease: 0,
        };
        locks.lock(request.clone()).await.unwrap();
        tokio::select! {
            granted = locks.lock(request) => panic!("{granted:?}"),
            () = wait_for_keys(2) => {}
        }
        wait_for_keys(1).await;
    });
    server.stop();
}
