//! Limits the wakeups and socket writes of a busy watch stream.
//!
//! A stream normally sends each event at once. If it is woken thousands of times a second, it pauses briefly between
//! drains, for as long as several revisions arrive during each pause. A client that waits for each event before it
//! writes again gains nothing from a pause, so each useless pause makes the next attempt rarer.

use std::time::Duration;

use tokio::time::Instant;

/// The pause between two drains of a busy stream.
pub(super) const PAUSE: Duration = Duration::from_millis(1);
/// A stream with this much already queued does not pause.
pub(super) const MAX_BACKLOG_BYTES: usize = 64 << 10;

/// A stream is busy if its drains are closer together than this on average.
const BUSY_INTERVAL: Duration = Duration::from_micros(500);
/// The bounds of the number of drains in that average.
const MIN_SAMPLE: u32 = 32;
const MAX_SAMPLE: u32 = 2048;
/// A pause is useful if this many revisions arrive during it.
const USEFUL_REVISIONS: usize = 3;

#[derive(Debug)]
pub(super) struct Pacer {
    is_busy: bool,
    /// The current sample: when it began, its drains so far, and its size.
    began: Instant,
    drains: u32,
    sample: u32,
}

impl Pacer {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            is_busy: false,
            began: now,
            drains: 0,
            sample: MIN_SAMPLE,
        }
    }

    /// Records a drain that found events of so many revisions. Returns whether to pause before the next one.
    pub(super) fn drained(&mut self, now: Instant, revisions: usize) -> bool {
        if self.is_busy {
            self.is_busy = revisions >= USEFUL_REVISIONS;
            self.sample = if self.is_busy {
                MIN_SAMPLE
            } else {
                (self.sample * 2).min(MAX_SAMPLE)
            };
        } else {
            self.drains += u32::from(revisions > 0);
            if self.drains < self.sample {
                return false;
            }
            self.is_busy = now.duration_since(self.began) < BUSY_INTERVAL * self.sample;
        }
        (self.began, self.drains) = (now, 0);
        self.is_busy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates 10,000 drains and returns the number of pauses. An unpaused drain finds one revision.
    fn pauses(interval: Duration, revisions_per_pause: usize) -> usize {
        let mut now = Instant::now();
        let mut pacer = Pacer::new(now);
        let (mut pauses, mut is_paused) = (0, false);
        for _ in 0..10_000 {
            now += if is_paused { PAUSE } else { interval };
            is_paused = pacer.drained(now, if is_paused { revisions_per_pause } else { 1 });
            pauses += usize::from(is_paused);
        }
        pauses
    }

    #[test]
    fn a_stream_with_a_thousand_events_a_second_never_pauses() {
        assert_eq!(pauses(Duration::from_millis(1), 1), 0);
    }

    #[test]
    fn a_busy_stream_pauses_after_every_drain() {
        assert!(pauses(Duration::from_micros(100), 10) > 9_900);
    }

    #[test]
    fn a_client_that_waits_for_each_event_is_rarely_delayed() {
        assert!((1..=10).contains(&pauses(Duration::from_micros(100), 1)));
    }
}
