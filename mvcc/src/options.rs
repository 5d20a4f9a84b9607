//! What can be chosen when a store is opened.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::clock::{Clock, SystemClock};

/// Options for a [`Store`](crate::store::Store). The defaults are etcd's, except that compaction is
/// throttled adaptively.
#[derive(Clone)]
pub struct StoreOptions {
    /// No background thread: the caller drives [`step_compaction`](crate::store::Store::step_compaction) and
    /// [`step_watchers`](crate::store::Store::step_watchers). For simulation and tests.
    pub manual: bool,
    /// Maximum number of rows that a compaction deletes in one batch.
    pub compaction_batch_limit: usize,
    /// Minimum pause after each batch, which caps the compaction rate. The default is zero: compaction runs at full speed
    /// on an idle store, and otherwise pauses as long as it can while still outpacing the writers.
    pub compaction_pause: Duration,
    /// Whether each compaction hashes what it keeps, for comparison between members. Costs one read of
    /// all rows up to the compaction revision, in the background.
    pub compaction_hash: bool,
    /// The minimum lease TTL. etcd uses 1.5 election timeouts, rounded up.
    pub lease_min_ttl_seconds: i64,
    /// Whether checkpointed remaining times are stored with the lease.
    /// [`Lessor::set_checkpoint_persist`](crate::store::Lessor::set_checkpoint_persist) changes it later.
    pub lease_checkpoint_persist: bool,
    /// The interval between a lease's checkpoints. etcd uses five minutes.
    pub lease_checkpoint_interval: Duration,
    /// The clock for lease expiry.
    pub clock: Arc<dyn Clock>,
    /// Memory and batch limits for watchers.
    pub watch: WatchLimits,
    /// When transactions publish an index snapshot for readers.
    pub publish: Publish,
    /// The minimum number of keys at which a running store writes checkpoints of its index, after
    /// compactions and substantial growth. Crash recovery then reads only newer rows. With large
    /// values or a long history, each 512 stored bytes count as a key.
    /// [`close`](crate::store::Store::close) writes one regardless of this limit. The engine must provide
    /// [a file](varve_backend::Engine::open_index) for them.
    pub hint_from_keys: usize,
    /// A metrics callback for each compaction step. It runs on the compacting thread.
    pub on_compaction: Option<Arc<dyn Fn(CompactionStep) + Send + Sync>>,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            manual: false,
            compaction_batch_limit: 1000,
            compaction_pause: Duration::ZERO,
            compaction_hash: true,
            lease_min_ttl_seconds: 2,
            lease_checkpoint_persist: false,
            lease_checkpoint_interval: Duration::from_mins(5),
            clock: Arc::new(SystemClock::new()),
            watch: WatchLimits::default(),
            publish: Publish::Always,
            hint_from_keys: 50_000,
            on_compaction: None,
        }
    }
}

impl fmt::Debug for StoreOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreOptions")
            .field("manual", &self.manual)
            .field("compaction_batch_limit", &self.compaction_batch_limit)
            .field("compaction_pause", &self.compaction_pause)
            .field("compaction_hash", &self.compaction_hash)
            .field("lease_min_ttl_seconds", &self.lease_min_ttl_seconds)
            .field("lease_checkpoint_persist", &self.lease_checkpoint_persist)
            .field("clock", &self.clock)
            .field("watch", &self.watch)
            .field("publish", &self.publish)
            .field("hint_from_keys", &self.hint_from_keys)
            .finish_non_exhaustive()
    }
}

/// When a write becomes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// With the backend's next commit, which starts within the batch interval. Use it if another
    /// log, such as the Raft WAL, holds the uncommitted writes, or if losing the most recent ones
    /// is acceptable. A crash always leaves a prefix of complete transactions.
    Batch,
    /// Before [`WriteTxn::end_with`](crate::store::WriteTxn::end_with) returns.
    Immediate,
}

/// When transactions publish an index snapshot for readers.
///
/// In both modes, a read sees every transaction that ended before it began. Publishing makes the
/// next transaction copy the index nodes that it changes, which costs about a microsecond per put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Publish {
    /// Publish after every transaction, so readers never wait.
    Always,
    /// Publish only while there are readers, and before large deletions.
    ///
    /// The first reader after many writes waits for the current transaction, or for one compaction
    /// step (under a millisecond). A thread that holds a [`WriteTxn`](crate::store::WriteTxn) must not
    /// request a [`ReadView`](crate::store::ReadView) or [`Stats`](crate::store::Stats), because it would
    /// deadlock.
    WhenRead,
}

/// Memory and batch limits for watchers.
#[derive(Clone, Copy, Debug)]
pub struct WatchLimits {
    /// The size limit of a stream's event queue. When the queue is full, its watchers fall behind
    /// and catch up later. An empty queue accepts an item of any size.
    pub queue_bytes: usize,
    /// The size of the shared buffer of recent events for lagging watchers. Older events are read
    /// from the backend. The buffer uses an eighth of this size while all watchers are synced, and
    /// is empty without watchers.
    pub recent_bytes: usize,
    /// The maximum number of revisions per catch-up step. etcd uses 1,000.
    pub catch_up_revisions: i64,
    /// Bytes of rows after which a catch-up step ends. A revision's events are still delivered together.
    pub catch_up_bytes: usize,
    /// The maximum number of watchers per catch-up step. etcd uses 512.
    pub catch_up_watchers: usize,
}

impl Default for WatchLimits {
    fn default() -> Self {
        Self {
            queue_bytes: 16 << 20,
            recent_bytes: 32 << 20,
            catch_up_revisions: 1000,
            catch_up_bytes: 4 << 20,
            catch_up_watchers: 512,
        }
    }
}

/// A compaction progress event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CompactionStep {
    /// Part of the index was compacted under the write lock. Reported as
    /// `etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds`.
    Index {
        /// How long the lock was held.
        held: Duration,
    },
    /// A batch of obsolete rows was deleted. Reported as
    /// `etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds`.
    Rows {
        /// Rows deleted.
        deleted: usize,
        /// The duration, excluding time spent waiting for writers.
        took: Duration,
    },
    /// All obsolete rows are deleted, and the deletions are committed. Reported as
    /// `etcd_debugging_mvcc_db_compaction_total_duration_milliseconds`.
    Finished {
        /// The compaction's revision.
        revision: i64,
        /// Time since it began, in milliseconds of the store's clock.
        took_ms: u64,
    },
    /// Work on an accepted compaction has begun.
    Started {
        /// The compaction's revision.
        revision: i64,
    },
    /// The results of a compaction. It is reported before waiters are notified, and before [`Finished`](Self::Finished).
    Committed {
        /// The compaction's revision.
        revision: i64,
        /// Time since it began.
        took: Duration,
        /// Rows that it deleted.
        deleted: usize,
        /// Its hash, unless hashing is disabled or deferred, or the compaction was resumed after a restart or merged with queued ones.
        hash: Option<u32>,
        /// The database's sizes after the commit.
        sizes: varve_backend::Sizes,
    },
}
