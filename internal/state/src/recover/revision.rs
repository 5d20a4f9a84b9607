//! The revision at which a cluster that is built from old data continues.
//!
//! Clients remember revisions that the data lacks, and lost disks and earlier recoveries leave no trace of those. The
//! default is therefore a clock that counts units of 10 microseconds from 2026. No cluster sustains 100,000 revisions per second, so the clock
//! stays ahead of every earlier cluster, and below [`REVISION_LIMIT`] until 2057.
use std::num::NonZeroU64;
use std::time::{Duration, SystemTime};

use varve_diagnosis::REVISION_LIMIT;

/// 2026-01-01T00:00:00Z, in Unix time.
const EPOCH: Duration = Duration::from_hours(490_896);
const MICROS_PER_TICK: i64 = 10;
/// Data that is ahead of the clock gets the clock plus a multiple of this, so that a later recovery is still higher.
const OFFSET_STEP: i64 = REVISION_LIMIT / 10;
/// The new cluster needs room for its own revisions.
const MAX_REVISION: i64 = i64::MAX / 2;

/// The value of `--bump-revision`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Bump {
    /// Continues at the clock.
    #[default]
    Clock,
    /// Adds this to the data's revision.
    By(NonZeroU64),
    /// Keeps the data's revision and history, as etcd does.
    Off,
}

impl From<Option<u64>> for Bump {
    fn from(flag: Option<u64>) -> Self {
        flag.map_or(Self::Clock, |count| {
            NonZeroU64::new(count).map_or(Self::Off, Self::By)
        })
    }
}

impl Bump {
    /// The new cluster's first revision, or `None` for [`Self::Off`]. It exceeds `highest`, the highest revision in any
    /// source. The caller compacts all earlier ones.
    pub fn revision(self, highest: i64, now: SystemTime) -> Result<Option<i64>, String> {
        let revision = match self {
            Self::Off => return Ok(None),
            Self::By(count) => highest.saturating_add_unsigned(count.get()),
            Self::Clock => from_clock(highest, now)?,
        };
        if revision > MAX_REVISION {
            return Err(format!(
                "failed to bump revision {highest}: the result must be below 2^62"
            ));
        }
        Ok(Some(revision))
    }
}

fn from_clock(highest: i64, now: SystemTime) -> Result<i64, String> {
    let failure = |cause| {
        format!(
            "failed to choose a revision above {highest}: {cause}. Correct the clock, or pass --bump-revision"
        )
    };
    let micros = |since| {
        let elapsed = now.duration_since(since).ok()?;
        Some(elapsed.as_micros().try_into().unwrap_or(i64::MAX))
    };
    // Varve 0.5 recovered to the Unix time in microseconds, and only that clock is ahead of such a cluster.
    let is_past_limit = highest >= REVISION_LIMIT;
    let clock = if is_past_limit {
        micros(SystemTime::UNIX_EPOCH)
    } else {
        micros(SystemTime::UNIX_EPOCH + EPOCH).map(|micros| micros / MICROS_PER_TICK)
    };
    let clock = clock.ok_or_else(|| failure("this host's clock is before 2026"))?;
    let steps = ((highest - clock).div_euclid(OFFSET_STEP) + 1).max(0);
    let revision = clock.saturating_add(steps.saturating_mul(OFFSET_STEP));
    if revision >= REVISION_LIMIT && !is_past_limit {
        return Err(failure(
            "this host's clock gives one of over 14 digits, which Lua clients cannot send",
        ));
    }
    Ok(revision)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2027-01-01T00:00:00Z.
    const NOW: u64 = 1_798_761_600;
    const TICKS: i64 = 365 * 86_400 * 100_000;
    const YEAR: u64 = 31_557_600;

    fn at(flag: Option<u64>, highest: i64, unix_seconds: u64) -> Result<Option<i64>, String> {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(unix_seconds);
        Bump::from(flag).revision(highest, now)
    }

    #[test]
    fn the_default_is_the_clock_and_has_at_most_14_digits() {
        assert_eq!(at(None, 7, NOW), Ok(Some(TICKS)));
        assert_eq!(at(None, TICKS - 1, NOW), Ok(Some(TICKS)));
        assert!(at(None, 7, NOW + 30 * YEAR).unwrap() < Some(REVISION_LIMIT));
        for wrong in [0, NOW - 2 * YEAR, NOW + 31 * YEAR] {
            assert!(at(None, 7, wrong).unwrap_err().contains("clock"));
        }
    }

    #[test]
    fn a_second_recovery_exceeds_the_first_also_for_data_that_is_ahead_of_the_clock() {
        let (of_0_5, ahead) = (1_798_000_000_000_000, TICKS + 5_000_000);
        for highest in [1, ahead, 45_000_000_000_000, of_0_5, 1 << 60] {
            let first = at(None, highest, NOW).unwrap().unwrap();
            assert!(first > highest);
            assert_eq!(first < REVISION_LIMIT, highest < REVISION_LIMIT);
            let served = first + 50_000;
            for source in [highest, served] {
                assert!(at(None, source, NOW + 1).unwrap() > Some(served));
            }
        }
    }

    #[test]
    fn a_given_bump_ignores_the_clock() {
        assert_eq!(at(Some(5), 7, 0), Ok(Some(12)));
        assert_eq!(at(Some(0), 7, 0), Ok(None));
        assert!(at(Some(u64::MAX), 7, NOW).is_err());
        assert!(at(None, i64::MAX, NOW).is_err());
    }
}
