//! Measures how long timelines have been idle, without trusting the clocks of their writers.
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::format::manifest::Progress;
use crate::read::timeline::Timeline;

/// The last change of each timeline, as this process observed it.
#[derive(Debug, Default)]
pub(super) struct Activity {
    unchanged_since: BTreeMap<String, ((Progress, u64), u64)>,
    monotonic_ms: u64,
}

impl Activity {
    pub(super) fn observe(&mut self, timelines: &[Arc<Timeline>], monotonic_ms: u64) {
        let earlier = std::mem::take(&mut self.unchanged_since);
        for timeline in timelines {
            let state = (timeline.progress(), timeline.last_time_ms());
            let since = earlier
                .get(&timeline.name)
                .filter(|(known, _)| *known == state)
                .map_or(monotonic_ms, |(_, since)| *since);
            self.unchanged_since
                .insert(timeline.name.clone(), (state, since));
        }
        self.monotonic_ms = monotonic_ms;
    }

    /// The time since `timeline` was last written. If its clock was ahead, only the observed time counts.
    pub(super) fn idle_ms(&self, timeline: &Timeline, wall_ms: u64) -> u64 {
        let observed = self
            .unchanged_since
            .get(&timeline.name)
            .map_or(0, |(_, since)| self.monotonic_ms - since);
        observed.max(wall_ms.saturating_sub(timeline.last_time_ms()))
    }
}
