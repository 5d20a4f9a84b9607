//! A gRPC proxy that keeps running while its cluster is restored to a lower revision.
use varve_client::proto::etcdserverpb::RangeRequest;
use varve_client::{range_prefix, watch_prefix};

use super::{block_on, client, proxied};
use crate::harness::{Member, Server};

/// Restarts the member at revision 1.
fn restore(member: &Member, server: Server) -> Server {
    server.kill();
    std::fs::remove_dir_all(&member.data_dir).unwrap();
    member.start()
}

#[test]
fn a_new_watcher_gets_events_after_a_restore() {
    let proxied = proxied(&[]);
    block_on(async {
        let through = client(&proxied.address);
        for _ in 0..3 {
            through.put("w/a", "x").await.unwrap();
        }
        let _old = through.watch(watch_prefix("w/")).await.unwrap();
        let server = restore(&proxied.member, proxied.server);
        let mut new = through.watch(watch_prefix("w/")).await.unwrap();
        assert_eq!(new.revision(), 1);
        client(&server.url()).put("w/a", "x").await.unwrap();
        assert_eq!(new.next().await.unwrap().unwrap().events.len(), 1);
    });
}

#[test]
fn ordered_reads_work_after_a_restore() {
    let proxied = proxied(&["--experimental-serializable-ordering"]);
    block_on(async {
        let through = client(&proxied.address);
        let mut server = proxied.server;
        for serializable in [true, false] {
            client(&server.url()).put("k", "v").await.unwrap();
            assert_eq!(through.get("k").await.unwrap().count, 1);
            server = restore(&proxied.member, server);
            let request = RangeRequest {
                serializable,
                ..range_prefix("k")
            };
            assert_eq!(through.range(request).await.unwrap().count, 0);
        }
    });
}
