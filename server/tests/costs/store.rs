//! Members with large stores, and the process's I/O counters.
use std::path::{Path, PathBuf};

use futures_util::future::join_all;
use varve_client::Client;
use varve_proto::etcdserverpb::{CompactionRequest, DefragmentRequest, StatusRequest};
use varve_server::{EngineKind, Server, ServerBuilder};

pub(crate) const VALUE_BYTES: usize = 16 << 10;

pub(crate) fn key(n: usize) -> String {
    format!("key/{n:05}")
}

pub(crate) async fn start(builder: ServerBuilder) -> Server {
    let server = builder.start().unwrap();
    server.ready().await.unwrap();
    server
}

/// Returns the builder that restarts the member.
pub(crate) async fn stop(server: Server) -> ServerBuilder {
    let builder = server.to_builder();
    // Clients must close their connections meanwhile.
    let stopped = tokio::task::spawn_blocking(|| server.shutdown());
    stopped.await.unwrap().unwrap();
    builder
}

/// Compacts all history, and waits until the rows are removed.
pub(crate) async fn compact(client: &Client) {
    let status = client.status(StatusRequest {}).await.unwrap();
    let request = CompactionRequest {
        revision: status.header.unwrap().revision,
        physical: true,
    };
    client.compact(request).await.unwrap();
}

/// A stopped member with `keys` incompressible values, after its first compaction. It does not scrub.
pub(crate) async fn filled(dir: &Path, engine: EngineKind, keys: usize) -> ServerBuilder {
    // On a private address, no other test takes the ports before the restart.
    let url = format!("http://{}:0", varve_testkit::loopback_address());
    let builder = Server::builder()
        .data_dir(dir)
        .client_url(&url)
        .peer_url(&url)
        .engine(engine)
        .flag("scrub-rate", 0);
    let server = start(builder).await;
    let (client, mut random) = (server.client(), fastrand::Rng::with_seed(1));
    for first in (0..keys).step_by(16) {
        let puts = (first..keys.min(first + 16)).map(|n| {
            let mut value = vec![0; VALUE_BYTES];
            random.fill(&mut value);
            client.put(key(n), value)
        });
        for put in join_all(puts).await {
            put.unwrap();
        }
    }
    compact(&client).await;
    // Otherwise the load would leave background work, which is in proportion to the load.
    client.defragment(DefragmentRequest {}).await.unwrap();
    stop(server).await
}

/// All files below `dir`.
pub(crate) fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = dir.read_dir().unwrap().map(|entry| entry.unwrap().path());
    let expand = |path: PathBuf| {
        if path.is_dir() {
            files(&path)
        } else {
            vec![path]
        }
    };
    paths.flat_map(expand).collect()
}

/// A counter of `/proc/self/io`, which includes the threads that have ended.
pub(crate) fn io_counter(name: &str) -> u64 {
    let text = std::fs::read_to_string("/proc/self/io").unwrap();
    let value = text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    value.unwrap().parse().unwrap()
}
