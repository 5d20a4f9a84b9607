//! The state shared by all clones of a `Db` and its maintenance thread.

use std::ops::{Deref, DerefMut};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{
    MappedRwLockReadGuard, Mutex, ReentrantMutex, ReentrantMutexGuard, RwLock, RwLockReadGuard,
};
use varve_backend::{Backend, BackendOptions, Engine};

use super::lineage::Session;
use super::log::Log;
use super::options::DbOptions;
use super::reserve::Reserve;
use super::retention::Retention;
use super::shortage::Shortages;
use super::subscriptions::Subscriptions;
use super::ttl::{Deadlines, Overdue};
use crate::checkpoint::state::Role;
use crate::clock::Clock;
use crate::error::{Error, Result};
use crate::options::{Durability, Publish, StoreOptions};
use crate::read::ReadView;
use crate::signal::Signal;
use crate::store::Store;

/// The size of a write-behind batch. The backend holds about five of them.
const BATCH_BYTES: usize = 8 << 20;

/// Holds the write lock. It is not `Send`, because the lock records its owning thread.
pub(super) type WriteGuard<'a> = ReentrantMutexGuard<'a, ()>;

/// A store view and the revision to read in it.
#[derive(Clone, Debug)]
pub(super) struct Reader {
    pub view: ReadView,
    pub revision: i64,
    /// The keys to hide, if there can be any.
    pub overdue: Option<Overdue>,
}

/// A [`Reader`] that can outlive the database.
#[derive(Clone, Debug)]
pub(super) struct PinnedView {
    reader: Reader,
    /// Keeps the database locked, so that no other instance changes files that the view reads.
    _engine: Arc<dyn Engine>,
}

impl Deref for PinnedView {
    type Target = Reader;

    fn deref(&self) -> &Reader {
        &self.reader
    }
}

impl DerefMut for PinnedView {
    fn deref_mut(&mut self) -> &mut Reader {
        &mut self.reader
    }
}

pub(super) struct Shared {
    /// `None` after closing, which releases the files even if clones of the `Db` remain.
    store: RwLock<Option<Store>>,
    /// Reentrant only to detect its owner. It is never acquired twice.
    write_lock: ReentrantMutex<()>,
    pub log: Option<Arc<dyn Log>>,
    pub session: Session,
    pub shortages: Arc<Shortages>,
    /// The newest revision that is not in the log.
    pub unlogged: AtomicU64,
    /// The newest revision that must be durable before it is visible.
    pub last_immediate: AtomicI64,
    /// The revision at which the open transaction began, or 0.
    pub transaction_base: AtomicI64,
    #[cfg(any(feature = "btree", feature = "lsm"))]
    pub location: super::open::Location,
    pub is_read_only: bool,
    /// Whether another process may commit changes, which this one never sees.
    pub is_concurrent_reader: bool,
    pub subscriptions: Arc<Subscriptions>,
    pub durability: Durability,
    pub clock: Arc<dyn Clock>,
    pub deadlines: Arc<Deadlines>,
    pub retention: Mutex<Retention>,
    pub bytes_since_retention: AtomicUsize,
    /// Wakes or stops the maintenance thread.
    pub maintenance: Arc<Signal>,
}

impl Shared {
    pub(super) fn open(
        engine: Arc<dyn Engine>,
        log: Option<Arc<dyn Log>>,
        reserve: Reserve,
        mut options: DbOptions,
    ) -> Result<Self> {
        let subscriptions = Arc::new(Subscriptions::default());
        let observer = Arc::downgrade(&subscriptions);
        let maintenance = Arc::default();
        let shortages = Shortages::new(&engine, log.clone(), reserve, Arc::clone(&maintenance));
        let mut backend_options = BackendOptions {
            batch_bytes: BATCH_BYTES,
            on_commit: Some(shortages.on_commit()),
            on_failure: Some(Arc::new(move |error| {
                if let Some(subscriptions) = observer.upgrade() {
                    subscriptions.fail(error);
                }
            })),
            ..BackendOptions::default()
        };
        let store_options = StoreOptions {
            compaction_hash: false,
            publish: Publish::WhenRead,
            ..StoreOptions::default()
        };
        if options.is_read_only {
            // What the log adds stays in memory.
            backend_options.manual = true;
            (backend_options.batch_limit, backend_options.batch_bytes) = (usize::MAX, usize::MAX);
        }
        let backend = Backend::open(engine, backend_options)?;
        backend.tolerate_shortages(shortages.on_shortage());
        let role = Role::Db {
            budget: options.index_memory,
            is_read_only: options.is_read_only,
        };
        let store = Store::open_as(backend, store_options, role)?;
        options.retention.load(&store)?;
        if !options.retention.is_enabled() {
            store.core().release_compaction();
        }
        subscriptions.advance(store.revision());
        if !options.is_read_only {
            store.core().signal.allow_exit(Arc::clone(&maintenance));
        }
        Ok(Self {
            deadlines: Arc::new(Deadlines::new(
                &store.core().view_for_writer(),
                options.clock.now_ms(),
            )?),
            store: RwLock::new(Some(store)),
            write_lock: ReentrantMutex::new(()),
            log,
            session: Session::default(),
            shortages,
            unlogged: AtomicU64::new(0),
            last_immediate: AtomicI64::new(0),
            transaction_base: AtomicI64::new(0),
            #[cfg(any(feature = "btree", feature = "lsm"))]
            location: super::open::Location::new(&options),
            is_read_only: options.is_read_only,
            is_concurrent_reader: options.is_read_only && options.has_concurrent_readers,
            subscriptions,
            durability: options.durability,
            clock: options.clock,
            retention: Mutex::new(options.retention),
            bytes_since_retention: AtomicUsize::new(0),
            maintenance,
        })
    }

