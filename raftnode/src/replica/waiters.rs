//! In-flight requests, by request ID.
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;

use super::error::ReplicaError;
use super::watched::Watched;

type Outcome<T> = Result<T, ReplicaError>;

struct Pending<T> {
    deadline: Instant,
    outcome: Arc<Watched<Option<Outcome<T>>>>,
}

impl<T> Pending<T> {
    /// This calls a waker, so the map must not be locked.
    fn finish(self, outcome: Outcome<T>) {
        self.outcome.update(|slot| *slot = Some(outcome));
    }
}

pub(super) struct Waiters<T> {
    /// `None` once closed.
    pending: Mutex<Option<HashMap<u64, Pending<T>>>>,
}

/// Unregisters its request when dropped.
pub(super) struct Waiter<'a, T> {
    waiters: &'a Waiters<T>,
    id: u64,
    outcome: Arc<Watched<Option<Outcome<T>>>>,
}

impl<T> Waiters<T> {
    pub(super) fn new() -> Self {
        Self {
            pending: Mutex::new(Some(HashMap::new())),
        }
    }

    pub(super) fn register(&self, id: u64, deadline: Instant) -> Waiter<'_, T> {
        let outcome = Arc::new(Watched::new(None));
        let pending = Pending {
            deadline,
            outcome: Arc::clone(&outcome),
        };
        match &mut *self.pending.lock() {
            Some(map) => drop(map.insert(id, pending)),
            // It has no waker yet.
            None => pending.finish(Err(ReplicaError::Stopped)),
        }
        Waiter {
            waiters: self,
            id,
            outcome,
        }
    }

    pub(super) fn contains(&self, id: u64) -> bool {
        let pending = self.pending.lock();
        pending.as_ref().is_some_and(|map| map.contains_key(&id))
    }

    /// Does nothing if the request timed out, was dropped or came from another member.
    pub(super) fn complete(&self, id: u64, outcome: Outcome<T>) {
        if let Some(pending) = self.remove(id) {
            pending.finish(outcome);
        }
    }

    /// Fails the requests whose deadline has passed.
    pub(super) fn expire(&self, now: Instant, error: impl Fn() -> ReplicaError) {
        let expired: Vec<_> = match &mut *self.pending.lock() {
            Some(map) => map.extract_if(|_, entry| entry.deadline <= now).collect(),
            None => return,
        };
        for (_, pending) in expired {
            pending.finish(Err(error()));
        }
    }

    /// Fails all current and future waiters with [`ReplicaError::Stopped`].
    pub(super) fn close(&self) {
        let map = self.pending.lock().take().unwrap_or_default();
        for pending in map.into_values() {
            pending.finish(Err(ReplicaError::Stopped));
        }
    }

    fn remove(&self, id: u64) -> Option<Pending<T>> {
        self.pending.lock().as_mut()?.remove(&id)
    }
}

impl<T> Waiter<'_, T> {
    pub(super) async fn wait(self) -> Outcome<T> {
        self.outcome.wait_for(Option::take).await
    }
}

impl<T> Drop for Waiter<'_, T> {
    fn drop(&mut self) {
        self.waiters.remove(self.id);
    }
}
