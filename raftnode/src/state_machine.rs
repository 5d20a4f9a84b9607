//! What a member replicates, and what it talks to: the two seams of this crate.
use std::path::Path;

use bytes::Bytes;
use varve_proto::raftpb::{ConfChangeV2, ConfState, Entry, Message, Snapshot};

/// An error after which the member must stop: its state could no longer be trusted.
pub type Fatal = Box<dyn std::error::Error + Send + Sync>;

/// Lets the apply thread change Raft's configuration while it applies a conf change.
pub trait Reconfigure {
    /// Applies the conf change at `index` to Raft, and returns the new configuration. To reject a change, pass it
    /// with its node IDs set to 0. The change is skipped if Raft has installed a snapshot at or after `index`.
    ///
    /// A member that is removed stops one second later; see [`Observer::removed`]. `apply` must not fail because of
    /// the removal.
    fn apply_conf_change(&mut self, index: u64, change: ConfChangeV2) -> Result<ConfState, Fatal>;
}

/// A replicated state machine.
///
/// Its methods are called in log order by one thread at a time: the apply thread, or the thread that is running the
/// Raft event loop.
pub trait StateMachine: Send + 'static {
    /// Applies committed entries. Entries up to [`durable_index`](Self::durable_index) may come again
    /// after a restart and must not take effect twice. Every conf change, including a replayed one, must be
    /// passed to `raft`.
    fn apply(&mut self, entries: &[Entry], raft: &mut dyn Reconfigure) -> Result<(), Fatal>;

    /// Whether these entries apply in microseconds without blocking. If so, they may be applied inline in the Raft
    /// event loop, where blocking would delay heartbeats. `false` is always safe.
    fn is_quick(&self, _entries: &[Entry]) -> bool {
        false
    }

    /// The index of the last entry that the state contains at startup; 0 for an empty state.
    ///
    /// If it is below the newest snapshot, the node calls [`restore`](Self::restore) before it applies any
    /// entry. If it is past the end of the WAL, the node fails to start.
    fn durable_index(&self) -> u64;

    /// Opts in to applying committed entries before the local WAL has synced them, which hides a slow disk from clients.
    /// Called once at startup. The state must then never persist an entry above the limit.
    fn commit_limit(&self) -> Option<Box<dyn CommitLimit>> {
        None
    }

    /// Whether to take a snapshot now, regardless of the snapshot interval. Called after applying entries.
    fn wants_snapshot(&self) -> bool {
        false
    }

    /// The approximate size of an [`export`](Self::export), if that is more than a snapshot's data. It extends
    /// [`NodeConfig::max_wal_bytes`](crate::NodeConfig::max_wal_bytes) for a follower that is catching up.
    fn size_bytes(&self) -> u64 {
        0
    }

    /// No snapshot is taken before the entry at this index has been applied.
    ///
    /// During a replay, the state can be ahead of the entry, and a snapshot would mix two positions. The default is
    /// [`durable_index`](Self::durable_index). A state machine that wraps another one must forward this.
    fn first_snapshot_index(&self) -> u64 {
        self.durable_index()
    }

    /// Members that need an entry up to this index get a snapshot instead. Called after applying entries.
    ///
    /// Use it for entries that another member could not apply with the same result. The default withholds none. A state
    /// machine that wraps another one must forward this.
    fn withheld_index(&self) -> u64 {
        0
    }

    /// Starts a snapshot of all applied entries.
    fn snapshot(&mut self) -> Result<PendingSnapshot, Fatal>;

    /// Exports the state at the last applied entry for a lagging follower. Another thread reads the export, so
    /// later entries must not change it.
    fn export(&mut self) -> Result<StateExport, Fatal>;

    /// Like [`export`](Self::export), for a state machine that needs long to find the export's length. The node calls only
    /// this method, so a wrapper should forward it.
    fn begin_export(&mut self) -> Result<PendingExport, Fatal> {
        let StateExport { data, len, reader } = self.export()?;
        Ok(PendingExport::new(data, move || (len, reader)))
    }

    /// Replaces the state with a received snapshot, whose `.snap` file and WAL record are already durable.
    /// `database` is a durable file with the contents of the sender's [`export`](Self::export).
    ///
    /// A restart after this call must recover the new state. After a crash during the call,
    /// [`Bootstrapped::snapshot_index`](crate::Bootstrapped) is above the state's index, and the received database
    /// is still in place.
    ///
    /// Also called at startup if [`durable_index`](Self::durable_index) is below the newest snapshot. For a
    /// snapshot taken locally, `database` does not exist. An error fails the start.
    fn restore(&mut self, snapshot: &Snapshot, database: &Path) -> Result<(), Fatal>;
}

