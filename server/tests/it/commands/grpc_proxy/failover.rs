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

#[test]
fn a_frozen_member_does_not_stop_endpoint_updates() {
    let mut proxied = proxied(&["--endpoints-auto-sync-interval=100ms"]);
    block_on(async { client(&proxied.address).get("a").await.unwrap() });
    proxied.server.signal(Signal::STOP);
    proxied.proxy.wait_for("failed to list cluster members");
}

/// How many calls of a method a member has started.
fn started(server: &Server, method: &str) -> u64 {
    let (metrics, label) = (server.get("/metrics").unwrap(), format!("\"{method}\""));
    let mut lines = metrics.lines();
    let line = lines.find(|l| l.starts_with("grpc_server_started_total") && l.contains(&label));
    line.map_or(0, |line| line.rsplit(' ').next().unwrap().parse().unwrap())
}

#[test]
fn a_frozen_member_does_not_hide_one_that_has_a_leader() {
    let addresses = [own_address(), own_address()];
    let flags = addresses
        .each_ref()
        .map(|address| format!("--endpoints=http://{address}:{CLIENT_PORT}"));
    let proxied = proxied(&[&flags[0], &flags[1]]);
    let [frozen, healthy] = addresses.map(|address| {
        let member = Member {
            data_dir: proxied.member.data_dir.with_file_name(address.to_string()),
            address,
            ..proxied.member.clone()
        };
        member.start()
    });
    block_on(async {
        // Connect to all members, and stop when it is the first one's turn.
        client(&healthy.url()).put("last", "x").await.unwrap();
        let through = client(&proxied.address);
        for _ in 0..3 {
            while through.get("last").await.unwrap().count == 0 {}
        }
        let through = through.requiring_leader();
        let method = Method::once("/etcdserverpb.Lease/LeaseKeepAlive");
        let mut stream = through.exchange::<()>(method).await.unwrap();
        let search = async {
            while started(&proxied.server, "Watch") == 0 {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            let reads = started(&healthy, "Range");
            frozen.signal(Signal::STOP);
            lose_quorum(&proxied.server).await;
            while started(&healthy, "Range") == reads {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::select! {
            ended = stream.next() => panic!("{ended:?}"),
            () = search => {}
        }
    });
}
