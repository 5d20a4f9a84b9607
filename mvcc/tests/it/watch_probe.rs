//! An engine that counts the reads of bucket `key`.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use varve_backend::{
    Batch, Bucket, Direction, Engine, Export, KeyRange, MemoryEngine, Reclaimed, Result, Scan,
    Sizes, Snapshot,
};
use varve_mvcc::schema;
use varve_mvcc::store::{Store, StoreOptions, WatchLimits};

use crate::support::{manual_options, open_on};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reads {
    pub(crate) scans: usize,
    /// The rows that scans returned.
    pub(crate) scanned: usize,
    /// The rows that were read one by one.
    pub(crate) gets: usize,
}

#[derive(Default)]
pub(crate) struct Probe {
    reads: Mutex<Reads>,
    hook: Mutex<Option<Box<dyn FnOnce() + Send>>>,
}

impl fmt::Debug for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.reads.fmt(f)
    }
}

impl Probe {
    /// Returns the reads since the last call. Only committed rows are read from the engine.
    pub(crate) fn take(&self) -> Reads {
        std::mem::take(&mut self.reads.lock())
    }

    pub(crate) fn on_next_read(&self, hook: impl FnOnce() + Send + 'static) {
        *self.hook.lock() = Some(Box::new(hook));
    }

    fn count(&self, bucket: &[u8], add: impl FnOnce(&mut Reads)) {
        if bucket == schema::KEY.as_bytes() {
            add(&mut self.reads.lock());
            let hook = self.hook.lock().take();
            if let Some(hook) = hook {
                hook();
            }
        }
    }
}

pub(crate) fn open_probed(watch: WatchLimits) -> (Store, Arc<Probe>) {
    let probe = Arc::new(Probe::default());
    let engine = Probed(MemoryEngine::new(), Arc::clone(&probe));
    let options = StoreOptions {
        watch,
        ..manual_options()
    };
    (open_on(Arc::new(engine), options), probe)
}

#[derive(Debug)]
struct Probed<T>(T, Arc<Probe>);

impl Engine for Probed<MemoryEngine> {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>> {
        Ok(Arc::new(Probed(self.0.snapshot()?, Arc::clone(&self.1))))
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

impl Snapshot for Probed<Arc<dyn Snapshot>> {
    fn buckets(&self) -> Result<Vec<Bytes>> {
        self.0.buckets()
    }
    fn has_bucket(&self, bucket: Bucket) -> Result<bool> {
        self.0.has_bucket(bucket)
    }
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        self.1.count(bucket.as_bytes(), |reads| reads.gets += 1);
        self.0.get(bucket, key)
    }
    fn scan_bucket_name(
        &self,
        name: &[u8],
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Box<dyn Scan + '_>> {
        self.1.count(name, |reads| reads.scans += 1);
        Ok(Box::new(ProbedScan {
            inner: self.0.scan_bucket_name(name, range, direction)?,
            bucket: name.to_vec(),
            probe: &self.1,
        }))
    }
}

struct ProbedScan<'a> {
    inner: Box<dyn Scan + 'a>,
    bucket: Vec<u8>,
    probe: &'a Probe,
}

impl Scan for ProbedScan<'_> {
    fn next(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        let row = self.inner.next()?;
        let rows = usize::from(row.is_some());
        self.probe
            .count(&self.bucket, |reads| reads.scanned += rows);
        Ok(row)
    }
}
