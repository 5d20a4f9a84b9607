//! Watches as a blocking iterator and as an asynchronous stream.

use std::fmt;
use std::iter::FusedIterator;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use futures_core::Stream;

use super::subscriptions::Subscription;
use crate::error::{Error, Result};
use crate::pair::Event;

/// A blocking iterator over committed changes. Dropping it cancels the watch.
///
/// It yields each change exactly once, in revision order. The events of one transaction are consecutive and share
/// a revision. A slow watcher does not block writers: it catches up from history.
///
/// The iterator ends when the database is closed or dropped, after the remaining events. It also ends after
/// yielding one of these errors:
///
/// - [`Error::Compacted`]: a compaction removed changes that it had not received.
/// - [`Error::Closed`]: the database closed while it was catching up, so it may have missed changes.
/// - Any other error: the storage failed.
///
/// ```
/// # let db = varve_mvcc::Db::in_memory()?;
/// let watcher = db.watch_prefix("job/")?;
/// let worker = std::thread::spawn(move || watcher.count());
/// db.put("job/1", "build")?;
/// db.put("job/2", "test")?;
/// db.close()?;
/// assert_eq!(worker.join().unwrap(), 2);
/// # Ok::<(), varve_mvcc::Error>(())
/// ```
#[must_use = "dropping a watcher cancels the watch"]
pub struct Watcher(pub(super) Subscription);

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

impl Watcher {
    /// Waits at most `timeout` for the next event, and returns `None` if there is none. A zero timeout does not
    /// block. Returns [`Error::Closed`] once the watcher has ended.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let mut watcher = db.watch("color")?;
    /// assert_eq!(watcher.next_timeout(Duration::ZERO)?, None);
    /// db.put("color", "red")?;
    /// assert!(watcher.next_timeout(Duration::from_secs(1))?.is_some());
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn next_timeout(&mut self, timeout: Duration) -> Result<Option<Event>> {
        let deadline = Instant::now().checked_add(timeout);
        loop {
            if let Poll::Ready(item) = self.poll() {
                return item.ok_or(Error::Closed)?.map(Some);
            }
            match deadline.map(|deadline| deadline.saturating_duration_since(Instant::now())) {
                Some(Duration::ZERO) => return Ok(None),
                Some(left) => thread::park_timeout(left),
                None => thread::park(),
            }
        }
    }

    /// Converts the watcher to a [`Stream`], which works with any async runtime.
    ///
    /// ```
    /// use futures_util::StreamExt;
    /// # use futures_util::FutureExt;
    ///
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// let mut events = db.watch("color")?.into_stream();
    /// db.put("color", "red")?;
    /// # async {
    /// let event = events.next().await.expect("the database is open")?;
    /// assert_eq!(event.value(), Some(&"red".into()));
    /// # Ok::<(), varve_mvcc::Error>(())
    /// # }.now_or_never().unwrap()?;
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn into_stream(self) -> EventStream {
        EventStream(self.0)
    }

    fn poll(&self) -> Poll<Option<Result<Event>>> {
        self.0
            .poll(|| Waker::from(Arc::new(Unpark(thread::current()))))
    }
}

impl Iterator for Watcher {
    type Item = Result<Event>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.poll() {
                Poll::Ready(item) => return item,
                Poll::Pending => thread::park(),
            }
        }
    }
}

impl FusedIterator for Watcher {}

impl fmt::Debug for Watcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watcher").finish_non_exhaustive()
    }
}

/// The asynchronous form of a [`Watcher`], with the same items. See [`Watcher::into_stream`].
///
/// Polling blocks on the disk only to read previous values that are not cached. Canceling a pending `next()` loses no event.
#[must_use = "streams do nothing unless polled"]
pub struct EventStream(Subscription);

impl Stream for EventStream {
    type Item = Result<Event>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll(|| context.waker().clone())
    }
}

impl fmt::Debug for EventStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EventStream").finish_non_exhaustive()
    }
}
