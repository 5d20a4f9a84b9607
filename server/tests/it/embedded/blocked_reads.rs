//! While one request waits for the disk, the others on its connection complete.
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, RwLock};

use bytes::Bytes;
use varve_backend::{
    Batch, Bucket, Direction, Engine, Export, KeyRange, MemoryEngine, Reclaimed, Result, Scan,
    Sizes, Snapshot, cached,
};
use varve_client::proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use varve_client::proto::etcdserverpb::request_op::Request;
use varve_client::proto::etcdserverpb::{
    Compare, DeleteRangeRequest, HashRequest, LeaseGrantRequest, PutRequest, RangeRequest,
    RequestOp, StatusRequest, TxnRequest, WatchCreateRequest,
};
use varve_client::proto::prost::Message;
use varve_client::proto::rpc::Method;
use varve_client::{Client, Config, Watcher};
use varve_server::Server;

use super::{TIMEOUT, builder, get, ready};

/// Rows that end with this are never cached.
const COLD: &str = "on the disk";

#[derive(Debug, Default)]
struct Disk {
    /// Write-locked while the disk hangs.
    gate: RwLock<()>,
    waiting: AtomicUsize,
}

#[derive(Debug)]
struct OnDisk<T>(T, Arc<Disk>);

impl Engine for OnDisk<MemoryEngine> {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>> {
        Ok(Arc::new(OnDisk(self.0.snapshot()?, Arc::clone(&self.1))))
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

impl Snapshot for OnDisk<Arc<dyn Snapshot>> {
    fn checks_cache(&self) -> bool {
        true
    }
    fn buckets(&self) -> Result<Vec<Bytes>> {
        self.0.buckets()
    }
    fn has_bucket(&self, bucket: Bucket) -> Result<bool> {
        self.0.has_bucket(bucket)
    }
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        let row = self.0.get(bucket, key)?;
        if row
            .as_ref()
            .is_some_and(|row| row.ends_with(COLD.as_bytes()))
        {
            cached::require_blocking()?;
            self.1.waiting.fetch_add(1, SeqCst);
            drop(self.1.gate.read());
            self.1.waiting.fetch_sub(1, SeqCst);
        }
        Ok(row)
    }
    fn scan_bucket_name(
        &self,
        name: &[u8],
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Box<dyn Scan + '_>> {
        self.0.scan_bucket_name(name, range, direction)
    }
}

struct Fixture {
    server: Server,
    client: Client,
    disk: Arc<Disk>,
}

impl Fixture {
    fn start() -> Self {
        let disk = Arc::<Disk>::default();
        let shared = Arc::clone(&disk);
        let engine = move |dir: &std::path::Path| {
            // The server expects an engine to have files.
            std::fs::write(dir.join("data"), "").unwrap();
            Ok(OnDisk(MemoryEngine::new(), Arc::clone(&shared)))
        };
        let server = ready(
            builder()
                .flag("prefix-quota", "/cold/quota=1MiB")
                .custom_engine("slow", engine),
        );
        Self {
            client: connect(&server),
            server,
            disk,
        }
    }

    /// Runs `other` while `blocked` waits for a cold row.
    async fn while_blocked(&self, name: &str, blocked: impl Future, other: impl Future) {
        for key in ["/cold/a", "/cold/b", "/cold/quota", "/cold/health"] {
            self.client.put(key, COLD).await.unwrap();
        }
        self.client.put("hot", "1").await.unwrap();
        // This commits them.
        self.client.hash(HashRequest {}).await.unwrap();
        let hang = self.disk.gate.write().unwrap();
        let other = async {
            self.until_waiting(1).await;
            other.await;
            drop(hang);
        };
        let both = Box::pin(async { tokio::join!(blocked, other) });
        assert!(tokio::time::timeout(TIMEOUT, both).await.is_ok(), "{name}");
    }

