//! Where time comes from: the system, or a test.

use std::fmt::Debug;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

/// Counts milliseconds from an arbitrary origin. A [`Store`](crate::store::Store) needs a monotonic one.
pub trait Clock: Debug + Send + Sync {
    /// The time now, in milliseconds.
    fn now_ms(&self) -> u64;

    /// A time that never jumps, for a clock whose [`now_ms`](Self::now_ms) can be set.
    fn steady_ms(&self) -> u64 {
        self.now_ms()
    }
}

/// The system's monotonic clock, counted from its own creation.
#[derive(Clone, Copy, Debug)]
pub struct SystemClock {
    start: Instant,
}

impl SystemClock {
    /// Creates a clock that starts at 0.
    pub fn new() -> Self {
        Self {
            start: Instant::now(),
        }
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for SystemClock {
    fn now_ms(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

/// A manually advanced clock, for simulation and tests.
#[derive(Debug, Default)]
pub struct ManualClock {
    now_ms: AtomicU64,
}

impl ManualClock {
    /// Creates a clock that starts at 0.
    pub fn new() -> Self {
        Self::default()
    }

    /// Moves the clock forward.
    pub fn advance_ms(&self, by: u64) {
        self.now_ms.fetch_add(by, Ordering::Relaxed);
    }
}

impl Clock for ManualClock {
    fn now_ms(&self) -> u64 {
        self.now_ms.load(Ordering::Relaxed)
    }
}
