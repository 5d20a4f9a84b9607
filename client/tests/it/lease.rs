//! Leases that are kept alive.
use std::path::Path;
use std::time::Duration;

use varve_client::proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, PutRequest};
use varve_client::{Error, put};

use crate::cluster::{Cluster, test_each_server, with_processes};

fn a_lease_lives_while_it_is_kept_and_through_the_end_of_its_server(server: &Path) {
    with_processes(server, 3, &[], async |mut cluster: Cluster| {
        let client = cluster.client().with_timeout(Duration::from_secs(10));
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
        tokio::time::timeout(Duration::from_secs(30), end)
            .await
            .unwrap();
        assert!(matches!(kept.next().await, Err(Error::LeaseGone)));
        assert_eq!(client.get("leased").await.unwrap().count, 0);
    });
}
test_each_server!(a_lease_lives_while_it_is_kept_and_through_the_end_of_its_server);
