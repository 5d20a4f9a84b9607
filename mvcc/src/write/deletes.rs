//! Deleting keys and ranges in a write transaction.

use bytes::Bytes;
use varve_backend::{Guard, Run};

use super::{RUN_ROWS, WriteTxn};
use crate::core::Counters;
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
use crate::index::{Bounds, Loaded, Replaced};
#[cfg(doc)]
use crate::range::RangeOptions;
use crate::range::{Keys, prefix_range};
use crate::record;
use crate::revision::{Revision, RowKey};
use crate::schema::KEY;
use crate::watch::event::Change;

/// Deleting more keys than this takes long enough to leave readers a picture from before.
const MANY_KEYS: usize = 64;

/// Deleting more keys than this, none of them watched, packs the tombstones and creates no events.
const BULK_KEYS: usize = 1024;

impl<'a> WriteTxn<'a> {
    /// Deletes a key and returns whether it existed. The revision advances only if it did.
    ///
    /// ```
    /// # use std::sync::Arc;
    /// # use varve_backend::MemoryEngine;
    /// # use varve_mvcc::store::Store;
    /// # let store = Store::open_engine(Arc::new(MemoryEngine::new()))?;
    /// let mut txn = store.write();
    /// for key in ["/jobs/1", "/jobs/2", "/jobs/3"] {
    ///     txn.put(key.into(), "waits".into(), 0)?;
    /// }
    /// assert!(txn.delete("/jobs/2")?);
    /// assert_eq!(txn.delete_prefix("/jobs/")?, 2);
    /// txn.end();
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn delete(&mut self, key: impl Into<Bytes>) -> Result<bool> {
        Ok(self.delete_range(&key.into(), &Bytes::new())? > 0)
    }

    /// Deletes all keys that start with `prefix`, and returns their number. An empty prefix matches
    /// every key.
    pub fn delete_prefix(&mut self, prefix: impl Into<Bytes>) -> Result<i64> {
        let (key, end) = prefix_range(prefix.into());
        self.delete_range(&key, &end)
    }

    /// Deletes the keys in a range, and returns their number. `end` is as in [`RangeOptions::end`].
    /// The revision advances only if a key is deleted.
    ///
    /// # Errors
    /// [`Error::RevisionsExhausted`] if the revision counter has reached its maximum.
    pub fn delete_range(&mut self, key: &Bytes, end: &Bytes) -> Result<i64> {
        self.writable.clone()?;
        self.operations += 1;
        let deleted = match Keys::of(key, end) {
            Keys::One(_) => i64::from(self.delete_row(key)?.is_some()),
            Keys::Range(bounds) => {
                let count = self.with_index(|txn| txn.writer.index.count_live(bounds))?;
                if count > MANY_KEYS {
                    self.unblock_readers();
                }
                if count > BULK_KEYS && self.core.hub.watchers_of(key, end) == 0 {
                    let main = self.next()?.main;
                    self.with_index(|txn| txn.delete_in_bulk(bounds, main))?;
                    self.unlisted.push((key.clone(), end.clone()));
                } else if count > 0 {
                    let main = self.next()?.main;
                    self.with_index(|txn| txn.delete_with_events(bounds, main))?;
                }
                i64::try_from(count).unwrap_or(i64::MAX)
            }
        };
        Counters::add(&self.core.counters.deletes, 1);
        Ok(deleted)
    }

    /// Deletes the keys in `bounds` from the index and the lessor, and passes their rows to `store`. After an error,
    /// calling it again deletes the rest.
    fn tombstone_range(
        &mut self,
        bounds: Bounds<'_>,
        main: i64,
        mut store: impl FnMut(&mut Guard<'a>, RowKey, &[u8], Option<Replaced>),
    ) -> Loaded<()> {
        self.core.lessor.detach_range(bounds);
        let guard = self.guard.as_mut().expect("taken only at the end");
        self.writer.index.tombstone_range(bounds, |key, replaced| {
            let revision = Revision::new(main, (self.written as u64).cast_signed());
            self.written += 1;
            store(guard, RowKey::tombstone(revision), key, replaced);
            revision
        })
    }

    fn delete_with_events(&mut self, bounds: Bounds<'_>, main: i64) -> Loaded<()> {
        let mut changes = std::mem::take(&mut self.changes);
        let deleted = self.tombstone_range(bounds, main, |guard, row, key, replaced| {
            let stored = record::tombstone(key);
            guard.put(KEY, row.encode(), stored.clone());
            // A tombstone ends with its key.
            let key = stored.slice(stored.len() - key.len()..);
            changes.push(Change {
                row,
                key,
                stored,
                replaced,
            });
        });
        self.changes = changes;
        deleted
    }

    fn delete_in_bulk(&mut self, bounds: Bounds<'_>, main: i64) -> Loaded<()> {
        let (mut run, mut stored) = (Run::default(), Vec::new());
        let deleted = self.tombstone_range(bounds, main, |guard, row, key, _| {
            stored.clear();
            record::append_tombstone(key, &mut stored);
            run.push(row.to_array().as_ref(), &stored);
            if run.len() == RUN_ROWS {
                guard.put_run(KEY, std::mem::take(&mut run));
            }
        });
        self.guard().put_run(KEY, run);
        deleted
    }

    pub(super) fn delete_row(&mut self, key: &Bytes) -> Result<Option<Replaced>> {
        let revision = self.next()?;
        let replaced = self.with_index(|txn| txn.writer.index.tombstone(key, revision))?;
        if replaced.is_none() {
            return Ok(None);
        }
        self.core.lessor.detach(key);
        let stored = record::tombstone(key);
        self.change(RowKey::tombstone(revision), key.clone(), stored, replaced);
        Ok(replaced)
    }
}
