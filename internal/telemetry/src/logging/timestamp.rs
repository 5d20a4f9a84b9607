//! Time as zap's ISO 8601 encoder writes it: `2026-11-21T06:44:36.123Z`.

use std::time::{SystemTime, UNIX_EPOCH};

use chrono::{DateTime, SecondsFormat, Utc};

/// Appends `time` in UTC with milliseconds. Times before 1970 are written as 1970.
pub(super) fn write(out: &mut Vec<u8>, time: SystemTime) {
    let time = DateTime::<Utc>::from(time.max(UNIX_EPOCH));
    out.extend_from_slice(time.to_rfc3339_opts(SecondsFormat::Millis, true).as_bytes());
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn known_moments_are_written_as_the_calendar_has_them() {
        for (seconds, millis, text) in [
            (0, 0, "1970-01-01T00:00:00.000Z"),
            (951_782_400, 7, "2000-02-29T00:00:00.007Z"),
            (951_868_800, 999, "2000-03-01T00:00:00.999Z"),
            (1_709_164_800, 0, "2024-02-29T00:00:00.000Z"),
            (1_735_689_599, 0, "2024-12-31T23:59:59.000Z"),
            (1_795_243_476, 123, "2026-11-21T06:44:36.123Z"),
            (4_107_542_400, 0, "2100-03-01T00:00:00.000Z"),
        ] {
            let mut out = Vec::new();
            write(
                &mut out,
                UNIX_EPOCH + Duration::from_secs(seconds) + Duration::from_millis(millis),
            );
            assert_eq!(String::from_utf8(out).unwrap(), text);
        }
    }
}
