//! The workloads. Each is a function of the round number, so every database gets the same operations.

use fastrand::Rng;

use crate::contender::{Contender, Key, Result};

/// Keys written before the first measurement, in ascending order.
pub const LOADED_KEYS: u64 = 200_000;
pub const VALUE_BYTES: usize = 100;
const TRANSACTION_KEYS: usize = 1000;

/// Arguments: the database, the number of operations and the round. Returns a checksum of the data it read.
type Run = fn(&dyn Contender, u64, u64) -> Result<u64>;

pub struct Workload {
    pub name: &'static str,
    /// Operations per round. Results are per operation.
    pub operations: u64,
    pub run: Run,
}

const fn workload(name: &'static str, operations: u64, run: Run) -> Workload {
    Workload {
        name,
        operations,
        run,
    }
}

pub const ALL: [Workload; 8] = [
    workload("Get", 20_000, gets),
    workload("Scan of 100 keys", 500, |db, n, round| {
        scans(db, n, round, 100)
    }),
    workload("Scan of 100,000 keys", 1, |db, n, round| {
        scans(db, n, round, 100_000)
    }),
    workload("Durable put", 30, |db, n, round| puts(db, n, round, true)),
    workload("Durable transaction, 1,000 ascending keys", 5, ascending),
    workload("Durable transaction, 1,000 random keys", 5, random),
    workload("Buffered put", 5000, |db, n, round| {
        puts(db, n, round, false)
    }),
    workload("Buffered transaction, 2 gets and 2 puts", 2500, swaps),
];

/// Each kind of insert has its own table, so that reads cover only the loaded keys.
fn key(table: u8, number: u64) -> Key {
    let mut key = *b"table/?/........";
    key[6] = table;
    key[8..].copy_from_slice(&number.to_be_bytes());
    key
}

fn value(rng: &mut Rng) -> [u8; VALUE_BYTES] {
    let mut value = [0; VALUE_BYTES];
    rng.fill(&mut value);
    value
}

fn write_all(db: &dyn Contender, keys: impl Iterator<Item = Key>, seed: u64) -> Result<u64> {
    let mut rng = Rng::with_seed(seed);
    for keys in keys.collect::<Vec<_>>().chunks(TRANSACTION_KEYS) {
        db.put_many(keys, &value(&mut rng))?;
    }
    Ok(0)
}

pub fn load(db: &dyn Contender) -> Result<()> {
    write_all(db, (0..LOADED_KEYS).map(|n| key(b'a', n)), 0).map(drop)
}

fn gets(db: &dyn Contender, count: u64, round: u64) -> Result<u64> {
    let mut rng = Rng::with_seed(round);
    let get = |_| db.get(&key(b'a', rng.u64(..LOADED_KEYS)));
    (0..count).map(get).sum()
}

fn scans(db: &dyn Contender, count: u64, round: u64, len: u64) -> Result<u64> {
    let mut rng = Rng::with_seed(round);
    let scan = |_| {
        let start = rng.u64(..LOADED_KEYS - len);
        db.scan(&key(b'a', start), &key(b'a', start + len))
    };
    (0..count).map(scan).sum()
}

fn puts(db: &dyn Contender, count: u64, round: u64, durable: bool) -> Result<u64> {
    let mut rng = Rng::with_seed(round);
    let table = if durable { b'b' } else { b'c' };
    for _ in 0..count {
        db.put(&key(table, rng.u64(..)), &value(&mut rng), durable)?;
    }
    if !durable {
        db.flush()?;
    }
    Ok(0)
}

fn ascending(db: &dyn Contender, count: u64, round: u64) -> Result<u64> {
    let keys = count * TRANSACTION_KEYS as u64;
    write_all(db, (0..keys).map(|n| key(b'z', round * keys + n)), round)
}

fn random(db: &dyn Contender, count: u64, round: u64) -> Result<u64> {
    let mut rng = Rng::with_seed(round);
    let keys = (0..count * TRANSACTION_KEYS as u64).map(|_| key(b'd', rng.u64(..)));
    write_all(db, keys, round)
}

fn swaps(db: &dyn Contender, count: u64, round: u64) -> Result<u64> {
    let mut rng = Rng::with_seed(round);
    let mut last = key(b'a', 0);
    for _ in 0..count {
        last = key(b'a', rng.u64(..LOADED_KEYS));
        db.swap(&last, &key(b'a', rng.u64(..LOADED_KEYS)))?;
    }
    db.flush()?;
    db.get(&last)
}
