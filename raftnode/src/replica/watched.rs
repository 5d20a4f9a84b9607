//! A value that futures on any executor, and blocking callers, can wait for.
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

use parking_lot::Mutex;

#[derive(Debug)]
pub(super) struct Watched<T> {
    /// Wakers are called and dropped only outside the lock, because both can run an executor's code.
    state: Mutex<(T, BTreeMap<u64, Waker>)>,
    next_id: AtomicU64,
}

/// Removes the waker of a future that ends or is dropped.
struct Registration<'a, T> {
    watched: &'a Watched<T>,
    id: u64,
}

impl<T> Drop for Registration<'_, T> {
    fn drop(&mut self) {
        let waker = self.watched.state.lock().1.remove(&self.id);
        drop(waker);
    }
}

impl<T> Watched<T> {
    pub(super) fn new(value: T) -> Self {
        Self {
            state: Mutex::new((value, BTreeMap::new())),
            next_id: AtomicU64::new(0),
        }
    }

    pub(super) fn get(&self) -> T
    where
        T: Clone,
    {
        self.state.lock().0.clone()
    }

    pub(super) fn update(&self, update: impl FnOnce(&mut T)) {
        let mut state = self.state.lock();
        update(&mut state.0);
        let wakers = std::mem::take(&mut state.1);
        drop(state);
        wakers.into_values().for_each(Waker::wake);
    }

    /// Calls `check` now and after each update, until it returns a result.
    pub(super) async fn wait_for<R>(&self, mut check: impl FnMut(&mut T) -> Option<R>) -> R {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let _registration = Registration { watched: self, id };
        poll_fn(|context| {
            let mut state = self.state.lock();
            if let Some(result) = check(&mut state.0) {
                return Poll::Ready(result);
            }
            let replaced = state.1.insert(id, context.waker().clone());
            drop(state);
            drop(replaced);
            Poll::Pending
        })
        .await
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Runs a future that needs no runtime on the calling thread.
pub(super) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}
