//! Leases that are kept alive.
use std::path::Path;
use std::time::Duration;

use varve_client::proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, PutRequest};
use varve_client::{Error, put};

use crate::cluster::{Cluster, test_each_server, varve, with_processes};

fn a_lease_lives_while_it_is_kept_and_through_the_end_of_its_server(server: &Path) {
    with_processes(server, 3, &[], async |mut cluster: Cluster| {
        let client = cluster.client().with_timeout(varve_testkit::TIMEOUT);
        let grant = LeaseGrantRequest {
            ttl: 4,
            ..Default::default()
        };
        let lease = client.lease_grant(grant).await.unwrap().id;
        client
            .put_with(PutRequest {
                lease,
                ..put("leased", "x")
            })
            .await
            .unwrap();
        let mut kept = client.keep_alive(lease);
        let mut other = client.keep_alive(lease);
        assert_eq!(kept.next().await.unwrap().id, lease);
        assert_eq!(other.next().await.unwrap().id, lease);
        drop(other);
        for member in 0..2 {
            cluster.kill(member);
            for _ in 0..2 {
                assert!(kept.next().await.unwrap().ttl > 0);
            }
            cluster.restart(member);
            cluster.answers(member).await;
        }
        assert_eq!(client.get("leased").await.unwrap().count, 1);
        client
            .lease_revoke(LeaseRevokeRequest { id: lease })
            .await
            .unwrap();
        let end = async { while kept.next().await.is_ok() {} };
        tokio::time::timeout(varve_testkit::TIMEOUT, end)
            .await
            .unwrap();
        assert!(matches!(kept.next().await, Err(Error::LeaseGone)));
        assert_eq!(client.get("leased").await.unwrap().count, 0);
    });
}
test_each_server!(a_lease_lives_while_it_is_kept_and_through_the_end_of_its_server);

/// Without `hasleader`, a partitioned member holds a renewal for its whole request timeout.
#[test]
fn a_member_without_a_leader_ends_the_keep_alive_stream() {
    use std::io::{Read as _, Write as _};

    with_processes(&varve(), 2, &[], async |mut cluster: Cluster| {
        let client = cluster.client().at(&cluster.urls()[0]).unwrap();
        cluster.kill(1);
        let rejected_streams = || {
            let url = cluster.urls().remove(0);
            let mut http = std::net::TcpStream::connect(url.trim_start_matches("http://")).unwrap();
            http.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
            let mut metrics = String::new();
            http.read_to_string(&mut metrics).unwrap();
            let labels = ["grpc_server_handled_total", "LeaseKeepAlive", "Unavailable"];
            let mut lines = metrics.lines();
            let line = lines.find(|line| labels.iter().all(|label| line.contains(label)));
            line.map(|line| line.rsplit(' ').next().unwrap().to_owned())
        };
        // The client gives up on each handle before the member's request timeout can end a stream.
        while rejected_streams().is_none_or(|count| count == "0") {
            let _kept = client.keep_alive(1);
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    });
}

/// Each member has a client whose stream is on it, so this covers a hung follower and a hung leader alike.
fn a_lease_outlives_a_hung_member(server: &Path) {
    with_processes(server, 3, &[], async |cluster: Cluster| {
        let urls = cluster.urls();
        let mut kept = Vec::new();
        for url in &urls {
            let client = varve_client::Client::new(&cluster.config()).unwrap();
            client.set_endpoints(std::slice::from_ref(url)).unwrap();
            let grant = LeaseGrantRequest {
                ttl: 8,
                ..Default::default()
            };
            let mut lease = client.keep_alive(client.lease_grant(grant).await.unwrap().id);
            lease.next().await.unwrap();
            client.set_endpoints(&urls).unwrap();
            kept.push((client, lease));
        }
        cluster.freeze(0);
        for (_, lease) in &mut kept {
            for _ in 0..2 {
                assert_eq!(lease.next().await.unwrap().ttl, 8);
            }
        }
    });
}
test_each_server!(a_lease_outlives_a_hung_member);
