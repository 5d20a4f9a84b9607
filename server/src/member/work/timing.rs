//! Where one request has spent its time.
use std::time::Duration;

use tokio::time::Instant;
use varve_diagnosis::reports::SlowEntry;

use crate::observe::metrics::micros;

#[derive(Debug)]
pub(super) struct Timing {
    pub(super) arrived: Instant,
    pub(super) queued: Duration,
    /// When it started to wait for Raft, and the total WAL sync time by then.
    raft_began: Option<(Instant, u64)>,
    /// When that wait ended, and the time in the queue by then.
    raft_ended: Option<(Instant, Duration)>,
}

impl Timing {
    pub(super) fn new(arrived: Instant) -> Self {
        Self {
            arrived,
            queued: Duration::ZERO,
            raft_began: None,
            raft_ended: None,
        }
    }

    /// When the request left the queues, estimated without reading the clock.
    pub(super) fn admitted(&self) -> Instant {
        if self.queued.is_zero() {
            self.arrived
        } else {
            self.arrived + self.queued
        }
    }

    /// Adds the time until `wait` completes or is cancelled to the time in the queue.
    pub(super) async fn queue<T>(&mut self, wait: impl Future<Output = T>) -> T {
        struct Guard<'a>(&'a mut Duration, Instant);
        impl Drop for Guard<'_> {
            fn drop(&mut self) {
                *self.0 += self.1.elapsed();
            }
        }
        let _guard = Guard(&mut self.queued, Instant::now());
        wait.await
    }

    pub(super) fn begin_raft(&mut self, at: Instant, wal_sync_micros: u64) {
        self.raft_began.get_or_insert((at, wal_sync_micros));
    }

    pub(super) fn end_raft(&mut self, at: Instant) {
        self.raft_ended = Some((at, self.queued));
    }

    /// Divides the request's `total` time into phases.
    pub(super) fn phases(&self, total: Duration, wal_sync_micros: u64) -> SlowEntry {
        let mut entry = SlowEntry::default();
        entry.total_micros = micros(total);
        entry.queue_micros = micros(self.queued);
        let end = self.arrived + total;
        let (ended, queued) = match self.raft_began {
            Some((began, synced)) => {
                let (ended, queued) = self.raft_ended.unwrap_or((end, self.queued));
                let raft = micros(ended.duration_since(began));
                entry.fsync_micros = (wal_sync_micros - synced).min(raft);
                entry.raft_micros = raft - entry.fsync_micros;
                (ended, queued)
            }
            None => (self.arrived, Duration::ZERO),
        };
        entry.apply_micros = micros(
            end.duration_since(ended)
                .saturating_sub(self.queued.saturating_sub(queued)),
        );
        entry
    }
}
