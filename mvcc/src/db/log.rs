//! The log in front of an engine whose commits need several syncs (`docs/formats/db.md`).

use bytes::Bytes;
use varve_backend::Result;

#[cfg(feature = "btree")]
pub(super) mod wal;

/// A put, or a deletion if there is no value.
#[derive(Clone, Debug)]
pub(super) struct Operation {
    pub key: Bytes,
    pub value: Option<Bytes>,
    pub lease: i64,
}

/// The writes that created one revision.
#[derive(Debug)]
pub(super) struct Record {
    pub revision: i64,
    pub operations: Vec<Operation>,
}

pub(super) trait Log: Send + Sync {
    /// The records that the last process left, oldest first.
    fn read(&self) -> Result<Vec<Record>>;

    /// If false, every commit goes straight to the engine.
    fn accepts_records(&self) -> bool;

    /// Queues a record. Call this under the write lock.
    fn push(&self, record: Record);

    /// Makes the queued records up to `revision` durable. Those up to `in_engine` are no longer needed.
    fn sync(&self, revision: i64, in_engine: i64) -> Result<()>;

    /// Deletes the log, all of which the engine must have committed.
    fn remove(&self) -> Result<()>;

    /// Releases its files.
    fn close(&self);
}
