//! Stands around a member's state machine and tells what it applies.

use std::path::Path;

use varve_mvcc::Store;
use varve_proto::raftpb::{Entry, Snapshot};
use varve_raftnode::{CommitLimit, Fatal, PendingSnapshot, Reconfigure, StateExport, StateMachine};
use varve_server::stepped::V2Store;

use super::fault_bugs::{FaultBug, NoLimit};
use super::ledger::SharedLedger;

/// A state machine that is watched.
pub(super) struct Witness {
    pub(super) id: u64,
    pub(super) inner: Box<dyn StateMachine>,
    pub(super) store: Store,
    pub(super) v2: V2Store,
    /// Whether the keys of the v2 API were compared since they were read from a snapshot.
    pub(super) v2_is_known: bool,
    pub(super) ledger: SharedLedger,
    pub(super) bug: Option<FaultBug>,
}

impl StateMachine for Witness {
    fn apply(&mut self, entries: &[Entry], raft: &mut dyn Reconfigure) -> Result<(), Fatal> {
        if entries.is_empty() {
            return self.inner.apply(entries, raft);
        }
        for entry in entries {
            let is_new = entry.index > self.inner.durable_index();
            if !std::mem::replace(&mut self.v2_is_known, true) {
                self.compare_v2(entry.index - 1);
            }
            self.inner.apply(std::slice::from_ref(entry), raft)?;
            self.compare_v2(entry.index);
            self.ledger
                .lock()
                .applied(self.id, entry, is_new, &self.store);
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
        let mut ledger = self.ledger.lock();
        let same = ledger.contains(self.id, index, &self.store, "from the leader");
        ledger.object(same);
        drop(ledger);
        self.compare_v2(index);
        Ok(())
    }
}

impl Witness {
    /// The keys of the v2 API are as they are after this index everywhere.
    fn compare_v2(&self, index: u64) {
        let mut ledger = self.ledger.lock();
        let same = ledger.v2.compare(self.id, index, &self.v2.read());
        ledger.object(same);
    }
}
