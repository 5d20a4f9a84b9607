//! The bytes that each periodic task reads, at one and ten times the size and with the same changes.
//!
//! These members map no files, so every read is a system call, and the kernel counts its bytes.
use std::path::Path;
use std::time::{Duration, SystemTime};

use tokio::time::{sleep, timeout};
use varve_client::Client;
use varve_proto::etcdserverpb::{LeaseGrantRequest, PutRequest, StatusRequest};
use varve_server::{EngineKind, Server};
use varve_testkit::{HttpRequest, TIMEOUT};

use crate::EXCLUSIVE;
use crate::store::{VALUE_BYTES, compact, files, filled, io_counter, key, start, stop};

/// 5 MiB. A store below 4 MiB hashes all rows in every compaction.
const KEYS: usize = (5 << 20) / VALUE_BYTES;
/// Allows for a deeper tree, and for a late commit that counts toward the next task. It is 4% of the larger store.
const TOLERANCE_BYTES: u64 = 2 << 20;
/// Only the larger store is worth checkpoints. Each of the two around a compaction reads the nodes of 64 rows.
const CHECKPOINT_BYTES: u64 = 2 * 64 * 3 * VALUE_BYTES as u64;
const SNAPSHOT_COUNT: usize = 50;

struct Reads {
    periodic: Vec<(&'static str, u64)>,
    has_checkpointed: bool,
    /// A compaction that must hash every row.
    full_hash: u64,
}

/// Counts consecutive intervals, so that late background work is never missed.
struct Counter(u64);

impl Counter {
    /// The bytes since the previous call, including the background work that follows a task.
    async fn take(&mut self) -> u64 {
        loop {
            let before = io_counter("rchar");
            // Longer than the backend's commit interval.
            sleep(Duration::from_millis(150)).await;
            let now = io_counter("rchar");
            if now - before < 4096 {
                return now - std::mem::replace(&mut self.0, now);
            }
        }
    }
}

fn metrics(server: &Server) -> String {
    let response = HttpRequest::get("/metrics").send(server.client_addr().unwrap());
    response.unwrap().text()
}

fn raft_snapshots(server: &Server) -> u64 {
    const NAME: &str = "etcd_debugging_snap_save_total_duration_seconds_count ";
    let text = metrics(server);
    let count = text.lines().find_map(|line| line.strip_prefix(NAME));
    count.unwrap().parse().unwrap()
}

fn checkpoint_time(dir: &Path) -> Option<SystemTime> {
    let is_index = |path: &Path| path.ends_with("index") || path.ends_with("db.index");
    let index = files(dir).into_iter().find(|path| is_index(path))?;
    index.metadata().unwrap().modified().ok()
}

/// Overwrites and deletes a few of the oldest rows.
async fn change(client: &Client, first: usize) {
    for n in first..first + 4 {
        client.put(key(2 * n), "changed").await.unwrap();
        assert_eq!(client.delete(key(2 * n + 1)).await.unwrap().deleted, 1);
    }
}

async fn expire_lease(client: &Client) {
    let lease = client.lease_grant(LeaseGrantRequest { ttl: 2, id: 0 });
    let put = PutRequest {
        key: "leased".into(),
        lease: lease.await.unwrap().id,
        ..PutRequest::default()
    };
    client.put_with(put).await.unwrap();
    while !client.get("leased").await.unwrap().kvs.is_empty() {
        sleep(Duration::from_millis(100)).await;
    }
}

async fn save_snapshot(client: &Client) {
    let mut blobs = client.snapshot().await.unwrap();
    while blobs.next().await.unwrap().is_some() {}
}

async fn measure(engine: EngineKind, keys: usize) -> Reads {
    let dir = tempfile::tempdir().unwrap();
    // The restart empties the engine's caches, which would hide reads.
    let builder = filled(dir.path(), engine, keys).await;
    let server = start(builder.flag("snapshot-count", SNAPSHOT_COUNT)).await;
    let (client, mut counter, mut periodic) = (server.client(), Counter(0), Vec::new());
    counter.take().await;

    change(&client, 0).await;
    periodic.push(("commits", counter.take().await));

    let checkpointed_at = checkpoint_time(dir.path());
    compact(&client).await;
    periodic.push(("compaction and index checkpoint", counter.take().await));
    let has_checkpointed = checkpoint_time(dir.path()) > checkpointed_at;

    // These commits also drive the keeper, the sweep and the trim after the compaction.
    let snapshots = raft_snapshots(&server);
    for _ in 0..2 * SNAPSHOT_COUNT {
        client.put("small", "value").await.unwrap();
    }
    while raft_snapshots(&server) == snapshots {
        sleep(Duration::from_millis(100)).await;
    }
    periodic.push(("Raft snapshot and maintenance", counter.take().await));

    // The `lsm` keeper starts its idle work after one second without commits.
    expire_lease(&client).await;
    periodic.push(("idle time and lease expiry", counter.take().await));

    metrics(&server);
    let size = client.status(StatusRequest {}).await.unwrap().db_size;
    periodic.push(("metrics and status", counter.take().await));

    save_snapshot(&client).await;
    let (read, size) = (counter.take().await, size.unsigned_abs());
    assert!(
        (size / 2..size * 13 / 10).contains(&read),
        "{engine}: saving {size} bytes read {read}"
    );

    let builder = stop(server).await;
    let server = start(builder.flag("feature-gates", "CompactHashCheck=true")).await;
    change(&server.client(), 4).await;
    counter.take().await;
    compact(&server.client()).await;
    let full_hash = counter.take().await;
    drop(stop(server).await);
    Reads {
        periodic,
        has_checkpointed,
        full_hash,
    }
}

#[tokio::test]
async fn only_full_copies_read_more_from_a_larger_store() {
    let _exclusive = EXCLUSIVE.lock().await;
    let grows = |small: u64, large: u64| large > small + TOLERANCE_BYTES;
    for engine in [EngineKind::Btree, EngineKind::Lsm] {
        let run = |keys| timeout(TIMEOUT, Box::pin(measure(engine, keys)));
        let (small, large) = (run(KEYS).await.unwrap(), run(10 * KEYS).await.unwrap());
        for ((task, small), (_, large)) in small.periodic.into_iter().zip(large.periodic) {
            println!("{engine}, {task}: {small} and {large} bytes");
            let fixed = CHECKPOINT_BYTES * u64::from(task.contains("checkpoint"));
            assert!(
                !grows(small + fixed, large),
                "{engine}, {task}: {small} to {large}"
            );
        }
        assert!(large.has_checkpointed, "{engine}");
        // This shows that the counter sees the engine's reads.
        let (small, large) = (small.full_hash, large.full_hash);
        println!("{engine}, compaction with a full hash: {small} and {large} bytes");
        assert!(grows(small, large) && large > 5 * small, "{engine}");
    }
}
