//! Maps times to the cluster's revisions, to about a second.
//!
//! Raft entries have no timestamps, so each member samples its revision (`duties/times.rs`). Every sample follows a
//! linearizable read. A member that is frozen, partitioned or lagging therefore records a gap instead of a stale revision.
use parking_lot::Mutex;

/// The number of samples at which old ones are merged.
const MAX_SAMPLES: usize = 1 << 17;
/// Merged samples span at most this fraction of their age. Ten years then need about 100,000 samples.
const RESOLUTION: u64 = 4096;
/// A longer period between two reads is a gap if the revision changed in it.
const MAX_WINDOW_MS: u64 = 2000;

/// The revisions since the previous sample were written between `after_ms` and `time_ms`, in Unix time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sample {
    pub(crate) after_ms: u64,
    /// It does not decrease when the clock steps back.
    pub(crate) time_ms: u64,
    pub(crate) revision: i64,
    /// Whether the revision between the two times is unknown.
    pub(crate) follows_gap: bool,
}

/// Why a time has no revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unknown {
    /// It precedes the first sample.
    Earlier { first_ms: u64 },
    /// It is in the gap between the revision `before` and the `next` sample.
    Gap { before: i64, next: Sample },
    /// No read has succeeded since.
    Unconfirmed,
}

#[derive(Debug, Default)]
pub(crate) struct Times(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// In strictly ascending order of revisions.
    samples: Vec<Sample>,
    /// When this process began its last successful read.
    confirmed_ms: Option<u64>,
}

impl State {
    /// The sample that a new revision would get at this time.
    fn next(&self, time_ms: u64, revision: i64) -> Sample {
        let last_ms = self.samples.last().map_or(time_ms, |last| last.time_ms);
        let after_ms = self.confirmed_ms.unwrap_or(last_ms).min(time_ms);
        Sample {
            after_ms,
            time_ms: time_ms.max(last_ms),
            revision,
            follows_gap: self.confirmed_ms.is_none() || time_ms - after_ms > MAX_WINDOW_MS,
        }
    }

    /// The last sample up to a time, and the first one after it.
    fn around(&self, time_ms: u64) -> (Option<Sample>, Option<Sample>) {
        let next = self
            .samples
            .partition_point(|sample| sample.time_ms <= time_ms);
        (
            self.samples[..next].last().copied(),
            self.samples.get(next).copied(),
        )
    }
}

impl Times {
    /// Loads the samples of earlier runs.
    pub(crate) fn load(&self, samples: Vec<Sample>) {
        self.0.lock().samples = samples;
    }

    pub(crate) fn samples(&self) -> Vec<Sample> {
        self.0.lock().samples.clone()
    }

    /// Records the revision at `time_ms`, and returns a sample if it is new. `read_ms` is the start of the linearizable
    /// read that preceded it; there is none at startup.
    pub(crate) fn record(
        &self,
        read_ms: Option<u64>,
        time_ms: u64,
        revision: i64,
    ) -> Option<Sample> {
        let mut state = self.0.lock();
        let is_new = state
            .samples
            .last()
            .is_none_or(|last| last.revision < revision);
        let sample = is_new.then(|| state.next(time_ms, revision));
        state.samples.extend(sample);
        state.confirmed_ms = read_ms;
        sample
    }

    /// Merges old samples if there are too many, and returns whether it did.
    pub(crate) fn thin(&self) -> bool {
        let samples = &mut self.0.lock().samples;
        if samples.len() < MAX_SAMPLES {
            return false;
        }
        let newest_ms = samples.last().map_or(0, |last| last.time_ms);
        let first_revision = samples[0].revision;
        samples.dedup_by(|next, kept| {
            let span_ms = next.time_ms.saturating_sub(kept.after_ms);
            let is_close = span_ms <= (newest_ms - next.time_ms) / RESOLUTION;
            let merges =
                kept.revision != first_revision && (is_close || next.time_ms == kept.time_ms);
            if merges {
                (kept.time_ms, kept.revision) = (next.time_ms, next.revision);
                kept.follows_gap |= next.follows_gap;
            }
            merges
        });
        true
    }

