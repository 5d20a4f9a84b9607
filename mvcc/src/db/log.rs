//! The log in front of an engine whose commits need several syncs (`docs/formats/db.md`).

use bytes::Bytes;
use varve_backend::Result;

use super::lineage::Lineage;
use super::ttl::tagged_deadline;
use crate::record::check_size;

mod encoded;
#[cfg(feature = "btree")]
pub(super) mod wal;

pub(super) use encoded::EncodedWrites;

/// A put, or a deletion if there is no value.
#[derive(Debug)]
pub(super) struct Operation {
    pub key: Bytes,
    pub value: Option<Bytes>,
    pub lease: i64,
}

impl Operation {
    /// Whether `Db` can have written it.
    pub(super) fn is_valid(&self) -> bool {
        let value = self.value.as_deref().unwrap_or_default();
        let has_known_lease = self.lease == 0 || tagged_deadline(self.lease).is_some();
        has_known_lease && (self.value.is_none() || check_size(&self.key, value).is_ok())
    }
}

/// The writes that created one revision.
#[derive(Debug)]
pub(super) struct Record {
    pub revision: i64,
    pub operations: Vec<Operation>,
}

/// What the last process left in the log.
#[derive(Debug, Default)]
pub(super) struct Contents {
    /// Oldest first.
    pub records: Vec<Record>,
    /// The newest revision that the engine is known to have committed.
    pub in_engine: i64,
    /// `None` before version 3.
    pub lineage: Option<Lineage>,
}

/// A log starts closed, and [`remove`](Self::remove) opens it. A shortage closes it again.
pub(super) trait Log: Send + Sync {
    fn read(&self) -> Result<Contents>;

    /// If false, it can only be read and removed.
    fn is_enabled(&self) -> bool;

    /// If false, every commit goes straight to the engine.
    fn accepts_records(&self) -> bool;

    /// Sets the tree that new records belong to. Call this once, before the first one.
    fn bind(&self, lineage: Lineage);

    /// Queues a record, and drops those up to `in_engine`. Call this under the write lock.
    ///
    /// `unlogged` is the newest revision that has bypassed the log. The record is written only once the engine has that.
    fn push(&self, revision: i64, writes: EncodedWrites, unlogged: i64, in_engine: i64);

    /// The number of records in memory.
    fn queued(&self) -> usize;

    /// Makes the queued records up to `revision` durable, or returns false if the log is closed. Those up to `in_engine`
    /// are no longer needed.
    fn sync(&self, revision: i64, in_engine: i64) -> Result<bool>;

    /// Deletes the log, all of which the engine must have committed. The next record starts a new one.
    fn remove(&self) -> Result<()>;

    /// Releases its descriptors and its spare segment. Returns whether it had any.
    fn close(&self) -> bool;
}
