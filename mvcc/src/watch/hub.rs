//! Hands published transactions to the synced watchers.
//!
//! A writer queues its transactions here. It delivers a few itself, and leaves a larger batch to the thread
//! `mvcc-delivery`. Delivery needs no I/O, so any thread may do it: each operation that depends on the delivered revision
//! first [flushes](Hub::flush) the queue, and thus cannot observe it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;

use parking_lot::{Mutex, MutexGuard};
use varve_backend::Backend;

use super::delivery::{Committed, Delivery};
use super::event::{self, Change, LazyEvent};
use super::item::{ALL_WATCHERS, WatchError, WatchItem, WatchOptions};
use super::matcher::Target;
use super::registry::{Created, HubCounts, Registry};
use super::route::Planner;
use super::stream::Wakes;
use super::synced::SyncedSet;
use super::watcher::StreamId;
use crate::options::StoreOptions;
use crate::panic::on_panic;
use crate::range::Keys;
use crate::signal::Signal;

/// Delivering this many revisions costs a writer less than waking another thread.
const INLINE_REVISIONS: usize = 4;
/// Above this size of the queue, the writer helps to deliver it.
const MAX_PENDING_BYTES: usize = 1 << 20;

/// Watchers that a closing stream removes before it lets other threads take the lock.
const CLOSE_BATCH: usize = 1024;

/// The watchers of a store.
#[derive(Debug)]
pub(crate) struct Hub {
    pub(super) registry: Mutex<Registry>,
    pub(super) planner: Planner,
    synced: Arc<SyncedSet>,
    events_sent: AtomicU64,
    pending: Mutex<Pending>,
    backend: Backend,
    /// Wakes the thread that runs catch-up.
    catch_up: Arc<Signal>,
    /// Wakes `mvcc-delivery`, which starts on first use. A manual store delivers with its catch-up steps.
    signal: Signal,
    thread: Mutex<Option<JoinHandle<()>>>,
    is_manual: bool,
}

/// Batches that were published and not yet delivered, with their sizes. They are removed under the registry's lock.
#[derive(Debug, Default)]
struct Pending {
    batches: VecDeque<(Vec<Committed>, usize)>,
    bytes: usize,
}

impl Hub {
    pub(crate) fn new(
        revision: i64,
        options: &StoreOptions,
        backend: Backend,
        catch_up: Arc<Signal>,
    ) -> Arc<Self> {
        let synced = Arc::new(SyncedSet::new());
        Arc::new(Self {
            registry: Mutex::new(Registry::new(revision, &options.watch, Arc::clone(&synced))),
            planner: Planner::default(),
            synced,
            events_sent: AtomicU64::new(0),
            pending: Mutex::default(),
            backend,
            catch_up,
            signal: Signal::default(),
            thread: Mutex::default(),
            is_manual: options.manual,
        })
    }

    pub(super) fn remove_stream(&self, id: StreamId) {
        let mut registry = self.registry.lock();
        while !registry.close_stream(id, CLOSE_BATCH) {
            MutexGuard::bump(&mut registry);
        }
    }

    pub(super) fn add_watcher(
        &self,
        stream: StreamId,
        options: &WatchOptions,
    ) -> Result<Created, WatchError> {
        if options.start_revision < 0 {
            return Err(WatchError::NegativeRevision);
        }
        let target = Target::of(&options.key, &options.end).ok_or(WatchError::EmptyRange)?;
        self.flush();
        self.registry.lock().add(stream, target, options)
    }

    pub(super) fn request_progress(&self, stream: StreamId, only: Option<i64>) -> bool {
        self.flush();
        let registry = self.registry.lock();
        let Some(queue) = registry.queue_if_current(stream, only) else {
            return false;
        };
        let pushed = queue.push_notice(WatchItem::Progress {
            id: only.unwrap_or(ALL_WATCHERS),
            revision: registry.revision,
        });
        drop(registry);
        let mut wakes = Wakes::default();
        wakes.note(pushed, &queue);
        wakes.wake();
        true
    }

    /// See [`Store::watchers_of`](crate::store::Store::watchers_of).
    pub(crate) fn watchers_of(&self, key: &[u8], end: &[u8]) -> usize {
        self.synced.count(&Keys::of(key, end))
    }

