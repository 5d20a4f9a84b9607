//! redb as a storage engine: the worked example of the guide in `backend/README.md`.
//!
//! A bucket is a table of redb, a batch is a write transaction, and a snapshot is a read transaction.
//! The numbers of the steps are those of the guide.
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use redb::{CompactionError, CompactionMode, Database, ReadTransaction, ReadableDatabase};
use redb::{ReadableTable, TableDefinition, TableError, TableHandle, WriteTransaction};
use varve_backend::{
    Batch, Bucket, Direction, Engine, Error, ErrorKind, Export, ImageExport, KeyRange, Op,
    Reclaimed, Result, Scan, Sizes, Snapshot,
};

type Pairs = redb::OwnedRange<&'static [u8], &'static [u8]>;
type Table = redb::ReadOnlyTable<&'static [u8], &'static [u8]>;

fn definition(bucket: &str) -> TableDefinition<'_, &'static [u8], &'static [u8]> {
    TableDefinition::new(bucket)
}

/// Each call of redb has its own type of error. The contract has one type for all engines.
fn failed(error: impl Into<redb::Error>) -> Error {
    ErrorKind::Engine(Box::new(error.into())).into()
}

/// A redb file behind the engine contract.
#[derive(Debug)]
pub(crate) struct RedbEngine {
    /// Each snapshot holds a clone: it keeps the database open, and the count tells how many are alive.
    /// `reclaim` alone takes the lock for writing.
    db: Arc<RwLock<Database>>,
    /// The first failure of a commit. Its lock lets one commit run at a time.
    failure: Mutex<Option<Error>>,
    path: PathBuf,
    file_bytes: AtomicU64,
}

impl RedbEngine {
    /// Opens a file and creates it if it is missing.
    pub(crate) fn open(path: impl AsRef<Path>) -> Result<Self> {
        let db = Database::create(&path).map_err(failed)?;
        Self::new(db, path.as_ref())
    }

    /// Takes a database that is open already. `path` is its file.
    pub(crate) fn new(db: Database, path: &Path) -> Result<Self> {
        let engine = Self {
            db: Arc::new(RwLock::new(db)),
            failure: Mutex::new(None),
            path: path.to_owned(),
            file_bytes: AtomicU64::new(0),
        };
        engine.measure()?;
        Ok(engine)
    }

    /// Step 7: the length of the file is read once per commit, not once per question.
    fn measure(&self) -> Result<u64> {
        let file = std::fs::metadata(&self.path).map_err(|e| Error::io("stat", &self.path, e))?;
        self.file_bytes.store(file.len(), Ordering::Relaxed);
        Ok(file.len())
    }

    /// Step 3: redb syncs a transaction before `commit` returns, and shows it to readers after that.
    fn write(&self, batch: &Batch) -> Result<()> {
        let tx = self.db.read().begin_write().map_err(failed)?;
        for bucket in batch.buckets() {
            apply(&tx, batch, bucket)?;
        }
        tx.commit().map_err(failed)?;
        self.measure().map(drop)
    }
}

/// Step 2: first the old content goes, then the bucket is made, then each key gets its operation.
fn apply(tx: &WriteTransaction, batch: &Batch, bucket: Bucket) -> Result<()> {
    if batch.removes(bucket) {
        tx.delete_table(definition(bucket.name())).map_err(failed)?;
    }
    // `open_table` creates what is missing, and a delete must not create a bucket.
    let mut tables = tx.list_tables().map_err(failed)?;
    if !batch.creates(bucket) && !tables.any(|table| table.name() == bucket.name()) {
        return Ok(());
    }
    let mut table = tx.open_table(definition(bucket.name())).map_err(failed)?;
    for (key, op) in batch.ops(bucket) {
        match op {
            Op::Put(value) => table.insert(&key[..], &value[..]).map_err(failed)?,
            Op::Delete => table.remove(&key[..]).map_err(failed)?,
        };
    }
    Ok(())
}