    /// The earliest time from `time_ms` on whose revision is known, and that revision.
    pub(crate) fn baseline(&self, time_ms: u64) -> Option<(u64, i64)> {
        match self.0.lock().around(time_ms) {
            (last, Some(next))
                if last.is_none() || (next.follows_gap && time_ms > next.after_ms) =>
            {
                Some((next.time_ms, next.revision))
            }
            (last, _) => Some((time_ms, last?.revision)),
        }
    }

    /// The sample that covers an existing revision, unless the revision precedes the samples.
    pub(crate) fn written(&self, revision: i64, now_ms: u64) -> Option<Sample> {
        let state = self.0.lock();
        let at = state
            .samples
            .partition_point(|sample| sample.revision < revision);
        let sample = state.samples.get(at).copied();
        (at > 0).then(|| sample.unwrap_or_else(|| state.next(now_ms, revision)))
    }

    /// A revision that this member had applied by a time. The cluster may have been ahead.
    pub(crate) fn applied_by(&self, time_ms: u64) -> Option<i64> {
        Some(self.0.lock().around(time_ms).0?.revision)
    }

    /// The sample with the cluster's revision at a time.
    pub(crate) fn at(&self, time_ms: u64) -> Result<Sample, Unknown> {
        let state = self.0.lock();
        match state.around(time_ms) {
            (None, Some(first)) => Err(Unknown::Earlier {
                first_ms: first.time_ms,
            }),
            (Some(last), Some(next)) if next.follows_gap && time_ms > next.after_ms => {
                Err(Unknown::Gap {
                    before: last.revision,
                    next,
                })
            }
            (Some(last), next) if next.is_some() || Some(time_ms) <= state.confirmed_ms => Ok(last),
            _ => Err(Unknown::Unconfirmed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(reads: impl IntoIterator<Item = (u64, i64)>) -> Times {
        let times = Times::default();
        for (time_ms, revision) in reads {
            times.record(Some(time_ms), time_ms, revision);
            times.thin();
        }
        times
    }

    #[test]
    fn a_time_has_the_revision_of_the_last_sample_before_it() {
        let times = times([(1000, 5), (2000, 5), (3000, 8), (2500, 9), (9000, 9)]);
        let revision = |time| times.at(time).map(|sample| sample.revision);
        assert_eq!(revision(999), Err(Unknown::Earlier { first_ms: 1000 }));
        assert_eq!([1000, 2999, 3000, 9000].map(revision), [5, 5, 9, 9].map(Ok));
        assert_eq!(revision(9001), Err(Unknown::Unconfirmed));
    }

    #[test]
    fn a_slow_read_leaves_a_gap() {
        let times = times([(1000, 5), (2000, 6), (3000, 6)]);
        let next = times.record(Some(4000), 9000, 12).unwrap();
        let revision = |time| times.at(time).map(|sample| sample.revision);
        assert_eq!(revision(3000), Ok(6));
        assert_eq!(
            [3001, 8999].map(revision),
            [Err(Unknown::Gap { before: 6, next }); 2]
        );
        // The member has caught up only with the start of that read.
        assert_eq!(revision(9000), Err(Unknown::Unconfirmed));
        let window = |revision| {
            times
                .written(revision, 9500)
                .map(|s| (s.after_ms, s.follows_gap))
        };
        assert_eq!(
            [5, 6, 7, 13].map(window),
            [
                None,
                Some((1000, false)),
                Some((3000, true)),
                Some((4000, true))
            ]
        );
        assert_eq!(
            [0, 2500, 4000].map(|time| times.baseline(time)),
            [(1000, 5), (2500, 6), (9000, 12)].map(Some)
        );
    }

    #[test]
    fn thinning_keeps_recent_samples_and_the_last_write_before_a_pause() {
        let revision_at = |second: u64| {
            if (1234..9000).contains(&second) {
                1234
            } else {
                second
            }
        };
        let times =
            times((0..1_000_000).map(|second| (second * 1000, revision_at(second).cast_signed())));
        assert!(times.samples().len() < MAX_SAMPLES);
        let revision = |second: u64| times.at(second * 1000).unwrap().revision;
        assert_eq!(
            [0, 5000, 998_999, 999_999].map(revision),
            [0, 1234, 998_999, 999_999]
        );
        assert!((499_870..=500_000).contains(&revision(500_000)));
    }
}
