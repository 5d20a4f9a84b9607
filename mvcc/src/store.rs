//! [`Store`], the layer under [`Db`](crate::Db), for replicated state machines such as Varve's server.
//!
//! It leaves Raft, request validation and authentication to its caller.
//!
//! # Invariants
//!
//! 1. Rows match etcd's byte for byte. Each revision stores the encoded `mvccpb.KeyValue` that responses and events carry,
//!    and reads return it without re-encoding. [`Pair`](crate::Pair) and [`Event`](crate::Event) decode it.
//! 2. One write transaction runs at a time, and [`WriteTxn::end`] publishes it to readers and watchers atomically.
//! 3. A [`ReadView`] shows one revision, regardless of later writes and compactions.
//! 4. The backend commits complete transactions in order, so a crash leaves a prefix of them. [`WriteTxn::end_durable`] waits
//!    for the commit. A replicated server instead replays its Raft log after the index recorded by [`WriteTxn::set_applied`].

use std::fmt;
use std::sync::Arc;
use std::thread::JoinHandle;

use parking_lot::Mutex;
use varve_backend::{Backend, BackendOptions, Engine, Export};

use crate::background;
use crate::checkpoint::keeper;
use crate::checkpoint::state::Role;
use crate::compact;
use crate::core::{Core, Counters};
use crate::error::{Error, Result};
use crate::hash;
use crate::restore::{Restored, restore};
use crate::schema;

pub use crate::compare::{Comparison, KeyField};
pub use crate::hash::{HashKv, hash_snapshot};
pub use crate::lease::{
    Lease, LeaseCheckpoint, LeaseCounts, LeaseHandover, LeaseInfo, Lessor, MAX_LEASE_TTL_SECONDS,
};
pub use crate::options::{CompactionStep, Publish, StoreOptions, WatchLimits};
pub use crate::range::{Located, RangeOptions, RangeResult, SortOrder, SortTarget, prefix_end};
pub use crate::read::ReadView;
pub use crate::revision::RowKey;
pub use crate::stats::Stats;
pub use crate::usage::{RangeSize, StoredVersion};
pub use crate::watch::{
    ALL_WATCHERS, WatchError, WatchItem, WatchMonitor, WatchStream, WatcherProgress,
};
pub use crate::write::WriteTxn;

/// A multi-version store over a backend. Clones share one store.
///
/// Dropping the last clone stops the background thread; [`close`](Self::close) also commits.
///
/// ```
/// use std::sync::Arc;
/// use varve_mvcc::backend::MemoryEngine;
/// use varve_mvcc::store::Store;
///
/// let store = Store::open_engine(Arc::new(MemoryEngine::new()))?;
/// let mut txn = store.write();
/// txn.put("color".into(), "red".into(), 0)?;
/// assert_eq!(txn.end(), 2); // the revision of this transaction
/// assert_eq!(store.read().get("color")?.map(|pair| pair.value), Some("red".into()));
/// store.close()?;
/// # Ok::<(), varve_mvcc::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Store {
    handle: Arc<Handle>,
}

/// An exported database image and its metadata; see [`Store::export`].
pub struct StoreExport {
    /// The image; its length is known before it is read.
    pub image: Box<dyn Export>,
    /// The newest revision in it.
    pub revision: i64,
    /// Raft index of the newest entry whose effects are in it; `None` in a store without a raft log.
    pub consistent_index: Option<u64>,
    /// Term of that entry.
    pub term: Option<u64>,
}

impl fmt::Debug for StoreExport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreExport")
            .field("len_bytes", &self.image.len())
            .field("revision", &self.revision)
            .field("consistent_index", &self.consistent_index)
            .field("term", &self.term)
            .finish()
    }
}

#[derive(Debug)]
struct Handle {
    core: Arc<Core>,
    background: Mutex<Option<JoinHandle<()>>>,
}

