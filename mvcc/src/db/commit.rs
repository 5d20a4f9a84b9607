//! Applies validated writes to the store and makes them visible.

use bytes::Bytes;

use super::shared::{Shared, WriteGuard};
use super::ttl;
use super::write_set::Write;
use crate::error::Result;
use crate::lease::Lessor;
use crate::options::Durability;
use crate::store::Store;
use crate::write::WriteTxn;

impl Shared {
    /// Runs `change` in one store transaction. Returns its result and the revision after it.
    ///
    /// The store cannot roll back, so `change` must not fail after its first change to a key. The store rejects
    /// either the first operation or none, if the writes were validated.
    pub(super) fn commit<T>(
        &self,
        lock: WriteGuard<'_>,
        durability: Durability,
        change: impl FnOnce(&mut WriteTxn<'_>, &Lessor) -> Result<T>,
    ) -> Result<(T, i64)> {
        let store = self.store()?;
        let mut txn = store.write();
        // Exposing this revision also exposes the previous one, which may still be waiting for its sync.
        let sync = durability == Durability::Immediate || self.visible() < txn.revision();
        let output = change(&mut txn, store.lessor())?;
        let revision = txn.end_with(Durability::Batch)?;
        if sync {
            drop(lock);
            store.backend().force_commit()?;
        }
        self.subscriptions.advance(revision);
        Ok((output, revision))
    }

    /// Commits writes of distinct keys as one revision. Returns the number of changed keys and the revision.
    pub(super) fn commit_writes(
        &self,
        lock: WriteGuard<'_>,
        durability: Durability,
        writes: impl IntoIterator<Item = (Bytes, Write)>,
        has_ttl: bool,
    ) -> Result<(usize, i64)> {
        // A custom clock may panic, so read it before the first change.
        let now_ms = if has_ttl { self.clock.now_ms() } else { 0 };
        self.commit(lock, durability, |txn, lessor| {
            let had_leases = lessor.counts().leases > 0;
            let mut released = Vec::new();
            for (key, write) in writes {
                if had_leases {
                    released.extend(lessor.lease_of(&key));
                }
                match write {
                    Write::Put { value, ttl_ms } => {
                        let lease = self.lease_for(txn, lessor, now_ms, ttl_ms)?;
                        txn.put(key, value, lease)?;
                    }
                    Write::Delete if key.is_empty() => {}
                    Write::Delete => {
                        txn.delete(key)?;
                    }
                }
            }
            // Otherwise, a key that is refreshed often would leave one lease per write until each deadline.
            for lease in released {
                if lessor.is_unused(lease) {
                    txn.lease_revoke(lease)?;
                }
            }
            Ok(txn.changes())
        })
    }

    /// The lease for a put, granted if necessary, or 0 without a TTL.
    fn lease_for(
        &self,
        txn: &mut WriteTxn<'_>,
        lessor: &Lessor,
        now_ms: u64,
        ttl_ms: u64,
    ) -> Result<i64> {
        if ttl_ms == 0 {
            return Ok(0);
        }
        let id = ttl::lease_id(now_ms.saturating_add(ttl_ms));
        if !lessor.lookup(id) {
            txn.lease_grant(id, ttl_ms.div_ceil(1000).cast_signed())?;
            let first = self.deadlines.first(lessor);
            if first.is_some_and(|(_, first)| first == id) {
                self.maintenance.notify();
            }
        }
        Ok(id)
    }

    /// Waits until every commit so far is visible. The lock's holder then reads the latest state.
    pub(super) fn await_pending(&self, _lock: &WriteGuard<'_>, store: &Store) -> Result<()> {
        let revision = store.revision();
        if self.visible() < revision {
            store.backend().force_commit()?;
            self.subscriptions.advance(revision);
        }
        Ok(())
    }
}
