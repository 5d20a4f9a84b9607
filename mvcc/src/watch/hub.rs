//! Delivers each transaction to the synced watchers.
//!
//! `notify` runs on the apply thread at the end of each transaction, and the rest on consumers' threads. Every other
//! holder of the lock delays writes, so none keeps it for long.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::event::{Change, Previous, SharedEvent};
use super::item::{ALL_WATCHERS, WatchError, WatchItem, WatchOptions};
use super::matcher::{Matcher, Target};
use super::registry::{Created, HubCounts, Registry};
use super::route::Planner;
use super::stream::{Pushed, Wakes};
use super::synced::{Synced, SyncedSet};
use super::watcher::{StreamId, WatcherId};
use crate::error::Result;
use crate::options::WatchLimits;
use crate::range::Keys;

/// Watchers that a closing stream removes before it lets other threads take the lock.
const CLOSE_BATCH: usize = 1024;

/// The watchers of a store.
#[derive(Debug)]
pub(crate) struct Hub {
    pub(super) registry: Mutex<Registry>,
    pub(super) planner: Planner,
    synced: Arc<SyncedSet>,
    events_sent: AtomicU64,
}

impl Hub {
    pub(crate) fn new(revision: i64, limits: &WatchLimits) -> Self {
        let synced = Arc::new(SyncedSet::new());
        Self {
            registry: Mutex::new(Registry::new(revision, limits, Arc::clone(&synced))),
            planner: Planner::default(),
            synced,
            events_sent: AtomicU64::new(0),
        }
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
        self.registry.lock().add(stream, target, options)
    }

    pub(super) fn request_progress(&self, stream: StreamId, only: Option<i64>) -> bool {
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

    /// See [`Store::watchers_of`](crate::Store::watchers_of).
    pub(crate) fn watchers_of(&self, key: &[u8], end: &[u8]) -> usize {
        self.synced.count(&Keys::of(key, end))
    }

    /// Delivers a transaction that was just published. A watcher for which `previous` fails is left to catch-up,
    /// which reports the failure. Returns whether a watcher fell behind.
    pub(crate) fn notify(
        &self,
        revision: i64,
        changes: Vec<Change>,
        previous: &mut Previous<'_>,
    ) -> bool {
        let mut registry = self.registry.lock();
        registry.revision = revision;
        if registry.is_empty() {
            registry.recent.clear();
            return false;
        }
        let mut delivery = Delivery::default();
        match &changes[..] {
            [change] => delivery.one(&self.synced.read(), change, previous),
            changes => delivery.many(&self.synced.read(), revision, changes, previous),
        }
        for id in &delivery.behind {
            registry.advance(*id, revision, None);
        }
        let any_behind = registry.any_behind();
        registry.recent.push(revision, changes, any_behind);
        drop(registry);
        self.count_sent(delivery.sent);
        delivery.wakes.wake();
        !delivery.behind.is_empty()
    }

    /// Like [`notify`](Self::notify), for a transaction whose changes were not collected. `touched` must cover every
    /// changed key, as (key, end) in the notation of [`RangeOptions`](crate::RangeOptions). Watchers that overlap it
    /// fall behind and read the revision from the backend.
    pub(crate) fn notify_unlisted(&self, revision: i64, touched: &[(Bytes, Bytes)]) -> bool {
        let mut registry = self.registry.lock();
        registry.revision = revision;
        registry.recent.clear();
        if registry.is_empty() {
            return false;
        }
        let mut fell_behind = false;
        let mut affected = Vec::new();
        for (key, end) in touched {
            self.synced.read().each(&Keys::of(key, end), |watcher| {
                if watcher.next <= revision {
                    affected.push(watcher.id);
                }
            });
            fell_behind |= !affected.is_empty();
            for id in affected.drain(..) {
                registry.advance(id, revision, None);
            }
        }
        fell_behind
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

/// The outcome of queuing one transaction's events.
#[derive(Default)]
struct Delivery {
    sent: usize,
    /// Watchers that did not get their events.
    behind: Vec<WatcherId>,
    wakes: Wakes,
}

impl Delivery {
    /// A single change needs no grouping by watcher.
    fn one(&mut self, synced: &Matcher<Synced>, change: &Change, previous: &mut Previous<'_>) {
        let revision = change.row.revision.main;
        let mut event = SharedEvent::new(change);
        synced.each(&Keys::One(&change.key), |watcher| {
            if watcher.wants(change) {
                let spec = &watcher.spec;
                let encoded = event.encoded(spec.prev_kv, previous);
                let pushed = encoded.map(|event| spec.queue.push_event(spec.id, revision, event));
                self.record(watcher, 1, &pushed);
            }
        });
    }

    fn many(
        &mut self,
        synced: &Matcher<Synced>,
        revision: i64,
        changes: &[Change],
        previous: &mut Previous<'_>,
    ) {
        let mut events = Vec::new();
        let mut hits: Vec<(&Synced, usize)> = Vec::new();
        for change in changes {
            let before = hits.len();
            synced.each(&Keys::One(&change.key), |watcher| {
                if watcher.wants(change) {
                    hits.push((watcher, events.len()));
                }
            });
            if hits.len() > before {
                events.push(SharedEvent::new(change));
            }
        }
        hits.sort_unstable_by_key(|(watcher, event)| (watcher.id, *event));
        for hits in hits.chunk_by(|a, b| a.0.id == b.0.id) {
            let watcher = hits[0].0;
            let spec = &watcher.spec;
            let encoded: Result<Vec<Bytes>> = hits
                .iter()
                .map(|(_, event)| events[*event].encoded(spec.prev_kv, previous))
                .collect();
            let pushed = encoded.map(|events| spec.queue.push_events(spec.id, revision, events));
            self.record(watcher, hits.len(), &pushed);
        }
    }

    fn record(&mut self, watcher: &Synced, events: usize, pushed: &Result<Pushed>) {
        match pushed {
            Ok(Pushed::Full) | Err(_) => self.behind.push(watcher.id),
            Ok(pushed) => {
                self.sent += events;
                self.wakes.note(*pushed, &watcher.spec.queue);
            }
        }
    }
}
