//! Timestamps, in the format that Go writes to JSON.
//!
//! The crate reads no clock. The caller passes the current time with each request.
use std::cmp::Ordering;
use std::fmt;
use std::time::SystemTime;

use chrono::{DateTime, Datelike as _, NaiveDate};

const NANOS_PER_SECOND: i64 = 1_000_000_000;
const SECONDS_PER_DAY: i64 = 86_400;

/// A timestamp with nanosecond precision.
///
/// ```
/// use varve_v2store::Time;
///
/// let time = Time::from_unix_nanos(1_500_000_000);
/// assert_eq!(time.to_string(), "1970-01-01T00:00:01.5Z");
/// assert_eq!(Time::parse("1970-01-01T01:00:01.5+01:00"), Some(time));
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Time {
    /// Seconds since 1970, negative before.
    seconds: i64,
    /// Nanoseconds after that second.
    nanos: u32,
    /// How far the clock that wrote this time is ahead of UTC. Only kept to write the same text again: an etcd
    /// writes its machine's time zone into snapshots.
    offset_minutes: i16,
}

impl Time {
    /// The Unix epoch. A caller that uses no TTLs can pass it as `now`.
    pub const UNIX_EPOCH: Self = Self {
        seconds: 0,
        nanos: 0,
        offset_minutes: 0,
    };

    /// The second in which the year 1 begins. In Go this time is the zero value, and a node that has it never
    /// expires.
    pub(crate) const ZERO: Self = Self {
        seconds: -62_135_596_800,
        nanos: 0,
        offset_minutes: 0,
    };

    /// Creates a timestamp from Unix nanoseconds, the unit of Raft entries.
    pub fn from_unix_nanos(nanos: i64) -> Self {
        let rest = nanos.rem_euclid(NANOS_PER_SECOND);
        Self {
            seconds: nanos.div_euclid(NANOS_PER_SECOND),
            nanos: u32::try_from(rest).expect("less than a second"),
            offset_minutes: 0,
        }
    }

    /// Returns Unix nanoseconds. Times before 1678 or after 2262 saturate.
    pub fn unix_nanos(self) -> i64 {
        clamp(self.wide_nanos())
    }

    /// Returns the seconds from `now` until this time, rounded up like an etcd TTL. The result is zero or negative once
    /// the time has passed.
    pub fn seconds_after(self, now: Self) -> i64 {
        let nanos = clamp(self.wide_nanos() - now.wide_nanos());
        nanos / NANOS_PER_SECOND + i64::from(nanos % NANOS_PER_SECOND > 0)
    }

    /// Parses an RFC 3339 timestamp, or returns `None` if it is invalid.
    pub fn parse(text: impl AsRef<[u8]>) -> Option<Self> {
        let (date_time, mut rest) = text.as_ref().split_at_checked(19)?;
        let [
            y0,
            y1,
            y2,
            y3,
            b'-',
            mo0,
            mo1,
            b'-',
            d0,
            d1,
            b'T',
            time @ ..,
        ] = date_time
        else {
            return None;
        };
        let &[h0, h1, b':', mi0, mi1, b':', s0, s1] = time else {
            return None;
        };
        let year = digits(&[*y0, *y1, *y2, *y3])?;
        let month = digits(&[*mo0, *mo1])?;
        let day = digits(&[*d0, *d1])?;
        let hour = digits(&[h0, h1]).filter(|h| *h < 24)?;
        let minute = digits(&[mi0, mi1]).filter(|m| *m < 60)?;
        let second = digits(&[s0, s1]).filter(|s| *s < 60)?;
        let date = NaiveDate::from_ymd_opt(
            year.try_into().ok()?,
            month.try_into().ok()?,
            day.try_into().ok()?,
        )?;
        let days = i64::from(date.to_epoch_days());
        let mut nanos = 0;
        if let Some(fraction) = rest.strip_prefix(b".") {
            let len = fraction.iter().take_while(|b| b.is_ascii_digit()).count();
            let (fraction, zone) = fraction.split_at(len);
            let mut padded = [b'0'; 9];
            padded
                .iter_mut()
                .zip(fraction)
                .for_each(|(to, from)| *to = *from);
            nanos = (len > 0).then(|| digits(&padded)).flatten()?;
            rest = zone;
        }
        let offset = match *rest {
            [b'Z'] => 0,
            [sign @ (b'+' | b'-'), h0, h1, b':', m0, m1] => {
                let hours = digits(&[h0, h1]).filter(|h| *h < 24)?;
                let minutes = digits(&[m0, m1]).filter(|m| *m < 60)?;
                let offset = hours * 60 + minutes;
                if sign == b'-' { -offset } else { offset }
            }
            _ => return None,
        };
        Some(Self {
            seconds: days * SECONDS_PER_DAY + (hour * 60 + minute - offset) * 60 + second,
            nanos: u32::try_from(nanos).ok()?,
            offset_minutes: i16::try_from(offset).ok()?,
        })
    }

    /// The same point in time, written without a time zone.
    pub(crate) fn in_utc(self) -> Self {
        Self {
            offset_minutes: 0,
            ..self
        }
    }

    fn wide_nanos(self) -> i128 {
        i128::from(self.seconds) * i128::from(NANOS_PER_SECOND) + i128::from(self.nanos)
    }
}

impl From<SystemTime> for Time {
    fn from(time: SystemTime) -> Self {
        let nanos = match time.duration_since(SystemTime::UNIX_EPOCH) {
            Ok(after) => i64::try_from(after.as_nanos()).unwrap_or(i64::MAX),
            Err(before) => i64::try_from(before.duration().as_nanos()).map_or(i64::MIN, |n| -n),
        };
        Self::from_unix_nanos(nanos)
    }
}

// The time zone makes no other point in time.
impl Ord for Time {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.seconds, self.nanos).cmp(&(other.seconds, other.nanos))
    }
}

impl PartialOrd for Time {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Time {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Time {}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let local = self.seconds + i64::from(self.offset_minutes) * 60;
        let date = DateTime::from_timestamp(local, 0).ok_or(fmt::Error)?;
        let (year, month, day) = (date.year(), date.month(), date.day());
        let second = local.rem_euclid(SECONDS_PER_DAY);
        let (hour, minute) = (second / 3600, second / 60 % 60);
        write!(
            f,
            "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{:02}",
            second % 60
        )?;
        if self.nanos > 0 {
            let fraction = format!("{:09}", self.nanos);
            write!(f, ".{}", fraction.trim_end_matches('0'))?;
        }
        if self.offset_minutes == 0 {
            return f.write_str("Z");
        }
        let sign = if self.offset_minutes < 0 { '-' } else { '+' };
        let offset = self.offset_minutes.unsigned_abs();
        write!(f, "{sign}{:02}:{:02}", offset / 60, offset % 60)
    }
}

fn clamp(nanos: i128) -> i64 {
    let fits = nanos.clamp(i128::from(i64::MIN), i128::from(i64::MAX));
    i64::try_from(fits).expect("it was clamped")
}

fn digits(text: &[u8]) -> Option<i64> {
    text.iter().try_fold(0, |value, byte| {
        let digit = byte.is_ascii_digit().then(|| i64::from(byte - b'0'))?;
        Some(value * 10 + digit)
    })
}

#[cfg(test)]
mod tests;
