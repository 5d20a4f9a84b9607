//! Rejects writes while applying is too far behind.
//!
//! etcd rejects them as soon as 5,000 committed entries wait to be applied, which one short stall causes at a high
//! write rate. A longer backlog is accepted here while it is recent and fits in memory.
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

#[cfg(test)]
mod tests;

/// A backlog of this many entries is always accepted (etcd `server/etcdserver/v3_server.go`,
/// maxGapBetweenApplyAndCommitIndex).
pub(super) const FREE_ENTRIES: u64 = 5000;

/// How long an entry of a longer backlog may wait. It is well below the request timeout of at least 5 s.
const MAX_WAIT: Duration = Duration::from_secs(3);

/// The size of the in-memory Raft log above which a longer backlog is rejected.
const MAX_LOG_BYTES: u64 = 128 << 20;

/// The state of the log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Backlog {
    pub(super) commit: u64,
    pub(super) applied: u64,
    pub(super) log_bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct BacklogLimit {
    /// An index, and a time at which it was committed and not yet applied.
    probe: Mutex<Option<(u64, Instant)>>,
}

impl BacklogLimit {
    /// Whether another write may be proposed. Up to `free_entries`, this neither locks nor reads the clock.
    pub(super) fn admits(
        &self,
        backlog: Backlog,
        free_entries: u64,
        now: impl FnOnce() -> Instant,
    ) -> bool {
        if backlog.commit.saturating_sub(backlog.applied) <= free_entries {
            return true;
        }
        let now = now();
        let mut probe = self.probe.lock();
        let waiting = probe.filter(|(index, _)| *index > backlog.applied);
        let (_, since) = *probe.insert(waiting.unwrap_or((backlog.commit, now)));
        now.saturating_duration_since(since) <= MAX_WAIT && backlog.log_bytes <= MAX_LOG_BYTES
    }
}
