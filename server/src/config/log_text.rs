//! Formats log field values as etcd does.
use std::time::Duration;

/// Formats a duration in Go's notation, such as `100ms` or `1h0m5s`.
pub(crate) fn duration(duration: Duration) -> String {
    let whole = duration.as_secs();
    let seconds = Duration::new(whole % 60, duration.subsec_nanos());
    let seconds = if seconds.is_zero() {
        "0s".to_owned()
    } else if whole < 60 {
        format!("{seconds:?}")
    } else {
        format!("{}s", seconds.as_secs_f64())
    };
    match (whole / 3600, whole / 60 % 60) {
        (0, 0) => seconds,
        (0, minutes) => format!("{minutes}m{seconds}"),
        (hours, minutes) => format!("{hours}h{minutes}m{seconds}"),
    }
}

/// Formats a size in decimal units, such as `623 kB` or `2.1 GB`.
pub(crate) fn size(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["kB", "MB", "GB", "TB", "PB", "EB"];
    let Some(index) = bytes.checked_ilog(1000).and_then(|log| log.checked_sub(1)) else {
        return format!("{bytes} B");
    };
    let (unit, tenth) = (UNITS[index as usize], 1000_u64.pow(index + 1) / 10);
    match bytes.saturating_add(tenth / 2) / tenth {
        tenths @ 0..100 => format!("{}.{} {unit}", tenths / 10, tenths % 10),
        tenths => format!("{} {unit}", (tenths + 5) / 10),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_read_as_in_etcds_log() {
        let durations = [0, 100, 1500, 60_000, 3_600_500].map(Duration::from_millis);
        assert_eq!(
            durations.map(duration),
            ["0s", "100ms", "1.5s", "1m0s", "1h0m0.5s"]
        );
        assert_eq!(
            [0, 999, 20_480, 622_592, 1_000_000, 2 << 30].map(size),
            ["0 B", "999 B", "21 kB", "623 kB", "1.0 MB", "2.1 GB"]
        );
    }
}
