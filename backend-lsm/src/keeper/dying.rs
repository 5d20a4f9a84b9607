//! Detects files whose records are being deleted quickly. A rewrite would copy records that are about to die.
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A file is dying for this long after it has lost a tenth of its live data within this time.
const PERIOD: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
struct Sample {
    live_bytes: u64,
    time: Instant,
    is_dying: bool,
}

#[derive(Debug, Default)]
pub(super) struct DyingFiles {
    samples: BTreeMap<u64, Sample>,
}

impl DyingFiles {
    /// Records the number and live bytes of every file.
    pub(super) fn observe(&mut self, files: impl Iterator<Item = (u64, u64)>, time: Instant) {
        let sample = |(number, live_bytes): (u64, u64)| {
            let old = self.samples.get(&number);
            let is_dying = old.is_some_and(|old| live_bytes < old.live_bytes - old.live_bytes / 10);
            let new = Sample {
                live_bytes,
                time,
                is_dying,
            };
            let kept = old.filter(|old| !is_dying && time < old.time + PERIOD);
            (number, kept.copied().unwrap_or(new))
        };
        self.samples = files.map(sample).collect();
    }

    pub(super) fn contains(&self, number: u64) -> bool {
        self.samples
            .get(&number)
            .is_some_and(|sample| sample.is_dying)
    }

    /// When the first file stops counting as dying, unless it loses more.
    pub(super) fn next_change(&self) -> Option<Instant> {
        let dying = self.samples.values().filter(|sample| sample.is_dying);
        dying.map(|sample| sample.time + PERIOD).min()
    }
}
