//! In-flight requests, by request ID.
use std::collections::HashMap;
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::error::ReplicaError;

type Outcome<T> = Result<T, ReplicaError>;

struct Pending<T> {
    deadline: Instant,
    /// Used and dropped only outside the lock, because both call a waker.
    sender: oneshot::Sender<Outcome<T>>,
}

pub(super) struct Waiters<T> {
    /// `None` once closed.
    pending: Mutex<Option<HashMap<u64, Pending<T>>>>,
}

/// Unregisters its request when dropped.
pub(super) struct Waiter<'a, T> {
    waiters: &'a Waiters<T>,
    id: u64,
    receiver: oneshot::Receiver<Outcome<T>>,
}

impl<T> Waiters<T> {
    pub(super) fn new() -> Self {
        Self {
            pending: Mutex::new(Some(HashMap::new())),
        }
    }

    pub(super) fn register(&self, id: u64, deadline: Instant) -> Waiter<'_, T> {
        let (sender, receiver) = oneshot::channel();
        if let Some(pending) = &mut *self.pending.lock() {
            pending.insert(id, Pending { deadline, sender });
        }
        Waiter {
            waiters: self,
            id,
            receiver,
        }
    }

    pub(super) fn contains(&self, id: u64) -> bool {
        let pending = self.pending.lock();
        pending.as_ref().is_some_and(|map| map.contains_key(&id))
    }

    /// Does nothing if the request timed out, was dropped or came from another member.
    pub(super) fn complete(&self, id: u64, outcome: Outcome<T>) {
        if let Some(pending) = self.remove(id) {
            drop(pending.sender.send(outcome));
        }
    }

    /// Fails the requests whose deadline has passed.
    pub(super) fn expire(&self, now: Instant, error: impl Fn() -> ReplicaError) {
        let expired: Vec<_> = match &mut *self.pending.lock() {
            Some(map) => map.extract_if(|_, entry| entry.deadline <= now).collect(),
            None => return,
        };
        for (_, pending) in expired {
            drop(pending.sender.send(Err(error())));
        }
    }

    /// Disconnects all current and future waiters.
    pub(super) fn close(&self) {
        let pending = self.pending.lock().take();
        drop(pending);
    }

    fn remove(&self, id: u64) -> Option<Pending<T>> {
        self.pending.lock().as_mut()?.remove(&id)
    }
}

impl<T> Waiter<'_, T> {
    /// Returns `None` if the waiters are closed.
    pub(super) async fn wait(mut self) -> Option<Outcome<T>> {
        (&mut self.receiver).await.ok()
    }
}

impl<T> Drop for Waiter<'_, T> {
    fn drop(&mut self) {
        self.waiters.remove(self.id);
    }
}
