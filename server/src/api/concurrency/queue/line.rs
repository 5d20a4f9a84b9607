//! What a queue knows: keys by age, and the callers that wait with theirs.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use tokio::sync::oneshot;
use varve_mvcc::store::WatchItem;
use varve_mvcc::{Event, Pair};

use crate::api::concurrency::commit::Place;

/// How a wait ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::api::concurrency) enum Turn {
    /// The key is the oldest.
    Owner,
    /// The key does not exist any more.
    Gone,
}

/// The keys under one name as of one revision.
#[derive(Debug, Default)]
pub(super) struct Line {
    /// The oldest first.
    keys: BTreeSet<Place>,
    /// When each key was created.
    created: HashMap<Bytes, i64>,
    revision: i64,
    /// Callers by their own key; several when a lease asks more than once.
    waiting: BTreeMap<Place, Vec<oneshot::Sender<Turn>>>,
    given_up: bool,
}

impl Line {
    /// The keys that there are at `revision`.
    pub(super) fn new(pairs: Vec<Pair>, revision: i64) -> Self {
        let mut line = Self {
            revision,
            ..Self::default()
        };
        for pair in pairs {
            line.add(&pair);
        }
        line
    }

    /// Whether changes were missed: nobody who waits here will be told anything.
    pub(super) fn is_given_up(&self) -> bool {
        self.given_up
    }

    /// Waits with a key that exists, or existed. The answer comes with [`call_next`](Self::call_next) or
    /// later; none if the queue is given up.
    pub(super) fn join(&mut self, place: &Place) -> oneshot::Receiver<Turn> {
        let (caller, turn) = oneshot::channel();
        if self.given_up {
            return turn;
        }
        // A key that is newer than what is known here is still to come.
        if self.revision >= place.created && !self.keys.contains(place) {
            let _gone = caller.send(Turn::Gone);
        } else {
            self.waiting.entry(place.clone()).or_default().push(caller);
        }
        turn
    }

    /// Takes in what a watcher of the keys was told.
    pub(super) fn take_in(&mut self, item: &WatchItem) {
        let Ok(events) = item.events() else {
            self.given_up = true;
            self.waiting.clear();
            return;
        };
        for event in events {
            self.revision = event.revision();
            match event {
                Event::Put { pair, .. } => self.add(&pair),
                Event::Delete { key, .. } => self.remove(&key),
            }
        }
    }

    fn add(&mut self, pair: &Pair) {
        if self.created.contains_key(&pair.key) {
            return;
        }
        // A copy: the pair's own bytes would keep its value in memory.
        let key = Bytes::copy_from_slice(&pair.key);
        let created = pair.create_revision;
        self.created.insert(key.clone(), created);
        self.keys.insert(Place { created, key });
    }

    fn remove(&mut self, key: &Bytes) {
        if let Some((key, created)) = self.created.remove_entry(key) {
            let place = Place { created, key };
            self.keys.remove(&place);
            tell(self.waiting.remove(&place), Turn::Gone);
        }
    }

    /// Tells the callers whose key has no older one before it.
    pub(super) fn call_next(&mut self) {
        while let Some(first) = self.waiting.first_entry() {
            let place = first.key();
            let oldest = self.keys.first();
            // Keys that one transaction created are of the same age.
            let owns = oldest.is_some_and(|oldest| oldest.created >= place.created);
            if !owns || !self.keys.contains(place) {
                return;
            }
            tell(Some(first.remove()), Turn::Owner);
        }
    }
}

fn tell(callers: Option<Vec<oneshot::Sender<Turn>>>, turn: Turn) {
    for caller in callers.into_iter().flatten() {
        // It may have gone away.
        let _gone = caller.send(turn);
    }
}

#[cfg(test)]
mod tests;