    /// Delivers a transaction that was just published, with its previous values.
    pub(crate) fn notify(&self, committed: Committed) {
        self.flush();
        let unloaded = self.deliver(self.registry.lock(), [committed]);
        if !unloaded.is_empty() {
            // After an error, the stream tries again and reports it.
            drop(event::load(&self.backend.view(), &unloaded));
        }
    }

    /// Queues transactions that were just published. Their streams load the previous values.
    pub(crate) fn enqueue(self: &Arc<Self>, batch: Vec<Committed>) {
        if let Some(registry) = self.registry.try_lock()
            && (batch.len() <= INLINE_REVISIONS || registry.is_empty())
            && self.pending.lock().batches.is_empty()
        {
            self.deliver(registry, batch);
            return;
        }
        let changes = batch.iter().flat_map(|committed| &committed.changes);
        let bytes = changes
            .map(|change| change.stored.len() + size_of::<Change>())
            .sum();
        let mut pending = self.pending.lock();
        pending.batches.push_back((batch, bytes));
        pending.bytes += bytes;
        let is_full = pending.bytes > MAX_PENDING_BYTES;
        drop(pending);
        if is_full || !(self.is_manual || self.wake_thread()) {
            self.flush();
        }
    }

    /// Returns false if there is no thread.
    fn wake_thread(self: &Arc<Self>) -> bool {
        let mut thread = self.thread.lock();
        if thread.is_none() && !self.signal.is_stopped() {
            let hub = Arc::clone(self);
            let run = move || {
                let error =
                    varve_backend::ErrorKind::Engine("watch delivery panicked".into()).into();
                while hub.signal.wait(None) {
                    on_panic(|| hub.flush(), || hub.backend.report_failure(&error));
                }
            };
            *thread = std::thread::Builder::new()
                .name("mvcc-delivery".into())
                .spawn(run)
                .ok();
        }
        self.signal.notify();
        thread.is_some()
    }

    /// Ends the thread, and delivers what it has left.
    pub(crate) fn stop(&self) {
        self.signal.stop();
        let thread = self.thread.lock().take();
        if !std::thread::panicking() {
            crate::signal::join(thread);
            self.flush();
        }
    }

    /// Delivers the batches that are queued now, and returns whether there were any. A batch that another thread has
    /// taken is complete once the caller gets the registry's lock.
    pub(crate) fn flush(&self) -> bool {
        let count = self.pending.lock().batches.len();
        for _ in 0..count {
            let (registry, mut pending) = (self.registry.lock(), self.pending.lock());
            let Some((batch, bytes)) = pending.batches.pop_front() else {
                break;
            };
            pending.bytes -= bytes;
            drop(pending);
            self.deliver(registry, batch);
        }
        count > 0
    }

    /// Returns the queued events that have a previous value.
    fn deliver(
        &self,
        mut registry: MutexGuard<'_, Registry>,
        batch: impl IntoIterator<Item = Committed>,
    ) -> Vec<Arc<LazyEvent>> {
        let mut delivery = Delivery::default();
        for committed in batch {
            delivery.add(&mut registry, &self.synced, committed);
        }
        drop(registry);
        self.count_sent(delivery.sent);
        delivery.wakes.wake();
        if delivery.needs_catch_up {
            self.catch_up.notify();
        }
        delivery.unloaded
    }

    /// Call this before removing the rows that the writes up to `revision` have replaced. It loads the previous values
    /// of all queued events, whose size the queues already account for.
    pub(crate) fn release_rows(&self, revision: i64) {
        self.flush();
        let mut registry = self.registry.lock();
        // Catch-up would turn these into further events that need such a row.
        registry.recent.discard_through(revision);
        let queues = registry.queues();
        drop(registry);
        for queue in queues {
            let unloaded = queue.unloaded(usize::MAX);
            event::load_or_fail(&self.backend.view(), &unloaded);
        }
    }

    /// See [`Registry::restored`].
    pub(crate) fn restored(&self, revision: i64) {
        self.registry.lock().restored(revision);
    }

    pub(super) fn count_sent(&self, events: usize) {
        if events > 0 {
            self.events_sent.fetch_add(events as u64, Ordering::Relaxed);
        }
    }

    pub(crate) fn counts(&self) -> HubCounts {
        let events_sent = self.events_sent.load(Ordering::Relaxed);
        self.registry.lock().counts(events_sent)
    }
}
