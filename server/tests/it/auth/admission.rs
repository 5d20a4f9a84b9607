//! Admission of calls whose token cannot be checked yet.
use futures_util::future::join_all;
use tonic::Code;
use varve_proto::etcdserverpb::AuthRoleAddRequest;

use super::{Api, populate};
use crate::client::block_on;
use crate::harness::{Member, require_varve, scratch};

#[test]
fn a_call_holds_no_permit_while_it_waits_for_a_token_from_the_future() {
    require_varve();
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.flags = vec!["--bcrypt-cost=4".to_owned()];
    let server = member.start();
    block_on(async {
        populate(&mut Api::connect(&server, None).await, &[]).await;
        let api = Api::connect(&server, Some("abcdefghijklmnop.999999")).await;
        // Together, they are larger than the write window.
        let calls = (0..16).map(|_| {
            let (mut auth, name) = (api.auth.clone(), "x".repeat(1 << 20));
            async move { auth.role_add(AuthRoleAddRequest { name }).await }
        });
        for result in join_all(calls).await {
            assert_eq!(result.unwrap_err().code(), Code::Unauthenticated);
        }
    });
    let metrics = server.get("/metrics").unwrap();
    assert!(metrics.contains("\nvarve_admission_wait_seconds_total 0\n"));
}
