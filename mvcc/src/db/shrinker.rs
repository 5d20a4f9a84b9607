//! Returns the space that compactions have freed. Commits do that bit by bit, so this is for an idle or stalled database.
//!
//! Each attempt runs on an `mvcc-shrink` thread, because it can take long and must not delay expiry.
//! If no thread can be started, it runs on the maintenance thread, so that a full disk is still freed.

use std::sync::atomic::Ordering;
use std::thread::{self, Scope, ScopedJoinHandle};

use super::shared::Shared;
use crate::error::Result;
use crate::store::Store;

/// Less free space is not worth another attempt to return it.
const MIN_FREE_BYTES: u64 = 1 << 20;
/// Attempts are at most 2^6 ticks apart.
const MAX_BACKOFF_EXPONENT: u32 = 6;

#[derive(Default)]
pub(super) struct Shrinker<'scope> {
    /// The compaction after which little enough space was free.
    settled: Option<i64>,
    /// The revision at the last tick.
    revision: i64,
    /// Consecutive attempts that left too much free space, as they do while a snapshot reads it.
    attempts: u32,
    ticks_to_skip: u32,
    thread: Option<ScopedJoinHandle<'scope, bool>>,
}

impl<'scope> Shrinker<'scope> {
    pub(super) fn is_pending(&self, store: &Store) -> bool {
        self.settled != Some(store.core().compactor.target())
    }

    pub(super) fn tick(
        &mut self,
        shared: &'scope Shared,
        scope: &'scope Scope<'scope, '_>,
        is_stalled: bool,
    ) -> Result<()> {
        let store = shared.store()?;
        let is_idle = std::mem::replace(&mut self.revision, store.revision()) == self.revision;
        if let Some(thread) = self.thread.take_if(|thread| thread.is_finished())
            && thread.join().is_ok_and(|has_succeeded| has_succeeded)
            && !is_stalled
        {
            (self.attempts, self.ticks_to_skip) = (0, 0);
        }
        if self.thread.is_some() {
            return Ok(());
        }
        self.ticks_to_skip = self.ticks_to_skip.saturating_sub(1);
        let compacted = store.core().compactor.target();
        // The reserve cannot use the engine's free pages, however few they are.
        let is_needed = self.ticks_to_skip == 0
            && store.compaction_done(compacted)
            && shared.shortages.needs_space.swap(false, Ordering::Relaxed)
            && store.backend().engine().space_estimates().reclaimable_bytes > MIN_FREE_BYTES / 4;
        if !is_stalled && !is_needed {
            if !is_idle || !self.is_pending(&store) || !store.compaction_done(compacted) {
                return Ok(());
            }
            if !is_wasteful(&store) {
                (self.settled, self.attempts, self.ticks_to_skip) = (Some(compacted), 0, 0);
                return Ok(());
            }
        }
        if self.ticks_to_skip == 0 {
            self.ticks_to_skip = 1 << self.attempts.min(MAX_BACKOFF_EXPONENT);
            self.attempts = self.attempts.saturating_add(1);
            let builder = thread::Builder::new().name("mvcc-shrink".into());
            self.thread = spawn_or_run(builder, scope, || attempt(shared));
        }
        Ok(())
    }
}

/// Returns `None` if `work` had to run on the caller's thread.
fn spawn_or_run<'scope, T: Send + 'scope>(
    builder: thread::Builder,
    scope: &'scope Scope<'scope, '_>,
    work: impl FnOnce() -> T + Copy + Send + 'scope,
) -> Option<ScopedJoinHandle<'scope, T>> {
    let thread = builder.spawn_scoped(scope, work).ok();
    if thread.is_none() {
        work();
    }
    thread
}

fn is_wasteful(store: &Store) -> bool {
    let engine = store.backend().engine();
    engine.space_estimates().reclaimable_bytes > MIN_FREE_BYTES.max(engine.sizes().total_bytes / 4)
}

/// Returns whether little enough space is free afterwards.
fn attempt(shared: &Shared) -> bool {
    // The backend keeps a storage failure. After any other error, a later tick tries again.
    shared.supervise(|| drop(shared.reclaim_space()));
    shared.store().is_ok_and(|store| !is_wasteful(&store))
}

impl Shared {
    /// Runs the engine's `reclaim`, which needs no commit of pending writes.
    pub(super) fn reclaim_space(&self) -> Result<()> {
        let reclaimed = self.store()?.backend().reclaim();
        self.shortages.settle(0);
        self.shortages.reserve.trim();
        Ok(reclaimed.map(drop)?)
    }
}

#[cfg(test)]
mod tests;
