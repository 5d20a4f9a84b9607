//! Applies validated writes to the store, makes them durable and then visible.

use std::sync::atomic::Ordering;

use super::log::{self, EncodedWrites, Log, Record};
use super::reserve::Claim;
use super::shared::{Shared, WriteGuard};
use super::ttl;
use super::write_set::{Write, WriteSet};
use crate::error::{Error, Result};
use crate::options::Durability;
use crate::store::Store;
use crate::write::WriteTxn;

/// A larger transaction goes straight to the engine, whose extra syncs then cost less than writing it twice.
const MAX_LOGGED_BYTES: usize = 1 << 20;

/// A commit that is in the store, but not visible yet.
#[must_use]
pub(super) struct Applied {
    pub revision: i64,
    /// The revision that must be durable first.
    sync_to: Option<i64>,
}

impl Shared {
    /// Runs `change` in one store transaction, which bypasses the log and must not change any key.
    pub(super) fn commit(
        &self,
        lock: WriteGuard<'_>,
        change: impl FnOnce(&mut WriteTxn<'_>) -> Result<()>,
    ) -> Result<()> {
        let store = self.store()?;
        self.admit(&lock, &store, Claim::NONE)?;
        let mut txn = store.write();
        change(&mut txn)?;
        debug_assert_eq!(txn.changes(), 0);
        self.end(txn, false)?;
        drop(lock);
        if self.durability == Durability::Immediate {
            store.backend().force_commit()?;
        }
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
        drop(lock);
        self.expose(&store, &applied)?;
        Ok(applied.revision)
    }

    /// The sync that exposing `revision` must wait for, because that also exposes all earlier revisions.
    fn pending_sync(&self, revision: i64) -> Option<i64> {
        let newest = self.last_immediate.load(Ordering::Acquire).min(revision);
        (self.visible() < newest).then_some(newest)
    }

    /// The log, if a commit of this size should go through it. A buffered commit does if a durable one is pending, so
    /// that it does not force that one to wait for the engine.
    pub(super) fn log_for(&self, durability: Durability, bytes: usize) -> Option<&dyn Log> {
        let waits = durability == Durability::Immediate || self.pending_sync(i64::MAX).is_some();
        let log = self.log.as_deref().filter(|log| log.accepts_records());
        log.filter(|_| waits && bytes <= MAX_LOGGED_BYTES && self.session.is_tree_named())
    }

    /// The first half of a commit. The store rejects either the first write or none, because they were validated.
    pub(super) fn apply(
        &self,
        lock: &WriteGuard<'_>,
        store: &Store,
        durability: Durability,
        writes: WriteSet,
    ) -> Result<Applied> {
        // A custom clock may panic, so read it before the first change.
        let now_ms = if writes.has_ttl() || self.deadlines.earliest().is_some() {
            self.clock.now_ms()
        } else {
            0
        };
        let expired = self.expire_before(lock, store, durability, &writes, now_ms);
        if let Err(error) = expired.and_then(|()| self.admit(lock, store, Claim::of(&writes))) {
            // The write will not expose its expiries, and only visible ones can be compacted to free the disk.
            if error.is_shortage() && self.deadlines.earliest().is_some_and(|ms| ms <= now_ms) {
                self.expose_through(store, store.revision())?;
            }
            return Err(error);
        }
        self.pay_debt(lock, store, &writes)?;
        if durability == Durability::Immediate && writes.has_puts() {
            self.resume_log(lock, store)?;
        }
        let log = self.log_for(durability, writes.bytes());
        let mut logged = log.map(|log| {
            (
                log,
                EncodedWrites::with_capacity(writes.len(), writes.bytes()),
            )
        });

        let mut txn = store.write();
        if let Some((first, last)) = writes.span() {
            txn.expect_writes(writes.len(), first, last);
        }
        let writes = writes.into_sorted().map(|(key, write)| {
            let (value, deadline_ms) = match write {
                Write::Put { value, expiry } => match expiry.deadline_ms(now_ms) {
                    // A reader that found no key overdue just before this commit would not hide it.
                    Some(deadline_ms) if deadline_ms <= now_ms => (None, None),
                    deadline_ms => (Some(value), deadline_ms),
                },
                Write::Delete => (None, None),
            };
            let lease = deadline_ms.map_or(0, ttl::lease_id);
            if let Some((_, encoded)) = &mut logged {
                encoded.push(&key, value.as_deref(), lease);
            }
            log::Operation { key, value, lease }
        });
        self.write(&mut txn, writes, now_ms)?;
        self.finish(store, txn, durability, logged)
    }

    /// Ends the store transaction, and queues its operations for the log. Call this under the write lock.
    pub(super) fn finish(
        &self,
        store: &Store,
        txn: WriteTxn<'_>,
        durability: Durability,
        logged: Option<(&dyn Log, EncodedWrites)>,
    ) -> Result<Applied> {
        let (has_changes, is_immediate) = (txn.changes() > 0, durability == Durability::Immediate);
        let revision = self.end(txn, logged.is_some())?;
        if has_changes && is_immediate {
            self.last_immediate.store(revision, Ordering::Release);
        }
        if let Some((log, writes)) = logged.filter(|_| has_changes) {
            let unlogged = self.unlogged.load(Ordering::Acquire).cast_signed();
            let in_engine = store.backend().durable_tag().cast_signed();
            log.push(revision, writes, unlogged, in_engine);
        }
        let sync_to = if is_immediate {
            Some(revision)
        } else {
            self.pending_sync(revision)
        };
        Ok(Applied { revision, sync_to })
    }

    /// The second half of a commit.
    pub(super) fn expose(&self, store: &Store, applied: &Applied) -> Result<()> {
        if let Some(revision) = applied.sync_to {
            self.sync(store, revision)?;
        }
        self.subscriptions.advance(applied.revision);
        Ok(())
    }

    /// Exposes commits that another call has applied.
    fn expose_through(&self, store: &Store, revision: i64) -> Result<()> {
        let sync_to = self.pending_sync(revision);
        self.expose(store, &Applied { revision, sync_to })
    }

    pub(super) fn write(
        &self,
        txn: &mut WriteTxn<'_>,
        operations: impl IntoIterator<Item = log::Operation>,
        now_ms: u64,
    ) -> Result<()> {
        let (mut granted, mut changes) = (0, Vec::new());
        for log::Operation { key, value, lease } in operations {
            if lease != 0 && lease != std::mem::replace(&mut granted, lease) {
                self.grant(txn, lease, now_ms)?;
            }
            if !key.is_empty() {
                txn.write_paged(key, value, lease, &mut changes)?;
            }
        }
        txn.apply_leases(changes)
    }

    /// Writes the lease's row, which costs less than checking whether it exists.
    fn grant(&self, txn: &mut WriteTxn<'_>, id: i64, now_ms: u64) -> Result<()> {
        let deadline_ms = self.deadlines.of(id).ok_or(Error::LeaseNotFound)?;
        let ttl_seconds = deadline_ms
            .saturating_sub(now_ms)
            .div_ceil(1000)
            .cast_signed();
        txn.put_lease(
            id,
            ttl_seconds.clamp(1, crate::store::MAX_LEASE_TTL_SECONDS),
            0,
        );
        if self.deadlines.add(deadline_ms) {
            self.maintenance.notify();
        }
        Ok(())
    }

    /// Returns the revision after the transaction. The backend's durable tag is the newest revision in the engine.
    fn end(&self, mut txn: WriteTxn<'_>, is_logged: bool) -> Result<i64> {
        if txn.changes() > 0 {
            let revision = (txn.revision() + 1).cast_unsigned();
            txn.set_tag(revision);
            self.session.mark(&mut txn);
            if !is_logged {
                self.unlogged.store(revision, Ordering::Release);
            }
        }
        txn.end_with(Durability::Batch)
    }

    /// Makes all revisions up to `revision` durable. The log is enough if the engine has everything that the log lacks.
    fn sync(&self, store: &Store, revision: i64) -> Result<()> {
        let backend = store.backend();
        if let Some(log) = &self.log
            && self.unlogged.load(Ordering::Acquire) <= backend.durable_tag()
        {
            let synced = log.sync(revision, backend.durable_tag().cast_signed());
            if synced.inspect_err(|error| backend.report_failure(error))? {
                return Ok(());
            }
        }
        Ok(backend.force_commit()?)
    }

    /// Waits until `revision`, which was read under the write lock, is visible.
    pub(super) fn await_visible(&self, revision: i64) -> Result<()> {
        if self.visible() < revision {
            match self.store_while_closing() {
                Ok(store) => self.expose_through(&store, revision)?,
                // Its writer has finished, because closing waits for writers.
                Err(_) if self.visible() >= revision => {}
                Err(closed) => return Err(closed),
            }
        }
        Ok(())
    }

    /// Applies the records that the engine lacks. Those after a gap were never acknowledged.
    pub(super) fn replay(&self, contents: log::Contents) -> Result<()> {
        let log::Contents {
            records,
            in_engine,
            lineage,
        } = contents;
        let (store, now_ms) = (self.store()?, self.clock.now_ms());
        // The log is purged only up to what the engine has.
        if let Some(first) = records
            .first()
            .filter(|r| r.revision > store.revision() + 1)
        {
            return Err(corrupt(format!(
                "the log starts at revision {}, but the database ends at {}; if you replaced the database file on purpose, \
                 move db.wal aside",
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
        if let Some(lineage) = lineage.filter(|_| !records.is_empty()) {
            if !lineage.includes(&store)? {
                return Err(corrupt(
                    "the log belongs to another database, or to a copy that has changed since; to open the database \
                     without it, move db.wal aside"
                        .to_owned(),
                ));
            }
            self.session.replay(&lineage);
        }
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
                self.write(&mut txn, operations, now_ms)?;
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