/// Tells a [`StateMachine`] how far it may persist. Both methods must return without blocking.
pub trait CommitLimit: Send + Sync {
    /// The WAL has synced all entries up to `index`. The index never decreases.
    fn advance(&self, index: u64);

    /// The node has stopped, so the limit will not advance again. Calls that wait for it must fail.
    fn finalize(&self);
}

/// The state at one index, exported for another member.
pub struct StateExport {
    /// The snapshot message's payload, which in etcd is the v2 store's JSON. It is moved into the message before
    /// the transport is called.
    pub data: Bytes,
    /// The number of bytes in `reader`.
    pub len: u64,
    /// The database to stream after the message. etcd peers expect bbolt's format.
    pub reader: Box<dyn std::io::Read + Send>,
}

impl std::fmt::Debug for StateExport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateExport")
            .field("data_len", &self.data.len())
            .field("len", &self.len)
            .finish_non_exhaustive()
    }
}

type Opened = (u64, Box<dyn std::io::Read + Send>);

/// A [`StateExport`] whose length is not known yet.
pub struct PendingExport {
    pub(crate) data: Bytes,
    open: Box<dyn FnOnce() -> Opened + Send>,
}

impl PendingExport {
    /// `open` returns the export's length and reader, and may block. The reader reports any error.
    pub fn new(data: Bytes, open: impl FnOnce() -> Opened + Send + 'static) -> Self {
        let open = Box::new(open);
        Self { data, open }
    }

    /// Blocks until the length is known, which may take as long as reading the whole state.
    pub fn finish(self) -> StateExport {
        let (data, (len, reader)) = (self.data, (self.open)());
        StateExport { data, len, reader }
    }
}

impl std::fmt::Debug for PendingExport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PendingExport").finish_non_exhaustive()
    }
}

/// Returned by [`PendingSnapshot::make_durable`] to keep the log, and take the snapshot again after a later entry.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the state cannot be made durable yet")]
pub struct SnapshotPostponed;

/// A snapshot that is being taken.
pub struct PendingSnapshot {
    /// The payload of the `.snap` file.
    pub data: Bytes,
    /// Blocks until the snapshotted state is durable. It runs on the snapshot thread, concurrently with applying.
    /// The log is compacted only after it returns `Ok`.
    pub make_durable: Box<dyn FnOnce() -> Result<(), Fatal> + Send>,
    /// Runs on the snapshot thread once the snapshot is saved, so that no restart will replay earlier entries.
    pub when_saved: Box<dyn FnOnce() -> Result<(), Fatal> + Send>,
}

impl PendingSnapshot {
    /// Creates a snapshot whose `data` is the complete state, with nothing else to sync.
    pub fn whole(data: impl Into<Bytes>) -> Self {
        Self {
            data: data.into(),
            make_durable: Box::new(|| Ok(())),
            when_saved: Box::new(|| Ok(())),
        }
    }
}

impl std::fmt::Debug for PendingSnapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PendingSnapshot")
            .field("data_len", &self.data.len())
            .finish_non_exhaustive()
    }
}

