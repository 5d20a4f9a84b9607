//! The receiving side of a watch.
use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use crate::event::Event;
use crate::inbox::{Inbox, lock};
use crate::text::Text;
use crate::watch_options::WatchOptions;
use crate::watcher_hub::{Registration, Registry};

/// Receives the events of a [`Store::watch`](crate::Store::watch). Dropping it cancels the watch.
///
/// It works with any async runtime through [`next`](Self::next), or without one through
/// [`try_next`](Self::try_next). An idle watcher uses a few hundred bytes.
#[derive(Debug)]
pub struct Watcher {
    inbox: Arc<Inbox>,
    /// Where the hub knows this watcher; `None` if the event was in the history.
    place: Option<Place>,
    start_index: u64,
}

#[derive(Debug)]
struct Place {
    registry: Arc<Mutex<Registry>>,
    path: Text,
    id: u64,
}

impl Watcher {
    /// A watcher of what is still to come.
    pub(crate) fn live(
        registry: &Arc<Mutex<Registry>>,
        path: Text,
        options: WatchOptions,
        start_index: u64,
    ) -> Self {
        let inbox = Arc::new(Inbox::default());
        let registration = Registration {
            inbox: Arc::clone(&inbox),
            options,
        };
        let id = lock(registry).add(path.clone(), registration);
        Self {
            inbox,
            place: Some(Place {
                registry: Arc::clone(registry),
                path,
                id,
            }),
            start_index,
        }
    }

    /// A watcher whose only event has happened already.
    pub(crate) fn past(event: &Arc<Event>, start_index: u64) -> Self {
        let inbox = Arc::new(Inbox::default());
        // Nobody waits yet, so there is nobody to wake.
        drop(inbox.push(event));
        drop(inbox.finish());
        Self {
            inbox,
            place: None,
            start_index,
        }
    }

    /// Returns the store index when the watch started, which is the response's `X-Etcd-Index`.
    pub fn start_index(&self) -> u64 {
        self.start_index
    }

    /// Waits for the next event. Returns `None` once the watch has ended and its queue is empty. A watch ends after its
    /// first event unless it is a stream, when its queue of 100 events overflows, or when the store is dropped.
    pub async fn next(&mut self) -> Option<Arc<Event>> {
        poll_fn(|context| self.poll_next(context)).await
    }

    /// Polls for the next event, like [`next`](Self::next).
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Arc<Event>>> {
        self.inbox.poll(Some(context))
    }

    /// Returns the next event without waiting: `Pending` if none is queued yet, or `Ready(None)` if the watch has ended.
    pub fn try_next(&mut self) -> Poll<Option<Arc<Event>>> {
        self.inbox.poll(None)
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        if let Some(place) = &self.place {
            lock(&place.registry).remove(&place.path, place.id);
        }
    }
}
