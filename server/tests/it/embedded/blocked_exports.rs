//! A member keeps serving while an export has to read its whole database to find its length.
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

use bytes::Bytes;
use varve_backend::{
    Batch, Bucket, Direction, Engine, Export, ImageExport, KeyRange, Reclaimed, Result, Scan,
    Sizes, Snapshot,
};
use varve_backend_lsm::LsmEngine;
use varve_client::proto::etcdserverpb::LeaseGrantRequest;
use varve_server::{Server, ServerBuilder};
use varve_testkit::{TIMEOUT, try_wait_for, wait_for};

use super::{builder, get, ready, ready_cluster};
use crate::harness::scratch;

/// An export hangs at the row that ends with this.
const LAST: &str = "the last row";

#[derive(Debug, Default)]
struct Disk {
    is_hanging: AtomicBool,
    waiting: AtomicUsize,
}

/// Like a B+tree on a full disk, it does not know the sizes of its buckets.
#[derive(Debug)]
struct Slow<T>(T, Arc<Disk>);

impl Engine for Slow<LsmEngine> {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>> {
        self.0.snapshot()
    }
    fn commit(&self, batch: &Batch) -> Result<()> {
        self.0.commit(batch)
    }
    fn sizes(&self) -> Sizes {
        self.0.sizes()
    }
    fn export(&self) -> Result<Box<dyn Export>> {
        let snapshot = Slow(self.0.snapshot()?, Arc::clone(&self.1));
        Ok(Box::new(ImageExport::new(Arc::new(snapshot))?))
    }
    fn reclaim(&self) -> Result<Reclaimed> {
        self.0.reclaim()
    }
}

impl Snapshot for Slow<Arc<dyn Snapshot>> {
    fn buckets(&self) -> Result<Vec<Bytes>> {
        self.0.buckets()
    }
    fn has_bucket(&self, bucket: Bucket) -> Result<bool> {
        self.0.has_bucket(bucket)
    }
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        self.0.get(bucket, key)
    }
    fn scan_bucket_name(
        &self,
        name: &[u8],
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Box<dyn Scan + '_>> {
        let scan = self.0.scan_bucket_name(name, range, direction)?;
        Ok(Box::new(Slow(scan, Arc::clone(&self.1))))
    }
}

impl Scan for Slow<Box<dyn Scan + '_>> {
    fn next(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        let row = self.0.next()?;
        if row
            .as_ref()
            .is_some_and(|(_, value)| value.ends_with(LAST.as_bytes()))
        {
            self.1.waiting.fetch_add(1, SeqCst);
            let is_released = || (!self.1.is_hanging.load(SeqCst)).then_some(());
            if try_wait_for(TIMEOUT, is_released).is_none() {
                self.1.is_hanging.store(false, SeqCst);
            }
        }
        Ok(row)
    }
}

fn slow_builder() -> (ServerBuilder, Arc<Disk>) {
    let disk = Arc::<Disk>::default();
    let shared = Arc::clone(&disk);
    let engine = move |dir: &Path| Ok(Slow(LsmEngine::open_dir(dir)?, Arc::clone(&shared)));
    let builder = builder().custom_engine("slow", engine);
    let builder = builder.flag("snapshot-count", 10);
    (builder.flag("snapshot-catchup-entries", 1), disk)
}

async fn fill(server: &Server) {
    for n in 0..60 {
        super::put(server, &format!("k{n}"), &"v".repeat(10_000)).await;
    }
    super::put(server, "last", LAST).await;
}

/// Writes and renews a lease through each server, once an export hangs.
async fn serve_while_blocked(servers: &[Server], disk: &Disk) {
    wait_for("an export", || {
        (disk.waiting.load(SeqCst) > 0).then_some(())
    });
    for server in servers {
        super::put(server, "meanwhile", "1").await;
        let client = server.client();
        let request = LeaseGrantRequest { ttl: 600, id: 0 };
        let lease = client.lease_grant(request).await.unwrap();
        assert_eq!(client.keep_alive(lease.id).next().await.unwrap().ttl, 600);
    }
    assert!(disk.is_hanging.swap(false, SeqCst), "the export gave up");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_for_a_lagging_member_blocks_no_write_or_renewal() {
    let (builder, disk) = slow_builder();
    let mut cluster = ready_cluster(builder.start_cluster(3).unwrap());
    let lagging = cluster.remove(2);
    let restart = lagging.to_builder();
    lagging.shutdown().unwrap();
    fill(&cluster[0]).await;
    disk.is_hanging.store(true, SeqCst);
    let lagging = restart.start().unwrap();
    serve_while_blocked(&cluster, &disk).await;
    let lagging = ready_cluster(vec![lagging]).remove(0);
    assert_eq!(get(&lagging.client(), "last").await, LAST);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archive_base_blocks_no_write_or_renewal() {
    let ((builder, disk), archive) = (slow_builder(), scratch());
    let server = ready(builder);
    fill(&server).await;
    let url = format!("file://{}", archive.path().display());
    let restart = server.to_builder().flag("archive", url);
    server.shutdown().unwrap();
    disk.is_hanging.store(true, SeqCst);
    serve_while_blocked(&[ready(restart)], &disk).await;
}
