//! Writes that are collected without the write lock, and committed from any thread or task.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;

use super::shared::Shared;
use super::ttl;
use super::write_set::WriteSet;
use crate::error::{Error, Result};
use crate::options::Durability;
use crate::panic::wake;
use crate::signal::Signal;

/// Puts and deletions that commit atomically, with [`Db::write`](crate::Db::write) or
/// [`Db::write_async`](crate::Db::write_async). The last write of each key counts.
///
/// Unlike a [`Transaction`](crate::Transaction), a batch cannot read. It holds no lock, and can move between threads.
///
/// ```
/// # let db = varve_mvcc::Db::in_memory()?;
/// let mut batch = varve_mvcc::WriteBatch::new();
/// batch.put("to", "10")?;
/// batch.delete("from");
/// db.write(batch)?;
/// # Ok::<(), varve_mvcc::Error>(())
/// ```
#[derive(Default)]
pub struct WriteBatch(pub(super) WriteSet);

impl WriteBatch {
    /// Creates an empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the value of a key and removes any TTL. An empty key or a pair of 2 GiB is an error.
    pub fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        self.0.put(key.as_ref(), value.as_ref(), 0)
    }

    /// Sets the value of a key that expires `ttl` after the commit.
    pub fn put_with_ttl(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<()> {
        self.0
            .put(key.as_ref(), value.as_ref(), ttl::checked_ms(ttl)?)
    }

    /// Deletes a key, if it exists at the commit.
    pub fn delete(&mut self, key: impl AsRef<[u8]>) {
        self.0.delete(key.as_ref());
    }

    /// The number of keys that the batch writes.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the batch writes no key.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl fmt::Debug for WriteBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WriteBatch")
            .field("writes", &self.len())
            .finish()
    }
}

/// The result of [`Db::write_async`](crate::Db::write_async): the revision after the batch. It works with any runtime.
///
/// The batch commits even if this future is dropped.
#[derive(Debug)]
#[must_use = "the batch may fail"]
pub struct Commit(Arc<Mutex<Slot>>);

#[derive(Debug, Default)]
struct Slot {
    result: Option<Result<i64>>,
    waker: Option<Waker>,
}

impl Future for Commit {
    type Output = Result<i64>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let mut slot = self.0.lock();
        match slot.result.take() {
            Some(result) => Poll::Ready(result),
            None => {
                slot.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}

/// Completes a [`Commit`] when it is dropped, with [`Error::Closed`] unless it has a result.
struct Promise(Arc<Mutex<Slot>>, Option<Result<i64>>);

impl Drop for Promise {
    fn drop(&mut self) {
        let mut slot = self.0.lock();
        slot.result = Some(self.1.take().unwrap_or(Err(Error::Closed)));
        let waker = slot.waker.take();
        drop(slot);
        waker.into_iter().for_each(wake);
    }
}

/// The batches that wait for the `mvcc-writer` thread, which the first one starts.
#[derive(Default)]
pub(super) struct AsyncWriter {
    state: Mutex<State>,
    signal: Signal,
    /// Held while batches have left the queue and are not committed yet, but not while their wakers run.
    committing: Mutex<()>,
}

#[derive(Default)]
struct State {
    queue: Vec<(WriteSet, Promise)>,
    thread: Option<JoinHandle<()>>,
    is_stopped: bool,
}

impl AsyncWriter {
    pub(super) fn submit(self: &Arc<Self>, shared: &Arc<Shared>, writes: WriteSet) -> Commit {
        let slot = Arc::default();
        let mut promise = Promise(Arc::clone(&slot), None);
        let mut state = self.state.lock();
        promise.1 = shared.check_may_lock().err().map(Err);
        if state.thread.is_none() && !state.is_stopped && promise.1.is_none() {
            let (writer, shared) = (Arc::clone(self), Arc::clone(shared));
            let thread = std::thread::Builder::new().name("mvcc-writer".into());
            match thread.spawn(move || writer.run(&shared)) {
                Ok(thread) => state.thread = Some(thread),
                Err(error) => promise.1 = Some(Err(Error::Thread(error))),
            }
        }
        if state.thread.is_some() && promise.1.is_none() {
            state.queue.push((writes, promise));
            self.signal.notify();
        }
        Commit(slot)
    }

    /// Commits what is queued, and ends the thread. A waker may call this too, so the caller must not hold a lock that
    /// closing needs.
    pub(super) fn stop(&self, shared: &Shared) {
        let mut state = self.state.lock();
        state.is_stopped = true;
        let thread = state.thread.take();
        drop(state);
        self.signal.stop();
        match thread.filter(|thread| thread.thread().id() != std::thread::current().id()) {
            // The panic hook has already reported any panic.
            Some(thread) => drop(thread.join()),
            // The caller is a waker, or another thread is closing too.
            None => self.commit_queued(shared),
        }
    }

    fn run(&self, shared: &Shared) {
        while self.signal.wait(None) {
            shared.supervise(|| self.commit_queued(shared));
        }
        shared.supervise(|| self.commit_queued(shared));
    }

    /// Commits each batch as a revision of its own, with one sync for all. Wakers run after all locks are released.
    fn commit_queued(&self, shared: &Shared) {
        // Declared first, so that they are dropped last.
        let (batches, mut promises): (Vec<_>, Vec<_>);
        let _committing = self.committing.lock();
        let queue = std::mem::take(&mut self.state.lock().queue);
        (batches, promises) = queue.into_iter().unzip();
        if batches.is_empty() {
            return;
        }
        let Ok(lock) = shared.lock_writes_until_closed() else {
            return;
        };
        let Ok(store) = shared.store() else {
            return;
        };
        let (durability, mut applied) = (shared.durability, Vec::new());
        for (writes, promise) in batches.into_iter().zip(&mut promises) {
            match shared.apply(&lock, &store, durability, writes) {
                Ok(commit) if durability == Durability::Immediate => {
                    applied.push((commit, promise));
                }
                commit => {
                    promise.1 =
                        Some(commit.and_then(|c| shared.expose(&store, &c).map(|()| c.revision)));
                }
            }
        }
        drop(lock);
        for (commit, promise) in applied {
            promise.1 = Some(shared.expose(&store, &commit).map(|()| commit.revision));
        }
    }
}
