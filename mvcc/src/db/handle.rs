//! The `Db` handle: opening, maintenance and closing.

use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
#[cfg(any(feature = "btree", feature = "lsm"))]
use std::path::Path;
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};

use parking_lot::Mutex;
use varve_backend::{Engine, MemoryEngine};

use super::batch::{AsyncWriter, Commit};
use super::log::Log;
use super::maintenance;
use super::options::DbOptions;
use super::reserve::Reserve;
use super::shared::Shared;
use super::write_set::WriteSet;
use crate::checkpoint::keeper::keep_on_opening;
use crate::error::Result;

/// An embedded key-value database with transactions, history, watches and TTLs.
///
/// Keys and values are byte strings, and keys must not be empty. Each commit that changes a key creates a
/// *revision*. All revisions stay readable until they are [compacted](Self::compact).
///
/// Clones share one database and can be sent to other threads. Dropping the last clone [closes](Self::close) it.
///
/// ```
/// # let dir = tempfile::tempdir().unwrap();
/// # let path = dir.path();
/// let db = varve_mvcc::Db::open(path)?;
/// db.put("color", "red")?; // on disk when this returns
/// assert_eq!(db.get("color")?, Some("red".into()));
/// # Ok::<(), varve_mvcc::Error>(())
/// ```
#[derive(Clone)]
pub struct Db {
    handle: Arc<Handle>,
}

// A panic rolls back the open transaction, so it cannot expose a partial update.
impl UnwindSafe for Db {}
impl RefUnwindSafe for Db {}

struct Handle {
    shared: Arc<Shared>,
    writer: Arc<AsyncWriter>,
    /// Locked while the store closes, so that a concurrent call also returns only once the files are released.
    maintenance: Mutex<Option<JoinHandle<()>>>,
}

impl Handle {
    fn close(&self) -> Result<()> {
        if self.shared.subscriptions.is_waking_on_this_thread() {
            let reason = "a watcher's waker cannot close the database, because closing waits for it; use another thread";
            return Err(varve_backend::Error::invalid(reason).into());
        }
        // Queued batches cannot get the write lock while this thread holds it, and another `close` may be waiting for them.
        if self.shared.has_transaction_on_this_thread() {
            self.shared.maintenance.stop();
        }
        self.writer.stop(&self.shared);
        let mut thread = self.maintenance.lock();
        self.shared.maintenance.stop();
        if let Some(thread) = thread.take() {
            // The panic hook has already reported any panic, and the store must still be closed.
            drop(thread.join());
        }
        self.shared.close().and(self.writer.take_rejection())
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        if self.shared.subscriptions.is_waking_on_this_thread() {
            let parts = (
                Arc::clone(&self.shared),
                Arc::clone(&self.writer),
                Mutex::new(self.maintenance.get_mut().take()),
            );
            // The handle is built on the new thread, because a failed spawn would drop it on this one.
            let close = move || {
                let (shared, writer, maintenance) = parts;
                drop(Self {
                    shared,
                    writer,
                    maintenance,
                });
            };
            drop(Builder::new().name("mvcc-close".into()).spawn(close));
            return;
        }
        // Callers that need the error use `Db::close`.
        drop(self.close());
    }
}

impl DbOptions {
    /// Like [`Db::open`], with these settings.
    ///
    /// ```
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let path = dir.path();
    /// let db = varve_mvcc::Db::options().retain_revisions(10_000).open(path)?;
    /// assert_eq!(db.revision(), 1);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    #[cfg(any(feature = "btree", feature = "lsm"))]
    pub fn open(mut self, path: impl AsRef<Path>) -> Result<Db> {
        self.fs = self.access.apply(self.fs)?;
        if self.is_read_only && self.has_concurrent_readers {
            // The writer may renew a TTL that this revision has, so time must stand still with it.
            let stopped = crate::ManualClock::new();
            stopped.advance_ms(self.clock.now_ms());
            self.clock = Arc::new(stopped);
        }
        // A read-only database still writes its backups.
        let mut for_engine = self.clone();
        if self.is_read_only {
            for_engine.fs = super::access::for_reader(&self.fs);
        }
        let opened = super::open::engine(&for_engine, path.as_ref())?;
        (self.engine, self.btree) = (Some(opened.kind), opened.btree);
        self.start(opened.engine, opened.log, opened.reserve)
    }

