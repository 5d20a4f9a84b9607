//! Writes that are collected without the write lock, and committed from any thread or task.

use std::collections::HashSet;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::thread::{JoinHandle, ThreadId};
use std::time::{Duration, SystemTime};

use parking_lot::{Mutex, ReentrantMutex};

use super::shared::Shared;
use super::stored_key::plain;
use super::ttl::Expiry;
use super::write_set::WriteSet;
use crate::error::{Error, Result};
use crate::panic::wake;
use crate::signal::Signal;

/// The memory of the queued batches from which their next submitter commits them.
const MAX_QUEUED_BYTES: usize = 64 << 20;
/// About the memory of a queued batch, and of each of its writes, besides the keys and values.
const BYTES_PER_BATCH: usize = 1024;
const BYTES_PER_WRITE: usize = 128;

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
pub struct WriteBatch {
    pub(super) writes: WriteSet,
    /// A keyspace's key that was passed to [`delete`](Self::delete), which cannot return an error.
    invalid_key: Option<Vec<u8>>,
}

impl WriteBatch {
    /// Creates an empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the value of a key and removes any TTL. An empty key or a pair of 2 GiB is an error.
    pub fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        self.writes
            .put(plain(key.as_ref())?, value.as_ref(), Expiry::Never)
    }

    /// Sets the value of a key that expires `ttl` after the commit.
    pub fn put_with_ttl(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<()> {
        self.writes
            .put(plain(key.as_ref())?, value.as_ref(), Expiry::after(ttl)?)
    }

    /// See [`Db::put_with_deadline`](crate::Db::put_with_deadline).
    pub fn put_with_deadline(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        deadline: SystemTime,
    ) -> Result<()> {
        self.writes
            .put(plain(key.as_ref())?, value.as_ref(), Expiry::at(deadline)?)
    }

    /// Deletes a key, if it exists at the commit. A keyspace's key makes the commit fail with [`Error::KeyspaceKey`].
    pub fn delete(&mut self, key: impl AsRef<[u8]>) {
        match plain(key.as_ref()) {
            Ok(key) => self.writes.delete(key),
            Err(_) => self.invalid_key = Some(key.as_ref().to_vec()),
        }
    }

    pub(super) fn into_writes(self) -> Result<WriteSet> {
        self.invalid_key.as_deref().map(plain).transpose()?;
        Ok(self.writes)
    }

    /// The number of keys that the batch writes.
    pub fn len(&self) -> usize {
        self.writes.len()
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
/// Dropping this future does not cancel the batch, but hides its error, such as that of a call inside a transaction.
#[derive(Debug)]
#[must_use = "the batch may fail"]
pub struct Commit(Arc<Mutex<Slot>>);

#[derive(Debug, Default)]
struct Slot {
    result: Option<Result<i64>>,
    waker: Option<Waker>,
    is_observed: bool,
}

impl Commit {
    /// The result of a batch that was not submitted.
    pub(super) fn failed(error: Error) -> Self {
        Self(Arc::new(Mutex::new(Slot {
            result: Some(Err(error)),
            ..Slot::default()
        })))
    }
}

impl Future for Commit {
    type Output = Result<i64>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let mut slot = self.0.lock();
        match slot.result.take() {
            Some(result) => {
                slot.is_observed = true;
                Poll::Ready(result)
            }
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
    /// It is reentrant because a watcher's waker may write.
    committing: ReentrantMutex<()>,
    /// The number of batches that are queued or being committed.
    unfinished: AtomicUsize,
}

/// A batch with its submitter, and its future.
type Queued = ((WriteSet, ThreadId), Promise);

#[derive(Default)]
struct State {
    queue: Vec<Queued>,
    queued_bytes: usize,
    rejected: Vec<Rejection>,
    thread: Option<JoinHandle<()>>,
    is_stopped: bool,
}

/// A batch that a shortage has rejected. It is kept until its future, or a flush on its submitter's thread, reports that.
struct Rejection {
    slot: Arc<Mutex<Slot>>,
    error: varve_backend::Error,
    submitter: ThreadId,
    /// The first flush reports it on any thread, because a task can move between threads.
    has_been_flushed: bool,
}

impl Rejection {
    fn is_observed(&self) -> bool {
        self.slot.lock().is_observed
    }

    fn is_dropped(&self) -> bool {
        Arc::strong_count(&self.slot) == 1 && !self.is_observed()
    }
}

impl AsyncWriter {
    pub(super) fn submit(self: &Arc<Self>, shared: &Arc<Shared>, writes: WriteSet) -> Commit {
        // The caller may drop its futures, so only blocking it bounds the queue. An error would lose writes that fit.
        let is_full = self.state.lock().queued_bytes >= MAX_QUEUED_BYTES;
        if is_full {
            self.drain(shared);
        }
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
            let submitter = std::thread::current().id();
            state.queued_bytes +=
                BYTES_PER_BATCH + writes.len() * BYTES_PER_WRITE + writes.held_bytes();
            state.queue.push(((writes, submitter), promise));
            self.unfinished.fetch_add(1, Ordering::Release);
            self.signal.notify();
        }
        Commit(slot)
    }

    /// Returns once all batches that were submitted so far have committed. It commits them itself if necessary, because
    /// the writer thread may be running a waker that waits for the caller.
    pub(super) fn drain(&self, shared: &Shared) {
        // They cannot commit before this thread's transaction ends, and that began after this thread's batches.
        if self.unfinished.load(Ordering::Acquire) > 0 && !shared.has_transaction_on_this_thread() {
            shared.supervise(|| self.commit_queued(shared));
        }
    }

    /// The error of a rejected batch whose future has not returned it.
    pub(super) fn take_rejection(&self) -> Result<()> {
        let (rejected, caller) = (&mut self.state.lock().rejected, std::thread::current().id());
        let mut outcome = Ok(());
        rejected.retain_mut(|batch| {
            if batch.is_observed() {
                return false;
            }
            let is_own = batch.submitter == caller;
            if !std::mem::replace(&mut batch.has_been_flushed, true) || is_own {
                outcome = Err(batch.error.clone().into());
            }
            !is_own
        });
        outcome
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
        let queue = self.state.lock().take_queue();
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
        let (count, mut applied, mut rejected) = (batches.len(), Vec::new(), Vec::new());
        for ((writes, submitter), promise) in batches.into_iter().zip(&mut promises) {
            match shared.apply(&lock, &store, shared.durability, writes) {
                Ok(commit) => applied.push((commit, promise)),
                Err(error) => {
                    if let Error::Backend(cause) = &error
                        && cause.is_shortage()
                    {
                        rejected.push(Rejection {
                            slot: Arc::clone(&promise.0),
                            error: cause.clone(),
                            submitter,
                            has_been_flushed: false,
                        });
                    }
                    promise.1 = Some(Err(error));
                }
            }
        }
        drop(lock);
        for (commit, promise) in applied {
            promise.1 = Some(shared.expose(&store, &commit).map(|()| commit.revision));
        }
        self.state.lock().add_rejected(rejected);
        self.unfinished.fetch_sub(count, Ordering::Release);
    }
}

impl State {
    fn take_queue(&mut self) -> Vec<Queued> {
        self.queued_bytes = 0;
        std::mem::take(&mut self.queue)
    }

    fn add_rejected(&mut self, rejected: Vec<Rejection>) {
        // One dropped future per thread is enough to fail its next flush.
        let mut threads = HashSet::new();
        self.rejected.retain(|batch| {
            !batch.is_observed()
                && (!batch.is_dropped()
                    || threads.insert((batch.submitter, batch.has_been_flushed)))
        });
        self.rejected.extend(rejected);
    }
}
