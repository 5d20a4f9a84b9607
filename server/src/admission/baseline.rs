//! Estimates the latency of a write without a queue, as TCP estimates a round trip: a moving mean and deviation.
use std::time::Duration;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Baseline {
    pub(super) mean: Duration,
    deviation: Duration,
}

impl Baseline {
    /// The highest latency that does not indicate a queue.
    pub(super) fn limit(self) -> Duration {
        self.mean * 3 / 2 + 2 * self.deviation
    }

    /// Adds a latency that was measured while this member had little in flight. The log can explain up to `queued` of it.
    pub(super) fn add_quiet(&mut self, latency: Duration, queued: Duration) {
        let latency = self.mean.clamp(latency.saturating_sub(queued), latency);
        self.deviation = (7 * self.deviation + self.mean.abs_diff(latency)) / 8;
        self.mean = (3 * self.mean + latency) / 4;
    }

    /// Adds a latency that may include a queue, and so can only lower the estimate.
    pub(super) fn add_loaded(&mut self, latency: Duration) {
        self.mean = self.mean.min(latency + 2 * self.deviation);
        self.deviation -= self.deviation / 256;
    }
}
