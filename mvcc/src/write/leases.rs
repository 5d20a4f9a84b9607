//! Granting, revoking and checkpointing leases in a write transaction.
use prost::Message as _;
use varve_proto::leasepb;

use super::WriteTxn;
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
use crate::lease::Lease;
use crate::schema::{self, LEASE};

impl WriteTxn<'_> {
    /// Grants a lease for `ttl` seconds, or for the store's minimum TTL if that is longer.
    ///
    /// # Errors
    /// [`Error::LeaseExists`], [`Error::LeaseTtlTooLarge`], or [`Error::LeaseNotFound`] if `id` is
    /// 0.
    ///
    /// ```
    /// # use std::sync::Arc;
    /// # use varve_backend::MemoryEngine;
    /// # use varve_mvcc::store::Store;
    /// # let store = Store::open_engine(Arc::new(MemoryEngine::new()))?;
    /// let mut txn = store.write();
    /// let lease = txn.lease_grant(7, 60)?;
    /// txn.put("session".into(), "alive".into(), lease.id)?;
    /// txn.end();
    ///
    /// let mut txn = store.write();
    /// txn.lease_revoke(lease.id)?; // also deletes its keys
    /// txn.end();
    /// assert_eq!(store.read().get("session")?, None);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn lease_grant(&mut self, id: i64, ttl: i64) -> Result<Lease> {
        self.writable.clone()?;
        let ttl = self.core.lessor.check_grant(id, ttl)?;
        self.put_lease(id, ttl, 0);
        self.core.lessor.grant(id, ttl);
        Ok(Lease { id, ttl })
    }

    /// Like [`lease_grant`](Self::lease_grant), but stores with different minimum TTLs write the same row. This store's
    /// minimum applies only to its timer.
    #[doc(hidden)]
    pub fn lease_grant_replicated(&mut self, id: i64, ttl: i64) -> Result<Lease> {
        /// etcd's minimum with the default election timeout.
        const MIN_STORED_TTL: i64 = 2;
        self.writable.clone()?;
        let stored_ttl = ttl.max(MIN_STORED_TTL);
        let ttl = self.core.lessor.check_grant(id, ttl)?;
        self.put_lease(id, stored_ttl, 0);
        self.core.lessor.grant_stored_as(id, ttl, stored_ttl);
        Ok(Lease { id, ttl })
    }

    pub(crate) fn put_lease(&mut self, id: i64, ttl: i64, remaining_ttl: i64) {
        let message = leasepb::Lease {
            id,
            ttl,
            remaining_ttl,
        };
        let value = message.encode_to_vec().into();
        self.guard().put(LEASE, schema::lease_key(id), value);
    }

    /// Revokes a lease, and deletes its keys in ascending order at this transaction's revision.
    ///
    /// # Errors
    /// [`Error::LeaseNotFound`] if the lease does not exist.
    pub fn lease_revoke(&mut self, id: i64) -> Result<()> {
        self.writable.clone()?;
        self.next()?;
        for key in self.core.lessor.revoke(id)? {
            self.delete_row(&key)?;
        }
        self.guard().delete(LEASE, schema::lease_key(id));
        Ok(())
    }

    /// Records a lease's remaining TTL for the next leader; 0 clears the checkpoint. It is written
    /// to the backend if the lessor persists checkpoints. An unknown lease is ignored.
    pub fn lease_checkpoint(&mut self, id: i64, remaining_ttl: i64) {
        if let Some(ttl) = self.core.lessor.checkpoint(id, remaining_ttl) {
            self.put_lease(id, ttl, remaining_ttl);
        }
    }
}
