//! The state shared by all clones of a `Db` and its maintenance thread.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{
    MappedRwLockReadGuard, Mutex, ReentrantMutex, ReentrantMutexGuard, RwLock, RwLockReadGuard,
};
use varve_backend::{Backend, BackendOptions, Engine};

use super::options::DbOptions;
use super::retention::Retention;
use super::subscriptions::Subscriptions;
use super::ttl::Deadlines;
use crate::clock::Clock;
use crate::error::{Error, Result};
use crate::options::{Durability, StoreOptions};
use crate::read::ReadView;
use crate::signal::Signal;
use crate::store::Store;

/// Holds the write lock. It is not `Send`, because the lock records its owning thread.
pub(super) type WriteGuard<'a> = ReentrantMutexGuard<'a, ()>;

/// A store view and the revision to read in it.
#[derive(Clone)]
pub(super) struct PinnedView {
    pub view: ReadView,
    pub revision: i64,
    /// Keeps the database locked, so that no other instance changes files that the view reads.
    _engine: Arc<dyn Engine>,
}

pub(super) struct Shared {
    /// `None` after closing, which releases the files even if clones of the `Db` remain.
    store: RwLock<Option<Store>>,
    /// Reentrant only to detect its owner. It is never acquired twice.
    write_lock: ReentrantMutex<()>,
    pub subscriptions: Arc<Subscriptions>,
    pub durability: Durability,
    pub clock: Arc<dyn Clock>,
    pub deadlines: Deadlines,
    pub retention: Mutex<Retention>,
    /// Wakes or stops the maintenance thread.
    pub maintenance: Signal,
}

impl Shared {
    pub(super) fn open(engine: Arc<dyn Engine>, options: DbOptions) -> Result<Self> {
        let subscriptions = Arc::new(Subscriptions::default());
        let observer = Arc::downgrade(&subscriptions);
        let backend_options = BackendOptions {
            on_failure: Some(Arc::new(move |error| {
                if let Some(subscriptions) = observer.upgrade() {
                    subscriptions.fail(error);
                }
            })),
            ..BackendOptions::default()
        };
        let mut store_options = StoreOptions {
            compaction_hash: false,
            lease_min_ttl_seconds: 1,
            ..StoreOptions::default()
        };
        if options.retention.is_enabled() {
            // The index is saved after each compaction, which would now be continuous. Closing still saves it.
            store_options.hint_from_keys = usize::MAX;
        }
        let store = Store::open(Backend::open(engine, backend_options)?, store_options)?;
        subscriptions.advance(store.revision());
        Ok(Self {
            deadlines: Deadlines::new(store.lessor(), options.clock.now_ms()),
            store: RwLock::new(Some(store)),
            write_lock: ReentrantMutex::new(()),
            subscriptions,
            durability: options.durability,
            clock: options.clock,
            retention: Mutex::new(options.retention),
            maintenance: Signal::default(),
        })
    }

    /// The store, which stays open while the guard exists.
    pub(super) fn store(&self) -> Result<MappedRwLockReadGuard<'_, Store>> {
        RwLockReadGuard::try_map(self.store.read(), Option::as_ref).or(Err(Error::Closed))
    }

    /// The newest revision that readers and watchers may see.
    pub(super) fn visible(&self) -> i64 {
        self.subscriptions.visible()
    }

    /// A view and the newest visible revision in it.
    pub(super) fn read(&self, store: &Store) -> (ReadView, i64) {
        // In this order, the revision cannot be below the view's compaction revision.
        let view = store.core().read_view();
        let revision = self.visible().min(view.revision());
        (view, revision)
    }

    pub(super) fn pin(&self) -> Result<PinnedView> {
        let store = self.store()?;
        let (view, revision) = self.read(&store);
        Ok(PinnedView {
            view,
            revision,
            _engine: store.backend().engine(),
        })
    }

    pub(super) fn lock_writes(&self) -> Result<WriteGuard<'_>> {
        if self.write_lock.is_owned_by_current_thread() {
            return Err(Error::TransactionOpen);
        }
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

    /// Waits for in-flight operations, ends all watchers and closes the store.
    pub(super) fn close(&self) -> Result<()> {
        let Some(store) = self.store.write().take() else {
            return Ok(());
        };
        let closed = store.close();
        self.subscriptions.close();
        closed
    }
}
