//! A few cold gets among cached ones neither stop a tokio worker nor add system calls to the cached gets.
use std::collections::BTreeSet;
use std::fs::read_to_string;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use varve_client::{Client, Config};
use varve_server::EngineKind;
use varve_testkit::{DiskReads, TIMEOUT, wait_for};
use varve_vfs::{Fs as _, OpenOptions, RealFs, drop_cached_pages};

use crate::EXCLUSIVE;
use crate::meter::Meter;
use crate::store::{VALUE_BYTES, files, filled, io_counter, key, stop};

const KEYS: usize = (48 << 20) / VALUE_BYTES;
const COLD_GETS: usize = 5;
const CACHED_GETS: usize = 200;
/// A get touches at most this many of the chunks that `mincore` checks at once.
const CHUNKS_PER_GET: u128 = 8;
/// The shortest reuse of a `mincore` result, less a tick of the coarse clock that measures it.
const MIN_REUSE_MS: u128 = 40;
/// Outlasts the longest reuse.
const RESULTS_EXPIRE: Duration = Duration::from_millis(1100);

fn threads() -> BTreeSet<PathBuf> {
    let entries = std::fs::read_dir("/proc/self/task").unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

/// The blocking pool's threads have the same name, so call this before the member starts any.
fn new_workers(old_threads: &BTreeSet<PathBuf>) -> Vec<PathBuf> {
    let cores = std::thread::available_parallelism().unwrap().get();
    wait_for("the workers' names", || {
        let mut new = &threads() - old_threads;
        new.retain(|thread| read_to_string(thread.join("comm")).is_ok_and(|it| it == "tokio\n"));
        (new.len() >= cores).then(|| Vec::from_iter(new))
    })
}

fn major_faults(threads: &[PathBuf]) -> u64 {
    let faults = threads.iter().map(|thread| {
        let stat = read_to_string(thread.join("stat")).unwrap();
        let (_, fields) = stat.rsplit_once(") ").unwrap();
        fields.split(' ').nth(9).unwrap().parse::<u64>().unwrap()
    });
    faults.sum()
}

/// Pages that a running member has touched stay in the cache.
fn evict(dir: &Path) {
    for path in files(&dir.join("member")) {
        // A running member may have removed it.
        if let Ok(file) = RealFs.open(&path, OpenOptions::read_write()) {
            file.sync_data().unwrap();
            drop_cached_pages(&*file);
        }
    }
}

async fn check(engine: EngineKind) {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let data = dir.path().join("data");
    let builder = filled(&data, engine, KEYS).await.memory_map(true);
    evict(&data);
    let old_threads = threads();
    let bound = builder.bind().unwrap();
    let workers = new_workers(&old_threads);
    let server = bound.start().unwrap();
    server.ready().await.unwrap();
    let client = Client::new(&Config::new([server.client_url().to_string()])).unwrap();
    let get = async |n| assert_eq!(client.get(key(n)).await.unwrap().kvs.len(), 1);
    get(0).await;
    // The start may have read ahead.
    tokio::time::sleep(RESULTS_EXPIRE).await;
    evict(&data);
    tokio::time::sleep(RESULTS_EXPIRE).await;
    // This loads the program, whose code would otherwise cause faults too.
    DiskReads::measure(|| ());

    let mut meter = Meter::attach(dir.path());
    let faults = major_faults(&workers);
    for round in 1..=COLD_GETS {
        let disk_bytes = io_counter("read_bytes");
        get(round * KEYS / (COLD_GETS + 1)).await;
        assert!(
            io_counter("read_bytes") > disk_bytes && meter.take_mincore_calls() > 0,
            "{engine}: get {round} was not cold"
        );

        // Results expire by time, so a slower machine may make more calls. Without reuse, each get makes about three.
        let began = Instant::now();
        for _ in 0..CACHED_GETS {
            get(0).await;
        }
        let calls = meter.take_mincore_calls() as u128;
        let limit = CHUNKS_PER_GET * (began.elapsed().as_millis() / MIN_REUSE_MS + 1);
        println!("{engine}: {calls} of {limit} mincore calls for {CACHED_GETS} cached gets");
        assert!(calls <= limit, "{engine}: {calls} calls, limit {limit}");
    }
    assert_eq!(major_faults(&workers), faults, "{engine}");
    drop((meter, client));
    drop(stop(server).await);
}

#[tokio::test]
#[ignore = "needs root, strace, a target directory on a disk"]
async fn cold_gets_neither_fault_on_workers_nor_slow_cached_gets() {
    let _exclusive = EXCLUSIVE.lock().await;
    varve_server::allow_mincore();
    for engine in [EngineKind::Btree, EngineKind::Lsm] {
        let checked = tokio::time::timeout(TIMEOUT, Box::pin(check(engine)));
        checked.await.unwrap();
    }
}
