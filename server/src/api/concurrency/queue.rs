//! The keys under a name by age, and who waits until its own is the oldest.
//!
//! All callers of this member that wait for one name share a [`Queue`]. One watcher of the store keeps it
//! up to date. It has no task: whoever of the waiting is woken first brings it up to date for all.
//!
//! # Invariants
//! 1. A queue exists while somebody waits in it.
//! 2. A key that goes costs logarithmic time and wakes one caller, besides the one that brings the queue
//!    up to date.
//!
//! # Failure model
//! If the watcher missed changes, because they were compacted before it came to them, the queue is given
//! up and its callers join a new one.

mod line;

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, OnceCell};
use varve_mvcc::WatchOptions;
use varve_mvcc::store::{RangeOptions, WatchStream};
use varve_proto::rpc::Status;

use super::commit::Place;
use crate::api::blocking::blocking;
use crate::member::core::Core;
use line::Line;
pub(super) use line::Turn;

/// The queues of this member, by what the keys begin with.
#[derive(Debug, Default)]
pub(in crate::api) struct Queues(Mutex<HashMap<Bytes, Entry>>);

#[derive(Debug, Default)]
struct Entry {
    queue: Arc<Queue>,
    /// Callers in it.
    users: usize,
}

/// One queue.
#[derive(Debug, Default)]
struct Queue {
    /// Told when the watcher has something.
    changed: Arc<Notify>,
    watcher: OnceCell<WatchStream>,
    line: Mutex<Line>,
}

impl Queues {
    /// Waits until the key is the oldest of those that begin with `prefix`, or gone.
    ///
    /// # Errors
    /// The store failed.
    pub(super) async fn turn(
        &self,
        core: &Core,
        prefix: &Bytes,
        place: &Place,
    ) -> Result<Turn, Status> {
        loop {
            let seat = Seat::take(self, prefix);
            if let Some(turn) = seat.queue.wait(core, prefix, place).await? {
                return Ok(turn);
            }
        }
    }
}

/// A caller's part in a queue.
struct Seat<'a> {
    queues: &'a Queues,
    prefix: &'a Bytes,
    queue: Arc<Queue>,
}

impl<'a> Seat<'a> {
    fn take(queues: &'a Queues, prefix: &'a Bytes) -> Self {
        let mut entries = queues.0.lock();
        let entry = entries.entry(prefix.clone()).or_default();
        entry.users += 1;
        Self {
            queues,
            prefix,
            queue: Arc::clone(&entry.queue),
        }
    }
}

impl Drop for Seat<'_> {
    fn drop(&mut self) {
        let mut entries = self.queues.0.lock();
        // Another queue may have taken the place of one that was given up.
        if let Some(entry) = entries.get_mut(self.prefix)
            && Arc::ptr_eq(&entry.queue, &self.queue)
        {
            entry.users -= 1;
            if entry.users == 0 || self.queue.line.lock().is_given_up() {
                entries.remove(self.prefix);
            }
        }
    }
}

impl Queue {
    /// `None` once the queue was given up.
    async fn wait(
        &self,
        core: &Core,
        prefix: &Bytes,
        place: &Place,
    ) -> Result<Option<Turn>, Status> {
        let opened = self.watcher.get_or_try_init(|| self.open(core, prefix));
        let watcher = opened.await?;
        let mut turn = self.line.lock().join(place);
        loop {
            self.catch_up(watcher);
            tokio::select! {
                biased;
                turn = &mut turn => return Ok(turn.ok()),
                () = self.changed.notified() => {}
            }
        }
    }

    /// Reads the keys that there are, and watches what becomes of them.
    async fn open(&self, core: &Core, prefix: &Bytes) -> Result<WatchStream, Status> {
        let view = core.store().read();
        let changed = Arc::clone(&self.changed);
        let watcher = core
            .store()
            .watch_stream(Arc::new(move || changed.notify_one()));
        let later = WatchOptions::prefix(prefix.clone()).since(view.revision() + 1);
        let watching = watcher.watch(later);
        watching.map_err(|error| Status::internal(error.to_string()))?;
        let all = RangeOptions {
            keys_only: true,
            ..RangeOptions::prefix(prefix.clone())
        };
        let line = blocking(move || Ok(Line::new(view.range(&all)?.pairs()?, view.revision())));
        *self.line.lock() = line.await?;
        Ok(watcher)
    }

    /// Takes in what the watcher has, and tells those whose turn it is.
    fn catch_up(&self, watcher: &WatchStream) {
        // Locked from the first item to the last: two callers must not mix up their order.
        let mut line = self.line.lock();
        loop {
            let items = watcher.drain(usize::MAX);
            if items.is_empty() {
                break;
            }
            for item in &items {
                line.take_in(item);
            }
        }
        line.call_next();
    }
}
