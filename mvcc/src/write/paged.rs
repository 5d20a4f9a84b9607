//! The writes of a `Db`, whose index has a budget and replaces the lessor.

use bytes::Bytes;

use super::WriteTxn;
use crate::error::Result;
use crate::index::{Attachment, Index};
use crate::record::Record;
use crate::revision::{Revision, RowKey};
use crate::rows::load;
use crate::schema::{self, LEASE};

/// The writes between two checks of the budget. A smaller transaction trims after its end, when readers do not wait for it.
const WRITES_PER_TRIM: usize = 32;

/// Obsolete rows wait only if the disk has this much free space, plus half the size of the live data.
const DEFERRAL_SPARE_BYTES: u64 = 64 << 20;

/// The attachments that a transaction has yet to add (`true`) or remove.
pub(crate) type LeaseChanges = Vec<(Attachment<Bytes>, bool)>;

impl WriteTxn<'_> {
    /// Puts a validated pair with its lease, or deletes the key.
    ///
    /// The transaction must not have written the key with a lease. It must [apply](Self::apply_leases) the `changes` before it ends.
    pub(crate) fn write_paged(
        &mut self,
        key: Bytes,
        value: Option<Bytes>,
        lease: i64,
        changes: &mut LeaseChanges,
    ) -> Result<()> {
        self.writable.clone()?;
        let (revision, is_put) = (self.next()?, value.is_some());
        let replaced = match value {
            Some(value) => self.put_row(key.clone(), &value, lease)?,
            None => self.delete_row(&key)?,
        };
        let mut old_lease = 0;
        if let Some(replaced) = replaced {
            let tombstone = if is_put { 0 } else { key.len() as u64 };
            self.writer
                .index
                .add_garbage(1, u64::from(replaced.weight) + tombstone, revision.main);
            if !replaced.unleased {
                // The transaction cannot roll back, so an unreadable row leaves a stale attachment.
                old_lease = self.lease_of(replaced.revision).unwrap_or(0);
            }
        }
        for (lease, is_added) in [(old_lease, false), (lease, true)] {
            changes.extend((lease != 0).then(|| {
                (
                    Attachment {
                        lease,
                        key: key.clone(),
                        revision,
                    },
                    is_added,
                )
            }));
        }
        if self.written.is_multiple_of(WRITES_PER_TRIM) {
            self.writer.index.trim_if_needed();
        }
        Ok(())
    }

    /// Sorts the changes, so that each leaf of the side tree is loaded once. Deletes the leases that lose their last key, or a
    /// key that is refreshed often would leave one per write.
    pub(crate) fn apply_leases(&mut self, mut changes: LeaseChanges) -> Result<()> {
        changes.sort_by_key(|(attached, _)| attached.lease);
        for same in changes.chunk_by(|(a, _), (b, _)| a.lease == b.lease) {
            for (attached, is_added) in same {
                let change = if *is_added {
                    Index::attach
                } else {
                    Index::detach
                };
                self.with_index(|txn| {
                    change(
                        &mut txn.writer.index,
                        attached.lease,
                        &attached.key,
                        attached.revision,
                    )
                })?;
                if changes.len() >= WRITES_PER_TRIM {
                    self.writer.index.trim_if_needed();
                }
            }
            if let Some((last, false)) = same.last() {
                self.release_lease(last.lease)?;
            }
        }
        Ok(())
    }

    fn lease_of(&mut self, put: Revision) -> Result<i64> {
        Ok(Record::of_row(RowKey::put(put), &load(self.guard(), put)?)?.lease)
    }

    /// Removes a stale attachment, unless it has been replaced, and releases its lease.
    pub(crate) fn detach_stale(&mut self, stale: &Attachment<Vec<u8>>) -> Result<()> {
        self.with_index(|txn| {
            let index = &mut txn.writer.index;
            if index.view().attached_put(stale.lease, &stale.key)? == Some(stale.revision) {
                index.detach(stale.lease, &stale.key, stale.revision)?;
            }
            Ok(())
        })?;
        self.writer.index.trim_if_needed();
        self.release_lease(stale.lease)
    }

    /// Deletes a lease's row if it has no keys.
    pub(crate) fn release_lease(&mut self, id: i64) -> Result<()> {
        if self.with_index(|txn| txn.writer.index.view().count_attachments(&(id..=id)))? == 0 {
            self.guard().delete(LEASE, schema::lease_key(id));
        }
        Ok(())
    }

    /// Like [`compact`](Self::compact), but the rows stay until enough of them are obsolete.
    pub(crate) fn compact_lazily(&mut self, revision: i64) -> Result<()> {
        self.compact(revision)?;
        let index = &self.writer.index;
        let has_space = index
            .pager()
            .has_free_space(DEFERRAL_SPARE_BYTES + index.live_bytes() / 2);
        let (compactor, garbage) = (&self.core.compactor, &mut self.writer.index.garbage);
        garbage.forget(compactor.finished());
        if let Some(job) = &mut self.compaction {
            job.is_deferred = has_space && !garbage.is_due(compactor.target(), revision);
        }
        Ok(())
    }
}
