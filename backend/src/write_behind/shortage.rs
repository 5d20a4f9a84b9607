//! Retrying a commit that failed for lack of disk space or file descriptors.
//!
//! The backend is *stalled* from such a failure until a commit succeeds. Its batches stay in memory, and the committer
//! makes one more attempt for each [`Backend::force_commit`].
use std::sync::Arc;
use std::time::Instant;

use super::{Backend, Shared};
use crate::{Batch, Engine, Error, Result};

/// The callback for [`Backend::tolerate_shortages`]. It receives the error, and the batch if a commit failed.
pub type OnShortage = Arc<dyn Fn(&Error, Option<&Batch>) -> bool + Send + Sync>;

/// Commit attempts, numbered from 1.
#[derive(Default)]
pub(super) struct Attempts {
    started: u64,
    /// The attempt that a caller waits for.
    requested: u64,
    /// The last attempt and its error, while the backend is stalled.
    pub stall: Option<(u64, Error)>,
    /// When the committer retries without a request, if commits are deferred.
    pub retry_at: Option<Instant>,
}

impl Attempts {
    pub(super) fn start(&mut self) -> u64 {
        self.started += 1;
        self.started
    }

    /// Requests an attempt that has not started yet, and returns its number.
    pub(super) fn request(&mut self) -> u64 {
        self.requested = self.started + 1;
        self.requested
    }

    /// Whether the committer must wait for a request.
    pub(super) fn is_paused(&self) -> bool {
        self.stall.is_some() && self.requested <= self.started
    }

    /// The error of the last attempt, if that was `attempt` or a later one.
    pub(super) fn error_since(&self, attempt: u64) -> Option<&Error> {
        let stall = self.stall.as_ref().filter(|(last, _)| *last >= attempt);
        stall.map(|(_, error)| error)
    }
}

impl Backend {
    /// Keeps the backend usable after a [shortage](Error::is_shortage). Only the first call has an effect.
    ///
    /// `relieve` may free resources, and returns whether the operation should be repeated at once. It runs on the
    /// committing thread, and must not use the backend. It may commit a part of the batch to the engine.
    ///
    /// A batch that still fails stays in memory, and each [`force_commit`](Self::force_commit) retries it. There is no
    /// backpressure meanwhile, so stop writing until that succeeds. If the engine rejects the retry, the backend fails.
    pub fn tolerate_shortages(&self, relieve: OnShortage) {
        self.shared().on_shortage.get_or_init(|| relieve);
    }
}

impl Shared {
    pub(super) fn tolerates(&self, error: &Error) -> bool {
        error.is_shortage() && self.on_shortage.get().is_some()
    }

    /// Whether `error` is a shortage that the callback has relieved.
    pub(super) fn relieve(&self, error: &Error, batch: Option<&Batch>) -> bool {
        let callback = self.on_shortage.get();
        error.is_shortage() && callback.is_some_and(|relieve| relieve(error, batch))
    }

    /// Call this under the commit lock.
    pub(super) fn commit_with_retries(&self, engine: &dyn Engine, batch: &Batch) -> Result<()> {
        loop {
            match engine.commit(batch) {
                // The old snapshot would pin the space that a partial commit has freed.
                Err(error) if self.relieve(&error, Some(batch)) => {
                    drop(self.publish(engine.snapshot()?, 0));
                }
                outcome => return outcome,
            }
        }
    }
}