    /// The store, which stays open while the guard exists.
    ///
    /// This fails as soon as closing begins. Waiting could deadlock, because wakers run while their thread has a guard.
    pub(super) fn store(&self) -> Result<MappedRwLockReadGuard<'_, Store>> {
        let guard = self.store.try_read().ok_or(Error::Closed)?;
        RwLockReadGuard::try_map(guard, Option::as_ref).or(Err(Error::Closed))
    }

    /// Like [`store`](Self::store), but succeeds while closing still waits for another operation.
    pub(super) fn store_while_closing(&self) -> Result<MappedRwLockReadGuard<'_, Store>> {
        RwLockReadGuard::try_map(self.store.read_recursive(), Option::as_ref).or(Err(Error::Closed))
    }

    /// Runs a thread's work, and fails the database if it panics.
    pub(super) fn supervise(&self, work: impl FnOnce()) {
        if catch_unwind(AssertUnwindSafe(work)).is_err()
            && let Ok(store) = self.store()
        {
            store.core().fail_after_panic();
        }
    }

    /// The newest revision that readers and watchers may see.
    pub(super) fn visible(&self) -> i64 {
        self.subscriptions.visible()
    }

    /// A view of the newest visible revision.
    pub(super) fn read(&self, store: &Store) -> Reader {
        let overdue = self.deadlines.overdue(&*self.clock);
        // In this order, the revision cannot be below the view's compaction revision.
        let view = store.core().read_view();
        let revision = self.visible().min(view.revision());
        Reader {
            view,
            revision,
            overdue,
        }
    }

    pub(super) fn pin_visible(&self) -> Result<PinnedView> {
        let store = self.store()?;
        Ok(PinnedView {
            reader: self.read(&store),
            _engine: store.backend().engine(),
        })
    }

    /// A view of the newest revision, which may not be visible yet. Drop it before the commit.
    pub(super) fn pin_for_writer(&self, _lock: &WriteGuard<'_>) -> Result<PinnedView> {
        let (store, overdue) = (self.store()?, self.deadlines.overdue(&*self.clock));
        // After a failure, the newest revision may be one that was reported as failed.
        if let Some(failure) = store.failure() {
            return Err(failure.into());
        }
        let view = store.core().view_for_writer();
        let revision = view.revision();
        Ok(PinnedView {
            reader: Reader {
                view,
                revision,
                overdue,
            },
            _engine: store.backend().engine(),
        })
    }

    pub(super) fn check_writable(&self) -> Result<()> {
        if self.is_read_only {
            Err(Error::ReadOnly)
        } else {
            Ok(())
        }
    }

    pub(super) fn has_transaction_on_this_thread(&self) -> bool {
        self.write_lock.is_owned_by_current_thread()
    }

    /// Fails if this thread must not wait for a write.
    pub(super) fn check_may_lock(&self) -> Result<()> {
        self.check_writable()?;
        if self.has_transaction_on_this_thread() {
            return Err(Error::TransactionOpen);
        }
        Ok(())
    }

    pub(super) fn lock_writes(&self) -> Result<WriteGuard<'_>> {
        self.check_may_lock()?;
        Ok(self.write_lock.lock())
    }

    /// Like [`lock_writes`](Self::lock_writes), but gives up when the database closes. The closing thread may
    /// hold a transaction while it joins the maintenance thread.
    pub(super) fn lock_writes_until_closed(&self) -> Result<WriteGuard<'_>> {
        if self.write_lock.is_owned_by_current_thread() {
            return Err(Error::TransactionOpen);
        }
        while !self.maintenance.is_stopped() {
            if let Some(guard) = self.write_lock.try_lock_for(Duration::from_millis(50)) {
                return Ok(guard);
            }
        }
        Err(Error::Closed)
    }

    /// Commits everything to the engine, after which the log is obsolete.
    pub(super) fn remove_log(&self, store: &Store) -> Result<()> {
        if let Some(log) = &self.log {
            store.backend().force_commit()?;
            self.shortages.retry(|| log.remove())?;
        }
        Ok(())
    }

    /// Makes the previous session's names and last commit durable, unless recovery has finished.
    pub(super) fn sync_opened(&self, store: &Store) -> Result<()> {
        if !self.is_read_only && self.shortages.is_recovering.load(Ordering::Relaxed) {
            let engine = store.backend().engine();
            self.shortages.retry(|| engine.sync_names())?;
            self.shortages.retry(|| engine.make_durable())?;
        }
        Ok(())
    }

    /// Waits for in-flight operations, ends all watchers and closes the store.
    pub(super) fn close(&self) -> Result<()> {
        let Some(store) = self.store.write().take() else {
            return Ok(());
        };
        let closed = if self.is_read_only {
            Ok(())
        } else {
            // Only the next open's speed depends on these, and `close` reports a failed store.
            drop(self.settle_debt(&store));
            store.save_index();
            let removed = self.remove_log(&store);
            removed.and(self.sync_opened(&store)).and(store.close())
        };
        if let Some(log) = &self.log {
            log.close();
        }
        self.shortages.settle(0);
        self.shortages.reserve.close();
        self.subscriptions.close();
        closed
    }
}
