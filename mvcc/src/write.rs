//! Writing: one transaction at a time, on the apply thread.
//!
//! A put is one step in the index, one encoded record, one insert into the backend's open batch. The
//! transaction's operations reach the backend in one commit, together with the raft index they come
//! from; readers and watchers see them when it ends, all at once.
//!
//! # Failure model
//!
//! There is no rollback, as in etcd: whoever writes checks first (leases, revisions) and then writes. A
//! transaction that is dropped after a change fails the store before it releases its locks, so no commit includes it.

use bytes::Bytes;
use parking_lot::MutexGuard;
use varve_backend::{Bucket, ErrorKind, Guard, Run, Stamp};

use crate::compact::compactor::Job;
use crate::compare::Comparison;
use crate::core::{Core, Counters, Writer};
use crate::error::{Error, Result};
use crate::index::Replaced;
use crate::options::Durability;
use crate::pair::Pair;
use crate::query::Query;
use crate::range::{RangeOptions, RangeResult};
use crate::record;
use crate::revision::{Revision, RowKey, RowKeyBytes};
use crate::rows::Rows;
use crate::schema::{self, KEY};
use crate::watch::event::Change;

mod deletes;
mod leases;
mod paged;
mod publish;
mod repair;

/// From this many single writes on, none of them watched, rows are packed and create no events.
const PACKED_WRITES: usize = 16;

/// Readers wait for a transaction of at most this many single writes, which then changes the index in place.
const FAST_WRITES: usize = 4;

/// From this many single writes on, readers get a view from before instead of waiting for the transaction.
const SLOW_WRITES: usize = 4096;

/// Rows per packed run.
const RUN_ROWS: usize = 4096;

/// The exclusive writer of a store. Its changes share one revision and become visible together when it ends.
///
/// Only [`end`](Self::end) and its variants keep the changes. Dropping a transaction that has any, including through `?` or a
/// panic, [fails the store](crate::store::Store::failure), because it cannot roll back. Reopening then finds what a crash before that
/// transaction would have left. To continue after an error, check all preconditions before the first write, or use
/// [`Transaction`](crate::Transaction), which rolls back.
///
/// On a closed or failed store, puts, deletes, lease grants and revocations, and compactions return
/// [`Error::Backend`] and change nothing.
///
/// ```
/// # use std::sync::Arc;
/// # use varve_backend::MemoryEngine;
/// # use varve_mvcc::store::Store;
/// # let store = Store::open_engine(Arc::new(MemoryEngine::new()))?;
/// let mut txn = store.write();
/// txn.put("from".into(), "90".into(), 0)?;
/// txn.put("to".into(), "10".into(), 0)?;
/// assert_eq!(txn.get("to")?.map(|pair| pair.value), Some("10".into())); // it sees its own writes
/// assert_eq!(txn.end_durable()?, 2); // on disk now; `end` leaves that to the next batch
/// assert_eq!(store.read().get("to")?.map(|pair| pair.mod_revision), Some(2));
/// # Ok::<(), varve_mvcc::Error>(())
/// ```
#[derive(Debug)]
#[must_use = "only `end` keeps a transaction's changes"]
pub struct WriteTxn<'a> {
    core: &'a Core,
    // Dropped before the writer's lock, which was taken first.
    guard: Option<Guard<'a>>,
    writer: MutexGuard<'a, Writer>,
    /// The changes to publish to watchers, except those in `unlisted`.
    changes: Vec<Change>,
    /// The key and end of each bulk deletion.
    unlisted: Vec<(Bytes, Bytes)>,
    /// The rows of single writes that the backend does not have yet, and a buffer for one row. See `expect_writes`.
    packed: Option<(Run, Vec<u8>)>,
    /// The number of keys that were put or deleted.
    written: usize,
    /// The size of the keys and values that were put.
    put_bytes: u64,
    operations: u32,
    unpublished: publish::Unpublished,
    compaction: Option<Job>,
    /// Checked once at the start, so that a transaction is never rejected halfway.
    writable: varve_backend::Result<()>,
}

