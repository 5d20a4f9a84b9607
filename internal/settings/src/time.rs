//! Points in time, for `--to-time` and `--at-time`.
use std::time::Duration;

use chrono::{DateTime, NaiveDate, NaiveDateTime};
use varve_syntax::parse_go_duration as duration;

const LAYOUTS: [&str; 2] = ["%Y-%m-%d %H:%M:%S%.f", "%Y-%m-%d %H:%M"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PointInTime {
    /// Unix milliseconds.
    At(u64),
    Ago(Duration),
}

impl PointInTime {
    pub fn parse(text: &str) -> Result<Self, String> {
        let expected = || {
            "expected a time such as 2026-12-25T03:00:00Z, \"2026-12-25 04:00 +0100\" or -5m"
                .to_owned()
        };
        if let Some(ago) = text.strip_prefix('-') {
            return relative(ago).map(Self::Ago).ok_or_else(expected);
        }
        let text = text
            .trim()
            .to_ascii_uppercase()
            .replace("+0000 UTC", "Z")
            .replace("UTC", "Z")
            .replace("GMT", "Z");
        let text = text.replacen('T', " ", 1).replace(',', ".");
        if let Some(time) = LAYOUTS
            .iter()
            .find_map(|layout| DateTime::parse_from_str(&text, &format!("{layout} %#z")).ok())
        {
            return Ok(Self::At(time.timestamp_millis().try_into().unwrap_or(0)));
        }
        if LAYOUTS
            .iter()
            .any(|layout| NaiveDateTime::parse_from_str(&text, layout).is_ok())
        {
            return Err(
                "the time has no time zone; add Z for UTC, or an offset such as +01:00".to_owned(),
            );
        }
        if text.parse::<NaiveDate>().is_ok() {
            return Err(format!(
                "the date has no time of day and no time zone; for midnight UTC, use {text}T00:00:00Z"
            ));
        }
        Err(expected())
    }
}

/// A Go duration that may start with a number of days.
fn relative(text: &str) -> Option<Duration> {
    if text.contains(['-', '+']) {
        return None;
    }
    let Some((days, rest)) = text.split_once('d') else {
        return duration(text).ok();
    };
    let days = Duration::try_from_secs_f64(days.parse::<f64>().ok()? * 86_400.0).ok()?;
    days.checked_add(if rest.is_empty() {
        Duration::ZERO
    } else {
        duration(rest).ok()?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_spellings_give_the_same_time() {
        for text in [
            "2026-12-25T03:00:00Z",
            "2026-12-25t03:00:00.000000z",
            "2026-12-25 03:00:00Z",
            "2026-12-25 03:00Z",
            "2026-12-25 03:00:00 UTC",
            "2026-12-25 03:00:00 +0000 UTC",
            "2026-12-25T03:00:00+0000",
            "2026-12-25T03:00:00,000+00:00",
            "2026-12-25 04:00:00+01",
            "2026-12-24 21:30:00 -05:30",
        ] {
            assert_eq!(
                PointInTime::parse(text),
                Ok(PointInTime::At(1_798_167_600_000)),
                "{text}"
            );
        }
        for (text, minutes) in [("-5m", 5), ("-1h30m", 90), ("-2d", 2880), ("-1d1h", 1500)] {
            assert_eq!(
                PointInTime::parse(text),
                Ok(PointInTime::Ago(Duration::from_mins(minutes)))
            );
        }
    }

    #[test]
    fn errors_name_the_cause() {
        for text in ["2026-12-25T03:00:00", "2026-12-25 03:00", "2026-12-25"] {
            assert!(
                PointInTime::parse(text)
                    .unwrap_err()
                    .contains("no time zone"),
                "{text}"
            );
        }
        for text in [
            "",
            "5m",
            "--5m",
            "-d",
            "-5",
            "2026-02-30T00:00:00Z",
            "2026-12-25 03:00 CET",
        ] {
            assert!(
                PointInTime::parse(text)
                    .unwrap_err()
                    .starts_with("expected"),
                "{text}"
            );
        }
    }
}
