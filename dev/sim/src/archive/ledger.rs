//! The true history of a cluster, recorded as its members apply entries.
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use varve_mvcc::{RangeOptions, Store};
use varve_proto::raftpb::{Entry, Snapshot};
use varve_raftnode::{CommitLimit, Fatal, PendingSnapshot, Reconfigure, StateExport, StateMachine};
use varve_server::stepped::V2Store;

#[derive(Clone, Copy, Debug)]
pub(super) struct Record {
    pub(super) revision: i64,
    pub(super) digest: u32,
    /// The true time of the first apply.
    pub(super) time_ms: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    pub(super) records: BTreeMap<u64, Record>,
    pub(super) now_ms: u64,
    /// An index at which two members disagreed.
    pub(super) divergence: Option<u64>,
}

pub(super) type SharedLedger = Arc<Mutex<Ledger>>;

/// A checksum of all keys with their metadata, the leases and the v2 keys.
pub(super) fn digest(store: &Store, v2: &V2Store) -> varve_mvcc::Result<u32> {
    let mut bytes = store.read().range(&RangeOptions::prefix(""))?.kvs.concat();
    let mut leases = store.lessor().leases();
    leases.sort_unstable();
    bytes.extend(leases.iter().flat_map(|id| id.to_le_bytes()));
    let v2 = v2.read();
    let nodes = v2
        .entry(varve_v2store::KEYS)
        .into_iter()
        .flat_map(varve_v2store::Entry::children);
    for (name, value) in nodes
        .map(|(name, node)| (name, node.value()))
        .collect::<BTreeMap<_, _>>()
    {
        bytes.extend(name.as_bytes());
        bytes.extend(value.into_iter().flat_map(varve_v2store::Text::as_bytes));
    }
    Ok(crc32c::crc32c(&bytes))
}

/// Records the state after each entry in the ledger.
pub(super) struct Observed {
    pub(super) inner: Box<dyn StateMachine>,
    pub(super) store: Store,
    pub(super) v2: V2Store,
    pub(super) ledger: SharedLedger,
}

impl StateMachine for Observed {
    fn apply(&mut self, entries: &[Entry], raft: &mut dyn Reconfigure) -> Result<(), Fatal> {
        for entry in entries {
            self.inner.apply(std::slice::from_ref(entry), raft)?;
            if entry.index > self.inner.durable_index() {
                let mut ledger = self.ledger.lock();
                let record = Record {
                    revision: self.store.revision(),
                    digest: digest(&self.store, &self.v2)?,
                    time_ms: ledger.now_ms,
                };
                let known = ledger.records.entry(entry.index).or_insert(record);
                if (known.revision, known.digest) != (record.revision, record.digest) {
                    ledger.divergence = Some(entry.index);
                }
            }
        }
        Ok(())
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
        self.inner.commit_limit()
    }

    fn snapshot(&mut self) -> Result<PendingSnapshot, Fatal> {
        self.inner.snapshot()
    }

    fn export(&mut self) -> Result<StateExport, Fatal> {
        self.inner.export()
    }

    fn restore(&mut self, snapshot: &Snapshot, database: &Path) -> Result<(), Fatal> {
        self.inner.restore(snapshot, database)
    }
}
