//! Limits the disk reads of the scrub and of its comparisons to one `--scrub-rate`, within the shared I/O budget.
use std::cell::Cell;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use varve_vfs::{IoBudget, thread_read_bytes};

/// The rate at which a member without a scrub serves its peers' comparisons.
const DEFAULT_RATE: u64 = 4 << 20;
/// How often a scan measures its reads, which costs a system call.
const MEASURE_EVERY: Duration = Duration::from_micros(200);
/// How soon a paused scan notices that it must give up its snapshot.
const POLL: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(crate) struct ScrubPacer {
    rate: u64,
    /// When the reads so far are paid for.
    free_at: Mutex<Instant>,
}

impl ScrubPacer {
    pub(crate) fn new(rate: u64) -> Self {
        let rate = if rate == 0 { DEFAULT_RATE } else { rate };
        Self {
            rate,
            free_at: Mutex::new(Instant::now()),
        }
    }

    /// The time that the rate allows for `bytes`.
    pub(crate) fn time_for(&self, bytes: u64) -> Duration {
        Duration::from_micros(bytes.saturating_mul(1_000_000) / self.rate)
    }

    /// Charges a read that `began` earlier and has just ended. Returns when the task may read again.
    pub(crate) fn charge(&self, bytes: u64, began: Instant) -> Instant {
        let (mut free_at, now) = (self.free_at.lock(), Instant::now());
        *free_at = began.max(*free_at) + self.time_for(bytes);
        (now + IoBudget::shared().pause_after(now - began)).max(*free_at)
    }

    /// Returns a function for a scan on this thread to call after each row. It sleeps as needed, while `is_paced`.
    ///
    /// Only reads from the disk count. Slowing down a cached scan would just keep its snapshot open for longer.
    pub(crate) fn for_scan(&self, is_paced: impl Fn() -> bool) -> impl Fn() {
        let measure = || (Instant::now(), thread_read_bytes().unwrap_or(0));
        let last = Cell::new(measure());
        move || {
            let (began, before) = last.get();
            if began.elapsed() < MEASURE_EVERY {
                return;
            }
            let (_, total) = measure();
            if total > before && is_paced() {
                let until = self.charge(total - before, began);
                while Instant::now() < until && is_paced() {
                    std::thread::sleep(POLL.min(until - Instant::now()));
                }
            }
            last.set((Instant::now(), total));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn tasks_share_the_rate_and_save_up_nothing() {
        let (pacer, second) = (ScrubPacer::new(1000), Duration::from_secs(1));
        tokio::time::sleep(60 * second).await;
        let now = Instant::now();
        assert_eq!(pacer.charge(1000, now), now + second);
        assert_eq!(pacer.charge(2000, now), now + 3 * second);
    }
}
