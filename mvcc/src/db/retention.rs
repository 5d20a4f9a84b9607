//! Chooses the revision for automatic compaction.

use std::collections::VecDeque;

/// Samples per retention period. History is kept for at most this fraction of the period too long.
const SAMPLES: u64 = 100;

/// How much history to keep. With both limits set, a revision is kept while either one covers it.
#[derive(Clone, Debug, Default)]
pub(super) struct Retention {
    pub revisions: Option<u64>,
    pub period_ms: Option<u64>,
    /// `(time, revision)`, oldest first. Revisions have no timestamps, so this is the only source of their age.
    samples: VecDeque<(u64, i64)>,
}

impl Retention {
    pub(super) fn is_enabled(&self) -> bool {
        self.revisions.is_some() || self.period_ms.is_some()
    }

    /// The revision to compact at, if the settings do not depend on the time.
    pub(super) fn timeless_target(&self, revision: i64) -> Option<i64> {
        let count = self.revisions.filter(|_| self.period_ms.is_none())?;
        Some(revision.saturating_sub_unsigned(count))
    }

    /// Records that the database is at `revision`, and returns the revision to compact at, if any.
    pub(super) fn target(&mut self, now_ms: u64, revision: i64) -> Option<i64> {
        let by_count = self.revisions.map(|n| revision.saturating_sub_unsigned(n));
        let Some(period_ms) = self.period_ms else {
            return by_count;
        };
        let age = |sample: &(u64, i64)| now_ms.saturating_sub(sample.0);
        let newest = self.samples.back();
        if newest.is_none_or(|newest| newest.1 < revision && age(newest) >= period_ms / SAMPLES) {
            self.samples.push_back((now_ms, revision));
        }
        while self.samples.get(1).is_some_and(|s| age(s) >= period_ms) {
            self.samples.pop_front();
        }
        let (_, by_age) = *self.samples.front().filter(|s| age(s) >= period_ms)?;
        Some(by_count.map_or(by_age, |by_count| by_count.min(by_age)))
    }
}