    async fn until_waiting(&self, reads: usize) {
        while self.disk.waiting.load(SeqCst) < reads {
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
    }

    async fn read_others(&self) {
        assert_eq!(get(&self.client, "hot").await, "1");
        self.client.status(StatusRequest {}).await.unwrap();
        for path in ["/health", "/readyz", "/metrics"] {
            let response =
                varve_testkit::HttpRequest::get(path).send(self.server.client_addr().unwrap());
            assert_eq!(response.unwrap().status(), 200);
        }
    }

    async fn serve_others(&self) {
        self.read_others().await;
        let mut watcher = watch(&self.client, "hot", 0).await;
        self.client.put("hot", "2").await.unwrap();
        assert_eq!(previous(&mut watcher).await, "1");
        let lease = self
            .client
            .lease_grant(LeaseGrantRequest { ttl: 600, id: 0 })
            .await
            .unwrap();
        assert_eq!(
            self.client.keep_alive(lease.id).next().await.unwrap().ttl,
            600
        );
    }
}

fn connect(server: &Server) -> Client {
    Client::new(&Config::new([server.client_url().to_string()]))
        .unwrap()
        .with_timeout(TIMEOUT)
}

async fn watch(client: &Client, key: &'static str, start_revision: i64) -> Watcher {
    let request = WatchCreateRequest {
        key: key.into(),
        prev_kv: true,
        start_revision,
        ..WatchCreateRequest::default()
    };
    client.watch(request).await.unwrap()
}

async fn previous(watcher: &mut Watcher) -> Bytes {
    loop {
        if let Some(event) = watcher.next().await.unwrap().unwrap().events.pop() {
            return event.prev_kv.unwrap().value;
        }
    }
}

fn range(key: &'static str, end: &'static str, limit: i64) -> RangeRequest {
    RangeRequest {
        key: key.into(),
        range_end: end.into(),
        limit,
        ..RangeRequest::default()
    }
}

fn write(key: &'static str) -> PutRequest {
    PutRequest {
        key: key.into(),
        ..PutRequest::default()
    }
}

fn txn(compare: Option<Compare>, success: Vec<Request>, failure: Vec<Request>) -> Vec<u8> {
    let [success, failure] = [success, failure].map(|ops| {
        ops.into_iter()
            .map(|op| RequestOp { request: Some(op) })
            .collect()
    });
    TxnRequest {
        compare: Vec::from_iter(compare),
        success,
        failure,
    }
    .encode_to_vec()
}

#[tokio::test]
async fn a_request_that_waits_for_the_disk_delays_no_other() {
    let fixture = Fixture::start();
    let (read, other) = (
        Request::RequestRange(range("/cold/a", "", 0)),
        Request::RequestPut(write("other")),
    );
    let is_absent = Compare {
        key: "/cold/a".into(),
        ..Compare::default()
    };
    let has_value = Compare {
        target: CompareTarget::Value.into(),
        target_union: Some(TargetUnion::Value(COLD.into())),
        ..is_absent.clone()
    };
    let is_unchanged = Compare {
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(1)),
        ..is_absent.clone()
    };
    let delete = DeleteRangeRequest {
        key: "/cold/".into(),
        range_end: "/cold0".into(),
        prev_kv: true,
    };
    let list = |limit| range("/cold/", "/cold0", limit).encode_to_vec();
    for (name, method, message) in [
        (
            "get",
            Method::Range,
            range("/cold/a", "", 0).encode_to_vec(),
        ),
        (
            "a key named like a probe",
            Method::Range,
            range("/cold/health", "", 0).encode_to_vec(),
        ),
        ("page", Method::Range, list(10)),
        ("list", Method::Range, list(0)),
        ("stream", Method::RangeStream, list(0)),
        ("leader", Method::Leader, write("/cold").encode_to_vec()),
        (
            "read-only transaction",
            Method::Txn,
            txn(None, vec![read.clone()], vec![]),
        ),
        (
            "read after a write",
            Method::Txn,
            txn(None, vec![other.clone(), read.clone()], vec![]),
        ),
        (
            "value comparison",
            Method::Txn,
            txn(Some(has_value), vec![other.clone()], vec![]),
        ),
        (
            "prev_kv",
            Method::Put,
            PutRequest {
                prev_kv: true,
                ..write("/cold/a")
            }
            .encode_to_vec(),
        ),
        (
            "ignore_value",
            Method::Put,
            PutRequest {
                ignore_value: true,
                ..write("/cold/a")
            }
            .encode_to_vec(),
        ),
        (
            "prefix quota",
            Method::Put,
            write("/cold/quota").encode_to_vec(),
        ),
        ("delete", Method::DeleteRange, delete.encode_to_vec()),
        (
            "update after a conflict",
            Method::Txn,
            txn(Some(is_unchanged), vec![other.clone()], vec![read.clone()]),
        ),
        (
            "create of an existing key",
            Method::Txn,
            txn(Some(is_absent), vec![other.clone()], vec![read.clone()]),
        ),
    ] {
        let method = varve_client::Method::repeatable(method.path());
        let blocked = async { fixture.client.call(method, &message).await.expect(name) };
        Box::pin(fixture.while_blocked(name, blocked, fixture.serve_others())).await;
    }
}

#[tokio::test]
async fn a_cold_previous_value_delays_only_its_stream() {
    let fixture = Fixture::start();
    let own = connect(&fixture.server);
    for is_past in [false, true] {
        let blocked = async {
            let early = if is_past {
                None
            } else {
                Some(watch(&own, "/cold/a", 0).await)
            };
            own.put("/cold/a", "new").await.unwrap();
            let written = own
                .status(StatusRequest {})
                .await
                .unwrap()
                .header
                .unwrap()
                .revision;
            let mut watcher = match early {
                Some(watcher) => watcher,
                None => watch(&own, "/cold/a", written).await,
            };
            assert_eq!(previous(&mut watcher).await, COLD);
        };
        Box::pin(fixture.while_blocked("watch", blocked, fixture.serve_others())).await;
    }
}

#[tokio::test]
async fn queued_cold_lists_do_not_keep_smaller_reads_from_the_disk() {
    const ADMITTED: usize = 16;
    let fixture = Fixture::start();
    for n in 0..200 {
        fixture
            .client
            .put(format!("/cold/{n}"), COLD)
            .await
            .unwrap();
    }
    let list = async |limit| {
        fixture
            .client
            .range(range("/cold/", "/cold0", limit))
            .await
            .unwrap()
    };
    let blocked = async {
        let smaller = async {
            fixture.until_waiting(ADMITTED).await;
            tokio::join!(list(40), list(1))
        };
        let pages = (0..2 * ADMITTED).map(|_| list(500));
        tokio::join!(futures_util::future::join_all(pages), smaller)
    };
    Box::pin(fixture.while_blocked("lists", blocked, fixture.until_waiting(ADMITTED + 2))).await;
}
