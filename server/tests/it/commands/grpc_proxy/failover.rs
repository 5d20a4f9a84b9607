//! A gRPC proxy with two endpoints, one of which fails. A second cluster emulates the healthy members.
use std::time::Duration;

use varve_client::proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, MemberAddRequest,
};
use varve_client::{Method, watch_prefix};
use varve_testkit::Signal;

use super::{Proxied, block_on, client, proxied};
use crate::harness::{CLIENT_PORT, Member, Server, own_address};

/// A proxy, and the member at its second endpoint, which is not running yet.
fn with_second_endpoint() -> (Proxied, Member) {
    let address = own_address();
    let proxied = proxied(&[&format!("--endpoints=http://{address}:{CLIENT_PORT}")]);
    let second = Member {
        address,
        data_dir: proxied.member.data_dir.with_file_name("second"),
        ..proxied.member.clone()
    };
    (proxied, second)
}

/// Starts the second member and waits until the proxy uses it.
async fn start(proxied: &Proxied, second: &Member) -> Server {
    let server = second.start();
    client(&server.url()).put("second", "x").await.unwrap();
    let through = client(&proxied.address);
    while through.get("second").await.unwrap().count == 0 {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    server
}

/// Adds a voter that never starts.
async fn lose_quorum(server: &Server) {
    let request = MemberAddRequest {
        peer_urls: vec![format!("http://{}:2380", own_address())],
        ..MemberAddRequest::default()
    };
    client(&server.url()).member_add(request).await.unwrap();
}

#[test]
fn a_watcher_that_requires_a_leader_continues_while_any_member_has_one() {
    let (proxied, second) = with_second_endpoint();
    block_on(async {
        let through = client(&proxied.address);
        // This one stays on the first member, and must not hold back the other.
        let _plain = through.watch(watch_prefix("w/")).await.unwrap();
        let through = through.requiring_leader();
        let mut watcher = through.watch(watch_prefix("w/")).await.unwrap();
        let second = start(&proxied, &second).await;

        lose_quorum(&proxied.server).await;
        client(&second.url()).put("w/a", "x").await.unwrap();
        assert_eq!(watcher.next().await.unwrap().unwrap().events.len(), 1);

        lose_quorum(&second).await;
        let error = watcher.next().await.unwrap().unwrap_err();
        assert!(error.to_string().contains("no leader"), "{error}");
    });
}

#[test]
fn leases_are_renewed_while_a_member_is_frozen() {
    let (proxied, second) = with_second_endpoint();
    block_on(async {
        let second = start(&proxied, &second).await;
        let request = LeaseGrantRequest { ttl: 600, id: 1 };
        let direct = client(&proxied.server.url());
        direct.lease_grant(request).await.unwrap();
        second.signal(Signal::STOP);

        let through = client(&proxied.address);
        let method = Method::once("/etcdserverpb.Lease/LeaseKeepAlive");
        let stream = through.exchange::<LeaseKeepAliveResponse>(method);
        let mut stream = stream.await.unwrap();
        for (id, ttl) in [(1, 600), (1, 600), (2, 0)] {
            // Each request gets a response, even if they share a renewal.
            for _ in 0..2 {
                stream.send(&LeaseKeepAliveRequest { id });
            }
            for _ in 0..2 {
                let response = stream.next().await.unwrap().unwrap();
                assert_eq!((response.id, response.ttl), (id, ttl));
            }
        }
    });
}
