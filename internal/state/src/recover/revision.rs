//! The revision at which a cluster that is built from old data continues.
//!
//! Clients remember revisions that the data lacks, and lost disks and earlier recoveries leave no trace of those. The
//! default is therefore a clock that counts units of 10 microseconds from 2026. No cluster sustains 100,000 revisions per
//! second, so the clock stays ahead of every earlier cluster, and below [`REVISION_LIMIT`] until 2057.
use std::num::NonZeroU64;
use std::time::{Duration, SystemTime};

use varve_diagnosis::REVISION_LIMIT;

/// 2026-01-01T00:00:00Z, in Unix time.
const EPOCH: Duration = Duration::from_hours(490_896);
const MICROS_PER_TICK: i64 = 10;
/// Data that is ahead of the clock gets the clock plus a multiple of a step, so that a later recovery is still higher.
/// Older backups lack that offset, so a lead of a few usual bumps gets a step that the clock makes up in three hours.
const SMALL_STEP: i64 = 1_000_000_000;
const MAX_SMALL_LEAD: i64 = 10 * SMALL_STEP;
const LARGE_STEP: i64 = REVISION_LIMIT / 10;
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
    let revision = match highest - clock {
        ..0 => clock,
        lead @ 0..=MAX_SMALL_LEAD => clock + (lead / SMALL_STEP + 1) * SMALL_STEP,
        lead => clock.saturating_add((lead / LARGE_STEP + 1).saturating_mul(LARGE_STEP)),
    };
    if revision >= REVISION_LIMIT && !is_past_limit {
        return Err(failure(
            "this host's clock gives one of over 14 digits, which Lua clients cannot send",
        ));
    }
    Ok(revision)
}

#[cfg(test)]
mod tests;
