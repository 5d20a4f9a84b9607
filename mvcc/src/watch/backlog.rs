//! The watchers that wait for a catch-up step, and the order in which they are served.
//!
//! Streams take turns, so a stream with many watchers gets no more steps than any other. Within a stream, successive
//! turns sweep from the newest position to the oldest, so a watcher that is far behind does not delay the others.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::stream::StreamQueue;
use super::watcher::{Spec, StreamId, WatcherId};
use crate::options::WatchLimits;

#[derive(Debug, Default)]
pub(super) struct Backlog {
    lanes: BTreeMap<StreamId, Lane>,
    /// Every key of `lanes` once, and possibly closed streams.
    turns: VecDeque<StreamId>,
}

/// The waiting watchers of one stream.
#[derive(Debug)]
struct Lane {
    queue: Arc<StreamQueue>,
    /// By the next revision to read.
    watchers: BTreeSet<(i64, WatcherId)>,
    /// The first revision of this stream's previous turn.
    sweep: i64,
}

impl Lane {
    /// The first revision of this stream's next turn.
    fn next_turn(&self, span: i64) -> Option<i64> {
        let older = self.watchers.range(..(self.sweep, 0)).next_back();
        let (newest, _) = older.or_else(|| self.watchers.last())?;
        let mut near = self.watchers.range((newest.saturating_sub(span), 0)..);
        near.next().map(|(next, _)| *next)
    }
}

impl Backlog {
    pub(super) fn insert(&mut self, spec: &Spec, next: i64, id: WatcherId) {
        let lane = self.lanes.entry(spec.stream).or_insert_with(|| {
            self.turns.push_back(spec.stream);
            Lane {
                queue: Arc::clone(&spec.queue),
                watchers: BTreeSet::new(),
                sweep: i64::MAX,
            }
        });
        lane.watchers.insert((next, id));
    }

    pub(super) fn remove(&mut self, stream: StreamId, next: i64, id: WatcherId) {
        if let Some(lane) = self.lanes.get_mut(&stream) {
            lane.watchers.remove(&(next, id));
        }
    }

    pub(super) fn remove_stream(&mut self, stream: StreamId) {
        self.lanes.remove(&stream);
    }

    /// Removes the watchers for one step: the first stream with room in its queue chooses the position, and watchers
    /// of any stream that are at most one step further join it.
    pub(super) fn take(&mut self, limits: &WatchLimits) -> Vec<WatcherId> {
        let span = limits.catch_up_revisions.max(1) - 1;
        let most = limits.catch_up_watchers.max(1);
        let mut taken = Vec::new();
        let mut leader = None;
        let mut window = None;
        for _ in 0..self.turns.len() {
            let Some(stream) = self.turns.pop_front() else {
                break;
            };
            let Some(lane) = self.lanes.get_mut(&stream) else {
                continue;
            };
            if lane.watchers.is_empty() {
                self.lanes.remove(&stream);
                continue;
            }
            let before = taken.len();
            if let Some(first) = window.or_else(|| lane.next_turn(span))
                && lane.queue.has_room()
            {
                if window.replace(first).is_none() {
                    lane.sweep = first;
                }
                let range = (first, 0)..=(first.saturating_add(span), WatcherId::MAX);
                while taken.len() < most
                    && let Some(entry) = lane.watchers.range(range.clone()).next().copied()
                {
                    lane.watchers.remove(&entry);
                    taken.push(entry.1);
                }
            }
            // The leader goes last: the others may get nothing out of a step that starts at its position.
            if before == 0 && !taken.is_empty() {
                leader = Some(stream);
            } else {
                self.turns.push_back(stream);
            }
            if taken.len() == most {
                break;
            }
        }
        self.turns.extend(leader);
        taken
    }
}