impl Handle {
    fn stop(&self) {
        self.core.hub.stop();
        self.core.signal.stop();
        let thread = self.background.lock().take();
        // A callback on the background thread may hold the last clone; a thread cannot join itself.
        if let Some(thread) = thread
            && thread.thread().id() != std::thread::current().id()
        {
            let panicked = thread.join().is_err();
            assert!(!panicked, "the background thread panicked");
        }
        self.core.checkpoints.stop();
        self.core.compactor.close();
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.core.signal.stop();
            self.core.hub.stop();
            self.core.checkpoints.give_up();
        } else {
            self.stop();
        }
    }
}

impl Store {
    /// Opens the store in a backend. This creates missing buckets, rebuilds the index and leases,
    /// and resumes an interrupted compaction. With a checkpoint of the index
    /// ([`StoreOptions::hint_from_keys`]), it reads only newer rows. Otherwise it reads all rows.
    ///
    /// Returns [`Error::Open`] if a [`Db`](crate::Db) has left its log beside the engine's file, as it does in a crash.
    ///
    /// ```
    /// # use std::sync::Arc;
    /// use varve_mvcc::backend::{Backend, BackendOptions, MemoryEngine};
    /// use varve_mvcc::store::{Store, StoreOptions};
    ///
    /// let batch = BackendOptions { batch_limit: 500, ..BackendOptions::default() };
    /// let backend = Backend::open(Arc::new(MemoryEngine::new()), batch)?;
    /// let store = Store::open(backend, StoreOptions { compaction_hash: false, ..StoreOptions::default() })?;
    /// assert_eq!(store.revision(), 1);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn open(backend: Backend, options: StoreOptions) -> Result<Self> {
        crate::leftover_log::reject(&*backend.engine())?;
        Self::open_as(backend, options, Role::Store)
    }

    pub(crate) fn open_as(backend: Backend, options: StoreOptions, role: Role) -> Result<Self> {
        let Restored {
            writer,
            lessor,
            finished,
            resume,
            dead,
            checkpoint,
            backlog,
            covered,
        } = restore(&backend, role, true, &options)?;
        // A store on a read-only engine must not resume a compaction.
        let (manual, resume) = (options.manual, resume.filter(|_| !role.is_read_only()));
        let core = Arc::new(Core::new(backend, options, role, writer, lessor));
        core.compactor
            .pause()
            .restored(finished, resume, dead)
            .call();
        core.checkpoints.add(backlog);
        core.checkpoints.set_covered(covered);
        let barrier = &core.checkpoints.barrier;
        barrier.reset(checkpoint.as_ref().map(|current| &current.manifest));
        // The trailer may be marked for a checkpoint that this open could not use.
        if resume.is_some() && checkpoint.is_none() {
            barrier.lower(finished);
        }
        keeper::schedule(&core, checkpoint.is_some());
        *core.checkpoints.current.lock() = checkpoint;
        let thread = if manual {
            None
        } else {
            Some(background::spawn(&core).map_err(Error::Thread)?)
        };
        Ok(Self {
            handle: Arc::new(Handle {
                core,
                background: Mutex::new(thread),
            }),
        })
    }

    /// Like [`open`](Self::open), with default backend and store options.
    pub fn open_engine(engine: Arc<dyn Engine>) -> Result<Self> {
        let backend = Backend::open(engine, BackendOptions::default())?;
        Self::open(backend, StoreOptions::default())
    }

    pub(crate) fn core(&self) -> &Core {
        &self.handle.core
    }

    /// The underlying backend.
    pub fn backend(&self) -> &Backend {
        &self.core().backend
    }

    /// The current revision, which is 1 in a new store.
    pub fn revision(&self) -> i64 {
        self.core().numbers().0
    }

    /// The last scheduled compaction revision, or -1 if there is none.
    pub fn compact_revision(&self) -> i64 {
        self.core().numbers().1
    }

    /// Returns a snapshot of the current revision. Scanning it is lock-free and does not block
    /// writers.
    pub fn read(&self) -> ReadView {
        Counters::add(&self.core().counters.ranges, 1);
        self.core().read_view()
    }

    /// Like [`read`](Self::read), for a read that no client has requested, and that the metrics must not count.
    #[doc(hidden)]
    pub fn read_ahead(&self) -> ReadView {
        self.core().read_view()
    }

    /// Brings the rows of these ranges into the page cache, several at a time. The later read reports any error.
    #[doc(hidden)]
    pub fn prefetch(&self, ranges: &[RangeOptions]) {
        if !ranges.is_empty() {
            let view = self.core().read_view();
            let located = ranges.iter().filter_map(|range| view.locate(range).ok());
            let rows: Vec<_> = located.flat_map(|found| found.revisions).collect();
            drop(view.load_each(&rows, false, &mut drop));
        }
    }

    /// Begins a write transaction. Blocks while another one is open.
    pub fn write(&self) -> WriteTxn<'_> {
        WriteTxn::begin(self.core())
    }

    /// Runs `change` in a write transaction, and [ends](WriteTxn::end) it if that returns `Ok`. An error after the first change
    /// fails the store, as dropping a [`WriteTxn`] does.
    ///
    /// ```
    /// # use std::sync::Arc;
    /// # use varve_backend::MemoryEngine;
    /// # let store = varve_mvcc::store::Store::open_engine(Arc::new(MemoryEngine::new()))?;
    /// store.write_with(|txn| txn.put("color".into(), "red".into(), 0))?;
    /// assert_eq!(store.revision(), 2);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn write_with<T>(&self, change: impl FnOnce(&mut WriteTxn<'_>) -> Result<T>) -> Result<T> {
        let mut txn = self.write();
        let output = change(&mut txn)?;
        txn.end();
        Ok(output)
    }

    /// Hashes the history up to `revision` (0 for the current one), like etcd's `HashKV`. Returns
    /// the cached hash if a compaction at that revision recorded one.
    ///
    /// # Errors
    /// [`Error::Compacted`] below the compaction revision, and [`Error::FutureRevision`] above the
    /// current revision.
    ///
    /// ```
    /// # use std::sync::Arc;
    /// # use varve_backend::MemoryEngine;
    /// # use varve_mvcc::store::Store;
    /// let stores = [(); 2].map(|()| Store::open_engine(Arc::new(MemoryEngine::new())));
    /// let [one, other] = stores;
    /// let (one, other) = (one?, other?);
    /// for store in [&one, &other] {
    ///     let mut txn = store.write();
    ///     txn.put("color".into(), "red".into(), 0)?;
    ///     txn.end();
    /// }
    /// assert_eq!(one.hash_kv(0)?, other.hash_kv(0)?); // equal content, equal hashes
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn hash_kv(&self, revision: i64) -> Result<HashKv> {
        let hash = self.hash_kv_while(revision, &|| true)?;
        Ok(hash.expect("the scan is never interrupted"))
    }

    /// Like [`hash_kv`](Self::hash_kv), but returns `None` as soon as `proceed` returns false.
    #[doc(hidden)]
    pub fn hash_kv_while(
        &self,
        revision: i64,
        proceed: &dyn Fn() -> bool,
    ) -> Result<Option<HashKv>> {
        let hashes = &self.core().hashes;
        // The order matters: the view must be taken after the compaction has finished.
        let (complete, partial) = (hashes.get(revision), hashes.partial(revision));
        let view = self.core().read_view();
        let hash = match (complete, partial) {
            (Some(hash), _) => Some(hash),
            (None, Some(partial)) if view.compact_revision() == revision => {
                let hash = Error::heard(&view.view, partial.complete(&view.view, proceed))?;
                hash.inspect(|hash| hashes.store(*hash))
            }
            _ => return view.hash_kv_while(revision, proceed),
        };
        Ok(hash.map(|hash| HashKv {
            current_revision: self.revision(),
            ..hash
        }))
    }

    /// Makes the compactions of a store of 4 MiB or more read only the rows that they remove, and those since the previous
    /// compaction.
    ///
    /// [`hash_kv`](Self::hash_kv) still returns the newest compaction's hash, and reads the other rows when it is first
    /// called for it. A hash that was not requested before the next compaction is lost, as after a restart.
    pub fn defer_compaction_hashes(&self) {
        self.core().hashes.defer();
    }

    /// Suspends [`defer_compaction_hashes`](Self::defer_compaction_hashes) for the next ten compactions.
    pub fn expect_hash_requests(&self) {
        self.core().hashes.expect_requests();
    }

    /// Why the last checkpoint of the key index could not be written, which slows down the next open.
    #[doc(hidden)]
    pub fn index_write_error(&self) -> Option<String> {
        self.core().checkpoints.write_error.lock().clone()
    }

    /// The hashes of recent compactions in revision order, for corruption checks between members.
    pub fn compaction_hashes(&self) -> Vec<HashKv> {
        self.core().hashes.all()
    }

    /// Commits pending writes and hashes every bucket, like etcd's `Hash`.
    ///
    /// # Errors
    /// The backend failed to commit or read.
    pub fn hash(&self) -> Result<u32> {
        hash::hash_all(&self.core().backend)
    }

    /// Whether the compaction at `revision` has finished and is committed.
    pub fn compaction_done(&self, revision: i64) -> bool {
        self.core().compactor.is_done(revision)
    }

    /// Calls `f` with the last finished compaction revision once that reaches `revision`, either
    /// immediately or on the background thread. If the store closes or fails first, `f` is dropped
    /// without being called.
    ///
    /// ```
    /// # use std::sync::Arc;
    /// # use varve_backend::MemoryEngine;
    /// # use varve_mvcc::store::Store;
    /// # let store = Store::open_engine(Arc::new(MemoryEngine::new()))?;
    /// # let mut txn = store.write();
    /// # txn.put("color".into(), "red".into(), 0)?;
    /// # txn.end();
    /// let (done, wait) = std::sync::mpsc::channel();
    /// let mut txn = store.write();
    /// txn.compact(2)?;
    /// txn.end();
    /// store.on_compaction_done(2, Box::new(move |revision| done.send(revision).unwrap()));
    /// assert_eq!(wait.recv(), Ok(2)); // the old rows are gone
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn on_compaction_done(&self, revision: i64, f: Box<dyn FnOnce(i64) + Send>) {
        let core = self.core();
        core.compactor.when_done(revision, f);
        // Checked after registering, so that a concurrent close or failure cannot miss `f`.
        if core.signal.is_stopped() || self.failure().is_some() {
            core.compactor.close();
        }
    }

    /// Runs one bounded compaction step, and returns whether work remains.
    pub fn step_compaction(&self) -> Result<bool> {
        let stepped = compact::step(self.core())?;
        if !stepped.more && self.core().options.manual {
            keeper::keep_if_due(self.core());
        }
        Ok(stepped.more)
    }

    /// Runs one bounded catch-up step for lagging watchers, and returns whether it made progress.
    pub fn step_watchers(&self) -> bool {
        self.core().step_watchers()
    }

    /// Creates a watch stream. `wake` is called when its queue becomes non-empty. It may run on any
    /// thread, and must not call the store.
    pub fn watch_stream(&self, wake: Arc<dyn Fn() + Send + Sync>) -> WatchStream {
        WatchStream::open(Arc::clone(&self.handle.core), wake)
    }

    /// The lease manager.
    pub fn lessor(&self) -> &Lessor {
        &self.core().lessor
    }

    /// Replaces the contents of a running store with those of `engine`, for example to install a
    /// Raft snapshot. Missing buckets are created.
    ///
    /// The new database is loaded first, without blocking readers or writers, and an error leaves
    /// the store unchanged. The engine, index, revisions, compaction state and leases then switch
    /// atomically. Existing views keep the old engine open until they are dropped, and new views
    /// see only the new contents. All handles stay valid, including [`backend`](Self::backend).
    ///
    /// Uncommitted writes and writes made during loading are discarded, so a server should call
    /// this from its apply thread.
    ///
    /// Each watcher resumes after the last revision that it received. If the new database has
    /// compacted that revision, the watcher is canceled with the compaction revision. A watcher
    /// that is ahead of the new database waits for it to catch up. A primary lessor restarts its
    /// lease timers, and cached compaction hashes are cleared.
    pub fn restore(&self, engine: Arc<dyn Engine>) -> Result<()> {
        let core = self.core();
        let fresh = Restored::of_engine(Arc::clone(&engine), &core.options)?;
        let mut compactor = core.compactor.pause();
        let mut writer = core.writer.lock();
        core.publish_ahead(&writer);
        core.hub.release_rows(i64::MAX);
        // The new index may use the same file.
        writer.index.pager().abandon();
        let old = core.replace(&mut writer, fresh.writer, || {
            core.backend.swap_engine(engine)?;
            core.lessor.replace(fresh.lessor);
            core.hashes.clear();
            Ok(())
        })?;
        let done = compactor.restored(fresh.finished, fresh.resume, fresh.dead);
        core.checkpoints.set_covered(fresh.covered);
        core.checkpoints.barrier.reset(None);
        if fresh.resume.is_some() {
            core.checkpoints.barrier.lower(fresh.finished);
        }
        core.checkpoints.request();
        core.hub.restored(writer.revision);
        drop(writer);
        drop(compactor);
        core.signal.notify();
        done.call();
        // Freeing a large index takes a while; nobody waits for it here.
        drop(old);
        Ok(())
    }

    /// Exports all ended transactions in bbolt's file format, for example as a snapshot for a
    /// lagging member.
    ///
    /// It blocks writers for one commit, so that the image and its metadata agree. Measuring and reading
    /// the image blocks neither readers nor writers. Fails if the backend cannot commit or export.
    ///
    /// ```
    /// # use std::sync::Arc;
    /// # use varve_backend::MemoryEngine;
    /// # use varve_mvcc::store::Store;
    /// use varve_mvcc::backend::Export;
    ///
    /// # let store = Store::open_engine(Arc::new(MemoryEngine::new()))?;
    /// let mut export = store.export()?;
    /// let mut file = vec![0; export.image.len() as usize];
    /// let mut filled = 0;
    /// while filled < file.len() {
    ///     filled += export.image.read(&mut file[filled..])?;
    /// }
    /// assert_eq!(export.revision, store.revision()); // `file` opens in etcd, bbolt and `BtreeEngine`
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn export(&self) -> Result<StoreExport> {
        let core = self.core();
        let writer = core.writer.lock();
        core.publish_ahead(&writer);
        let image = core.backend.export_all()?;
        // The writer stays locked, because a view also sees later updates of the consistent index.
        let view = core.backend.view();
        Ok(StoreExport {
            image,
            revision: writer.revision,
            consistent_index: schema::consistent_index(&view)?,
            term: schema::term(&view)?,
        })
    }

    /// Returns the error that made this store fail, if any: a failed commit, corruption found by
    /// a read or background task, or a [`WriteTxn`] that was dropped after a change.
    ///
    /// A failed store serves reads where possible, commits nothing, and should be closed. Use
    /// [`BackendOptions::on_failure`] to be notified immediately.
    pub fn failure(&self) -> Option<varve_backend::Error> {
        self.core().backend.failure()
    }

    /// Stops the background thread, commits, saves the index to speed up the next open, and closes
    /// the backend. Later writes and new watchers are rejected, but reads still work.
    ///
    /// # Errors
    /// The final commit failed.
    pub fn close(&self) -> Result<()> {
        self.handle.stop();
        self.save_index();
        Ok(self.core().backend.close()?)
    }

    /// Writes the last checkpoint, if it is worth it. Calling it again does nothing.
    pub(crate) fn save_index(&self) {
        let core = self.core();
        core.checkpoints.stop();
        if core.backend.force_commit().is_ok() {
            keeper::keep_on_closing(core);
        }
    }

    /// Measures the key index's memory use in bytes. This blocks writers while it traverses the
    /// nodes in memory.
    pub fn index_memory_bytes(&self) -> usize {
        self.core().writer.lock().index.memory_bytes()
    }

    /// The size of the key index for a quota: the length of each key, plus 36 bytes for each of its versions and deletions that
    /// no compaction has reached. This takes constant time.
    ///
    /// Stores with equal contents have the same size, whatever their engines. It never exceeds that of the same rows in a B+tree.
    pub fn index_size_bytes(&self) -> u64 {
        self.core().index_size_bytes()
    }

    /// Returns the store's metrics.
    pub fn stats(&self) -> Stats {
        Stats::of(self.core())
    }
}
