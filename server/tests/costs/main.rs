//! Bounds what a request costs a member, by counts instead of time. The counters cover the whole process, so this is a
//! separate program whose tests run one at a time. Run it with `--nocapture` to see the counts.
#![cfg(target_os = "linux")]
#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test and its helpers"
)]

mod cold;
mod growth;
mod meter;
mod store;

use meter::{Cost, Meter, UNITS};
use varve_client::{Client, Config, range_prefix};
use varve_proto::etcdserverpb::WatchCreateRequest;
use varve_server::{EngineKind, Server, ServerBuilder};
use varve_testkit::TIMEOUT;

/// Each test holds this from its first line.
static EXCLUSIVE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// The requests in one sample. The backend commits about once for this many puts.
const BATCH: usize = 20;
const SAMPLES: usize = 15;
const KEYS: usize = 100;
const WATCHERS: usize = 10;

/// The limits for one batch. A list returns all keys, and `watch` is a put with its event for each watcher.
const LIMITS: [(&str, Cost); 4] = [
    ("get", [50, 0, 75]),
    ("list", [75, 0, 3200]),
    ("put", [135, 26, 800]),
    ("watch", [170, 26, 1300]),
];

/// A low quantile ignores the batches during which a timer fired, and the few whose commit ended late.
async fn measure(meter: &mut Meter, mut request: impl AsyncFnMut(String)) -> Cost {
    let mut samples = Vec::new();
    meter.take();
    for _ in 0..SAMPLES {
        for n in 0..BATCH {
            request(format!("key/{n}")).await;
        }
        samples.push(meter.take());
    }
    std::array::from_fn(|unit| {
        samples.sort_by_key(|cost| cost[unit]);
        samples[SAMPLES / 4][unit]
    })
}

/// Returns the limits that a member exceeds.
async fn excesses(meter: &mut Meter, builder: ServerBuilder) -> Vec<String> {
    let value = || "v".repeat(256);
    let server = builder.start().unwrap();
    server.ready().await.unwrap();
    for n in 0..KEYS {
        server
            .client()
            .put(format!("key/{n}"), value())
            .await
            .unwrap();
    }
    // After a restart, reads reach the engine.
    let builder = server.to_builder();
    server.shutdown().unwrap();
    let server = builder.start().unwrap();
    server.ready().await.unwrap();
    let client = Client::new(&Config::new([server.client_url().to_string()])).unwrap();

    let get = measure(meter, async |key| {
        assert_eq!(client.get(key).await.unwrap().kvs.len(), 1);
    })
    .await;
    let list = measure(meter, async |_| {
        assert_eq!(
            client.range(range_prefix("key/")).await.unwrap().kvs.len(),
            KEYS
        );
    })
    .await;
    let put = measure(meter, async |key| {
        drop(client.put(key, value()).await.unwrap());
    })
    .await;
    let mut watchers = Vec::new();
    for _ in 0..WATCHERS {
        let request = WatchCreateRequest {
            key: "key/".into(),
            range_end: "key0".into(),
            ..WatchCreateRequest::default()
        };
        watchers.push(client.watch(request).await.unwrap());
    }
    let watch = measure(meter, async |key| {
        client.put(key, value()).await.unwrap();
        for watcher in &mut watchers {
            assert_eq!(watcher.next().await.unwrap().unwrap().events.len(), 1);
        }
    })
    .await;
    drop((watchers, client));
    // The client must close its connection meanwhile.
    tokio::task::spawn_blocking(|| server.shutdown())
        .await
        .unwrap()
        .unwrap();

    let mut exceeded = Vec::new();
    for ((request, limit), cost) in LIMITS.into_iter().zip([get, list, put, watch]) {
        println!("{request}: {cost:?} of {limit:?} {UNITS:?}");
        let units = (0..UNITS.len()).filter(|unit| cost[*unit] > limit[*unit]);
        exceeded.extend(units.map(|unit| format!("{request}: {}", UNITS[unit])));
    }
    exceeded
}

/// Configured like the binary, except that counts trigger its commits.
fn member(engine: EngineKind) -> ServerBuilder {
    let builder = Server::builder()
        .temporary()
        .engine(engine)
        .memory_map(true);
    builder
        .flag("backend-batch-interval", "1h")
        .flag("backend-batch-limit", BATCH)
}

#[tokio::test]
#[ignore = "needs root, strace"]
async fn requests_stay_within_their_limits() {
    let _exclusive = EXCLUSIVE.lock().await;
    varve_server::allow_mincore();
    let dir = tempfile::tempdir().unwrap();
    let mut meter = Meter::attach(dir.path());
    let mut check = async |builder| {
        tokio::time::timeout(TIMEOUT, excesses(&mut meter, builder))
            .await
            .unwrap()
    };
    for engine in [EngineKind::Btree, EngineKind::Lsm] {
        assert_eq!(check(member(engine)).await, [""; 0], "{engine}");
    }

    // Two seeded regressions: every read copies its pages, and every put commits.
    let seeded = member(EngineKind::Btree)
        .memory_map(false)
        .flag("backend-batch-limit", 1);
    let found = check(seeded).await;
    for expected in [
        "get: system calls",
        "get: allocations",
        "put: syncs",
        "list: system calls",
    ] {
        assert!(
            found.iter().any(|excess| excess == expected),
            "{expected} is not in {found:?}"
        );
    }
}
