//! Sizes, numbers and times in few characters.
use std::time::Duration;

/// A size, in the unit that leaves one to three digits before the point.
pub fn size(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["KiB", "MiB", "GiB", "TiB", "PiB"];
    if bytes < 1024 {
        return format!("{bytes} B");
    }
    let mut unit = 0;
    // In hundredths, so that nothing has to be a float.
    let mut hundredths = u128::from(bytes) * 100 / 1024;
    while hundredths >= 102_400 && unit + 1 < UNITS.len() {
        hundredths /= 1024;
        unit += 1;
    }
    let whole = hundredths / 100;
    match whole {
        0..10 => format!("{whole}.{} {}", hundredths % 100 / 10, UNITS[unit]),
        _ => format!("{whole} {}", UNITS[unit]),
    }
}

/// The same for a number that a server sends signed.
pub fn signed_size(bytes: i64) -> String {
    size(u64::try_from(bytes).unwrap_or(0))
}

/// A rate in bytes per second, which may be negative.
pub fn size_per_second(bytes: f64) -> String {
    #[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
    let bytes = bytes.round() as i64;
    let sign = if bytes < 0 { "-" } else { "" };
    format!("{sign}{}/s", size(bytes.unsigned_abs()))
}

/// A number with its thousands apart.
pub fn number(n: i64) -> String {
    let digits = n.unsigned_abs().to_string();
    let mut grouped = String::with_capacity(digits.len() + digits.len() / 3 + 1);
    if n < 0 {
        grouped.push('-');
    }
    for (at, digit) in digits.char_indices() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped
}

/// A number of keys.
pub fn keys(n: i64) -> String {
    match n {
        1 => "1 key".to_owned(),
        _ => format!("{} keys", number(n)),
    }
}

/// A time, with a precision that fits it.
pub fn time(time: Duration) -> String {
    let (seconds, millis) = (time.as_secs(), time.as_millis());
    match seconds {
        0 if millis == 0 => format!("{} us", time.as_micros()),
        0 => format!("{millis} ms"),
        1..10 if time.subsec_millis() > 0 => format!("{seconds}.{} s", time.subsec_millis() / 100),
        1..120 => format!("{seconds} s"),
        120..7200 => format!("{} min {} s", seconds / 60, seconds % 60),
        7200..172_800 => format!("{} h {} min", seconds / 3600, seconds / 60 % 60),
        _ => format!("{} days", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests;
