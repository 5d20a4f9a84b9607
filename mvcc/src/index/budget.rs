//! Keeps the index within its memory budget.
//!
//! Writes and loads add to an upper estimate. When that exceeds the budget, a *trim* measures the nodes. If they nearly
//! fill the budget, it flushes the changed ones and evicts some. Readers that find the budget full drop what they load.

use std::sync::Arc;

use super::tree::Eviction;
use super::{Index, IndexView, Loaded};

/// A page of this size can always be evicted.
const EVICTABLE_BYTES: usize = 64 << 10;

/// The writer's share of the accounting.
#[derive(Debug)]
pub(super) struct Usage {
    /// The memory that writes have added since the pager was last charged.
    grown: usize,
    /// The estimate that triggers a trim. It exceeds the budget while nodes cannot be evicted, such as on a full disk.
    limit: usize,
    /// The position at which the next eviction starts.
    cursor: usize,
    /// Whether any node may be in the file only.
    is_paged: bool,
}

impl Usage {
    pub(super) fn new(budget: Option<usize>, is_stored: bool) -> Self {
        Self {
            grown: 0,
            limit: budget.unwrap_or(usize::MAX),
            cursor: 0,
            is_paged: is_stored && budget.is_some(),
        }
    }

    #[inline]
    pub(super) fn grow(&mut self, bytes: usize) {
        self.grown = self.grown.saturating_add(bytes);
    }
}

impl IndexView {
    /// Whether the writer should [trim](Index::trim) or rebuild the index, even if it has nothing to write.
    #[inline]
    pub(crate) fn needs_writer(&self) -> bool {
        self.is_broken() || self.pager().is_thrashing()
    }

    /// See [`Index::is_broken`].
    #[inline]
    pub(crate) fn is_broken(&self) -> bool {
        self.pager().budget().is_some() && self.pager().is_broken()
    }
}

impl Index {
    /// Whether any node may be in the file only.
    pub(crate) fn is_paged(&self) -> bool {
        self.usage.is_paged
    }

    /// Whether it must be rebuilt from the rows. Without a budget, all nodes are in memory and only the file is lost.
    #[inline]
    pub(crate) fn is_broken(&self) -> bool {
        self.pager().budget().is_some() && self.pager().is_broken()
    }

    #[inline]
    pub(crate) fn needs_trim(&mut self) -> bool {
        let pager = &self.tree.pin.pager;
        if pager.budget().is_none() {
            return false;
        }
        pager.charge(std::mem::take(&mut self.usage.grown));
        pager.resident() > self.usage.limit || pager.is_thrashing()
    }

    /// Gets back within the budget if possible. Call it between transactions, with the newest revision.
    pub(crate) fn trim(&mut self, revision: i64) {
        let pager = Arc::clone(self.pager());
        let Some(budget) = pager.budget() else {
            return;
        };
        let mut measured = self.tree.measure();
        let mut bytes = measured.budgeted_bytes;
        if bytes > budget - budget / 8 {
            let mut ledger = pager.ledger();
            // Nodes that cannot be written stay in memory, but the unchanged ones can still go.
            if pager.writable(&ledger).is_ok() {
                while !measured.heavy.is_empty()
                    && (measured.heavy.iter()).all(|key| self.tree.split_leaf(key).is_ok())
                {
                    measured = self.tree.measure();
                }
                drop(self.tree.flush(revision, &mut ledger));
            }
            let target = budget / 8 * 5;
            let mut eviction = Eviction {
                cursor: self.usage.cursor,
                excess: measured.budgeted_bytes.saturating_sub(target),
                max_page_bytes: EVICTABLE_BYTES.max(budget / 64),
            };
            let excess = eviction.excess;
            self.tree.evict(&mut eviction);
            if eviction.excess > 0 {
                eviction.cursor = 0;
                self.tree.evict(&mut eviction);
            }
            bytes = self.tree.measure().budgeted_bytes;
            self.usage.cursor = eviction.cursor;
            self.usage.is_paged |= eviction.excess < excess;
            self.tree.pin.outdate();
            self.tree.pin = ledger.pin(&pager);
        } else {
            // The measurement omits what only snapshots hold, so each trim would grant them another budget.
            self.tree.pin = self.tree.pin.renew();
        }
        pager.measured(bytes);
        self.usage.limit = if bytes > budget - budget / 8 {
            bytes + bytes / 4
        } else {
            budget
        };
    }

    /// Lets go of the pages that flushes have replaced. Snapshots keep theirs.
    pub(crate) fn repin(&mut self) {
        let pager = Arc::clone(self.pager());
        self.tree.pin.outdate();
        self.tree.pin = pager.ledger().pin(&pager);
    }

    /// Loads all nodes and marks them as changed, so that the next flush moves them to the start of the file.
    pub(crate) fn relocate(&mut self) -> Loaded<()> {
        self.tree.touch_all()
    }

    /// Starts a new file for an index without a budget.
    pub(crate) fn replace_file(&mut self) -> Loaded<()> {
        self.tree.touch_all()?;
        let pager = self.pager().successor();
        self.tree.pin = pager.ledger().pin(&pager);
        Ok(())
    }

    /// The memory of the resident nodes and their histories. This walks all of them.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.tree.measure().heap_bytes
    }
}