/// Carries messages to the other members.
pub trait Transport: Send + Sync + 'static {
    /// Sends messages without blocking. They may be dropped, because Raft retransmits. Report drops with
    /// [`Node::report_unreachable`](crate::Node::report_unreachable).
    fn send(&self, messages: Vec<Message>);

    /// Sends a `MsgSnap` followed by the database, without blocking. Called on the apply thread.
    ///
    /// Report the outcome with [`Node::report_snapshot`](crate::Node::report_snapshot). Until then, replication to
    /// the receiver is paused and the log is retained.
    fn send_snapshot(&self, message: Message, state: StateExport);

    /// Like [`send_snapshot`](Self::send_snapshot). The default finishes the export on the apply thread.
    fn send_pending_snapshot(&self, message: Message, state: PendingExport) {
        self.send_snapshot(message, state.finish());
    }

    /// Whether there is a working connection to member `id`. A member that reaches no quorum ranks last as a leader.
    fn is_connected(&self, _id: u64) -> bool {
        true
    }
}

/// The transport of a member without peers.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoPeers;

impl Transport for NoPeers {
    fn send(&self, messages: Vec<Message>) {
        debug_assert!(
            messages.is_empty(),
            "NoPeers cannot send messages; a cluster needs a Transport"
        );
    }

    fn send_snapshot(&self, message: Message, _: StateExport) {
        debug_assert!(
            false,
            "NoPeers cannot send a snapshot to member {:x}",
            message.to
        );
    }
}

/// Receives node events, for metrics, logging and completing requests. Its methods run on the node's threads and
/// must not block.
pub trait Observer: Send + Sync + 'static {
    /// The proposal `id` was dropped before it reached the log.
    fn proposal_dropped(&self, id: u64);
    /// Whether a caller is still waiting for the proposal or membership change `id`. If not, a proposal that was
    /// queued for a leader is discarded and never takes effect.
    fn is_awaited(&self, _id: u64) -> bool {
        true
    }
    /// Opts in to exactly-once retries of proposals that were lost with a leader. This requires that
    /// [`is_awaited`](Self::is_awaited) becomes false once a proposal is applied or has timed out.
    fn retries_proposals(&self) -> bool {
        false
    }
    /// The state of the local disk has changed.
    fn disk_changed(&self, _state: DiskState) {}
    /// The node has acted on a fault.
    fn mitigated(&self, _action: Mitigation) {}
    /// A batch was written to the WAL.
    fn wal_written(&self, _write: WalWrite) {}
    /// The known leader or its term changed. 0 means no leader.
    fn leader_changed(&self, _leader: u64, _term: u64) {}
    /// The file of a Raft snapshot was written and synced.
    fn snapshot_written(&self, _write: SnapshotWrite) {}
    /// A Raft snapshot was saved up to this index.
    fn snapshot_saved(&self, _index: u64) {}
    /// The leader exceeded the heartbeat interval by this duration.
    fn heartbeat_late(&self, _late: std::time::Duration) {}
    /// This member has applied its own removal. It stops one second later, so that its peers can learn that the
    /// change is committed.
    fn removed(&self) {}
    /// The node is stopping because of a fatal error.
    fn failed(&self, error: &(dyn std::error::Error + Send + Sync + 'static));
}

/// The state of the local WAL disk compared with the other members'.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum DiskState {
    /// About as fast as the quorum.
    #[default]
    Healthy,
    /// Much slower than the quorum. A state machine with a [`CommitLimit`] still serves requests.
    Slow,
    /// So slow that this member cannot keep up. Clients should use another member.
    Stuck,
}

/// An automatic response to a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mitigation {
    /// The leader began a leadership transfer because its disk is slow.
    LeadershipTransfer,
    /// The leader's process is gone, so this follower does not wait for the election timeout.
    EarlyElection,
    /// A proposal that was lost with its leader was proposed again.
    ProposalRetry,
    /// The leader began a leadership transfer to a voter with a higher priority.
    PriorityTransfer,
}

/// The timings of saving a Raft snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub struct SnapshotWrite {
    /// The time to encode it.
    pub encode: std::time::Duration,
    /// The time to write and sync its file.
    pub write: std::time::Duration,
}

/// The metrics of one WAL batch.
#[derive(Clone, Copy, Debug, Default)]
pub struct WalWrite {
    /// Entries in the batch.
    pub entries: usize,
    /// The total time to write and sync the batch.
    pub duration: std::time::Duration,
    /// The time spent syncing.
    pub sync: std::time::Duration,
    /// Whether the batch was synced.
    pub synced: bool,
    /// Bytes written.
    pub bytes: u64,
}
