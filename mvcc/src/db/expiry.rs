//! Deletes overdue keys, for the maintenance thread and ahead of a write.

use bytes::Bytes;

use super::bounds::Interval;
use super::commit::Applied;
use super::log::EncodedWrites;
use super::reserve::Claim;
use super::shared::{Shared, WriteGuard};
use super::write_set::WriteSet;
use crate::error::Result;
use crate::options::Durability;
use crate::store::Store;

/// Limits the size of one expiry transaction.
const LEASES_PER_COMMIT: usize = 1000;

impl Shared {
    /// Expires the keys whose deletion must precede `writes`. Exposing the writes also exposes that.
    ///
    /// A transaction commits before the expiry of a key that it could still read, unless it replaces such a key.
    pub(super) fn expire_before(
        &self,
        lock: &WriteGuard<'_>,
        store: &Store,
        durability: Durability,
        writes: &WriteSet,
        now_ms: u64,
    ) -> Result<()> {
        let latest_ms = now_ms.max(writes.read_at_ms.unwrap_or(0));
        if self.deadlines.earliest().is_none_or(|ms| ms > latest_ms) {
            return Ok(());
        }
        let is_overdue = |key: &Bytes| {
            let deadline = store
                .lessor()
                .lease_of(key)
                .and_then(|id| self.deadlines.of(id));
            deadline.is_some_and(|deadline| deadline <= now_ms)
        };
        let mut keys = writes.range(&Interval::of(&..)).map(|(key, _)| key);
        let until_ms = writes.read_at_ms.filter(|_| !keys.any(is_overdue));
        let until_ms = until_ms.unwrap_or(latest_ms);
        while self
            .apply_expiry(lock, store, durability, until_ms)?
            .is_some()
        {}
        Ok(())
    }

    /// Revokes the first leases that are due at `now_ms`, as one revision. Returns `None` if there are none.
    pub(super) fn apply_expiry(
        &self,
        lock: &WriteGuard<'_>,
        store: &Store,
        durability: Durability,
        now_ms: u64,
    ) -> Result<Option<Applied>> {
        let lessor = store.lessor();
        let leases = self.deadlines.due(lessor, now_ms, LEASES_PER_COMMIT);
        if leases.is_empty() {
            return Ok(None);
        }
        let infos = leases.iter().filter_map(|id| lessor.time_to_live(*id));
        let mut keys: Vec<Bytes> = infos.flat_map(|lease| lease.keys).collect();
        let due_keys = keys.len();
        // On a full disk, only some of the tombstones may fit.
        let bytes = loop {
            let bytes = keys.iter().map(Bytes::len).sum();
            match self.admit(lock, store, Claim::for_deletes(keys.len(), bytes)) {
                Err(error) if error.is_shortage() && keys.len() > 1 => {
                    keys.truncate(keys.len() / 2);
                }
                admitted => break admitted.map(|()| bytes)?,
            }
        };

        let mut txn = store.write();
        // This keeps readers from waiting for a large expiry.
        if let Some((first, last)) = keys.iter().min().zip(keys.iter().max()) {
            txn.expect_writes(keys.len(), first, last);
        }
        if keys.len() == due_keys {
            leases.iter().try_for_each(|id| txn.lease_revoke(*id))?;
        } else {
            keys.iter()
                .try_for_each(|key| txn.delete(key.clone()).map(drop))?;
        }
        let logged = self.log_for(durability, bytes).map(|log| {
            let mut deletions = EncodedWrites::with_capacity(keys.len(), bytes);
            for key in &keys {
                deletions.push(key, None, 0);
            }
            (log, deletions)
        });
        self.finish(store, txn, durability, logged).map(Some)
    }
}
