//! Times as Go's JSON encodes them: RFC 3339 with nanoseconds.
use std::time::{SystemTime, UNIX_EPOCH};

use chrono::{DateTime, SecondsFormat, Utc};

/// Formats as `2026-11-21T09:37:00.123456789Z`, without trailing zeros in the fraction.
pub(crate) fn format(time: SystemTime) -> String {
    let text =
        DateTime::<Utc>::from(time.max(UNIX_EPOCH)).to_rfc3339_opts(SecondsFormat::Nanos, true);
    let trimmed = text
        .trim_end_matches('Z')
        .trim_end_matches('0')
        .trim_end_matches('.');
    format!("{trimmed}Z")
}

/// Parses an RFC 3339 time from 1970 on. Unlike chrono, Go requires the `T`.
pub(crate) fn parse(text: &str) -> Option<SystemTime> {
    let time = SystemTime::from(DateTime::parse_from_rfc3339(text).ok()?);
    (text.contains('T') && time >= UNIX_EPOCH).then_some(time)
}

#[cfg(test)]
mod tests;
