//! Formats the numbers and timestamps in reports.
use std::time::Duration;

use chrono::DateTime;
use varve_diagnosis::units::{number, size, time};

/// A count with thousands separators.
pub(crate) fn count(count: u64) -> String {
    number(i64::try_from(count).unwrap_or(i64::MAX))
}

/// A duration given in microseconds.
pub(crate) fn micros(micros: u64) -> String {
    time(Duration::from_micros(micros))
}

/// The length of a measurement window, rounded to whole seconds.
pub(crate) fn window(seconds: f64) -> String {
    time(Duration::try_from_secs_f64(seconds.round().max(1.0)).unwrap_or_default())
}

/// `part` as a percentage of `total`, from 0 to 100.
pub(crate) fn percent(part: u64, total: u64) -> u8 {
    let percent = u128::from(part.min(total)) * 100 / u128::from(total.max(1));
    u8::try_from(percent).unwrap_or(100)
}

/// A growth rate in bytes per second.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the value is not negative, and the cast saturates"
)]
pub(crate) fn growth(rate: f64) -> String {
    let bytes = rate.abs().ceil() as u64;
    let sign = if rate < 0.0 { "-" } else { "" };
    format!("{sign}{}/s", size(bytes))
}

/// A Unix time in milliseconds, as a UTC date and time.
pub(crate) fn timestamp(time_ms: u64) -> String {
    let seconds = i64::try_from(time_ms / 1_000).unwrap_or(i64::MAX);
    DateTime::from_timestamp(seconds, 0).map_or_else(|| "-".to_owned(), |time| time.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_and_extreme_values_are_formatted() {
        assert_eq!(timestamp(86_401_999), "1970-01-02 00:00:01 UTC");
        assert_eq!(timestamp(u64::MAX), "-");
        let shares = [(1, 4), (0, 0), (9, 3), (u64::MAX, u64::MAX)];
        assert_eq!(shares.map(|(a, b)| percent(a, b)), [25, 0, 100, 100]);
        let rates = [0.0, 0.2, -2048.0, f64::NAN];
        assert_eq!(rates.map(growth), ["0 B/s", "1 B/s", "-2.0 KiB/s", "0 B/s"]);
        assert_eq!([59.7, -1.0].map(window), ["60 s", "1 s"]);
    }
}
