//! The fuzz target `point_in_time`.
use varve_settings::time::PointInTime;

/// The first time whose year has five digits.
const YEAR_10000_MS: u64 = 253_402_300_800_000;

/// Parses `data` as the value of `--at-time`. Returns whether it is valid, and panics if the canonical spelling of the
/// result means another time.
pub fn point_in_time(data: &[u8]) -> bool {
    let text = String::from_utf8_lossy(data);
    let Ok(time) = PointInTime::parse(&text) else {
        return false;
    };
    assert_eq!(matches!(time, PointInTime::Ago(_)), text.starts_with('-'));
    let canonical = match time {
        PointInTime::At(ms) => (ms < YEAR_10000_MS).then(|| varve_archive::format_time(ms)),
        PointInTime::Ago(ago) => i64::try_from(ago.as_nanos())
            .ok()
            .map(|nanos| format!("-{nanos}ns")),
    };
    if let Some(canonical) = canonical {
        assert_eq!(PointInTime::parse(&canonical), Ok(time), "{text:?}");
    }
    true
}

#[cfg(test)]
mod tests {
    use varve_testkit::mutations;

    use super::*;

    #[test]
    fn mutated_times_are_rejected_or_survive_a_round_trip() {
        for valid in [
            "2026-12-25T03:00:59,125Z",
            "2026-12-25 03:00:00 +0000 UTC",
            "1970-01-01 04:00 -05:30",
            "-1.5d12h30m",
        ] {
            assert!(point_in_time(valid.as_bytes()), "{valid}");
            let accepted = mutations(valid.as_bytes(), 3000).filter(|data| point_in_time(data));
            assert!((10..3000).contains(&accepted.count()), "{valid}");
        }
    }
}
