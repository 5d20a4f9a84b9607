//! Ends revisions, and publishes them to readers and watchers.
//!
//! A library user's transaction has one revision. A server applies a batch of Raft entries in one transaction, with a
//! revision for each, and so locks and publishes once per batch.

use std::mem::take;

use super::WriteTxn;
use crate::checkpoint::state::Backlog;
use crate::core::Counters;
use crate::index::Replaced;
use crate::schema::KEY;
use crate::watch::delivery::Committed;

/// The revisions that have ended.
#[derive(Debug, Default)]
pub(super) struct Unpublished {
    /// Those from [`WriteTxn::end_entry`].
    batch: Vec<Committed>,
    /// The index and term of the last entry.
    applied: Option<(u64, u64)>,
    written: usize,
}

impl WriteTxn<'_> {
    /// Ends the changes of one Raft entry. Later changes get the next revision, and all become visible together.
    ///
    /// Their events may be queued after [`end`](Self::end) returns. A manual store then delivers them in
    /// [`step_watchers`](crate::store::Store::step_watchers).
    #[doc(hidden)]
    pub fn end_entry(&mut self, index: u64, term: u64) {
        let committed = self.end_revision();
        self.unpublished.batch.extend(committed);
        self.unpublished.applied = Some((index, term));
    }

    /// Lets the transaction change the index in place if readers are rare, which saves a third of an update's time. Call
    /// this first, and end the transaction as soon as it [has a blocked reader](Self::has_blocked_reader).
    #[doc(hidden)]
    pub fn expect_short_entries(&mut self) {
        if self.core.has_few_readers() {
            self.core.withdraw_picture(&mut self.writer);
        }
    }

    /// Whether a reader is waiting for this transaction to end.
    #[doc(hidden)]
    pub fn has_blocked_reader(&self) -> bool {
        self.core.has_blocked_reader()
    }

    /// Lets readers continue while this revision does slow work, such as reading the disk. Call it before the revision's
    /// first change, after which it has no effect.
    #[doc(hidden)]
    pub fn unblock_readers(&mut self) {
        if self.written > 0 || !self.core.blocks_readers() {
            return;
        }
        let has_entries = self.unpublished.applied.is_some();
        if has_entries {
            self.publish(None);
        }
        self.core.publish_ahead(&self.writer);
        if has_entries {
            self.guard = Some(self.core.backend.begin());
        }
    }

    pub(super) fn finish(&mut self) -> i64 {
        if self.guard.is_some() {
            let last = self.end_revision();
            self.publish(last);
        }
        self.writer.revision
    }

    /// `None` if nothing has changed.
    fn end_revision(&mut self) -> Option<Committed> {
        if let Some((run, _)) = self.packed.take() {
            self.guard().put_run(KEY, run);
        }
        if take(&mut self.operations) > 1 {
            Counters::add(&self.core.counters.multi_txns, 1);
        }
        let (mut changes, mut unlisted) = (take(&mut self.changes), take(&mut self.unlisted));
        if self.written == 0 {
            return None;
        }
        let before = self.writer.revision;
        // If a revision writes a key twice, both events have the value from before it, as in etcd.
        for change in &mut changes {
            if let Some(own) = change.replaced.filter(|put| put.revision.main > before) {
                match (
                    self.writer.index.get(&change.key, before),
                    change.is_create(),
                ) {
                    (Ok(found), Ok(is_create)) => {
                        let found = found.filter(|_| !is_create);
                        change.replaced = found.map(|found| Replaced {
                            revision: found.revision,
                            ..own
                        });
                    }
                    // Catch-up repairs the index, or reports the error.
                    _ => unlisted.push((change.key.clone(), bytes::Bytes::new())),
                }
            }
        }
        self.unpublished.written += take(&mut self.written);
        self.writer.revision += 1;
        Some(Committed {
            revision: self.writer.revision,
            changes,
            unlisted,
        })
    }

    /// Releases the backend's guard. `last` follows the batch, and reaches its watchers before this returns.
    fn publish(&mut self, last: Option<Committed>) {
        let Unpublished {
            batch,
            applied,
            written,
        } = take(&mut self.unpublished);
        if let Some((index, term)) = applied {
            self.set_applied(index, term);
        }
        self.guard = None;
        let (core, compaction) = (self.core, self.compaction.take());
        if written > 0 || compaction.is_some() {
            core.publish(&mut self.writer, written);
        }
        if !batch.is_empty() {
            core.hub.enqueue(batch);
        }
        if let Some(last) = last {
            core.hub.notify(last);
        }
        if let Some(job) = compaction {
            core.compactor.push(job);
        }
        if written > 0 {
            let (rows, bytes) = (written as u64, take(&mut self.put_bytes));
            core.checkpoints.add(Backlog { rows, bytes });
        }
        if !std::thread::panicking() {
            core.tend_index(&mut self.writer);
        }
        if compaction.is_some() || (!core.options.manual && core.checkpoints.is_due()) {
            core.signal.notify();
        }
    }
}
