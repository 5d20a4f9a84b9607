//! Delivers events to watchers: holds them back until their revision is visible, and ends every watcher when the
//! database closes or fails.
//!
//! Wakers run without any of this module's locks.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Poll, Waker};
use std::thread::{self, ThreadId};

use parking_lot::Mutex;

use super::stored_key::keyspace_of;
use crate::error::{Error, Result};
use crate::pair::Event;
use crate::store::Store;
use crate::watch::{WatchError, WatchOptions, WatchStream};

/// Bytes of events that a watcher moves out of the store's bounded queue at a time.
const DRAIN_BYTES: usize = 64 << 10;

/// The waker of a watcher that found no event.
#[derive(Debug)]
struct WakerSlot {
    waker: Mutex<Option<Waker>>,
    waking: Arc<WakingThreads>,
}

/// The threads that are running a waker of one of the database's watchers, once for each nested call.
type WakingThreads = Mutex<Vec<ThreadId>>;

impl WakerSlot {
    fn wake(&self) {
        let Some(waker) = self.waker.lock().take() else {
            return;
        };
        let thread = thread::current().id();
        self.waking.lock().push(thread);
        crate::panic::wake(waker);
        let mut waking = self.waking.lock();
        if let Some(at) = waking.iter().position(|other| *other == thread) {
            waking.swap_remove(at);
        }
    }
}

/// The visible revision of a database, and its watchers.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    visible: AtomicI64,
    failure: OnceLock<varve_backend::Error>,
    next_id: AtomicU64,
    all: Mutex<BTreeMap<u64, Arc<Mailbox>>>,
    /// Watchers whose next event is not visible yet.
    held_back: Mutex<Vec<Arc<WakerSlot>>>,
    waking: Arc<WakingThreads>,
}

#[derive(Debug)]
struct Mailbox {
    state: Mutex<State>,
    waker: Arc<WakerSlot>,
}

#[derive(Debug)]
struct State {
    /// The stream and the watcher's ID in it. `None` once no more events can arrive.
    source: Option<(WatchStream, i64)>,
    events: VecDeque<Event>,
    /// Reported after the last event.
    error: Option<Error>,
    /// The length of the watched keyspace's prefix, or `None` for a watcher of plain keys.
    prefix_len: Option<usize>,
}

impl State {
    /// Moves events from the stream into the buffer. Returns whether the stream had anything.
    fn drain(&mut self, max_bytes: usize) -> bool {
        let Some((stream, _)) = &self.source else {
            return false;
        };
        let items = stream.drain(max_bytes);
        for item in &items {
            match item.events() {
                Ok(events) => {
                    let prefix_len = self.prefix_len;
                    let in_scope = |event: Event| match prefix_len {
                        Some(len) => Some(event.without_prefix(len)),
                        None => keyspace_of(event.key()).is_none().then_some(event),
                    };
                    self.events.extend(events.into_iter().filter_map(in_scope));
                }
                Err(error) => {
                    self.end(Some(error));
                    break;
                }
            }
        }
        !items.is_empty()
    }

    fn end(&mut self, error: Option<Error>) {
        if self.source.take().is_some() {
            self.error = error;
        }
    }
}

impl Subscriptions {
    pub(super) fn visible(&self) -> i64 {
        self.visible.load(Ordering::Acquire)
    }

    /// Whether the caller is a watcher's waker. Closing would wait for the operation that has woken it.
    pub(super) fn is_waking_on_this_thread(&self) -> bool {
        self.waking.lock().contains(&thread::current().id())
    }

    /// Makes all revisions up to `revision` visible.
    pub(super) fn advance(&self, revision: i64) {
        let mut held_back = self.held_back.lock();
        if revision <= self.visible() {
            return;
        }
        self.visible.store(revision, Ordering::Release);
        let slots = std::mem::take(&mut *held_back);
        drop(held_back);
        for slot in slots {
            slot.wake();
        }
    }

    /// Whether `revision` is visible. If not, the next advance wakes `slot`.
    fn is_visible_or_wake(&self, revision: i64, slot: &Arc<WakerSlot>) -> bool {
        if revision <= self.visible() {
            return true;
        }
        let mut held_back = self.held_back.lock();
        let visible = revision <= self.visible();
        if !visible {
            held_back.push(Arc::clone(slot));
        }
        visible
    }

