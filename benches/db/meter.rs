//! Measures one step inside its process.
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::shared::figures::ratio;
use crate::shared::process;

/// A run is not steady if the rates of its two halves differ by more than this factor.
const STEADY_FACTOR: f64 = 1.5;
/// The process is idle after an interval without I/O in which it used under a tenth of a core.
const IDLE_INTERVAL: Duration = Duration::from_millis(30);
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);

/// The timing of a series of operations.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Timing {
    /// The amount of work, in the row's unit: operations or keys.
    pub(crate) units: u64,
    pub(crate) wall: Duration,
    pub(crate) slowest: Duration,
    pub(crate) is_unsteady: bool,
}

impl Timing {
    /// Repeats `operation` until `duration` has passed or it returns 0. It returns the units of work that it did.
    pub(crate) fn repeat(
        duration: Duration,
        mut operation: impl FnMut() -> Result<u64>,
    ) -> Result<Self> {
        let (began, half) = (Instant::now(), duration / 2);
        let (mut timing, mut first_half) = (Self::default(), None);
        while timing.wall < duration {
            let units = operation()?;
            if units == 0 {
                return Ok(timing);
            }
            let wall = began.elapsed();
            timing.slowest = timing.slowest.max(wall.saturating_sub(timing.wall));
            (timing.units, timing.wall) = (timing.units + units, wall);
            if first_half.is_none() && wall >= half {
                first_half = Some(timing);
            }
        }
        if let Some(first) = first_half.filter(|first| first.units < timing.units) {
            let second_wall = timing.wall.saturating_sub(first.wall);
            let speedup = ratio(timing.units - first.units, first.units)
                * first.wall.div_duration_f64(second_wall);
            timing.is_unsteady = speedup.max(speedup.recip()) > STEADY_FACTOR;
        }
        Ok(timing)
    }

    /// Times a single operation.
    pub(crate) fn once(operation: impl FnOnce() -> Result<u64>) -> Result<Self> {
        let began = Instant::now();
        let units = operation()?;
        let wall = began.elapsed();
        Ok(Self {
            units,
            wall,
            slowest: wall,
            is_unsteady: false,
        })
    }

    /// Adds operations that ran afterwards.
    pub(crate) fn then(self, next: Self) -> Self {
        Self {
            wall: self.wall + next.wall,
            ..self.alongside(next)
        }
    }

    /// Adds operations that ran on another thread at the same time.
    pub(crate) fn alongside(self, other: Self) -> Self {
        Self {
            units: self.units + other.units,
            wall: self.wall.max(other.wall),
            slowest: self.slowest.max(other.slowest),
            is_unsteady: self.is_unsteady || other.is_unsteady,
        }
    }
}

/// The totals of this process. Only Linux reports the bytes.
#[derive(Clone, Copy)]
pub(crate) struct Usage {
    pub(crate) cpu: Duration,
    pub(crate) read: Option<u64>,
    pub(crate) written: Option<u64>,
}

impl Usage {
    pub(crate) fn now() -> Self {
        Self {
            cpu: process::cpu_time(),
            read: process::read_bytes(),
            written: process::written_bytes(),
        }
    }

    pub(crate) fn since(self, start: Self) -> Self {
        let difference = |end: Option<u64>, start| end?.checked_sub(start?);
        Self {
            cpu: self.cpu.saturating_sub(start.cpu),
            read: difference(self.read, start.read),
            written: difference(self.written, start.written),
        }
    }
}

/// Waits for the background threads to finish their work. Returns false if they are still busy after a minute.
pub(crate) fn await_idle() -> bool {
    let began = Instant::now();
    while began.elapsed() < IDLE_TIMEOUT {
        let before = Usage::now();
        std::thread::sleep(IDLE_INTERVAL);
        let used = Usage::now().since(before);
        let io = used.read.unwrap_or(0) + used.written.unwrap_or(0);
        if used.cpu < IDLE_INTERVAL / 10 && io == 0 {
            return true;
        }
    }
    false
}
