//! Applies validated writes to the store, makes them durable and then visible.

use std::cell::Cell;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::log::{self, Record};
use super::shared::{Shared, WriteGuard};
use super::ttl;
use super::write_set::{Write, WriteSet};
use crate::error::{Error, Result};
use crate::lease::Lessor;
use crate::options::Durability;
use crate::store::Store;
use crate::write::WriteTxn;

/// A larger transaction goes straight to the engine, whose extra syncs then cost less than writing it twice.
const MAX_LOGGED_BYTES: usize = 1 << 20;

/// A commit that is in the store, but not visible yet.
#[must_use]
pub(super) struct Applied {
    pub revision: i64,
    must_sync: bool,
}

impl Shared {
    /// Runs `change` in one store transaction, which bypasses the log.
    ///
    /// The store cannot roll back, so `change` must not fail after its first change to a key.
    pub(super) fn commit(
        &self,
        lock: WriteGuard<'_>,
        change: impl FnOnce(&mut WriteTxn<'_>, &Lessor) -> Result<()>,
    ) -> Result<()> {
        let store = self.store()?;
        let must_sync = self.must_sync(&store, self.durability);
        let mut txn = store.write();
        change(&mut txn, store.lessor())?;
        let revision = self.end(txn, false)?;
        if must_sync {
            drop(lock);
            store.backend().force_commit()?;
        }
        self.subscriptions.advance(revision);
        Ok(())
    }

    /// Commits the writes as one revision. Returns that, or the current one if no key changed.
    pub(super) fn commit_writes(
        &self,
        lock: WriteGuard<'_>,
        durability: Durability,
        writes: WriteSet,
    ) -> Result<i64> {
        let store = self.store()?;
        let applied = self.apply(&lock, &store, durability, writes)?;
        // A commit that needs no sync becomes visible under the lock, or the next one would take it for a pending one.
        let _lock = (!applied.must_sync).then_some(lock);
        self.expose(&store, &applied)?;
        Ok(applied.revision)
    }

    /// Exposing a revision also exposes the previous one, which may still be waiting for its sync.
    fn must_sync(&self, store: &Store, durability: Durability) -> bool {
        durability == Durability::Immediate || self.visible() < store.revision()
    }

    /// The first half of a commit. The store rejects either the first write or none, because they were validated.
    pub(super) fn apply(
        &self,
        lock: &WriteGuard<'_>,
        store: &Store,
        durability: Durability,
        writes: WriteSet,
    ) -> Result<Applied> {
        self.pay_debt(lock, store, &writes)?;
        // A custom clock may panic, so read it before the first change.
        let now_ms = if writes.has_ttl() {
            self.clock.now_ms()
        } else {
            0
        };
        let must_sync = self.must_sync(store, durability);
        let log = self.log.as_deref().filter(|log| log.accepts_records());
        let log = log.filter(|_| must_sync && writes.bytes() <= MAX_LOGGED_BYTES);
        let mut operations = Vec::with_capacity(log.map_or(0, |_| writes.len()));

        let mut txn = store.write();
        if let Some((first, last)) = writes.span() {
            txn.expect_writes(writes.len(), first, last);
        }
        let writes = writes.into_sorted().map(|(key, write)| {
            let (value, deadline_ms) = match write {
                Write::Put { value, ttl_ms: 0 } => (Some(value), None),
                Write::Put { value, ttl_ms } => (Some(value), Some(now_ms.saturating_add(ttl_ms))),
                Write::Delete => (None, None),
            };
            let lease = deadline_ms.map_or(0, ttl::lease_id);
            let operation = log::Operation { key, value, lease };
            operations.extend(log.map(|_| operation.clone()));
            operation
        });
        self.write(&mut txn, store.lessor(), writes, now_ms)?;
        let changes = txn.changes();
        let revision = self.end(txn, log.is_some())?;
        if let Some(log) = log.filter(|_| changes > 0) {
            log.push(Record {
                revision,
                operations,
            });
        }
        Ok(Applied {
            revision,
            must_sync,
        })
    }

    /// The second half of a commit.
    pub(super) fn expose(&self, store: &Store, applied: &Applied) -> Result<()> {
        if applied.must_sync {
            self.sync(store, applied.revision)?;
        }
        self.subscriptions.advance(applied.revision);
        Ok(())
    }

    fn write(
        &self,
        txn: &mut WriteTxn<'_>,
        lessor: &Lessor,
        operations: impl IntoIterator<Item = log::Operation>,
        now_ms: u64,
    ) -> Result<()> {
        let had_leases = lessor.counts().leases > 0;
        let mut released = Vec::new();
        for log::Operation { key, value, lease } in operations {
            if had_leases {
                released.extend(lessor.lease_of(&key));
            }
            match value {
                Some(value) => {
                    self.grant(txn, lessor, lease, now_ms)?;
                    txn.put(key, value, lease)?;
                }
                None if key.is_empty() => {}
                None => drop(txn.delete_range(&key, &Bytes::new())?),
            }
        }
        // Otherwise, a key that is refreshed often would leave one lease per write until each deadline.
        for lease in released {
            if lessor.is_unused(lease) {
                txn.lease_revoke(lease)?;
            }
        }
        Ok(())
    }

    /// Grants the lease, unless it is 0 or exists.
    fn grant(&self, txn: &mut WriteTxn<'_>, lessor: &Lessor, id: i64, now_ms: u64) -> Result<()> {
        if id != 0
            && !lessor.lookup(id)
            && let Some(deadline_ms) = self.deadlines.of(id)
        {
            let ttl_seconds = deadline_ms.saturating_sub(now_ms).div_ceil(1000);
            txn.lease_grant(
                id,
                ttl_seconds.cast_signed().min(crate::MAX_LEASE_TTL_SECONDS),
            )?;
            if self.deadlines.add(deadline_ms) {
                self.maintenance.notify();
            }
        }
        Ok(())
    }

    /// Returns the revision after the transaction. The backend's durable tag is the newest revision in the engine.
    fn end(&self, mut txn: WriteTxn<'_>, is_logged: bool) -> Result<i64> {
        if txn.changes() > 0 {
            let revision = (txn.revision() + 1).cast_unsigned();
            txn.set_tag(revision);
            if !is_logged {
                self.unlogged.store(revision, Ordering::Release);
            }
        }
        txn.end_with(Durability::Batch)
    }

    /// Makes all revisions up to `revision` durable. The log is enough if the engine has everything that the log lacks.
    fn sync(&self, store: &Store, revision: i64) -> Result<()> {
        let backend = store.backend();
        match self.log.as_deref().filter(|log| log.accepts_records()) {
            Some(log) if self.unlogged.load(Ordering::Acquire) <= backend.durable_tag() => {
                let synced = log.sync(revision, backend.durable_tag().cast_signed());
                Ok(synced.inspect_err(|error| backend.report_failure(error))?)
            }
            _ => Ok(backend.force_commit()?),
        }
    }

    /// Waits until `revision`, which is in the store, is visible.
    pub(super) fn await_visible(&self, revision: i64) -> Result<()> {
        if self.visible() < revision {
            match self.store() {
                Ok(store) => self.sync(&store, revision)?,
                // Its writer has finished, because closing waits for writers.
                Err(_) if self.visible() >= revision => {}
                Err(closed) => return Err(closed),
            }
            self.subscriptions.advance(revision);
        }
        Ok(())
    }

    /// Applies the records that the engine lacks. Those after a gap were never acknowledged.
    pub(super) fn replay(&self, contents: log::Contents) -> Result<()> {
        let log::Contents { records, in_engine } = contents;
        let (store, now_ms) = (self.store()?, self.clock.now_ms());
        // The log is purged only up to what the engine has.
        if let Some(first) = records
            .first()
            .filter(|r| r.revision > store.revision() + 1)
        {
            return Err(corrupt(format!(
                "the log starts at revision {}, but the database ends at {}; if you replaced the database file on purpose, \
                 delete db.wal",
                first.revision,
                store.revision()
            )));
        }
        let next = |last: i64, record: &Record| last + i64::from(record.revision - 1 == last);
        let reached = records.iter().fold(store.revision(), next);
        if reached < in_engine {
            return Err(corrupt(format!(
                "the database had committed revision {in_engine}, but it and its log end at {reached}"
            )));
        }
        reject_other_history(&store, &records)?;
        for Record {
            revision,
            operations,
        } in records
        {
            if revision == store.revision() + 1 {
                // The store cannot roll back half a transaction.
                if !operations.iter().all(log::Operation::is_valid) {
                    return Err(corrupt(format!(
                        "the log's revision {revision} has an invalid write"
                    )));
                }
                let mut txn = store.write();
                self.write(&mut txn, store.lessor(), operations, now_ms)?;
                if self.end(txn, false)? != revision {
                    return Err(corrupt(format!(
                        "the log's revision {revision} changes no key"
                    )));
                }
            }
        }
        self.subscriptions.advance(store.revision());
        Ok(())
    }
}

/// The engine has other writes at a logged revision if it was changed without the log, as an older release would do.
fn reject_other_history(store: &Store, records: &[Record]) -> Result<()> {
    let view = store.read();
    let readable = view.compact_revision().max(1)..=view.revision();
    for record in records.iter().filter(|r| readable.contains(&r.revision)) {
        for operation in &record.operations {
            let stored = view.get_at(&operation.key, record.revision)?;
            if stored.map(|pair| pair.value) != operation.value {
                return Err(corrupt(format!(
                    "the log and the database have different writes at revision {}; to keep the database's, move db.wal aside",
                    record.revision
                )));
            }
        }
    }
    Ok(())
}

fn corrupt(what: String) -> Error {
    Error::Backend(varve_backend::ErrorKind::Content { what }.into())
}

/// A writer reads commits that are not durable yet, so that it can share their sync. If it then commits nothing, this
/// waits for them instead. Drop it after the write lock.
pub(super) struct ReadFence<'db> {
    shared: &'db Shared,
    revision: Cell<i64>,
}

impl<'db> ReadFence<'db> {
    pub(super) fn new(shared: &'db Shared) -> Self {
        let revision = Cell::new(0);
        Self { shared, revision }
    }

    pub(super) fn has_read(&self, revision: i64) {
        self.revision.set(revision);
    }

    pub(super) fn wait(&self) -> Result<()> {
        self.shared.await_visible(self.revision.take())
    }
}

impl Drop for ReadFence<'_> {
    fn drop(&mut self) {
        // The database has failed, which its next write reports.
        drop(self.wait());
    }
}
