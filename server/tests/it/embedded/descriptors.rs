//! File descriptors are released when connections close and when the member stops.
use std::net::TcpStream;

use varve_client::{Client, Config, watch_prefix};
use varve_server::{EngineKind, Server};
use varve_testkit::{HttpRequest, in_separate_process, wait_for};

use super::{builder, ready};
use crate::client::block_on;

fn open_descriptors() -> usize {
    std::fs::read_dir("/proc/self/fd").unwrap().count()
}

/// Opens and closes gRPC, HTTP/1.1 and silent connections.
fn visit(server: &Server) {
    let address = server.client_addr().unwrap();
    block_on(async {
        let client = Client::new(&Config::new([address.to_string()])).unwrap();
        let _watcher = client.watch(watch_prefix("k")).await.unwrap();
        client.put("k", "v").await.unwrap();
    });
    assert_eq!(
        HttpRequest::get("/metrics").send(address).unwrap().status(),
        200
    );
    TcpStream::connect(address).unwrap();
}

#[test]
fn neither_connections_nor_restarts_leak_descriptors() {
    in_separate_process(|| {
        // The signal pipe and the address reservation last as long as the process.
        block_on(async {});
        drop(builder());
        let idle = open_descriptors();
        for engine in [EngineKind::Btree, EngineKind::Lsm].repeat(2) {
            let server = ready(builder().engine(engine));
            visit(&server);
            // Background threads may not have opened their files yet.
            let serving = open_descriptors() + 5;
            (0..30).for_each(|_| visit(&server));
            wait_for("the connections to close", || {
                (open_descriptors() <= serving).then_some(())
            });
            server.shutdown().unwrap();
            wait_for("all files to close", || {
                (open_descriptors() == idle).then_some(())
            });
        }
    });
}
