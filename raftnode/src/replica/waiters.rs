//! In-flight requests, by request ID.
use std::collections::HashMap;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Instant;

use parking_lot::Mutex;

pub(super) struct Waiters<T> {
    /// `None` once closed.
    senders: Mutex<Option<HashMap<u64, SyncSender<T>>>>,
}

/// Unregisters its request when dropped.
pub(super) struct Waiter<'a, T> {
    waiters: &'a Waiters<T>,
    id: u64,
    receiver: Receiver<T>,
}

impl<T> Waiters<T> {
    pub(super) fn new() -> Self {
        Self {
            senders: Mutex::new(Some(HashMap::new())),
        }
    }

    pub(super) fn register(&self, id: u64) -> Waiter<'_, T> {
        let (sender, receiver) = sync_channel(1);
        if let Some(senders) = &mut *self.senders.lock() {
            senders.insert(id, sender);
        }
        Waiter {
            waiters: self,
            id,
            receiver,
        }
    }

    pub(super) fn contains(&self, id: u64) -> bool {
        let senders = self.senders.lock();
        senders.as_ref().is_some_and(|map| map.contains_key(&id))
    }

    /// Does nothing if the request timed out or came from another member.
    pub(super) fn complete(&self, id: u64, result: T) {
        if let Some(sender) = self.remove(id) {
            drop(sender.send(result));
        }
    }

    /// Disconnects all current and future waiters.
    pub(super) fn close(&self) {
        *self.senders.lock() = None;
    }

    fn remove(&self, id: u64) -> Option<SyncSender<T>> {
        self.senders.lock().as_mut()?.remove(&id)
    }
}

impl<T> Waiter<'_, T> {
    pub(super) fn wait(self, deadline: Instant) -> Result<T, RecvTimeoutError> {
        let timeout = deadline.saturating_duration_since(Instant::now());
        self.receiver.recv_timeout(timeout)
    }
}

impl<T> Drop for Waiter<'_, T> {
    fn drop(&mut self) {
        self.waiters.remove(self.id);
    }
}
