//! Keeps the last few minutes of chart values, so that the overview has history when it opens.
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::Serialize;

use super::pulse::Pulse;
use super::source::Source;

const INTERVAL: Duration = Duration::from_secs(5);
/// Five minutes of intervals.
const CAPACITY: usize = 61;
/// Rates over a shorter interval than this are mostly noise.
const MIN_SPACING_MS: u64 = 1_000;

/// The chart values at one point in time.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Sample {
    /// Unix time in milliseconds.
    at: u64,
    #[serde(flatten)]
    pulse: Pulse,
}

impl Sample {
    /// Reads a scrape that was just taken.
    pub(crate) fn new(text: &str) -> Self {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        Self {
            at: u64::try_from(now.unwrap_or_default().as_millis()).unwrap_or(u64::MAX),
            pulse: Pulse::parse(text),
        }
    }
}

/// A ring of samples, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Recorder(Mutex<VecDeque<Sample>>);

impl Recorder {
    /// Samples `source` until the future is dropped. A failed scrape leaves a gap.
    pub(crate) async fn run(&self, source: &dyn Source) {
        loop {
            if let Ok(text) = source.metrics().await {
                self.push(Sample::new(&text));
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// The recorded samples between the time `after` and `current`, followed by `current`.
    pub(crate) fn series(&self, after: u64, current: Sample) -> Vec<Sample> {
        let wanted =
            after.saturating_add(MIN_SPACING_MS)..current.at.saturating_sub(MIN_SPACING_MS);
        let samples = self.samples();
        let recorded = samples.iter().filter(|sample| wanted.contains(&sample.at));
        recorded.cloned().chain([current]).collect()
    }

    fn push(&self, sample: Sample) {
        let mut samples = self.samples();
        // The clock may have been set back.
        samples.retain(|older| older.at < sample.at);
        if samples.len() == CAPACITY {
            samples.pop_front();
        }
        samples.push_back(sample);
    }

    fn samples(&self) -> MutexGuard<'_, VecDeque<Sample>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(seconds: u64) -> Sample {
        Sample {
            at: seconds * 1_000,
            pulse: Pulse::default(),
        }
    }

    #[test]
    fn the_ring_is_bounded_and_ordered() {
        let recorder = Recorder::default();
        let series = |after: u64, now| -> Vec<u64> {
            let series = recorder.series(after * 1_000, sample(now));
            series.iter().map(|sample| sample.at / 1_000).collect()
        };
        for step in 1..=200 {
            recorder.push(sample(step * 5));
        }
        assert_eq!(series(0, 1_003).len(), CAPACITY + 1);
        assert_eq!(series(990, 1_003), [995, 1_000, 1_003]);
        assert_eq!(series(990, 1_000), [995, 1_000]);
        recorder.push(sample(707));
        assert_eq!(series(0, 2_000), [700, 705, 707, 2_000]);
    }
}
