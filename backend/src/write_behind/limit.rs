//! The commit limit: keeps the engine from getting ahead of the caller's log.
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use super::{Backend, Queue, Shared};

#[derive(Debug)]
pub(super) struct Limit {
    tag: AtomicU64,
    is_final: AtomicBool,
    /// Set before the committer checks the limit, so that raising the limit takes no lock in the common case.
    has_waiter: AtomicBool,
}

impl Default for Limit {
    fn default() -> Self {
        Self {
            tag: AtomicU64::new(u64::MAX),
            is_final: AtomicBool::new(false),
            has_waiter: AtomicBool::new(false),
        }
    }
}

impl Backend {
    /// Keeps writes in memory while their [tag](super::Guard::set_tag) is above `tag`. Views see them as usual.
    ///
    /// Use this to apply log entries before they are synced: pass the last synced position, and the engine never gets
    /// ahead of the log. There is no limit until the first call, and later calls must not lower it.
    /// [`force_commit`](Self::force_commit) waits for the limit; a manual backend returns
    /// [`ErrorKind::AboveCommitLimit`](crate::ErrorKind::AboveCommitLimit) instead.
    pub fn set_commit_limit(&self, tag: u64) {
        let shared = self.shared();
        shared.limit.tag.store(tag, SeqCst);
        if shared.limit.has_waiter.load(SeqCst) {
            let _queue = shared.queue.lock();
            shared.limit.has_waiter.store(false, SeqCst);
            shared.wake.notify_one();
        }
    }

    /// Declares that the commit limit will not rise again. Calls that wait for it fail, and [`close`](Self::close)
    /// discards the writes above it.
    pub fn finalize_commit_limit(&self) {
        let shared = self.shared();
        let _queue = shared.queue.lock();
        shared.limit.is_final.store(true, SeqCst);
        shared.done.notify_all();
    }
}

impl Shared {
    /// The number of frozen batches, oldest first, that may be committed. If that is not all of them, the committer is
    /// woken when the limit rises.
    pub(super) fn committable(&self, queue: &Queue) -> usize {
        let count = || {
            let limit = self.limit.tag.load(SeqCst);
            queue.frozen.partition_point(|frozen| frozen.tag <= limit)
        };
        if count() < queue.frozen.len() {
            self.limit.has_waiter.store(true, SeqCst);
        }
        count()
    }

    /// Whether the remaining batches are above the limit, and waiting would not help.
    pub(super) fn is_blocked_for_good(&self, queue: &Queue) -> bool {
        (self.options.manual || self.limit.is_final.load(SeqCst))
            && !queue.frozen.is_empty()
            && self.committable(queue) == 0
    }
}
