//! Watch: telling whoever asked what changed, in order, without gaps.
//!
//! A [`WatchStream`] is one client's set of watchers and the queue they share. The write transaction
//! puts events of synced watchers into the queues when it ends ([`hub`]); watchers that start in the
//! past or cannot keep up read what they missed in bounded steps, on the background thread
//! ([`catch_up`]): from recent changes in memory, from the rows that the key index lists, or by
//! scanning the backend ([`route`]). Consumers drain their queue on their own threads.
//!
//! # Invariants
//!
//! 1. Per watcher, revisions arrive ascending, none missing and none twice, and the events of one
//!    revision in one item, by sub-revision (`tests/it/watch.rs` checks all of it against a model).
//! 2. A progress item is queued only behind every event at or before its revision.
//! 3. Locks nest in this order: hub, synced set, stream queue. Wake callbacks run without any.
//! 4. No thread reads the disk under these locks. An event stays queued until its previous value is loaded, and a
//!    compaction or a restore loads it before removing the row.
//!
//! # Failure model
//!
//! A consumer that does not drain costs its queue's bound in memory and nothing else
//! (`tests/it/watch_crowd.rs`).

use std::fmt;
use std::sync::Arc;

mod backlog;
pub(crate) mod catch_up;
pub(crate) mod delivery;
pub(crate) mod event;
mod fan_out;
pub(crate) mod hub;
mod intervals;
mod item;
mod matcher;
mod monitor;
mod recent;
mod registry;
mod route;
mod source;
mod stream;
mod synced;
mod watcher;

use crate::core::Core;
pub use item::{ALL_WATCHERS, WatchError, WatchItem, WatchOptions};
pub use monitor::{WatchMonitor, WatcherProgress};
use stream::StreamQueue;
use watcher::StreamId;

/// A client's watchers and their shared event queue. Dropping the stream cancels them.
///
/// ```
/// # use std::sync::Arc;
/// # use varve_backend::MemoryEngine;
/// # use varve_mvcc::WatchOptions;
/// # use varve_mvcc::store::Store;
/// # let store = Store::open_engine(Arc::new(MemoryEngine::new()))?;
/// let reader = std::thread::current();
/// let stream = store.watch_stream(Arc::new(move || reader.unpark()));
/// stream.watch(WatchOptions::prefix("/config/"))?;
/// # std::thread::spawn({
/// #     let store = store.clone();
/// #     move || {
/// #         let mut txn = store.write();
/// #         txn.put("/config/level".into(), "debug".into(), 0).unwrap();
/// #         txn.end();
/// #     }
/// # });
///
/// let mut items = stream.drain(usize::MAX);
/// while items.is_empty() {
///     std::thread::park(); // until another thread writes
///     items = stream.drain(usize::MAX);
/// }
/// let events = items[0].events()?;
/// assert_eq!((&events[0].key()[..], events[0].revision()), (&b"/config/level"[..], 2));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct WatchStream {
    core: Arc<Core>,
    id: StreamId,
    queue: Arc<StreamQueue>,
}

impl fmt::Debug for WatchStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WatchStream")
            .field("id", &self.id)
            .field("queue", &self.queue)
            .finish_non_exhaustive()
    }
}

impl WatchStream {
    /// `wake` is called, on any thread and without locks, when the queue stops being empty.
    pub(crate) fn open(core: Arc<Core>, wake: Arc<dyn Fn() + Send + Sync>) -> Self {
        let queue = Arc::new(StreamQueue::new(wake, core.options.watch.queue_bytes));
        let id = core.hub.registry.lock().add_stream(Arc::clone(&queue));
        Self { core, id, queue }
    }

    /// Adds a watcher, and returns its ID and the header revision for the "created" response. Its
    /// events may be queued before this returns.
    ///
    /// # Errors
    /// See [`WatchError`]. No watcher is created on error.
    pub fn watch(&self, options: WatchOptions) -> Result<(i64, i64), WatchError> {
        if self.core.signal.is_stopped() {
            return Err(WatchError::Closed);
        }
        let created = self.core.hub.add_watcher(self.id, &options)?;
        if !created.synced {
            self.core.signal.notify();
        }
        Ok((created.id, created.revision))
    }

    /// Cancels a watcher, but keeps its queued events. Returns `false` if the ID is unknown.
    pub fn cancel(&self, id: i64) -> bool {
        self.core.hub.flush();
        self.core.hub.registry.lock().cancel(self.id, id)
    }

    /// Appends a progress notification for all watchers to the queue. If any watcher is still
    /// catching up, this queues nothing and returns `false`, and the client may retry.
    pub fn request_progress(&self) -> bool {
        self.core.hub.request_progress(self.id, None)
    }

    /// Like [`request_progress`](Self::request_progress), for one watcher.
    pub fn request_progress_of(&self, id: i64) -> bool {
        self.core.hub.request_progress(self.id, Some(id))
    }

    /// Dequeues items until their size reaches `max_bytes`, and at least one if any is queued.
    /// Repeat until the result is empty, because the consumer is woken only when an empty queue
    /// receives an item.
    pub fn drain(&self, max_bytes: usize) -> Vec<WatchItem> {
        loop {
            for load in self.load_cached(max_bytes).into_iter().flatten() {
                load();
            }
            let items = self.drain_loaded(max_bytes);
            // An item can arrive between the two steps.
            if !items.is_empty() || self.queue.bytes() == 0 {
                return items;
            }
        }
    }

    /// The first half of [`drain`](Self::drain), for an event loop. If previous values must come from the disk, it
    /// returns functions that each load a few of them, and can run on another thread. Run each before taking the next.
    #[doc(hidden)]
    pub fn load_cached(
        &self,
        max_bytes: usize,
    ) -> Option<impl Iterator<Item = impl FnOnce() + Send + use<>> + Send + use<>> {
        let unloaded = Some(self.queue.unloaded(max_bytes)).filter(|events| !events.is_empty())?;
        let backend = &self.core.backend;
        if let Some(Ok(_)) =
            varve_backend::cached::attempt(|| event::load(&backend.view(), &unloaded))
        {
            return None;
        }
        // A view would keep the engine from reusing pages while the function waits for a thread.
        let (core, id) = (Arc::clone(&self.core), self.id);
        Some(event::steps(unloaded).map(move |events| {
            let core = Arc::clone(&core);
            move || {
                let view = core.backend.view();
                // A compaction does not keep the rows of a stream that has closed.
                let is_open = core.hub.registry.lock().has_stream(id);
                if is_open {
                    event::load_or_fail(&view, &events);
                }
            }
        }))
    }

    /// The second half. It stops before an event whose previous value is not loaded.
    #[doc(hidden)]
    pub fn drain_loaded(&self, max_bytes: usize) -> Vec<WatchItem> {
        let drained = self.queue.drain(max_bytes);
        if let Some(id) = drained.failed {
            self.cancel(id);
            self.queue.discard(id);
        }
        if drained.is_relieved || drained.failed.is_some() {
            self.core.signal.notify();
        }
        drained.items
    }

    /// Returns a handle that reports how far this stream's watchers are behind.
    pub fn monitor(&self) -> WatchMonitor {
        WatchMonitor {
            core: Arc::downgrade(&self.core),
            id: self.id,
            queue: Arc::clone(&self.queue),
        }
    }

    /// Whether a watcher has caught up with the store, or `None` if the ID is unknown.
    pub fn is_synced(&self, id: i64) -> Option<bool> {
        self.core.hub.registry.lock().is_synced(self.id, id)
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.core.hub.remove_stream(self.id);
    }
}
