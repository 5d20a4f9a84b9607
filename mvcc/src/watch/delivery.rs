//! Puts the events of published transactions into the queues of the synced watchers. It never reads the disk.

use std::sync::Arc;

use bytes::Bytes;
use smallvec::smallvec;

use super::event::{Change, LazyEvent, SharedEvent};
use super::matcher::Matcher;
use super::registry::Registry;
use super::stream::{Events, Pushed, Wakes};
use super::synced::{Synced, SyncedSet};
use super::watcher::WatcherId;
use crate::range::Keys;

/// The writes of one revision.
#[derive(Debug)]
pub(crate) struct Committed {
    pub revision: i64,
    pub changes: Vec<Change>,
    /// The key and end of each range whose changes were not collected, in the notation of
    /// [`RangeOptions`](crate::store::RangeOptions).
    pub unlisted: Vec<(Bytes, Bytes)>,
}

/// The outcome of queuing events.
#[derive(Default)]
pub(super) struct Delivery {
    pub sent: usize,
    pub needs_catch_up: bool,
    pub wakes: Wakes,
    /// The queued events that have a previous value.
    pub unloaded: Vec<Arc<LazyEvent>>,
    /// Watchers that did not get the current revision.
    behind: Vec<WatcherId>,
}

impl Delivery {
    pub(super) fn add(
        &mut self,
        registry: &mut Registry,
        synced: &SyncedSet,
        committed: Committed,
    ) {
        let Committed {
            revision,
            changes,
            unlisted,
        } = committed;
        registry.revision = revision;
        if registry.is_empty() {
            registry.recent.clear();
        } else if unlisted.is_empty() {
            match &changes[..] {
                [change] => self.one(&synced.read(), change),
                changes => self.many(&synced.read(), revision, changes),
            }
            self.leave_behind(registry);
            let any_behind = registry.any_behind();
            registry.recent.push(revision, changes, any_behind);
        } else {
            // Affected watchers read the whole revision from the backend.
            registry.recent.clear();
            let listed = changes.into_iter().map(|change| (change.key, Bytes::new()));
            for (key, end) in unlisted.into_iter().chain(listed) {
                synced.read().each(&Keys::of(&key, &end), |watcher| {
                    self.behind
                        .extend((watcher.next <= revision).then_some(watcher.id));
                });
                self.leave_behind(registry);
            }
        }
    }

    fn leave_behind(&mut self, registry: &mut Registry) {
        self.needs_catch_up |= !self.behind.is_empty();
        for id in self.behind.drain(..) {
            registry.advance(id, registry.revision, None);
        }
    }

    /// A single change needs no grouping by watcher.
    fn one(&mut self, synced: &Matcher<Synced>, change: &Change) {
        let mut event = SharedEvent::new(change, change.replaced);
        synced.each(&Keys::One(&change.key), |watcher| {
            if watcher.wants(change) {
                let events = smallvec![event.get(watcher.spec.prev_kv)];
                self.push(watcher, change.row.revision.main, events);
            }
        });
        self.unloaded.extend(event.lazy);
    }

    fn many(&mut self, synced: &Matcher<Synced>, revision: i64, changes: &[Change]) {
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
                events.push(SharedEvent::new(change, change.replaced));
            }
        }
        hits.sort_unstable_by_key(|(watcher, event)| (watcher.id, *event));
        for hits in hits.chunk_by(|a, b| a.0.id == b.0.id) {
            let watcher = hits[0].0;
            let own = hits
                .iter()
                .map(|(_, event)| events[*event].get(watcher.spec.prev_kv));
            self.push(watcher, revision, own.collect());
        }
        self.unloaded
            .extend(events.into_iter().filter_map(|event| event.lazy));
    }

    fn push(&mut self, watcher: &Synced, revision: i64, events: Events) {
        let (spec, count) = (&watcher.spec, events.len());
        match spec.queue.push_events(spec.id, revision, events) {
            Pushed::Full => self.behind.push(watcher.id),
            pushed => {
                self.sent += count;
                self.wakes.note(pushed, &spec.queue);
            }
        }
    }
}