    /// Reports a storage failure to all watchers.
    pub(super) fn fail(&self, error: &varve_backend::Error) {
        self.failure.get_or_init(|| error.clone());
        let all: Vec<_> = self.all.lock().values().cloned().collect();
        for mailbox in all {
            mailbox.waker.wake();
        }
    }

    /// Detaches all watchers from the closed store. They keep the events that were queued for them.
    pub(super) fn close(&self) {
        let all = std::mem::take(&mut *self.all.lock());
        for mailbox in all.into_values() {
            let mut state = mailbox.state.lock();
            state.drain(usize::MAX);
            let source = state.source.as_ref();
            let caught_up = source.is_some_and(|(stream, id)| stream.is_synced(*id) == Some(true));
            let failure = self.failure.get().cloned().map(Error::from);
            state.end(failure.or((!caught_up).then_some(Error::Closed)));
            drop(state);
            mailbox.waker.wake();
        }
    }
}

/// One watcher's registration. Dropping it cancels the watcher.
#[derive(Debug)]
pub(super) struct Subscription {
    id: u64,
    mailbox: Arc<Mailbox>,
    registry: Arc<Subscriptions>,
}

impl Subscription {
    pub(super) fn new(
        registry: &Arc<Subscriptions>,
        store: &Store,
        mut options: WatchOptions,
        prefix_len: Option<usize>,
    ) -> Result<Self> {
        if options.key.is_empty() && options.end.is_empty() {
            return Err(Error::EmptyKey);
        }
        if options.start_revision == 0 {
            // The store's own revision may include a commit that is not visible yet.
            options.start_revision = registry.visible() + 1;
        } else if (1..store.compact_revision()).contains(&options.start_revision) {
            return Err(Error::Compacted);
        }
        let waker = Arc::new(WakerSlot {
            waker: Mutex::default(),
            waking: Arc::clone(&registry.waking),
        });
        let slot = Arc::clone(&waker);
        let stream = store.watch_stream(Arc::new(move || slot.wake()));
        let (watcher, _) = stream.watch(options).map_err(|error| {
            let reason = match error {
                WatchError::EmptyRange => "the end of the key range must be after its start",
                WatchError::NegativeRevision => "the start revision is negative",
                WatchError::DuplicateId => "the watch ID is in use",
                WatchError::Closed => return Error::Closed,
            };
            Error::InvalidWatch { reason }
        })?;
        let state = Mutex::new(State {
            source: Some((stream, watcher)),
            events: VecDeque::new(),
            error: None,
            prefix_len,
        });
        let mailbox = Arc::new(Mailbox { state, waker });
        let id = registry.next_id.fetch_add(1, Ordering::Relaxed);
        registry.all.lock().insert(id, Arc::clone(&mailbox));
        Ok(Self {
            id,
            mailbox,
            registry: Arc::clone(registry),
        })
    }

    /// Returns the next item. If there is none yet, arranges for `waker()` to be woken when there may be one.
    pub(super) fn poll(&self, waker: impl FnOnce() -> Waker) -> Poll<Option<Result<Event>>> {
        if let ready @ Poll::Ready(_) = self.try_next() {
            return ready;
        }
        let replaced = self.mailbox.waker.waker.lock().replace(waker());
        drop(replaced);
        // An event may have arrived before the waker was registered.
        self.try_next()
    }

    fn try_next(&self) -> Poll<Option<Result<Event>>> {
        let mut state = self.mailbox.state.lock();
        while state.events.is_empty() && state.drain(DRAIN_BYTES) {}
        let (registry, slot) = (&self.registry, &self.mailbox.waker);
        let next = state.events.front();
        if next.is_some_and(|event| registry.is_visible_or_wake(event.revision(), slot)) {
            return Poll::Ready(state.events.pop_front().map(Ok));
        }
        if let Some(failure) = registry.failure.get() {
            // Any remaining events belong to commits that failed.
            state.events.clear();
            state.end(Some(failure.clone().into()));
        }
        if state.source.is_none() && state.events.is_empty() {
            return Poll::Ready(state.error.take().map(Err));
        }
        Poll::Pending
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        // Release the store first: `close` returns without waiting for unregistered watchers.
        self.mailbox.state.lock().end(None);
        self.registry.all.lock().remove(&self.id);
    }
}