    /// Like [`Db::in_memory`], with these settings.
    ///
    /// ```
    /// let cache = varve_mvcc::Db::options().retain_revisions(0).in_memory()?;
    /// assert_eq!(cache.get("color")?, None);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn in_memory(self) -> Result<Db> {
        self.open_engine(Arc::new(MemoryEngine::new()))
    }

    /// Opens a database on any [`Engine`], such as your own or a built-in one with custom options. Nothing else
    /// may write to the engine while the database is open.
    ///
    /// Such a database has no log. If `open` has left one beside the engine's file, as it does in a crash, this returns
    /// [`Error::Open`](crate::Error::Open).
    ///
    /// ```
    /// use std::sync::Arc;
    /// use varve_backend::MemoryEngine;
    ///
    /// let db = varve_mvcc::Db::options().open_engine(Arc::new(MemoryEngine::new()))?;
    /// assert_eq!(db.put("color", "red")?, 2);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn open_engine(self, engine: Arc<dyn Engine>) -> Result<Db> {
        if self.has_concurrent_readers {
            let reason = "`concurrent_readers` needs a database that is opened by its path";
            return Err(varve_backend::Error::invalid(reason).into());
        }
        #[cfg(any(feature = "btree", feature = "lsm"))]
        let options = Self {
            engine: None,
            fs: self.access.apply(self.fs)?,
            ..self
        };
        #[cfg(not(any(feature = "btree", feature = "lsm")))]
        let options = self;
        crate::leftover_log::reject(&*engine)?;
        options.start(engine, None, Reserve::default())
    }

    fn start(
        self,
        engine: Arc<dyn Engine>,
        log: Option<Arc<dyn Log>>,
        reserve: Reserve,
    ) -> Result<Db> {
        let records = log.as_ref().map(|log| log.read()).transpose()?;
        // The log would keep a reader's pin after closing.
        let log = log.filter(|_| !self.is_read_only);
        let shared = Arc::new(Shared::open(engine, log, reserve, self)?);
        shared.replay(records.unwrap_or_default())?;
        let mut thread = None;
        if !shared.is_read_only {
            let log = shared.log.as_ref().filter(|log| log.is_enabled());
            let lineage = shared.session.begin(&*shared.store()?, log.is_some())?;
            log.inspect(|log| log.bind(lineage));
            // The first write and the maintenance thread repeat these steps after a shortage.
            let recovered = shared.finish_recovery(&*shared.store()?);
            if recovered.is_ok() {
                keep_on_opening(shared.store()?.core());
            }
            match recovered.and_then(|()| shared.run_first_maintenance()) {
                Err(error) if !error.is_shortage() => return Err(error),
                _ => shared.shortages.settle(0),
            }
            thread = Some(maintenance::spawn(Arc::clone(&shared))?);
        }
        let handle = Arc::new(Handle {
            shared,
            writer: Arc::default(),
            maintenance: Mutex::new(thread),
        });
        Ok(Db { handle })
    }
}

impl Db {
    /// Opens the database in the directory `path`, creating both if necessary.
    ///
    /// `path` can also be an existing file in bbolt's format, such as a copy of an etcd snapshot, which is then
    /// modified in place. A server's database opens only [read-only](DbOptions::read_only).
    /// Returns [`Error::Locked`](crate::Error::Locked) if the database is already open, even read-only.
    ///
    /// ```
    /// use varve_mvcc::{Db, Error};
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let path = dir.path();
    ///
    /// let db = Db::open(path)?;
    /// assert!(matches!(Db::open(path), Err(Error::Locked { .. })));
    /// # Ok::<(), Error>(())
    /// ```
    #[cfg(any(feature = "btree", feature = "lsm"))]
    pub fn open(path: impl AsRef<Path>) -> Result<Self> {
        Self::options().open(path)
    }

