//! The model engine: ordered maps in memory.
//!
//! `Db::in_memory` runs on it, and tests compare real engines with it. The maps are persistent, so a commit copies only
//! the paths to its keys, and snapshots share the rest. "Durable" means "in this process".
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use rpds::RedBlackTreeMapSync;

use crate::{
    Batch, Bucket, Direction, Engine, Erasure, Error, ErrorKind, Export, KeyRange, Reclaimed,
    Result, Scan, Sizes, Snapshot, Stamp,
};

#[cfg(test)]
mod tests;

#[derive(Clone, Debug, Default)]
struct Pairs {
    map: RedBlackTreeMapSync<Bytes, Bytes>,
    /// The size of all keys and values.
    bytes: usize,
}

impl Pairs {
    fn apply(&mut self, key: &[u8], value: Option<&[u8]>) {
        let old = self.map.get(key).map(|old| key.len() + old.len());
        self.bytes -= old.unwrap_or(0);
        match value {
            // A slice of the batch would keep all of its buffer, including the rows that are deleted later.
            Some(value) => {
                let mut value = Bytes::from([key, value].concat());
                self.bytes += value.len();
                self.map.insert_mut(value.split_to(key.len()), value);
            }
            None if old.is_some() => _ = self.map.remove_mut(key),
            None => {}
        }
    }
}

#[derive(Clone, Debug, Default)]
struct Root {
    buckets: BTreeMap<Bytes, Pairs>,
    stamp: Option<Stamp>,
}

/// An in-memory engine for tests and temporary data. It is the reference model
/// for other engines.
///
/// ```
/// use std::sync::Arc;
/// use varve_backend::{Backend, BackendOptions, Bucket, Error, MemoryEngine};
///
/// let engine = Arc::new(MemoryEngine::new());
/// engine.fail_next_commit(Error::invalid("a broken disk"));
/// let backend = Backend::open(engine, BackendOptions::manual())?;
/// let mut guard = backend.begin();
/// guard.put(Bucket::new("colors"), "sky".into(), "blue".into());
/// guard.end();
/// assert!(backend.force_commit().is_err());
/// # Ok::<(), Error>(())
/// ```
#[derive(Debug, Default)]
pub struct MemoryEngine {
    root: RwLock<Arc<Root>>,
    writer: Mutex<Writer>,
    readers: Arc<AtomicU64>,
}

#[derive(Debug, Default)]
struct Writer {
    failure: Option<Error>,
    fail_next: Option<Error>,
}

impl MemoryEngine {
    /// An empty store.
    pub fn new() -> Self {
        Self::default()
    }

    /// Simulates a disk failure: the next commit applies nothing and returns `error`, and all later
    /// commits are rejected.
    pub fn fail_next_commit(&self, error: Error) {
        self.writer.lock().fail_next = Some(error);
    }
}

impl Engine for MemoryEngine {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>> {
        let root = Arc::clone(&self.root.read());
        self.readers.fetch_add(1, Ordering::Relaxed);
        Ok(Arc::new(MemorySnapshot {
            root,
            readers: Arc::clone(&self.readers),
        }))
    }

    fn commit(&self, batch: &Batch) -> Result<()> {
        let mut writer = self.writer.lock();
        if let Some(first) = &writer.failure {
            return Err(ErrorKind::Poisoned {
                first: first.clone(),
            }
            .into());
        }
        batch.validate()?;
        if let Some(error) = writer.fail_next.take() {
            writer.failure = Some(error.clone());
            return Err(error);
        }
        if batch.is_empty() {
            return Ok(());
        }
        let mut root = Root::clone(&self.root.read());
        root.stamp = batch.stamp().or(root.stamp);
        for bucket in batch.buckets() {
            let name = Bytes::from_static(bucket.as_bytes());
            if batch.removes(bucket) {
                root.buckets.remove(&name);
            }
            if batch.creates(bucket) {
                root.buckets.entry(name.clone()).or_default();
            }
            if let Some(pairs) = root.buckets.get_mut(&name) {
                for (key, value) in batch.rows(bucket) {
                    pairs.apply(key, value);
                }
            }
        }
        *self.root.write() = Arc::new(root);
        Ok(())
    }

    fn sizes(&self) -> Sizes {
        let root = Arc::clone(&self.root.read());
        let bytes: usize = root.buckets.values().map(|pairs| pairs.bytes).sum();
        Sizes {
            total_bytes: bytes as u64,
            in_use_bytes: bytes as u64,
            open_readers: self.readers.load(Ordering::Relaxed),
        }
    }

    fn export(&self) -> Result<Box<dyn Export>> {
        Ok(Box::new(crate::ImageExport::new(self.snapshot()?)?))
    }

    fn reclaim(&self) -> Result<Reclaimed> {
        let bytes = self.sizes().total_bytes;
        Ok(Reclaimed {
            bytes_before: bytes,
            bytes_after: bytes,
        })
    }

    /// It has no files.
    fn erase(&self, _: Duration, _: &mut dyn FnMut() -> Result<()>) -> Result<Erasure> {
        Ok(Erasure::Complete)
    }
}

#[derive(Debug)]
struct MemorySnapshot {
    root: Arc<Root>,
    readers: Arc<AtomicU64>,
}

impl Drop for MemorySnapshot {
    fn drop(&mut self) {
        self.readers.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Snapshot for MemorySnapshot {
    fn checks_cache(&self) -> bool {
        true
    }

    fn buckets(&self) -> Result<Vec<Bytes>> {
        Ok(self.root.buckets.keys().cloned().collect())
    }

    fn stamp(&self) -> Option<Stamp> {
        self.root.stamp
    }

    fn has_bucket(&self, bucket: Bucket) -> Result<bool> {
        Ok(self.root.buckets.contains_key(bucket.as_bytes()))
    }

    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self
            .root
            .buckets
            .get(bucket.as_bytes())
            .and_then(|pairs| pairs.map.get(key))
            .cloned())
    }

    fn scan_bucket_name(
        &self,
        name: &[u8],
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Box<dyn Scan + '_>> {
        let Some(pairs) = self.root.buckets.get(name).filter(|_| !range.is_empty()) else {
            return Ok(Box::new(MemoryScan {
                pairs: std::iter::empty(),
            }));
        };
        let end = range.end_bound().map(Bytes::copy_from_slice);
        let pairs = pairs
            .map
            .range::<Bytes, _>((Bound::Included(range.start.clone()), end));
        Ok(match direction {
            Direction::Forward => Box::new(MemoryScan { pairs }),
            Direction::Backward => Box::new(MemoryScan { pairs: pairs.rev() }),
        })
    }
}

struct MemoryScan<I> {
    pairs: I,
}

impl<'a, I: Iterator<Item = (&'a Bytes, &'a Bytes)> + Send> Scan for MemoryScan<I> {
    fn next(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        Ok(self.pairs.next().map(|(k, v)| (k.clone(), v.clone())))
    }
}
