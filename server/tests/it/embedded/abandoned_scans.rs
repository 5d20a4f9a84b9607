//! A hash request's scan ends when its caller leaves.
use std::io::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use bytes::Bytes;
use varve_backend::{
    Batch, Bucket, Direction, Engine, Export, KeyRange, MemoryEngine, Reclaimed, Result, Scan,
    Sizes, Snapshot,
};
use varve_client::proto::etcdserverpb::{HashKvRequest, HashRequest};
use varve_client::{Client, Config};

use super::{TIMEOUT, builder, ready};

const POLL: Duration = Duration::from_millis(1);

#[derive(Debug, Default)]
struct Scans {
    are_endless: AtomicBool,
    running: AtomicUsize,
}

impl Scans {
    async fn reach(&self, running: usize) -> bool {
        let reached = async {
            while self.running.load(SeqCst) != running {
                tokio::time::sleep(POLL).await;
            }
        };
        tokio::time::timeout(TIMEOUT, reached).await.is_ok()
    }
}

#[derive(Debug)]
struct Large<T>(T, Arc<Scans>);

impl Engine for Large<MemoryEngine> {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>> {
        Ok(Arc::new(Large(self.0.snapshot()?, Arc::clone(&self.1))))
    }
    fn commit(&self, batch: &Batch) -> Result<()> {
        self.0.commit(batch)
    }
    fn sizes(&self) -> Sizes {
        self.0.sizes()
    }
    fn export(&self) -> Result<Box<dyn Export>> {
        self.0.export()
    }
    fn reclaim(&self) -> Result<Reclaimed> {
        self.0.reclaim()
    }
}

impl Snapshot for Large<Arc<dyn Snapshot>> {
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
        if name != b"key" || !self.1.are_endless.load(SeqCst) {
            return self.0.scan_bucket_name(name, range, direction);
        }
        self.1.running.fetch_add(1, SeqCst);
        Ok(Box::new(Endless(0, &self.1)))
    }
}

/// Generates the rows of revision 2.
struct Endless<'a>(u64, &'a Scans);

impl Scan for Endless<'_> {
    fn next(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        std::thread::sleep(POLL);
        self.0 += 1;
        let key = [&2_u64.to_be_bytes()[..], b"_", &self.0.to_be_bytes()].concat();
        let row = (key.into(), Bytes::new());
        Ok(self.1.are_endless.load(SeqCst).then_some(row))
    }
}

impl Drop for Endless<'_> {
    fn drop(&mut self) {
        self.1.running.fetch_sub(1, SeqCst);
    }
}

#[tokio::test]
async fn a_hash_scan_ends_when_its_caller_leaves() {
    let scans = Arc::<Scans>::default();
    let shared = Arc::clone(&scans);
    let engine = move |dir: &std::path::Path| {
        // The server expects an engine to have files.
        std::fs::write(dir.join("data"), "").unwrap();
        Ok(Large(MemoryEngine::new(), Arc::clone(&shared)))
    };
    let builder = builder().flag("scrub-rate", "0");
    let server = ready(builder.custom_engine("large", engine));
    let client = Client::new(&Config::new([server.client_url().to_string()])).unwrap();
    client.put("k", "v").await.unwrap();
    // This commits it.
    client.hash(HashRequest {}).await.unwrap();
    scans.are_endless.store(true, SeqCst);

    let has_begun = tokio::select! {
        _ = client.hash_kv(HashKvRequest { revision: 0 }) => false,
        has_begun = scans.reach(1) => has_begun,
    };
    let grpc = (has_begun, scans.reach(0).await);

    let address = server.peer_url().to_string().replace("http://", "");
    let mut peer = std::net::TcpStream::connect(address).unwrap();
    peer.write_all(b"GET /members/hashkv HTTP/1.1\r\nHost: peer\r\nContent-Length: 2\r\n\r\n{}")
        .unwrap();
    let has_begun = scans.reach(1).await;
    drop(peer);
    let http = (has_begun, scans.reach(0).await);

    // Otherwise a failure would block the shutdown.
    scans.are_endless.store(false, SeqCst);
    assert_eq!([grpc, http], [(true, true); 2]);
}
