//! The newest changes, in memory: a watcher that is a little behind needs no history from the backend.
//!
//! Filled by the hub when a transaction ends, read by catch-up steps, both under the hub's lock. Changes
//! share their bytes with the backend's batches and with events' sources; each transaction is kept once.
//!
//! # Invariants
//!
//! 1. Revisions are consecutive, and the last one is the newest the hub was told of.
//! 2. The bytes kept do not exceed the limit; a transaction that is larger is not kept at all.

use std::collections::VecDeque;
use std::sync::Arc;

use super::event::Change;

/// Bytes a change costs besides its key and record.
const CHANGE_BYTES: usize = size_of::<Change>() + 32;

/// While all watchers are synced, the limit is divided by this. A watcher that falls behind needs only the
/// changes from then on.
const IDLE_DIVISOR: usize = 8;

/// The changes of the newest transactions.
#[derive(Debug, Default)]
pub(super) struct Recent {
    transactions: VecDeque<Transaction>,
    bytes: usize,
    limit_bytes: usize,
}

#[derive(Debug)]
struct Transaction {
    revision: i64,
    changes: Arc<[Change]>,
    bytes: usize,
}

impl Recent {
    pub(super) fn new(limit_bytes: usize) -> Self {
        Self {
            limit_bytes,
            ..Self::default()
        }
    }

    /// Adds the changes of `revision`.
    pub(super) fn push(&mut self, revision: i64, changes: Vec<Change>, any_behind: bool) {
        let limit_bytes = self.limit_bytes / if any_behind { 1 } else { IDLE_DIVISOR };
        let last = self.transactions.back().map(|last| last.revision);
        if last.is_some_and(|last| last + 1 != revision) {
            self.clear();
        }
        let each = changes
            .iter()
            .map(|c| c.key.len() + c.stored.len() + CHANGE_BYTES);
        let bytes = each.sum();
        if bytes > limit_bytes {
            self.clear();
            return;
        }
        self.bytes += bytes;
        self.transactions.push_back(Transaction {
            revision,
            changes: changes.into(),
            bytes,
        });
        while self.bytes > limit_bytes
            && let Some(oldest) = self.transactions.pop_front()
        {
            self.bytes -= oldest.bytes;
        }
    }

    /// Drops the transactions up to `revision`.
    pub(super) fn discard_through(&mut self, revision: i64) {
        while let Some(oldest) = self
            .transactions
            .pop_front_if(|oldest| oldest.revision <= revision)
        {
            self.bytes -= oldest.bytes;
        }
    }

    pub(super) fn clear(&mut self) {
        self.transactions.clear();
        self.bytes = 0;
    }

    fn position(&self, revision: i64) -> Option<usize> {
        let oldest = self.transactions.front()?.revision;
        let position = usize::try_from(revision.checked_sub(oldest)?).ok()?;
        (position < self.transactions.len()).then_some(position)
    }

    pub(super) fn contains(&self, revision: i64) -> bool {
        self.position(revision).is_some()
    }

    /// The transactions from `first` to the newest; none if `first` is not kept.
    pub(super) fn since(&self, first: i64) -> impl Iterator<Item = &Arc<[Change]>> {
        let position = self.position(first).unwrap_or(self.transactions.len());
        let transactions = self.transactions.range(position..);
        transactions.map(|transaction| &transaction.changes)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}
