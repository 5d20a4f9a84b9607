//! The log in front of an engine whose commits need several syncs (`docs/formats/db.md`).

use bytes::Bytes;
use varve_backend::Result;

use super::ttl::tagged_deadline;
use crate::record::check_size;

#[cfg(feature = "btree")]
pub(super) mod wal;

/// A put, or a deletion if there is no value.
#[derive(Clone, Debug)]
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
}

pub(super) trait Log: Send + Sync {
    fn read(&self) -> Result<Contents>;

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
