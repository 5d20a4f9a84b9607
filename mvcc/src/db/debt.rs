//! Keeps compaction from falling behind writers.
//!
//! Retention runs after a fixed volume of writes, besides its timer. While a compaction waits behind another one, each
//! commit first does a share of the work. Obsolete rows therefore exceed their share of the data by a few such volumes at
//! any write rate.

use std::sync::atomic::Ordering;

use super::shared::{Shared, WriteGuard};
use super::write_set::WriteSet;
use crate::error::Result;
use crate::store::Store;

/// The volume of writes after which retention runs.
const RETENTION_BYTES: usize = 32 << 20;

/// Roughly what a row takes in the engine and the index, besides its key and value.
const ROW_OVERHEAD_BYTES: usize = 100;

/// A row takes two steps to remove (index, then engine), so this removes rows twice as fast as they are written.
const WORK_PER_ROW: usize = 4;

impl Shared {
    /// Does the compaction work that `writes` owe. Call it before their transaction begins.
    pub(super) fn pay_debt(
        &self,
        _lock: &WriteGuard<'_>,
        store: &Store,
        writes: &WriteSet,
    ) -> Result<()> {
        let core = store.core();
        // The write lock orders these accesses.
        let volume = self.bytes_since_retention.load(Ordering::Relaxed);
        let added = writes.bytes() + writes.len() * ROW_OVERHEAD_BYTES;
        self.bytes_since_retention
            .store(volume % RETENTION_BYTES + added, Ordering::Relaxed);
        if volume >= RETENTION_BYTES {
            self.schedule_compaction(store, self.retention_target(store))?;
        }

        let steps = (writes.len() * WORK_PER_ROW).div_ceil(core.options.compaction_batch_limit);
        for _ in 0..steps {
            if !core.compactor.is_behind() {
                break;
            }
            store.step_compaction()?;
        }
        Ok(())
    }

    /// Applies retention, and completes the compactions that are not deferred. The next open then has no work.
    pub(super) fn settle_debt(&self, store: &Store) -> Result<()> {
        store.backend().force_commit()?;
        // A custom clock may be the cause of the panic, and a second one would abort.
        if !std::thread::panicking() || self.retention.lock().period_ms.is_none() {
            self.schedule_compaction(store, self.retention_target(store))?;
            let mut txn = store.write();
            self.retention.lock().save(&mut txn);
            txn.end();
        }
        while !store.compaction_done(store.core().compactor.target()) {
            store.step_compaction()?;
        }
        Ok(())
    }

    /// The caller excludes other writers. The compaction need not be durable, because retention would repeat it.
    fn schedule_compaction(&self, store: &Store, target: Option<i64>) -> Result<()> {
        if let Some(target) = target.filter(|target| *target > store.compact_revision().max(1)) {
            // On a full disk, a compaction can proceed in small steps only if the engine has its revision.
            store.backend().force_commit()?;
            store.write_with(|txn| txn.compact_lazily(target))?;
            self.maintenance.notify();
        }
        Ok(())
    }

    /// The revision that the retention settings would compact now.
    pub(super) fn retention_target(&self, store: &Store) -> Option<i64> {
        // The revision is read first, so that it is at least as old as its timestamp.
        let (revision, compacted) = (self.visible(), store.compact_revision().max(1));
        let mut retention = self.retention.lock();
        retention.target(&*self.clock, revision, compacted)
    }
}