    /// Creates an empty database that exists only in memory.
    ///
    /// ```
    /// let db = varve_mvcc::Db::in_memory()?;
    /// assert_eq!(db.range(..)?.count(), 0);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn in_memory() -> Result<Self> {
        Self::options().in_memory()
    }

    /// Returns the default settings, as a builder.
    ///
    /// ```
    /// use varve_mvcc::{Db, Durability};
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let path = dir.path();
    ///
    /// let db = Db::options().durability(Durability::Batch).open(path)?;
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn options() -> DbOptions {
        DbOptions::default()
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.handle.shared
    }

    /// Like [`shared`](Self::shared), after all batches that were submitted so far have committed.
    pub(super) fn after_batches(&self) -> &Shared {
        self.handle.writer.drain(self.shared());
        self.shared()
    }

    pub(super) fn submit(&self, writes: WriteSet) -> Commit {
        self.handle.writer.submit(&self.handle.shared, writes)
    }

    /// Waits until all earlier writes are on disk. Only [`Durability::Batch`](crate::Durability::Batch) and
    /// [`write_async`](Self::write_async) need it.
    ///
    /// If a [shortage](crate::Error::is_shortage) has rejected a batch whose [`Commit`] has not returned that error, the next
    /// `flush` or `close` returns it, on any thread. So does the next one on the thread that submitted the batch. If several
    /// tasks flush, only the `Commit` reports the outcome of a particular batch.
    ///
    /// Inside a transaction, this does not wait for other threads' batches.
    ///
    /// ```
    /// # use varve_mvcc::{Db, Durability};
    /// let db = Db::options().durability(Durability::Batch).in_memory()?;
    /// db.put("color", "red")?;
    /// db.flush()?;
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn flush(&self) -> Result<()> {
        let shared = self.after_batches();
        self.commit_to_engine()?;
        shared.sync_opened(&*shared.store()?)?;
        self.handle.writer.take_rejection()
    }

    pub(super) fn commit_to_engine(&self) -> Result<()> {
        let store = self.shared().store()?;
        if !self.shared().is_read_only {
            store.backend().force_commit()?;
        }
        Ok(())
    }

    /// Discards the history before `revision`. The state at `revision` and all later ones stay readable.
    ///
    /// Space is reused at once, and returned to the file system when the database is idle. Existing snapshots and iterators are unaffected, and a watcher that
    /// loses changes gets [`Error::Compacted`](crate::Error::Compacted). An already compacted revision is a
    /// no-op, and a future one is an error. See also [`DbOptions::retain_revisions`].
    ///
    /// ```
    /// # use varve_mvcc::Error;
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let old = db.put("color", "red")?;
    /// let new = db.put("color", "blue")?;
    /// db.compact(new)?;
    /// assert!(matches!(db.snapshot_at(old), Err(Error::Compacted)));
    /// # Ok::<(), Error>(())
    /// ```
    pub fn compact(&self, revision: i64) -> Result<()> {
        let shared = self.after_batches();
        // On a full disk, a compaction can proceed in small steps only if the engine has its revision.
        self.commit_to_engine()?;
        shared.compact(shared.lock_writes()?, revision, false)
    }

    /// Deletes expired keys and applies the retention settings now. A background thread does the same, so this
    /// is mainly for tests.
    ///
    /// ```
    /// # use std::{sync::Arc, time::Duration};
    /// # use varve_mvcc::{Db, ManualClock};
    /// let clock = Arc::new(ManualClock::new());
    /// let db = Db::options().clock(clock.clone()).in_memory()?;
    /// db.put_with_ttl("session", "ada", Duration::from_secs(60))?;
    /// clock.advance_ms(60_000);
    /// db.run_maintenance()?;
    /// assert_eq!(db.get("session")?, None);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn run_maintenance(&self) -> Result<()> {
        self.after_batches().run_maintenance()
    }

    /// Flushes pending writes, completes compactions, stops the background threads, ends all watchers and releases the files.
    ///
    /// This applies to all clones. Their operations, including the commit of an open transaction, then return
    /// [`Error::Closed`](crate::Error::Closed). Snapshots and iterators stay readable, and keep the database
    /// locked until they are dropped. Closing again is a no-op.
    ///
    /// Dropping the last clone does the same, but cannot report an error.
    ///
    /// Closing waits for the operation that wakes a watcher, so this fails if the watcher's waker itself calls it. If that
    /// waker drops the last clone, the database closes on a background thread.
    ///
    /// ```
    /// # use varve_mvcc::{Db, Error};
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let path = dir.path();
    /// let db = Db::open(path)?;
    /// db.close()?;
    /// assert!(matches!(db.get("color"), Err(Error::Closed)));
    /// let reopened = Db::open(path)?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn close(&self) -> Result<()> {
        self.handle.close()
    }
}

impl fmt::Debug for Db {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let queued = self.shared().log.as_ref().map_or(0, |log| log.queued());
        f.debug_struct("Db")
            .field("queued_log_records", &queued)
            .field("revision", &self.shared().visible())
            .finish_non_exhaustive()
    }
}
