//! The responses that wait for one client stream.
//!
//! The queue has no limit while its client reads. A watcher that overflows needs a new upstream watch, which fails if
//! its token has expired or its revision is compacted, so no burst may cause an overflow.
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{Notify, mpsc};

use super::receiver::{Delivery, Item};

/// A client that accepts no response for this long is stalled.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// How many more responses are queued once a client is stalled.
const STALLED_ROOM: usize = 1024;

#[derive(Debug)]
pub(super) struct Queue {
    items: mpsc::UnboundedSender<Item>,
    /// How many more responses `offer` accepts.
    room: AtomicUsize,
    overflowed: Notify,
}

impl Queue {
    pub(super) fn new() -> (Self, mpsc::UnboundedReceiver<Item>) {
        let (items, receiver) = mpsc::unbounded_channel();
        let queue = Self {
            items,
            room: AtomicUsize::new(usize::MAX),
            overflowed: Notify::new(),
        };
        (queue, receiver)
    }

    /// Queues a response regardless of the limit.
    pub(super) fn push(&self, item: Item) {
        // A stream that has ended removes its own watchers.
        drop(self.items.send(item));
    }

    /// Queues a response, unless the client is stalled and the queue is full.
    pub(super) fn offer(&self, item: Item) -> Delivery {
        let take = |room: usize| room.checked_sub(1);
        let taken = self
            .room
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, take);
        if taken.is_err() {
            self.overflowed.notify_one();
            return Delivery::Behind;
        }
        self.push(item);
        Delivery::Done
    }

    /// Waits until `offer` has rejected a response.
    pub(super) async fn overflowed(&self) {
        self.overflowed.notified().await;
    }

    pub(super) fn set_room(&self, room: usize) {
        self.room.store(room, Ordering::Relaxed);
    }

    /// Runs a send to the client, and limits the queue while that send is stalled.
    pub(super) async fn limit_if_stalled<T>(&self, send: impl Future<Output = T>) -> T {
        let mut send = std::pin::pin!(send);
        if let Ok(sent) = tokio::time::timeout(STALL_TIMEOUT, &mut send).await {
            return sent;
        }
        self.set_room(STALLED_ROOM);
        let sent = send.await;
        self.set_room(usize::MAX);
        sent
    }
}

#[cfg(test)]
mod tests {
    use varve_proto::etcdserverpb::WatchResponse;

    use super::*;

    #[tokio::test]
    async fn the_queue_is_limited_only_while_its_client_is_stalled() {
        let (queue, _items) = Queue::new();
        let offer = || queue.offer(Item::answer(WatchResponse::default()));
        let accepts_burst = || (0..=STALLED_ROOM).all(|_| offer() == Delivery::Done);
        assert!(queue.limit_if_stalled(async { accepts_burst() }).await);
        let stalled = async {
            while accepts_burst() {
                tokio::time::sleep(STALL_TIMEOUT / 10).await;
            }
        };
        queue.limit_if_stalled(stalled).await;
        queue.overflowed().await;
        assert!(accepts_burst());
    }
}
