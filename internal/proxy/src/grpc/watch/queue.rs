//! The responses that wait for one client stream.
//!
//! The limit is high while the client reads. A watcher that overflows needs a new upstream watch, which fails if its
//! token has expired or its revision is compacted, so a burst should not cause an overflow.
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{Notify, mpsc};

use super::item::Item;

/// A client that accepts no response for this long is stalled.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// How many more responses are queued once a client is stalled.
const STALLED_ROOM: usize = 1024;
/// The limit for a client that reads, but too slowly.
const MAX_BYTES: usize = 256 << 20;

/// What became of an answer.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Delivery {
    Done,
    /// The client does not read: nothing more may be sent before it has caught up.
    Behind,
}

#[derive(Debug)]
pub(super) struct Queue {
    items: mpsc::UnboundedSender<Item>,
    /// How many more responses `offer` accepts.
    room: AtomicUsize,
    /// The size of the responses that are not sent yet. Events count once for each watcher.
    bytes: AtomicUsize,
    overflowed: Notify,
}

impl Queue {
    pub(super) fn new() -> (Self, mpsc::UnboundedReceiver<Item>) {
        let (items, receiver) = mpsc::unbounded_channel();
        let queue = Self {
            items,
            room: AtomicUsize::new(usize::MAX),
            bytes: AtomicUsize::new(0),
            overflowed: Notify::new(),
        };
        (queue, receiver)
    }

    /// Queues a response regardless of the limit.
    pub(super) fn push(&self, item: Item) {
        self.bytes.fetch_add(item.size(), Ordering::Relaxed);
        // A stream that has ended removes its own watchers.
        drop(self.items.send(item));
    }

    /// Accounts for a response that was taken from the queue.
    pub(super) fn taken(&self, item: &Item) {
        self.bytes.fetch_sub(item.size(), Ordering::Relaxed);
    }

    /// Queues a response, unless the queue is full.
    pub(super) fn offer(&self, item: Item) -> Delivery {
        let take = |room: usize| room.checked_sub(1);
        let taken = self
            .room
            .try_update(Ordering::Relaxed, Ordering::Relaxed, take);
        if taken.is_err() || self.bytes.load(Ordering::Relaxed) > MAX_BYTES {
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

    #[test]
    fn a_slow_client_overflows_at_the_size_limit() {
        let (queue, mut items) = Queue::new();
        let events = [vec![0; MAX_BYTES / 100].into()];
        let large = Item::new(WatchResponse::default(), events.into());
        let accepted = (0..200).take_while(|_| queue.offer(large.clone()) == Delivery::Done);
        assert_eq!(accepted.count(), 100);
        queue.taken(&items.try_recv().unwrap());
        assert_eq!(queue.offer(large), Delivery::Done);
    }

    #[tokio::test]
    async fn a_stalled_client_has_a_lower_limit() {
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
