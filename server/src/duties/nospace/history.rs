//! Finds the newest revision whose history is known to be older than a minimum age.
use std::time::Duration;

use tokio::time::Instant;

use crate::member::times::Times;

/// Smaller differences between the wall clock and the monotonic clock are rounding and scheduling noise.
const MIN_CLOCK_STEP: Duration = Duration::from_millis(100);

pub(super) struct History {
    min_age: Duration,
    /// The last readings of the monotonic clock and the wall clock.
    clocks: Option<(Instant, u64)>,
    /// When the wall clock last jumped forward, and the sum of the recent jumps. They make history look older.
    jumps: Option<(Instant, Duration)>,
}

impl History {
    pub(super) fn new(min_age: Duration) -> Self {
        Self {
            min_age,
            clocks: None,
            jumps: None,
        }
    }

    pub(super) fn min_age(&self) -> Duration {
        self.min_age
    }

    /// Detects jumps of the wall clock, given in Unix milliseconds.
    pub(super) fn observe_clocks(&mut self, now: Instant, now_ms: u64) {
        // By now, everything from before the last jump is old enough.
        self.jumps.take_if(|(at, _)| now - *at >= self.min_age);
        let Some((before, before_ms)) = self.clocks.replace((now, now_ms)) else {
            return;
        };
        let wall = Duration::from_millis(now_ms.saturating_sub(before_ms));
        let jump = wall.saturating_sub(now - before);
        if jump >= MIN_CLOCK_STEP {
            self.jumps = Some((now, self.jumped() + jump));
        }
    }

    fn jumped(&self) -> Duration {
        self.jumps.map_or(Duration::ZERO, |(_, sum)| sum)
    }

    /// Returns a revision that this member had already applied `min_age` ago.
    pub(super) fn newest_old_revision(&self, times: &Times, now_ms: u64) -> Option<i64> {
        let age = self.min_age.saturating_add(self.jumped());
        times.applied_by(now_ms.checked_sub(u64::try_from(age.as_millis()).ok()?)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times() -> Times {
        let times = Times::default();
        for (time_ms, revision) in [(10_000, 1), (11_000, 5), (12_000, 9), (50_000, 30)] {
            times.record(Some(time_ms), time_ms, revision);
        }
        times
    }

    #[test]
    fn only_recorded_revisions_are_old_enough() {
        let history = History::new(Duration::from_secs(10));
        let at = |now_ms| history.newest_old_revision(&times(), now_ms);
        assert_eq!([5_000, 19_999].map(at), [None, None]);
        assert_eq!([21_000, 59_999, 60_000].map(at), [5, 9, 30].map(Some));
    }

    #[test]
    fn a_clock_jump_does_not_age_history() {
        let mut history = History::new(Duration::from_secs(10));
        let start = Instant::now();
        history.observe_clocks(start, 51_000);
        history.observe_clocks(start + Duration::from_secs(1), 900_000);
        assert_eq!(history.newest_old_revision(&times(), 900_000), Some(9));
        history.observe_clocks(start + Duration::from_secs(11), 910_000);
        assert_eq!(history.newest_old_revision(&times(), 910_000), Some(30));
    }
}
