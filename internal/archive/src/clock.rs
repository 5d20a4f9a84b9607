//! Timestamps and the detection of clock steps.
use std::fmt;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use chrono::{DateTime, SecondsFormat};

/// A restore to a time includes every write acknowledged at least this long before that time.
pub const TIME_RESOLUTION_MS: u64 = 500;
/// The smallest jump of the wall clock that counts as a step.
const STEP_MS: u64 = 250;

/// The source of time.
pub trait Clock: fmt::Debug + Send + Sync {
    /// Unix time in milliseconds.
    fn wall_ms(&self) -> u64;
    /// Milliseconds on a clock that never steps.
    fn monotonic_ms(&self) -> u64;
}

/// The operating system's clocks.
#[derive(Debug)]
pub struct SystemClock(Instant);

impl Default for SystemClock {
    fn default() -> Self {
        Self(Instant::now())
    }
}

impl Clock for SystemClock {
    fn wall_ms(&self) -> u64 {
        unix_ms()
    }

    fn monotonic_ms(&self) -> u64 {
        millis(self.0.elapsed())
    }
}

/// The current Unix time in milliseconds.
pub fn unix_ms() -> u64 {
    millis(
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default(),
    )
}

/// Formats Unix milliseconds as RFC 3339.
pub fn format_time(unix_ms: u64) -> String {
    match i64::try_from(unix_ms)
        .ok()
        .and_then(DateTime::from_timestamp_millis)
    {
        Some(time) => time.to_rfc3339_opts(SecondsFormat::Millis, true),
        None => format!("{unix_ms} ms after 1970"),
    }
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// A reading of both clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Timestamp {
    pub(crate) wall_ms: u64,
    pub(crate) monotonic_ms: u64,
    /// The number of wall clock steps before this reading. `wall_ms` never decreases between steps.
    pub(crate) clock_steps: u64,
}

/// Compares the wall clock with the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct StepDetector {
    last: Option<Timestamp>,
}

impl StepDetector {
    pub(crate) fn now(&mut self, clock: &dyn Clock) -> Timestamp {
        // Preemption between the two readings would look like a step.
        let (mut wall_ms, monotonic_ms) = loop {
            let (before, wall_ms) = (clock.monotonic_ms(), clock.wall_ms());
            if clock.monotonic_ms() - before < STEP_MS / 10 {
                break (wall_ms, before);
            }
        };
        let mut clock_steps = 0;
        if let Some(last) = self.last {
            clock_steps = last.clock_steps;
            let expected = last.wall_ms + (monotonic_ms - last.monotonic_ms);
            if wall_ms.abs_diff(expected) >= STEP_MS {
                clock_steps += 1;
                tracing::warn!(
                    from = format_time(expected),
                    to = format_time(wall_ms),
                    "the system clock stepped; this archive timeline can be restored by revision, but not by time. Restart the member to begin a new timeline"
                );
            } else {
                wall_ms = wall_ms.max(last.wall_ms);
            }
        }
        *self.last.insert(Timestamp {
            wall_ms,
            monotonic_ms,
            clock_steps,
        })
    }
}
