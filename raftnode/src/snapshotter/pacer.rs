//! Spreads the removal of WAL segments over time.
//!
//! A slow removal has probably delayed WAL syncs too, as on a disk that is mounted with `discard`. Without pauses, these
//! delays add up when a snapshot releases many segments.
use std::time::{Duration, Instant};

/// A faster removal is not followed by a pause.
const SLOW_REMOVAL: Duration = Duration::from_millis(10);
/// Slow removals take a tenth of the time.
const PAUSE_FACTOR: u32 = 9;
/// A purge that lasts this long continues without pauses, so that it keeps up with any write rate.
const MAX_PACED: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct Pacer {
    /// When the current purge began, and when its next removal is due.
    purge: Option<(Instant, Instant)>,
}

impl Pacer {
    pub(super) fn due(&self) -> Option<Instant> {
        self.purge.map(|(_, due)| due)
    }

    /// Starts a purge, unless one is running.
    pub(super) fn start(&mut self, now: Instant) {
        self.purge.get_or_insert((now, now));
    }

    pub(super) fn removed(&mut self, began: Instant, now: Instant) {
        let took = now - began;
        if let Some((started, due)) = &mut self.purge
            && took >= SLOW_REMOVAL
        {
            *due = (now + took * PAUSE_FACTOR).min(*started + MAX_PACED);
        }
    }

    pub(super) fn finish(&mut self) {
        self.purge = None;
    }
}

#[cfg(test)]
mod tests;
