//! The streams and watchers of a store, and the state of each watcher. The hub's lock protects it.
//!
//! # Invariants
//!
//! 1. `revision` is the newest revision that every synced watcher has received. A synced watcher's next event is
//!    after it, or at its own later `next`.
//! 2. A watcher is in the synced set, in the backlog, or in one running catch-up step.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::backlog::Backlog;
use super::event::QueuedEvent;
use super::item::{WatchError, WatchOptions};
use super::matcher::Target;
use super::recent::Recent;
use super::route::Route;
use super::stream::StreamQueue;
use super::synced::{Synced, SyncedSet};
use super::watcher::{Spec, StreamId, WatcherId};
use crate::options::WatchLimits;

#[derive(Debug)]
pub(super) struct Registry {
    pub revision: i64,
    /// The newest changes; empty while there are no watchers.
    pub recent: Recent,
    watchers: BTreeMap<WatcherId, Watcher>,
    streams: BTreeMap<StreamId, Stream>,
    synced: Arc<SyncedSet>,
    backlog: Backlog,
    /// The number of unsynced watchers, and the sum of their `next`.
    behind: usize,
    behind_sum: i128,
    next_watcher: WatcherId,
    next_stream: StreamId,
}

#[derive(Debug)]
struct Stream {
    queue: Arc<StreamQueue>,
    watchers: BTreeMap<i64, WatcherId>,
    next_id: i64,
    /// The number of its unsynced watchers.
    behind: usize,
    /// The explicit start revisions of its watchers.
    starts: BTreeSet<(i64, WatcherId)>,
}

#[derive(Debug)]
struct Watcher {
    spec: Arc<Spec>,
    /// The first revision that it has not received; may be out of date while it is synced.
    next: i64,
    status: Status,
}

#[derive(Debug)]
enum Status {
    /// In the synced set, at this position.
    Synced(usize),
    /// In the backlog.
    Waiting(Box<Cursor>),
    /// In a catch-up step.
    Reading,
}

/// What an unsynced watcher keeps between catch-up steps.
#[derive(Debug, Default)]
pub(super) struct Cursor {
    /// The store's epoch for which the other fields are valid.
    pub epoch: u64,
    /// The first unread sub-revision of the watcher's next revision.
    pub sub: i64,
    /// The events before `sub`, which are held until their revision is complete.
    pub held: Vec<QueuedEvent>,
    pub route: Route,
}

/// A watcher that has left the backlog for a catch-up step.
#[derive(Debug)]
pub(super) struct Taken {
    pub id: WatcherId,
    pub spec: Arc<Spec>,
    pub next: i64,
    pub cursor: Box<Cursor>,
}

/// A watcher that was added.
pub(super) struct Created {
    pub id: i64,
    pub revision: i64,
    pub synced: bool,
}

/// Numbers for metrics.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HubCounts {
    pub watchers: usize,
    pub unsynced: usize,
    pub streams: usize,
    pub events_sent: u64,
    /// Revisions that unsynced watchers still have to look at, summed.
    pub pending: u64,
    /// Bytes in all queues, and of recent changes.
    pub bytes: usize,
}

impl Watcher {
    const fn is_synced(&self) -> bool {
        matches!(self.status, Status::Synced(_))
    }
}