impl Engine for RedbEngine {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>> {
        let tx = self.db.read().begin_read().map_err(failed)?;
        let db = Arc::clone(&self.db);
        Ok(Arc::new(RedbSnapshot { tx, _db: db }))
    }

    fn commit(&self, batch: &Batch) -> Result<()> {
        let mut failure = self.failure.lock();
        if let Some(first) = failure.clone() {
            return Err(ErrorKind::Poisoned { first }.into());
        }
        batch.validate()?; // step 1: before anything is written
        let outcome = self.write(batch);
        *failure = outcome.clone().err(); // step 4: all later commits are refused
        outcome
    }

    fn sizes(&self) -> Sizes {
        let bytes = self.file_bytes.load(Ordering::Relaxed);
        Sizes {
            total_bytes: bytes,
            in_use_bytes: bytes, // redb finds free pages by a walk over the file: too slow here
            open_readers: Arc::strong_count(&self.db) as u64 - 1,
        }
    }

    fn export(&self) -> Result<Box<dyn Export>> {
        Ok(Box::new(ImageExport::new(self.snapshot()?)?))
    }

    /// Step 8. redb compacts only while nobody reads. Snapshots that are asked for meanwhile wait.
    fn reclaim(&self) -> Result<Reclaimed> {
        let _no_commit = self.failure.lock();
        let bytes_before = self.measure()?;
        match self.db.write().compact(CompactionMode::Balanced) {
            Ok(_) | Err(CompactionError::TransactionInProgress) => {}
            Err(error) => return Err(failed(error)),
        }
        let bytes_after = self.measure()?;
        Ok(Reclaimed {
            bytes_before,
            bytes_after,
        })
    }
}

/// Step 5: a read transaction never changes, and what is read from it is copied.
#[derive(Debug)]
struct RedbSnapshot {
    tx: ReadTransaction,
    _db: Arc<RwLock<Database>>,
}

impl RedbSnapshot {
    fn table(&self, name: &str) -> Result<Option<Table>> {
        match self.tx.open_table(definition(name)) {
            Ok(table) => Ok(Some(table)),
            Err(TableError::TableDoesNotExist(_)) => Ok(None),
            Err(error) => Err(failed(error)),
        }
    }
}

impl Snapshot for RedbSnapshot {
    fn buckets(&self) -> Result<Vec<Bytes>> {
        let tables = self.tx.list_tables().map_err(failed)?;
        let mut names: Vec<Bytes> = tables.map(|t| t.name().to_owned().into()).collect();
        names.sort_unstable();
        Ok(names)
    }

    fn has_bucket(&self, bucket: Bucket) -> Result<bool> {
        Ok(self.table(bucket.name())?.is_some())
    }

    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        let Some(table) = self.table(bucket.name())? else {
            return Ok(None);
        };
        let value = table.get(key).map_err(failed)?;
        Ok(value.map(|value| Bytes::copy_from_slice(value.value())))
    }

    fn scan_bucket_name(
        &self,
        name: &[u8],
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Box<dyn Scan + '_>> {
        // No bucket has a name that is not UTF-8, and what is missing is empty.
        let name = std::str::from_utf8(name).ok().filter(|_| !range.is_empty());
        let table = name.map_or(Ok(None), |name| self.table(name))?;
        let bounds = (Bound::Included(&range.start[..]), range.end_bound());
        let pairs = table.map(|table| table.range_owned(bounds));
        let pairs = pairs.transpose().map_err(failed)?;
        Ok(Box::new(RedbScan { pairs, direction }))
    }
}

/// Step 6: `None` once the range is read.
struct RedbScan {
    pairs: Option<Pairs>,
    direction: Direction,
}

impl Scan for RedbScan {
    fn next(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        let next = self.pairs.as_mut().and_then(|pairs| match self.direction {
            Direction::Forward => pairs.next(),
            Direction::Backward => pairs.next_back(),
        });
        let Some(pair) = next else {
            self.pairs = None;
            return Ok(None);
        };
        let (key, value) = pair.map_err(failed)?;
        let copy = Bytes::copy_from_slice;
        Ok(Some((copy(key.value()), copy(value.value()))))
    }
}
