//! Locks.
use bytes::Bytes;
use varve_proto::etcdserverpb::{Compare, ResponseHeader};

use super::queue::{Queue, Ticket};
use super::session::Session;
use crate::error::Error;

/// A distributed FIFO lock, compatible with `etcdctl lock` and Go's `concurrency.Mutex`.
#[derive(Clone, Debug)]
pub struct Mutex(Queue);

/// A held lock. Dropping it unlocks in the background; [`Self::unlock`] waits for completion.
///
/// Stop working when the lock is [lost](Self::lost). A process that pauses for longer than the TTL notices
/// too late, so guard its writes with [`Self::is_owner`].
#[derive(Debug)]
#[must_use = "the lock is released when this is dropped"]
pub struct LockGuard(Ticket);

impl Mutex {
    /// Creates a handle for `name`, without sending a request.
    pub fn new(session: &Session, name: impl AsRef<[u8]>) -> Self {
        Self(Queue::new(session, name))
    }

    /// Acquires the lock. Dropping the future leaves the queue.
    ///
    /// # Errors
    /// [`Error::LeaseGone`] if the session ends, or [`Error::KeyLost`] if the waiter's key is deleted.
    /// [`Code::FailedPrecondition`](crate::Code::FailedPrecondition) if an earlier unlock had an unknown outcome on
    /// a server that was over its quota and rejected conditional deletes (etcd 3.5.1). Use a new lease then.
    pub async fn lock(&self) -> Result<LockGuard, Error> {
        let mut entered = self.0.enter(Bytes::new()).await?;
        if !entered.is_first {
            self.0.wait(&mut entered.ticket).await?;
        }
        Ok(LockGuard(entered.ticket))
    }

    /// Acquires the lock, or returns `None` if it is held.
    pub async fn try_lock(&self) -> Result<Option<LockGuard>, Error> {
        match self.0.try_enter(Bytes::new()).await? {
            Some(entered) if entered.is_first => Ok(Some(LockGuard(entered.ticket))),
            Some(entered) => {
                entered.ticket.leave().await?;
                Ok(None)
            }
            None => Ok(None),
        }
    }
}

impl LockGuard {
    /// The holder's key.
    pub fn key(&self) -> &Bytes {
        &self.0.key
    }

    /// The key's create revision. It increases with each holder, so it can serve as a fencing token.
    pub fn revision(&self) -> i64 {
        self.0.revision
    }

    /// The header of the response that granted the lock.
    pub fn header(&self) -> &ResponseHeader {
        &self.0.header
    }

    /// A transaction comparison that succeeds only while this guard holds the lock.
    pub fn is_owner(&self) -> Compare {
        self.0.is_owner()
    }

    /// The session that holds the lock.
    pub fn session(&self) -> &Session {
        self.0.session()
    }

    /// Waits until the lock is lost, because its key was deleted or its [session ended](Session::ended). It watches the key,
    /// so it notices a revoked lease before the session does.
    pub async fn lost(&self) {
        self.0.gone().await;
    }

    /// Releases the lock, and waits until other clients can acquire it.
    ///
    /// # Errors
    /// No server is reachable. The request is then retried in the background.
    pub async fn unlock(self) -> Result<(), Error> {
        self.0.leave().await
    }
}
