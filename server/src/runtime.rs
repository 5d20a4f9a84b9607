//! The wall clock, worker threads and core count, which a simulated member (`stepped`) replaces.
//!
//! Handlers and background tasks use these and tokio's clock instead of the standard library's, so that a simulation is
//! deterministic. For the same reason, their `select!`s are `biased`.
use std::time::{SystemTime, UNIX_EPOCH};

use futures_util::future::{Either, ready};
use tokio::task::JoinError;
use tokio::time::Instant;

/// The cores of a simulated machine.
const SIMULATED_CORES: usize = 2;

#[cfg(feature = "stepped")]
thread_local! {
    /// While a simulated member runs on this thread: its start, on the wall clock and on tokio's clock.
    pub(crate) static SIMULATED: std::cell::Cell<Option<(SystemTime, Instant)>> = const { std::cell::Cell::new(None) };
}

fn simulated() -> Option<(SystemTime, Instant)> {
    #[cfg(feature = "stepped")]
    return SIMULATED.get();
    #[cfg(not(feature = "stepped"))]
    None
}

pub(crate) fn system_time() -> SystemTime {
    simulated().map_or_else(SystemTime::now, |(time, start)| time + start.elapsed())
}

pub(crate) fn unix_ms() -> u64 {
    let since = system_time().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

pub(crate) fn cores() -> usize {
    match simulated() {
        Some(_) => SIMULATED_CORES,
        None => std::thread::available_parallelism().map_or(1, usize::from),
    }
}

/// Starts `work` on a worker thread. A simulated member runs it at once.
pub(crate) fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, JoinError>> {
    match simulated() {
        Some(_) => Either::Left(ready(Ok(work()))),
        None => Either::Right(tokio::task::spawn_blocking(work)),
    }
}

/// A simulated worker takes no time. This lets other work overtake it, as a slow disk does.
pub(crate) async fn simulate_disk_wait() {
    if simulated().is_some() {
        tokio::time::sleep(std::time::Duration::from_millis(fastrand::u64(..100))).await;
    }
}
