//! Stands around a member's state machine and tells what it applies.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use varve_mvcc::store::Store;
use varve_proto::raftpb::{Entry, Snapshot};
use varve_raftnode::{CommitLimit, Fatal, PendingSnapshot, Reconfigure, StateExport, StateMachine};
use varve_server::stepped::V2Store;

use super::fault_bugs::{FaultBug, NoLimit};
use super::ledger::{Observed, SharedLedger};
use crate::check::{Checked, Violation};

/// The first violation that a witness has seen.
pub(super) type Objection = Arc<Mutex<Option<Violation>>>;

/// A state machine that is watched.
pub(super) struct Witness {
    pub(super) id: u64,
    pub(super) inner: Box<dyn StateMachine>,
    pub(super) store: Store,
    pub(super) v2: V2Store,
    /// Whether the keys of the v2 API were compared since they were read from a snapshot.
    pub(super) v2_is_known: bool,
    pub(super) ledger: SharedLedger,
    pub(super) objection: Objection,
    pub(super) now: Arc<AtomicU64>,
    pub(super) bug: Option<FaultBug>,
}

impl StateMachine for Witness {
    fn apply(&mut self, entries: &[Entry], raft: &mut dyn Reconfigure) -> Result<(), Fatal> {
        if entries.is_empty() {
            return self.inner.apply(entries, raft);
        }
        let mut rest = entries;
        while let [first, ..] = rest {
            // The ledger observes each entry on the first member that applies it. The others apply whole batches.
            let known = rest
                .iter()
                .take_while(|entry| self.ledger.lock().has_request(entry));
            let batch;
            (batch, rest) = rest.split_at(known.count().max(1));
            let entry = &batch[batch.len() - 1];
            let is_new = entry.index > self.inner.durable_index();
            if !std::mem::replace(&mut self.v2_is_known, true) {
                self.compare_v2(first.index - 1);
            }
            self.inner.apply(batch, raft)?;
            let applied = self.ledger.lock().applied(&self.observed(), entry, is_new);
            self.object(applied);
            self.compare_v2(entry.index);
        }
        Ok(())
    }

    fn is_quick(&self, entries: &[Entry]) -> bool {
        self.inner.is_quick(entries)
    }

    fn first_snapshot_index(&self) -> u64 {
        self.inner.first_snapshot_index()
    }

    fn withheld_index(&self) -> u64 {
        self.inner.withheld_index()
    }

    fn durable_index(&self) -> u64 {
        self.inner.durable_index()
    }

    fn commit_limit(&self) -> Option<Box<dyn CommitLimit>> {
        if self.bug == Some(FaultBug::DatabaseAheadOfWal) {
            return Some(Box::new(NoLimit));
        }
        self.inner.commit_limit()
    }

    fn wants_snapshot(&self) -> bool {
        self.inner.wants_snapshot()
    }

    fn snapshot(&mut self) -> Result<PendingSnapshot, Fatal> {
        self.inner.snapshot()
    }

    fn export(&mut self) -> Result<StateExport, Fatal> {
        self.inner.export()
    }

    fn restore(&mut self, snapshot: &Snapshot, database: &Path) -> Result<(), Fatal> {
        self.inner.restore(snapshot, database)?;
        let index = snapshot.metadata.index;
        self.check_database(index, "from the leader");
        self.compare_v2(index);
        Ok(())
    }
}

impl Witness {
    pub(super) fn check_database(&self, index: u64, source: &str) {
        let same = self.ledger.lock().contains(&self.observed(), index, source);
        self.object(same);
    }

    fn compare_v2(&self, index: u64) {
        let same = self.ledger.lock().compare_v2(&self.observed(), index);
        self.object(same);
    }

    fn observed(&self) -> Observed<'_> {
        Observed {
            id: self.id,
            store: &self.store,
            v2: &self.v2,
            time: self.now.load(Ordering::Relaxed),
        }
    }

    fn object(&self, checked: Checked) {
        if let Err(violation) = checked {
            self.objection.lock().get_or_insert(violation);
        }
    }
}
