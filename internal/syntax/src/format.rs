//! Formats values as Go programs do.
use std::time::Duration;

/// Formats a duration in Go's notation, such as `4.291421ms` or `1m0.5s`.
pub fn format_duration(duration: Duration) -> String {
    let nanos = duration.as_nanos();
    match nanos {
        0 => "0s".to_owned(),
        1..1_000 => format!("{nanos}ns"),
        1_000..1_000_000 => format!("{}\u{b5}s", scaled(nanos, 3)),
        1_000_000..1_000_000_000 => format!("{}ms", scaled(nanos, 6)),
        _ => {
            let (hours, rest) = (nanos / 3_600_000_000_000, nanos % 3_600_000_000_000);
            let (minutes, rest) = (rest / 60_000_000_000, rest % 60_000_000_000);
            let seconds = scaled(rest, 9);
            match (hours, minutes) {
                (0, 0) => format!("{seconds}s"),
                (0, _) => format!("{minutes}m{seconds}s"),
                _ => format!("{hours}h{minutes}m{seconds}s"),
            }
        }
    }
}

/// Formats a size in decimal units, as etcd does: `812 B`, `4.1 kB`, `70 kB`.
#[expect(clippy::cast_precision_loss, reason = "two digits of it are printed")]
pub fn human_bytes(bytes: u64) -> String {
    if bytes < 10 {
        return format!("{bytes} B");
    }
    let units = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    let power = bytes.ilog(1000);
    let value = bytes as f64 / 1000_u64.pow(power) as f64;
    // Rounded to a tenth first, and then to the digits shown.
    let value = (value * 10.0 + 0.5).floor() / 10.0;
    let unit = units[power as usize];
    if value < 10.0 {
        format!("{value:.1} {unit}")
    } else {
        format!("{value:.0} {unit}")
    }
}

/// `number` / 10^`digits` without zeros at the end.
fn scaled(number: u128, digits: usize) -> String {
    let text = format!("{number:0>width$}", width = digits + 1);
    let (whole, part) = text.split_at(text.len() - digits);
    let part = part.trim_end_matches('0');
    if part.is_empty() {
        whole.to_owned()
    } else {
        format!("{whole}.{part}")
    }
}

#[cfg(test)]
mod tests;