impl Rows for Guard<'_> {
    fn row(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.get(KEY, key)?)
    }

    fn rows(&self, keys: &[RowKeyBytes]) -> Result<Vec<Option<Bytes>>> {
        Ok(self.get_many(KEY, keys)?)
    }
}

impl<'a> WriteTxn<'a> {
    pub(crate) fn begin(core: &'a Core) -> Self {
        // Under backpressure this is the disk's time, which a reader who needs the writer's lock for a
        // moment must not wait for.
        core.backend.wait_for_room();
        let writer = core.writer.lock();
        let guard = core.backend.begin();
        Self {
            core,
            writable: guard.check_writable(),
            guard: Some(guard),
            writer,
            changes: Vec::new(),
            unlisted: Vec::new(),
            packed: None,
            written: 0,
            put_bytes: 0,
            operations: 0,
            unpublished: publish::Unpublished::default(),
            compaction: None,
        }
    }

    fn guard(&mut self) -> &mut Guard<'a> {
        self.guard
            .as_mut()
            .expect("taken only when the transaction ends")
    }

    /// The store's revision before this transaction.
    pub fn revision(&self) -> i64 {
        self.writer.revision
    }

    /// The last scheduled compaction revision, or -1 if there is none.
    pub fn compact_revision(&self) -> i64 {
        self.writer.compacted
    }

    /// The revision of the next change.
    fn next(&self) -> Result<Revision> {
        let main = self.writer.revision.checked_add(1);
        let sub = i64::try_from(self.written).ok();
        match (main, sub) {
            // One is left for "the revision after the last".
            (Some(main), Some(sub)) if main < i64::MAX => Ok(Revision::new(main, sub)),
            _ => Err(Error::RevisionsExhausted),
        }
    }

    /// Reads a range, this transaction's own writes included.
    pub fn range(&self, options: &RangeOptions) -> Result<RangeResult> {
        self.query(|query| query.range(options))
    }

    /// The newest version of a key, this transaction's own writes included.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Pair>> {
        self.query(|query| query.get(key.as_ref(), 0))
    }

    /// Like [`ReadView::compare`](crate::store::ReadView::compare), including this transaction's own writes.
    pub fn compare(&self, key: &[u8], end: &[u8], comparison: &Comparison) -> bool {
        self.query(|query| query.compare(key, end, comparison))
    }

    fn query<T>(&self, ask: impl FnOnce(Query<'_>) -> T) -> T {
        Counters::add(&self.core.counters.ranges, 1);
        let changed = i64::from(self.written > 0);
        ask(Query {
            index: &self.writer.index.view(),
            rows: self.guard.as_ref().expect("taken only at the end"),
            revision: self.writer.revision + changed,
            compacted: self.writer.compacted,
        })
    }

    /// Sets a key's value and attaches the key to `lease` (0 for none), detaching it from any
    /// previous lease.
    ///
    /// # Errors
    /// [`Error::EmptyKey`], [`Error::TooLarge`] or [`Error::LeaseNotFound`]. The store is then
    /// unchanged.
    pub fn put(&mut self, key: Bytes, value: Bytes, lease: i64) -> Result<Revision> {
        self.writable.clone()?;
        record::check_size(&key, &value)?;
        let revision = self.next()?;
        self.core.lessor.attach(&key, lease)?;
        self.put_row(key, &value, lease).map(|_| revision)
    }

    #[inline]
    fn put_row(&mut self, key: Bytes, value: &[u8], lease: i64) -> Result<Option<Replaced>> {
        let revision = self.next()?;
        let mut stored = Bytes::new();
        let replaced = self.with_index(|txn| {
            txn.writer
                .index
                .put((&key, value), revision, lease == 0, |found| {
                    let (created, version) = (found.created, found.version);
                    match &mut txn.packed {
                        Some((_, row)) => {
                            row.clear();
                            record::append_put(
                                [&key, &[]],
                                value,
                                revision,
                                created,
                                version,
                                lease,
                                row,
                            );
                            record::weight(row)
                        }
                        None => {
                            stored = record::put(&key, value, revision, created, version, lease);
                            record::weight(&stored)
                        }
                    }
                })
        })?;
        Counters::add(&self.core.counters.puts, 1);
        let bytes = (key.len() + value.len()) as u64;
        Counters::add(&self.core.counters.put_bytes, bytes);
        self.put_bytes += bytes;
        self.operations += 1;
        self.change(RowKey::put(revision), key, stored, replaced);
        Ok(replaced)
    }

    fn change(&mut self, row: RowKey, key: Bytes, stored: Bytes, replaced: Option<Replaced>) {
        self.written += 1;
        let Some((run, buffer)) = &mut self.packed else {
            self.guard().put(KEY, row.encode(), stored.clone());
            self.changes.push(Change {
                row,
                key,
                stored,
                replaced,
            });
            return;
        };
        // A put leaves its row in the buffer.
        run.push(
            row.to_array().as_ref(),
            if stored.is_empty() { buffer } else { &stored },
        );
        if run.len() == RUN_ROWS {
            let run = std::mem::take(run);
            self.guard().put_run(KEY, run);
        }
    }

    /// Announces `count` puts and single deletions of keys from `first` to `last`, as the transaction's first operation.
    /// It must not read its own writes afterwards.
    pub(crate) fn expect_writes(&mut self, count: usize, first: &[u8], last: &[u8]) {
        if count >= SLOW_WRITES {
            self.core.publish_ahead(&self.writer);
        } else if count <= FAST_WRITES {
            self.core.withdraw_picture(&mut self.writer);
        }
        if count >= PACKED_WRITES && !first.is_empty() {
            let (key, end) = (
                Bytes::copy_from_slice(first),
                Bytes::from([last, &[0]].concat()),
            );
            if self.core.hub.watchers_of(&key, &end) == 0 {
                self.packed = Some(Default::default());
                self.unlisted.push((key, end));
            }
        }
    }

    /// Sets the number that [`Backend::durable_tag`](varve_backend::Backend::durable_tag) reports after the commit.
    pub(crate) fn set_tag(&mut self, tag: u64) {
        self.guard().set_tag(tag);
    }

    /// Schedules a compaction. Revisions below `revision` become unreadable, and versions that only
    /// they need are deleted in the background.
    ///
    /// # Errors
    /// [`Error::Compacted`] at or below the last compaction revision, and [`Error::FutureRevision`]
    /// above the store's revision before this transaction.
    ///
    /// ```
    /// # use std::sync::Arc;
    /// # use varve_backend::MemoryEngine;
    /// # use varve_mvcc::Error;
    /// # use varve_mvcc::store::Store;
    /// # let store = Store::open_engine(Arc::new(MemoryEngine::new()))?;
    /// for value in ["red", "green"] {
    ///     let mut txn = store.write();
    ///     txn.put("color".into(), value.into(), 0)?;
    ///     txn.end();
    /// }
    /// let mut txn = store.write();
    /// txn.compact(3)?; // discards versions superseded by revision 3
    /// txn.end();
    /// assert!(matches!(store.read().get_at("color", 2), Err(Error::Compacted)));
    /// assert_eq!(store.read().get("color")?.map(|pair| pair.value), Some("green".into()));
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn compact(&mut self, revision: i64) -> Result<()> {
        self.writable.clone()?;
        if revision <= self.writer.compacted {
            return Err(Error::Compacted);
        }
        if revision > self.writer.revision {
            return Err(Error::FutureRevision);
        }
        let job = Job {
            at: revision,
            previous: self
                .compaction
                .map_or(self.writer.compacted, |j| j.previous),
            is_hashed: self.core.options.compaction_hash,
            is_deferred: false,
        };
        schema::set_compaction(self.guard(), schema::META_SCHEDULED_COMPACT, revision);
        let core = self.core;
        core.checkpoints.barrier.set_trailer(self.guard(), revision);
        #[cfg(feature = "failpoints")]
        fail::fail_point!("compactBeforeCommitScheduledCompact");
        self.writer.compacted = revision;
        self.compaction = Some(job);
        Ok(())
    }

    /// Records the index and term of the Raft entry that this transaction applies, in the same
    /// commit.
    pub fn set_applied(&mut self, index: u64, term: u64) {
        let guard = self.guard();
        schema::set_number(guard, schema::META_CONSISTENT_INDEX, index);
        schema::set_number(guard, schema::META_TERM, term);
        guard.set_tag(index);
    }

    /// Replaces the engine's [`Stamp`] in the same commit. The store may add a [trailer](Stamp::split_trailer).
    pub fn set_stamp(&mut self, stamp: Stamp) {
        self.guard().set_stamp(stamp);
    }

    /// Like [`set_stamp`](Self::set_stamp), but `finish(seed, &payload)` runs only for the last stamp of each commit.
    pub fn defer_stamp(&mut self, seed: Stamp, payload: Bytes, finish: fn(Stamp, &[u8]) -> Stamp) {
        self.guard().defer_stamp(seed, payload, finish);
    }

    /// Writes to any bucket in the same commit. Keys must be 1 to 32,768 bytes long.
    ///
    /// This bypasses the index and the lessor. The store does not see raw writes to its own
    /// buckets, except possibly after crash recovery.
    pub fn put_raw(&mut self, bucket: Bucket, key: Bytes, value: Bytes) {
        self.guard().put(bucket, key, value);
    }

    /// Deletes a key of any bucket in the same commit.
    pub fn delete_raw(&mut self, bucket: Bucket, key: Bytes) {
        self.guard().delete(bucket, key);
    }

    /// Reads a value from any bucket, including this transaction's writes.
    pub fn get_raw(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        let guard = self.guard.as_ref().expect("taken only at the end");
        Ok(guard.get(bucket, key)?)
    }

    /// Number of keys put and deleted so far.
    pub fn changes(&self) -> usize {
        self.written
    }

    /// Publishes the transaction to readers and watchers, and returns the store's resulting
    /// revision.
    pub fn end(mut self) -> i64 {
        self.finish()
    }

    /// Like [`end`](Self::end), but with [`Durability::Immediate`] it blocks until the transaction
    /// is durable.
    ///
    /// # Errors
    /// The commit failed. The transaction is visible but may be lost, and the backend rejects
    /// further writes.
    pub fn end_with(mut self, durability: Durability) -> Result<i64> {
        let revision = self.finish();
        self.writable.clone()?;
        let core = self.core;
        drop(self);
        if durability == Durability::Immediate {
            core.backend.force_commit()?;
        }
        Ok(revision)
    }

    /// Calls [`end_with`](Self::end_with) with [`Durability::Immediate`].
    pub fn end_durable(self) -> Result<i64> {
        self.end_with(Durability::Immediate)
    }

    /// The backend's open batch already has some of the changes, so it must never commit.
    #[cold]
    fn abandon(&mut self) {
        self.writer.index.has_abandoned_writes = true;
        if let Some(job) = self.compaction {
            self.writer.compacted = job.previous;
        }
        let cause = "a write transaction was dropped after a change, without a call of `end`; reopen the store to continue \
                     without that transaction";
        self.core
            .backend
            .report_failure(&ErrorKind::Engine(cause.into()).into());
    }
}

impl Drop for WriteTxn<'_> {
    fn drop(&mut self) {
        match &self.guard {
            Some(guard) if self.written > 0 || guard.has_writes() => self.abandon(),
            _ => _ = self.finish(),
        }
    }
}
