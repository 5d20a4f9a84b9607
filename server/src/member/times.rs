//! Which revision the store had when, to the second.
//!
//! Entries of the log carry no time, and every member applies them at a time of its own. So each notes what its clock says
//! (`duties/times.rs`), for people who know when something was right, but not its revision. Nothing depends on it.
use parking_lot::Mutex;

/// Samples, of 24 bytes each, from which on those that are long ago are thinned out.
const MOST: usize = 1 << 16;
/// How exactly a time is known then: to this part of how long ago it is. A year has 40,000 samples so.
const EXACTNESS: u64 = 4096;

/// The store at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sample {
    /// In milliseconds since 1970. Where the clock goes back, this stands still.
    pub(crate) time_ms: u64,
    pub(crate) revision: i64,
    /// Whether the member did not run before: what happened since the last sample is unknown.
    pub(crate) is_start: bool,
}

/// Why a time has no revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unknown {
    /// The first sample was taken then.
    Earlier { first_ms: u64 },
    /// The member did not run, or was behind the others, between these.
    Away { from_ms: u64, to_ms: u64 },
    /// It is still to come.
    Later,
}

/// Samples in order, each with another revision than the one before.
#[derive(Debug, Default)]
pub(crate) struct Times(Mutex<Vec<Sample>>);

impl Times {
    /// Takes over what an earlier run has noted.
    pub(crate) fn load(&self, samples: Vec<Sample>) {
        *self.0.lock() = samples;
    }

    /// Notes the revision of this moment, if it is a new one, and returns the sample.
    pub(crate) fn note(&self, time_ms: u64, revision: i64) -> Option<Sample> {
        let mut samples = self.0.lock();
        let last = samples.last().copied();
        if last.is_some_and(|last| last.revision >= revision) {
            return None;
        }
        let sample = Sample {
            time_ms: last.map_or(time_ms, |last| last.time_ms.max(time_ms)),
            revision,
            is_start: false,
        };
        samples.push(sample);
        Some(sample)
    }

    /// Makes room if there are too many. Returns what is left if any had to go.
    pub(crate) fn thin(&self) -> Option<Vec<Sample>> {
        let mut samples = self.0.lock();
        if samples.len() < MOST {
            return None;
        }
        let newest_ms = samples.last().map_or(0, |last| last.time_ms);
        let mut kept_ms = None;
        samples.retain(|sample| {
            let spacing_ms = (newest_ms - sample.time_ms) / EXACTNESS;
            let is_due = kept_ms.is_none_or(|kept_ms| sample.time_ms - kept_ms >= spacing_ms);
            if is_due || sample.is_start {
                kept_ms = Some(sample.time_ms);
            }
            is_due || sample.is_start
        });
        Some(samples.clone())
    }

    /// The earliest time from `time_ms` on whose revision is known, and that revision.
    pub(crate) fn baseline(&self, time_ms: u64) -> Option<(u64, i64)> {
        let samples = self.0.lock();
        let next = samples.partition_point(|sample| sample.time_ms <= time_ms);
        match samples.get(next) {
            Some(first) if next == 0 || first.is_start => Some((first.time_ms, first.revision)),
            _ => Some((time_ms, samples.get(next.checked_sub(1)?)?.revision)),
        }
    }

    /// The times between which an existing revision was applied, unless that was while this member was down.
    pub(crate) fn written(&self, revision: i64, now_ms: u64) -> Option<(u64, u64)> {
        let samples = self.0.lock();
        let at = samples.partition_point(|sample| sample.revision < revision);
        let earliest = samples.get(at.checked_sub(1)?)?.time_ms;
        match samples.get(at) {
            Some(sample) => (!sample.is_start).then_some((earliest, sample.time_ms)),
            None => Some((earliest, now_ms)),
        }
    }

    /// The newest sample that is not younger than a time; `now_ms` is the time of the call.
    pub(crate) fn at(&self, time_ms: u64, now_ms: u64) -> Result<Sample, Unknown> {
        let samples = self.0.lock();
        if time_ms > now_ms {
            return Err(Unknown::Later);
        }
        let next = samples.partition_point(|sample| sample.time_ms <= time_ms);
        let Some(found) = next.checked_sub(1).and_then(|at| samples.get(at)) else {
            let first = samples.first();
            let first_ms = first.map_or(now_ms, |first| first.time_ms);
            return Err(Unknown::Earlier { first_ms });
        };
        match samples.get(next).filter(|next| next.is_start) {
            Some(next) => Err(Unknown::Away {
                from_ms: found.time_ms,
                to_ms: next.time_ms,
            }),
            None => Ok(*found),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_the_revision_of_the_last_sample_before_it() {
        let times = Times::default();
        let revision = |time| times.at(time, 9000).map(|sample| sample.revision);
        assert_eq!(revision(1), Err(Unknown::Earlier { first_ms: 9000 }));
        for (time_ms, revision) in [(1000, 5), (2000, 5), (3000, 8), (2500, 9)] {
            times.note(time_ms, revision);
        }
        assert_eq!(revision(999), Err(Unknown::Earlier { first_ms: 1000 }));
        assert_eq!([1000, 2999, 3000, 9000].map(revision), [5, 5, 9, 9].map(Ok));
        assert_eq!(revision(9001), Err(Unknown::Later));

        // The member was away, and the others went on.
        let start = Sample {
            time_ms: 6000,
            revision: 12,
            is_start: true,
        };
        times.0.lock().push(start);
        let (from_ms, to_ms) = (3000, 6000);
        assert_eq!(revision(5999), Err(Unknown::Away { from_ms, to_ms }));
        assert_eq!(revision(6000), Ok(12));
        assert_eq!(
            [5, 6, 10, 13].map(|revision| times.written(revision, 9000)),
            [None, Some((1000, 3000)), None, Some((6000, 9000))]
        );
        assert_eq!(
            [0, 2000, 4000].map(|time| times.baseline(time)),
            [(1000, 5), (2000, 5), (6000, 12)].map(Some)
        );
    }

    #[test]
    fn what_is_long_ago_is_known_less_exactly() {
        let times = Times::default();
        for time in 0..1_000_000 {
            times.note(time * 1000, i64::try_from(time).unwrap());
            times.thin();
        }
        let count = times.0.lock().len();
        assert!(count <= MOST, "{count}");
        let now = 999_999_000;
        let revision = |time| times.at(time, now).unwrap().revision;
        assert_eq!(
            [revision(now), revision(now - 1_000_000)],
            [999_999, 998_999]
        );
        assert_eq!(revision(1), 0);
        let old = revision(now / 2);
        assert!((499_700..500_000).contains(&old), "{old}");
    }
}
