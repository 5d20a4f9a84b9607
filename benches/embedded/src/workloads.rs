//! The workloads. Each is a function of the round number, so every database gets the same operations.

use crate::contender::{Contender, Key, Result};
use crate::data::{Data, value};

const THREADS: u64 = 8;
const BATCH_KEYS: u64 = 1000;
const LOAD_KEYS: u64 = 100_000;

/// Arguments: the database, the keys, the number of operations and the round. Returns a checksum of the data it read.
type Run = fn(&dyn Contender, Data, u64, u64) -> Result<u64>;

pub struct Workload {
    pub name: &'static str,
    /// Operations per round, or `None` for one per loaded key. Results are per operation.
    pub operations: Option<u64>,
    pub run: Run,
}

const fn workload(name: &'static str, operations: Option<u64>, run: Run) -> Workload {
    Workload {
        name,
        operations,
        run,
    }
}

pub const ALL: [Workload; 8] = [
    workload("Get, \u{b5}s", Some(50_000), |db, data, count, round| {
        data.loaded(round, count).map(|key| db.get(&key)).sum()
    }),
    workload("Get of a missing key, \u{b5}s", Some(50_000), missing),
    workload(
        "Range of 10, \u{b5}s",
        Some(5000),
        |db, data, count, round| data.loaded(round, count).map(|key| db.scan(&key, 10)).sum(),
    ),
    workload("Full scan, \u{b5}s per key", None, |db, _, _, _| {
        db.scan(&[0; 24], usize::MAX)
    }),
    workload(
        "Durable put, \u{b5}s",
        Some(300),
        |db, data, count, round| overwrite(db, data.loaded(round, count), 1, true),
    ),
    workload(
        "Durable read-modify-write, 8 threads, \u{b5}s",
        Some(800),
        increments,
    ),
    workload(
        "Durable batches of 1,000, \u{b5}s per key",
        Some(20_000),
        |db, data, count, round| overwrite(db, data.loaded(round, count), BATCH_KEYS, true),
    ),
    workload(
        "Buffered put, \u{b5}s",
        Some(10_000),
        |db, data, count, round| overwrite(db, data.loaded(round, count), 1, false),
    ),
];

/// Writes all keys in durable transactions of 100,000.
pub fn load(db: &dyn Contender, data: Data) -> Result<()> {
    for first in (0..data.keys).step_by(LOAD_KEYS as usize) {
        let numbers = first..data.keys.min(first + LOAD_KEYS);
        let pairs: Vec<_> = numbers.map(|n| (data.key(n), value(n))).collect();
        db.put(&pairs, true)?;
    }
    Ok(())
}

/// Each key sorts next to a loaded one.
fn missing(db: &dyn Contender, data: Data, count: u64, round: u64) -> Result<u64> {
    let get = |mut key: Key| {
        key[23] ^= 1;
        db.get(&key)
    };
    data.loaded(round, count).map(get).sum()
}

fn overwrite(
    db: &dyn Contender,
    keys: impl Iterator<Item = Key>,
    batch: u64,
    durable: bool,
) -> Result<u64> {
    let pairs: Vec<_> = keys.zip((0..).map(value)).collect();
    for pairs in pairs.chunks(batch as usize) {
        db.put(pairs, durable)?;
    }
    if !durable {
        db.flush()?;
    }
    db.get(&pairs[0].0)
}

fn increments(db: &dyn Contender, data: Data, count: u64, round: u64) -> Result<u64> {
    let keys = move |thread| data.loaded(round * THREADS + thread, count / THREADS);
    std::thread::scope(|scope| {
        let spawn =
            |thread| scope.spawn(move || keys(thread).try_for_each(|key| db.increment(&key)));
        let threads: Vec<_> = (0..THREADS).map(spawn).collect();
        let mut results = threads.into_iter().map(|thread| thread.join());
        results.try_for_each(|result| result.expect("a writer panicked"))
    })?;
    keys(0).map(|key| db.get(&key)).sum()
}
