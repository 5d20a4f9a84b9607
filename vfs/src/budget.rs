//! The share of the disk that background work may use while requests need it too.
//!
//! A disk serves its queue in order, so a WAL sync waits for all background I/O that was issued before it. Background
//! tasks therefore work in small steps, and pause for a multiple of each step's duration. That needs no knowledge of the
//! device: on a slow or busy disk, the steps take longer, and so do the pauses. No task can starve.
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// All background tasks together get about a third of the disk's time.
const PAUSE_FACTOR: u32 = 2;
/// A stalled step must not cause a long pause.
const MAX_PAUSE: Duration = Duration::from_millis(250);
/// The disk counts as idle this long after a request has used it.
const IDLE_AFTER: Duration = Duration::from_secs(1);

/// Paces background I/O.
#[doc(hidden)]
#[derive(Debug)]
pub struct IoBudget(Mutex<State>);

#[derive(Debug)]
struct State {
    last_request: Option<Instant>,
    /// The end of the latest pause.
    paused_until: Option<Instant>,
}

impl IoBudget {
    /// The most that one step should read or write. Cloud volumes count this as one operation.
    pub const STEP_BYTES: usize = 256 << 10;

    const fn new() -> Self {
        Self(Mutex::new(State {
            last_request: None,
            paused_until: None,
        }))
    }

    /// The budget of this process, whose files are assumed to be on one device.
    pub fn shared() -> &'static Self {
        static SHARED: IoBudget = IoBudget::new();
        &SHARED
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a request uses the disk.
    pub fn note_request(&self) {
        self.state().last_request = Some(Instant::now());
    }

    /// How long a task must pause after a step of this duration.
    pub fn pause_after(&self, step: Duration) -> Duration {
        self.pause_at(Instant::now(), step)
    }

    fn pause_at(&self, now: Instant, step: Duration) -> Duration {
        let mut state = self.state();
        // A simulated step takes no time, and must not depend on other threads.
        if step.is_zero() || state.last_request.is_none_or(|at| now > at + IDLE_AFTER) {
            return Duration::ZERO;
        }
        let start = state.paused_until.map_or(now, |until| until.max(now));
        let end = start + step.saturating_mul(PAUSE_FACTOR).min(MAX_PAUSE);
        state.paused_until = Some(end);
        end - now
    }

    /// Syncs a step's writes, and then pauses this thread.
    pub fn sync_step(&self, file: &dyn crate::fs::File) -> std::io::Result<()> {
        let start = Instant::now();
        file.sync_data()?;
        std::thread::sleep(self.pause_after(start.elapsed()));
        Ok(())
    }
}

/// The bytes that this thread has read from disks, as opposed to the page cache. Only Linux counts them.
#[doc(hidden)]
pub fn thread_read_bytes() -> Option<u64> {
    #[cfg(target_os = "linux")]
    {
        use nix::sys::resource::{UsageWho, getrusage};
        let sectors = getrusage(UsageWho::RUSAGE_THREAD).ok()?.block_reads();
        u64::try_from(sectors).ok().map(|sectors| sectors * 512)
    }
    #[cfg(not(target_os = "linux"))]
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_share_their_pauses_only_while_requests_use_the_disk() {
        let (budget, now, ms) = (IoBudget::new(), Instant::now(), Duration::from_millis);
        assert_eq!(budget.pause_at(now, ms(10)), ms(0));
        budget.state().last_request = Some(now);
        assert_eq!(budget.pause_at(now, ms(10)), ms(20));
        assert_eq!(budget.pause_at(now, ms(10)), ms(40));
        assert_eq!(budget.pause_at(now + ms(100), ms(60_000)), MAX_PAUSE);
        assert_eq!(budget.pause_at(now + 2 * IDLE_AFTER, ms(10)), ms(0));
    }
}
