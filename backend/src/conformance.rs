//! A test suite for the engine contract (feature `conformance`).
//!
//! An engine's crate implements [`TestBed`] and calls [`run_all`] from one of its tests. Each guarantee
//! in the crate documentation has one test, and a failure panics with the guarantee's name.
//!
//! ```toml
//! [dev-dependencies]
//! varve-backend = { path = "../varve/backend", features = ["conformance"] }
//! ```
//!
//! ```rust
//! use std::sync::Arc;
//!
//! use varve_backend::conformance::{TestBed, run_all};
//! use varve_backend::{Engine, Error, MemoryEngine};
//!
//! /// The fixture for one guarantee. A persistent engine would store its path here.
//! #[derive(Default)]
//! struct Bed {
//!     engine: Arc<MemoryEngine>,
//! }
//!
//! impl TestBed for Bed {
//!     /// Opens the same store each time, empty at first.
//!     fn open(&mut self) -> Arc<dyn Engine> {
//!         self.engine.clone()
//!     }
//!
//!     fn is_persistent(&self) -> bool {
//!         false
//!     }
//!
//!     /// Discards unsynced data and, if possible, leaves a torn write.
//!     fn lose_power(&mut self) {}
//!
//!     /// Injects one storage failure.
//!     fn break_next_commit(&mut self, _: &Arc<dyn Engine>) {
//!         self.engine.fail_next_commit(Error::invalid("broken on purpose"));
//!     }
//!
//!     /// Opens an exported image, if the engine has bbolt's format.
//!     fn import(&mut self, _: Vec<u8>) -> Option<Arc<dyn Engine>> {
//!         None
//!     }
//! }
//!
//! // Call this from one of your tests.
//! run_all(|| Box::new(Bed::default()));
//! ```
#![expect(
    clippy::unwrap_used,
    reason = "a test suite: a failed step is a failed test"
)]
use std::sync::Arc;

use bytes::Bytes;

use crate::{Batch, Bucket, Direction, Engine, KeyRange, MemoryEngine, Snapshot};

mod files;
mod guarantees;
mod stamps;

/// The test fixture that connects an engine to the suite.
pub trait TestBed {
    /// Opens the engine under test, which must be empty on the first call. The suite drops all
    /// handles before it calls this again.
    fn open(&mut self) -> Arc<dyn Engine>;

    /// Whether committed data survives reopening the engine.
    fn is_persistent(&self) -> bool;

    /// Simulates power loss, so that the next `open` finds only durable data. Called only for
    /// persistent engines.
    fn lose_power(&mut self);

    /// Injects a storage failure into the engine's next commit.
    fn break_next_commit(&mut self, engine: &Arc<dyn Engine>);

    /// Opens an exported image, or returns `None` if the fixture cannot.
    fn import(&mut self, image: Vec<u8>) -> Option<Arc<dyn Engine>>;

    /// Creates a checkpoint at a new path and opens it. The default returns `None`, for engines
    /// without checkpoints.
    fn copy(&mut self, _engine: &Arc<dyn Engine>) -> Option<Arc<dyn Engine>> {
        None
    }

    /// The contents of all of the store's files, in any order. Without them, the suite cannot check an engine's claim to
    /// have erased deleted values.
    fn stored_bytes(&mut self) -> Option<Vec<u8>> {
        None
    }

    /// Makes one write or sync fail, after `skipped` more have succeeded, unless power is lost first. As on Linux, what a
    /// failed sync covers stays readable, but is not durable. The default does nothing.
    fn break_operation(&mut self, _skipped: u64) {}
}

/// One guarantee: its name and its test.
pub type Guarantee = (&'static str, fn(&mut dyn TestBed));

/// All guarantees in the order of the crate documentation.
pub const GUARANTEES: &[Guarantee] = guarantees::ALL;

/// Tests each guarantee with a new fixture.
pub fn run_all(mut make: impl FnMut() -> Box<dyn TestBed>) {
    for (name, test) in GUARANTEES {
        let mut bed = make();
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| test(&mut *bed)));
        assert!(
            outcome.is_ok(),
            "guarantee {name} was violated (see the panic above)"
        );
    }
}

/// Everything a snapshot shows, read forward; also checks that reading backward shows the same.
fn listing(snapshot: &dyn Snapshot) -> Vec<(Bytes, Vec<(Bytes, Bytes)>)> {
    let mut all = Vec::new();
    for name in snapshot.buckets().unwrap() {
        let forward = pairs(snapshot, &name, &KeyRange::all(), Direction::Forward);
        let mut backward = pairs(snapshot, &name, &KeyRange::all(), Direction::Backward);
        backward.reverse();
        assert_eq!(forward, backward);
        // Copies: values may borrow from the engine, and the suite compares across openings.
        let copy = |b: Bytes| Bytes::copy_from_slice(&b);
        all.push((
            copy(name),
            forward
                .into_iter()
                .map(|(k, v)| (copy(k), copy(v)))
                .collect(),
        ));
    }
    all
}

fn pairs(
    snapshot: &dyn Snapshot,
    name: &[u8],
    range: &KeyRange,
    direction: Direction,
) -> Vec<(Bytes, Bytes)> {
    let mut scan = snapshot.scan_bucket_name(name, range, direction).unwrap();
    let mut out = Vec::new();
    while let Some(pair) = scan.next().unwrap() {
        out.push(pair);
    }
    assert_eq!(
        scan.next().unwrap(),
        None,
        "an exhausted scan must keep returning None"
    );
    out
}

/// Reproducible numbers (xorshift).
struct Numbers(u64);

impl Numbers {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % limit
    }

    fn bytes(&mut self, limit: u64) -> Bytes {
        let len = usize::try_from(self.below(limit)).unwrap();
        let fill = u8::try_from(self.below(256)).unwrap();
        Bytes::from(vec![fill; len])
    }
}

/// A batch of random operations on two buckets.
fn random_batch(numbers: &mut Numbers) -> Batch {
    const BUCKETS: [Bucket; 2] = [Bucket::new("one"), Bucket::new("two")];
    let mut batch = Batch::new();
    for _ in 0..numbers.below(40) {
        let bucket = BUCKETS[usize::try_from(numbers.below(2)).unwrap()];
        let key = Bytes::from(format!("key{:04}", numbers.below(500)));
        match numbers.below(50) {
            0 => batch.delete_bucket(bucket),
            1 => batch.create_bucket(bucket),
            2..32 => {
                let limit = if numbers.below(30) == 0 { 9000 } else { 120 };
                let value = numbers.bytes(limit);
                batch.put(bucket, key, value);
            }
            _ => batch.delete(bucket, key),
        }
    }
    batch
}

/// Commits the same random batches to the engine and to a model, which must agree after each.
fn agree_with_model(engine: &Arc<dyn Engine>, seed: u64, rounds: u64) -> MemoryEngine {
    let model = MemoryEngine::new();
    let mut numbers = Numbers(seed);
    for round in 0..rounds {
        let batch = random_batch(&mut numbers);
        engine.commit(&batch).unwrap();
        model.commit(&batch).unwrap();
        if round % 5 == 4 {
            let ours = listing(&*engine.snapshot().unwrap());
            assert_eq!(ours, listing(&*model.snapshot().unwrap()));
        }
    }
    model
}