impl Registry {
    pub(super) fn new(revision: i64, limits: &WatchLimits, synced: Arc<SyncedSet>) -> Self {
        Self {
            revision,
            recent: Recent::new(limits.recent_bytes),
            watchers: BTreeMap::new(),
            streams: BTreeMap::new(),
            synced,
            backlog: Backlog::default(),
            behind: 0,
            behind_sum: 0,
            next_watcher: 0,
            next_stream: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.watchers.is_empty()
    }

    pub(super) const fn any_behind(&self) -> bool {
        self.behind > 0
    }

    pub(super) fn contains(&self, id: WatcherId) -> bool {
        self.watchers.contains_key(&id)
    }

    pub(super) fn has_stream(&self, id: StreamId) -> bool {
        self.streams.contains_key(&id)
    }

    pub(super) fn queues(&self) -> Vec<Arc<StreamQueue>> {
        self.streams
            .values()
            .map(|stream| Arc::clone(&stream.queue))
            .collect()
    }

    pub(super) fn add_stream(&mut self, queue: Arc<StreamQueue>) -> StreamId {
        let id = self.next_stream;
        self.next_stream += 1;
        let stream = Stream {
            queue,
            watchers: BTreeMap::new(),
            next_id: 0,
            behind: 0,
            starts: BTreeSet::new(),
        };
        self.streams.insert(id, stream);
        id
    }

    /// Removes up to `limit` of a stream's watchers, and the stream once it has none. Returns whether it is gone.
    pub(super) fn close_stream(&mut self, id: StreamId, limit: usize) -> bool {
        for _ in 0..limit {
            let stream = self.streams.get(&id);
            let Some((_, watcher)) = stream.and_then(|stream| stream.watchers.last_key_value())
            else {
                self.streams.remove(&id);
                self.backlog.remove_stream(id);
                return true;
            };
            self.remove(*watcher);
        }
        false
    }

    pub(super) fn add(
        &mut self,
        stream_id: StreamId,
        target: Target,
        options: &WatchOptions,
    ) -> Result<Created, WatchError> {
        let stream = stream_of(&mut self.streams, stream_id);
        let id = match options.id {
            Some(id) if stream.watchers.contains_key(&id) => return Err(WatchError::DuplicateId),
            Some(id) => id,
            None => {
                while stream.watchers.contains_key(&stream.next_id) {
                    stream.next_id += 1;
                }
                stream.next_id += 1;
                stream.next_id - 1
            }
        };
        let watcher = self.next_watcher;
        self.next_watcher += 1;
        stream.watchers.insert(id, watcher);
        let next = if options.start_revision == 0 {
            self.revision + 1
        } else {
            stream.starts.insert((options.start_revision, watcher));
            options.start_revision
        };
        let spec = Spec {
            queue: Arc::clone(&stream.queue),
            stream: stream_id,
            id,
            target,
            start_revision: options.start_revision,
            no_put: options.no_put,
            no_delete: options.no_delete,
            prev_kv: options.prev_kv,
        };
        self.link(watcher, Arc::new(spec), next, None);
        Ok(Created {
            id,
            revision: self.revision,
            synced: next > self.revision,
        })
    }

    pub(super) fn cancel(&mut self, stream: StreamId, id: i64) -> bool {
        let watcher = self.find(stream, id);
        watcher.is_some_and(|watcher| self.remove(watcher))
    }

    /// Returns whether the watcher existed.
    pub(super) fn remove(&mut self, id: WatcherId) -> bool {
        let Some(spec) = self.unlink(id) else {
            return false;
        };
        let stream = stream_of(&mut self.streams, spec.stream);
        stream.watchers.remove(&spec.id);
        stream.starts.remove(&(spec.start_revision, id));
        true
    }

    fn find(&self, stream: StreamId, id: i64) -> Option<WatcherId> {
        self.streams.get(&stream)?.watchers.get(&id).copied()
    }

    pub(super) fn is_synced(&self, stream: StreamId, id: i64) -> Option<bool> {
        Some(self.watchers[&self.find(stream, id)?].is_synced())
    }

    /// A stream's watchers, each with the next revision to read if it is catching up.
    pub(super) fn watchers_of(&self, stream: StreamId) -> Vec<(Arc<Spec>, Option<i64>)> {
        let stream = self.streams.get(&stream).into_iter();
        let watchers = stream.flat_map(|stream| stream.watchers.values());
        watchers
            .map(|id| {
                let watcher = &self.watchers[id];
                let unread = (!watcher.is_synced()).then_some(watcher.next);
                (Arc::clone(&watcher.spec), unread)
            })
            .collect()
    }

    /// Returns the stream's queue if all of its watchers, or `only` one, have started and are synced.
    pub(super) fn queue_if_current(
        &self,
        stream: StreamId,
        only: Option<i64>,
    ) -> Option<Arc<StreamQueue>> {
        let stream = self.streams.get(&stream)?;
        let (is_synced, start) = match only {
            Some(id) => {
                let watcher = &self.watchers[stream.watchers.get(&id)?];
                (watcher.is_synced(), watcher.spec.start_revision)
            }
            None => (
                !stream.watchers.is_empty() && stream.behind == 0,
                stream.starts.last().map_or(0, |(start, _)| *start),
            ),
        };
        (is_synced && start <= self.revision).then(|| Arc::clone(&stream.queue))
    }

    /// Takes the watchers for one catch-up step. The step must [`advance`](Self::advance) or remove each.
    pub(super) fn take_behind(&mut self, limits: &WatchLimits) -> Vec<Taken> {
        let ids = self.backlog.take(limits).into_iter();
        ids.map(|id| {
            let watcher = self.watchers.get_mut(&id);
            let watcher = watcher.expect("a removed watcher leaves the backlog");
            let Status::Waiting(cursor) = std::mem::replace(&mut watcher.status, Status::Reading)
            else {
                unreachable!("only waiting watchers are in the backlog");
            };
            Taken {
                id,
                spec: Arc::clone(&watcher.spec),
                next: watcher.next,
                cursor,
            }
        })
        .collect()
    }

    /// Records that a watcher has received everything before `next`. It is synced if that is a future revision.
    pub(super) fn advance(&mut self, id: WatcherId, next: i64, cursor: Option<Box<Cursor>>) {
        if let Some(spec) = self.unlink(id) {
            self.link(id, spec, next, cursor);
        }
    }

    /// The store's content was replaced and is now at `revision`. Each watcher reads what it missed from the new
    /// content, or waits until that is past what it has received.
    pub(super) fn restored(&mut self, revision: i64) {
        let delivered = std::mem::replace(&mut self.revision, revision);
        self.recent.clear();
        let watchers = self.watchers.iter();
        let positions = watchers.filter_map(|(id, watcher)| match watcher.status {
            Status::Synced(_) => Some((*id, watcher.next.max(delivered + 1))),
            Status::Waiting(_) => Some((*id, watcher.next)),
            Status::Reading => None,
        });
        let positions: Vec<_> = positions.collect();
        for (id, next) in positions {
            self.advance(id, next, None);
        }
    }

    pub(super) fn counts(&self, events_sent: u64) -> HubCounts {
        let pending = self.behind as i128 * i128::from(self.revision + 1) - self.behind_sum;
        let queued: usize = self.streams.values().map(|s| s.queue.bytes()).sum();
        HubCounts {
            watchers: self.watchers.len(),
            unsynced: self.behind,
            streams: self.streams.len(),
            events_sent,
            pending: u64::try_from(pending.max(0)).unwrap_or(u64::MAX),
            bytes: queued + self.recent.bytes(),
        }
    }

    /// Adds a watcher to the synced set or to the backlog.
    fn link(&mut self, id: WatcherId, spec: Arc<Spec>, next: i64, cursor: Option<Box<Cursor>>) {
        let status = if next > self.revision {
            let member = Synced {
                id,
                next,
                spec: Arc::clone(&spec),
            };
            Status::Synced(self.synced.insert(&spec.target, member))
        } else {
            self.behind += 1;
            self.behind_sum += i128::from(next);
            stream_of(&mut self.streams, spec.stream).behind += 1;
            self.backlog.insert(&spec, next, id);
            Status::Waiting(cursor.unwrap_or_default())
        };
        self.watchers.insert(id, Watcher { spec, next, status });
    }

    /// Undoes [`link`](Self::link).
    fn unlink(&mut self, id: WatcherId) -> Option<Arc<Spec>> {
        let Watcher { spec, next, status } = self.watchers.remove(&id)?;
        if let Status::Synced(position) = status {
            self.synced.remove(&spec.target, position, &mut |moved| {
                if let Some(watcher) = self.watchers.get_mut(&moved.id) {
                    watcher.status = Status::Synced(position);
                }
            });
        } else {
            self.behind -= 1;
            self.behind_sum -= i128::from(next);
            stream_of(&mut self.streams, spec.stream).behind -= 1;
            self.backlog.remove(spec.stream, next, id);
        }
        Some(spec)
    }
}

fn stream_of(streams: &mut BTreeMap<StreamId, Stream>, id: StreamId) -> &mut Stream {
    let stream = streams.get_mut(&id);
    stream.expect("a stream outlives its handle and its watchers")
}
