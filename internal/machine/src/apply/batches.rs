//! Estimates how long an entry waited for the state machine, from the timing of the batches before it.
use std::time::Duration;

use tokio::time::Instant;

/// A shorter pause between two batches means that the second one was already waiting.
const BACK_TO_BACK: Duration = Duration::from_micros(200);

#[derive(Debug, Default)]
pub(super) struct Batches {
    /// The start of the latest batch, and the end of its latest entry.
    latest: Option<(Instant, Instant)>,
    /// The result of [`ran`](Self::ran) for the current batch.
    queued: Option<Instant>,
}

impl Batches {
    pub(super) fn begin(&mut self) {
        self.queued = None;
    }

    /// Records that an entry ran. Returns the earliest time at which it can have started to wait.
    pub(super) fn ran(&mut self, start: Instant, took: Duration) -> Instant {
        let (began, ended) = self.latest.get_or_insert((start, start));
        let queued = *self.queued.get_or_insert_with(|| {
            let previous = std::mem::replace(began, start);
            if start.duration_since(*ended) < BACK_TO_BACK {
                previous
            } else {
                start
            }
        });
        *ended = start + took;
        queued
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_busy_state_machine_counts_as_a_wait() {
        let (zero, ms) = (Instant::now(), Duration::from_millis);
        let mut batches = Batches::default();
        assert_eq!(batches.ran(zero, ms(5)), zero);
        assert_eq!(batches.ran(zero + ms(5), ms(5)), zero);
        batches.begin();
        assert_eq!(batches.ran(zero + ms(10), ms(5)), zero);
        batches.begin();
        assert_eq!(batches.ran(zero + ms(20), ms(5)), zero + ms(20));
    }
}
