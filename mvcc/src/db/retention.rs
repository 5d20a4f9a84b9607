//! Chooses the revision for automatic compaction.
//!
//! Within a session, history ages by the clock's steady time. The wall time only tells how long the database was closed.

use std::collections::VecDeque;

use crate::clock::Clock;
use crate::error::Result;
use crate::schema::META;
use crate::store::Store;
use crate::write::WriteTxn;

/// Samples per retention period. History is kept for at most this fraction of the period too long.
const SAMPLES: u64 = 100;

/// A smaller difference between two clocks can come from reading them one after the other.
const MIN_STEP_MS: u64 = 1000;

/// The key of the samples in the `meta` bucket, which etcd ignores.
const META_SAMPLES: &str = "varveRetention";

/// The database had reached `revision` by `time_ms`. That stays true whichever program writes to it later.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Sample {
    time_ms: u64,
    revision: i64,
}

/// How much history to keep. With both limits set, a revision is kept while either one covers it.
#[derive(Clone, Debug, Default)]
pub(super) struct Retention {
    pub revisions: Option<u64>,
    pub period_ms: Option<u64>,
    /// Oldest first. Revisions have no timestamps, so this is the only source of their age.
    samples: VecDeque<Sample>,
    /// The newest sample in the store.
    stored: Option<Sample>,
    /// The last result of [`now_ms`](Self::now_ms), and the steady time then.
    last_read_ms: Option<(u64, u64)>,
    /// The wall time has been wrong. The next session may then resume at the newest sample, so idle time is sampled too.
    has_seen_wrong_clock: bool,
}

impl Retention {
    pub(super) fn is_enabled(&self) -> bool {
        self.revisions.is_some() || self.period_ms.is_some()
    }

    /// Continues from the stored samples. Without usable ones, the history counts as written now.
    pub(super) fn load(&mut self, store: &Store) -> Result<()> {
        if self.period_ms.is_some() {
            let value = store.backend().view().get(META, META_SAMPLES.as_bytes())?;
            self.samples = value
                .and_then(|it| decode(&it, store.revision()))
                .unwrap_or_default();
            self.stored = self.samples.back().copied();
        }
        Ok(())
    }

    /// Records that the database is at `revision`, and returns the revision to compact at, if any.
    pub(super) fn target(
        &mut self,
        clock: &dyn Clock,
        revision: i64,
        compacted: i64,
    ) -> Option<i64> {
        let by_count = self.revisions.map(|n| revision.saturating_sub_unsigned(n));
        let Some(period_ms) = self.period_ms else {
            return by_count;
        };
        // This lets a manual compaction end the effect of a clock that was far ahead.
        self.samples.retain(|it| it.revision > compacted);
        let now_ms = self.now_ms(clock);
        if revision > compacted {
            self.record(now_ms, revision, period_ms / SAMPLES);
        }
        let is_old = |it: &Sample| now_ms.saturating_sub(it.time_ms) >= period_ms;
        while self.samples.get(1).is_some_and(is_old) {
            self.samples.pop_front();
        }
        let by_age = self.samples.front().filter(|it| is_old(it))?.revision;
        Some(by_count.map_or(by_age, |by_count| by_count.min(by_age)))
    }

    /// The time on the samples' scale, which is never behind a sample or the wall time.
    fn now_ms(&mut self, clock: &dyn Clock) -> u64 {
        let (wall_ms, steady_ms) = (clock.now_ms(), clock.steady_ms());
        let mut now_ms = match (self.samples.back(), self.last_read_ms) {
            (None, _) => wall_ms,
            (Some(newest), None) => wall_ms.max(newest.time_ms),
            (_, Some((then_ms, steady_then_ms))) => {
                then_ms.saturating_add(steady_ms.saturating_sub(steady_then_ms))
            }
        };
        self.has_seen_wrong_clock |= wall_ms.abs_diff(now_ms) >= MIN_STEP_MS;
        let step_ms = wall_ms.saturating_sub(now_ms);
        if step_ms >= MIN_STEP_MS {
            // The clock was set forward. The samples keep their ages, also for the next session.
            for sample in &mut self.samples {
                sample.time_ms += step_ms;
            }
            (now_ms, self.stored) = (wall_ms, None);
        }
        self.last_read_ms = Some((now_ms, steady_ms));
        now_ms
    }

    fn record(&mut self, time_ms: u64, revision: i64, spacing_ms: u64) {
        let mut newest = self.samples.iter().rev();
        let (last, previous) = (newest.next(), newest.next());
        let is_news = |last: &Sample| {
            let has_aged = self.has_seen_wrong_clock && last.time_ms < time_ms;
            last.revision < revision || (last.revision == revision && has_aged)
        };
        if !last.is_none_or(is_news) {
            return;
        }
        if previous.is_some_and(|previous| time_ms - previous.time_ms <= spacing_ms) {
            self.samples.pop_back();
        }
        self.samples.push_back(Sample { time_ms, revision });
    }

    /// Whether the newest sample is worth a commit of its own.
    pub(super) fn needs_saving(&self) -> bool {
        let spacing_ms = self.period_ms.unwrap_or(0) / SAMPLES;
        let is_recent =
            |newest: &Sample, stored: Sample| newest.time_ms.abs_diff(stored.time_ms) < spacing_ms;
        self.unstored()
            .is_some_and(|newest| !self.stored.is_some_and(|stored| is_recent(newest, stored)))
    }

    pub(super) fn save(&mut self, txn: &mut WriteTxn<'_>) {
        if let Some(newest) = self.unstored().copied() {
            let fields = |it: &Sample| [it.time_ms.to_be_bytes(), it.revision.to_be_bytes()];
            let value = self.samples.iter().flat_map(fields).flatten().collect();
            txn.put_raw(META, META_SAMPLES.into(), value);
            self.stored = Some(newest);
        }
    }

    fn unstored(&self) -> Option<&Sample> {
        self.samples
            .back()
            .filter(|newest| self.stored != Some(**newest))
    }
}

/// `None` unless the samples ascend, and are of this history.
fn decode(value: &[u8], current_revision: i64) -> Option<VecDeque<Sample>> {
    let (samples, []) = value.as_chunks::<16>() else {
        return None;
    };
    let sample = |bytes: &[u8; 16]| {
        let time_ms = u64::from_be_bytes(*bytes.first_chunk()?);
        let revision = i64::from_be_bytes(*bytes.last_chunk()?);
        (revision <= current_revision).then_some(Sample { time_ms, revision })
    };
    let samples: Vec<_> = samples.iter().map(sample).collect::<Option<_>>()?;
    let ascends = samples.is_sorted_by(|a, b| a.time_ms <= b.time_ms && a.revision <= b.revision);
    ascends.then(|| samples.into())
}
