//! The queue between the store and one consumer, bounded in bytes.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use smallvec::SmallVec;

use super::event::{LazyEvent, QueuedEvent};
use super::item::WatchItem;
use crate::pair::Event;

/// Bytes an item costs besides its events.
const ITEM_BYTES: usize = 64;

/// The queue of one stream.
pub(super) struct StreamQueue {
    state: Mutex<State>,
    wake: Arc<dyn Fn() + Send + Sync>,
    limit_bytes: usize,
}

#[derive(Debug, Default)]
struct State {
    items: VecDeque<Queued>,
    bytes: usize,
    /// A watcher of this stream waits for room.
    starved: bool,
}

#[derive(Debug)]
struct Queued {
    item: Item,
    bytes: usize,
}

/// The common case, one event, needs no allocation.
pub(super) type Events = SmallVec<[QueuedEvent; 1]>;

#[derive(Debug)]
enum Item {
    Events {
        id: i64,
        revision: i64,
        events: Events,
    },
    Notice(WatchItem),
}

impl Item {
    fn events(&self) -> &[QueuedEvent] {
        match self {
            Self::Events { events, .. } => events,
            Self::Notice(_) => &[],
        }
    }

    fn unloaded(&self) -> impl Iterator<Item = &Arc<LazyEvent>> {
        self.events().iter().filter_map(QueuedEvent::unloaded)
    }
}

/// The result of [`StreamQueue::drain`].
pub(super) struct Drained {
    pub items: Vec<WatchItem>,
    /// Whether a starved watcher has room again.
    pub is_relieved: bool,
    /// The watcher of the last item, if one of its previous values was unreadable.
    pub failed: Option<i64>,
}

/// What became of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pushed {
    /// Queued behind others.
    Behind,
    /// Queued as the only one: the consumer must be woken.
    First,
    /// Refused: the queue is full.
    Full,
}

/// Consumers to wake once no lock is held.
#[derive(Debug, Default)]
pub(super) struct Wakes(Vec<Arc<StreamQueue>>);

impl Wakes {
    pub(super) fn note(&mut self, pushed: Pushed, queue: &Arc<StreamQueue>) {
        if pushed == Pushed::First {
            self.0.push(Arc::clone(queue));
        }
    }

    pub(super) fn wake(self) {
        for queue in self.0 {
            (queue.wake)();
        }
    }
}

impl fmt::Debug for StreamQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.state.lock();
        f.debug_struct("StreamQueue")
            .field("items", &state.items.len())
            .field("bytes", &state.bytes)
            .field("starved", &state.starved)
            .finish_non_exhaustive()
    }
}

impl StreamQueue {
    pub(super) fn new(wake: Arc<dyn Fn() + Send + Sync>, limit_bytes: usize) -> Self {
        Self {
            state: Mutex::new(State::default()),
            wake,
            limit_bytes,
        }
    }

    /// Bytes that wait.
    pub(super) fn bytes(&self) -> usize {
        self.state.lock().bytes
    }

    /// The revision of each watcher's oldest queued event.
    pub(super) fn oldest_revisions(&self) -> BTreeMap<i64, i64> {
        let mut oldest = BTreeMap::new();
        for queued in &self.state.lock().items {
            if let Item::Events {
                id,
                revision,
                events,
            } = &queued.item
            {
                oldest.entry(*id).or_insert_with(|| {
                    let first = events
                        .first()
                        .and_then(|event| Event::decode(event.plain()).ok());
                    first.map_or(*revision, |event| event.revision())
                });
            }
        }
        oldest
    }

    /// Whether catch-up may add to the queue; if not, the drain that makes room says so.
    pub(super) fn has_room(&self) -> bool {
        let mut state = self.state.lock();
        let room = state.bytes <= self.limit_bytes / 2;
        state.starved |= !room;
        room
    }

    /// Queues events, unless that passes the bound.
    pub(super) fn push_events(&self, id: i64, revision: i64, events: Events) -> Pushed {
        self.push_item(
            Item::Events {
                id,
                revision,
                events,
            },
            true,
        )
    }

    /// Queues what a catch-up step found, whatever the bound says: the step asked for room before, so
    /// the queue passes its bound by one step's events at most.
    pub(super) fn push_history(&self, id: i64, revision: i64, events: Events) -> Pushed {
        self.push_item(
            Item::Events {
                id,
                revision,
                events,
            },
            false,
        )
    }

    /// Queues something that is not an event, whatever the bound says: these are small and few.
    pub(super) fn push_notice(&self, item: WatchItem) -> Pushed {
        self.push_item(Item::Notice(item), false)
    }

    fn push_item(&self, item: Item, bounded: bool) -> Pushed {
        let bytes = item.events().iter().map(QueuedEvent::len).sum::<usize>() + ITEM_BYTES;
        let mut state = self.state.lock();
        if bounded && !state.items.is_empty() && state.bytes + bytes > self.limit_bytes {
            state.starved = true;
            return Pushed::Full;
        }
        state.bytes += bytes;
        state.items.push_back(Queued { item, bytes });
        if state.items.len() == 1 {
            Pushed::First
        } else {
            Pushed::Behind
        }
    }

    /// The events in the first `max_bytes` that lack their previous values. They stay queued, so that a compaction
    /// finds them.
    pub(super) fn unloaded(&self, max_bytes: usize) -> Vec<Arc<LazyEvent>> {
        let (mut seen, mut unloaded) = (0, Vec::new());
        for queued in &self.state.lock().items {
            unloaded.extend(queued.item.unloaded().cloned());
            seen += queued.bytes;
            if seen >= max_bytes {
                break;
            }
        }
        unloaded
    }

    /// Takes items from the front, up to the first one that is not loaded.
    pub(super) fn drain(&self, max_bytes: usize) -> Drained {
        let mut state = self.state.lock();
        let (mut taken, mut items, mut failed) = (0, Vec::new(), None);
        while taken < max_bytes.max(1)
            && failed.is_none()
            && let Some(queued) = state
                .items
                .pop_front_if(|first| first.item.unloaded().next().is_none())
        {
            if let Item::Events { id, events, .. } = &queued.item {
                failed = events
                    .iter()
                    .any(|event| event.complete().is_none())
                    .then_some(*id);
            }
            taken += queued.bytes;
            items.push(queued.item);
        }
        state.bytes -= taken;
        let is_relieved = state.starved && state.bytes <= self.limit_bytes / 2;
        state.starved &= !is_relieved;
        // The conversion allocates, and the writer must not wait for that.
        drop(state);
        let items = items.into_iter().map(Into::into).collect();
        Drained {
            items,
            is_relieved,
            failed,
        }
    }

    /// Removes a failed watcher's later items, which would follow a gap.
    pub(super) fn discard(&self, watcher: i64) {
        let mut state = self.state.lock();
        state.items.retain(|queued| match queued.item {
            Item::Events { id, .. } | Item::Notice(WatchItem::Progress { id, .. }) => id != watcher,
            Item::Notice(_) => true,
        });
        state.bytes = state.items.iter().map(|queued| queued.bytes).sum();
    }
}

impl From<Item> for WatchItem {
    fn from(item: Item) -> Self {
        match item {
            Item::Notice(item) => item,
            Item::Events {
                id,
                revision,
                events,
            } => {
                let events: Option<_> = events
                    .iter()
                    .map(|event| event.complete().cloned())
                    .collect();
                events.map_or(Self::Failed { id }, |events| Self::Events {
                    id,
                    revision,
                    events,
                })
            }
        }
    }
}
