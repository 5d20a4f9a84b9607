//! Values as Go's flag package writes them: booleans, numbers and durations.

use std::time::Duration;

/// Parses like Go's `strconv.ParseUint` with an explicit base. Unlike Rust's parser, it rejects a leading `+`.
pub fn parse_digits<T: TryFrom<u64>>(text: &str, base: u32) -> Option<T> {
    let number = u64::from_str_radix(text, base)
        .ok()
        .filter(|_| !text.starts_with('+'))?;
    T::try_from(number).ok()
}

/// Reads what Go's `strconv.ParseBool` reads.
pub fn parse_bool(text: &str) -> Result<bool, String> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        other => Err(format!("expected true or false, found {other:?}")),
    }
}

/// Reads what Go's `strconv.ParseUint` reads without being told a base: `100`, `0x64`, `0o144`, `0144`, `0b1100100`,
/// `1_000`.
fn parse_unsigned(text: &str) -> Option<u64> {
    let lower = text.to_ascii_lowercase();
    let (digits, base) = match lower.as_bytes() {
        [b'0', b'x', ..] => (&lower[2..], 16),
        [b'0', b'o', ..] => (&lower[2..], 8),
        [b'0', b'b', ..] => (&lower[2..], 2),
        [b'0', _, ..] => (&lower[1..], 8),
        _ => (&*lower, 10),
    };
    // An underscore stands between two digits, or behind the base.
    let mut after_digit = base != 10;
    for byte in digits.bytes() {
        if byte == b'_' && !after_digit {
            return None;
        }
        after_digit = byte != b'_';
    }
    if !after_digit {
        return None;
    }
    parse_digits(&digits.replace('_', ""), base)
}

/// Reads a number without a sign, into any type it fits.
pub fn parse_uint<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    parse_unsigned(text)
        .and_then(|number| T::try_from(number).ok())
        .ok_or_else(|| format!("expected a non-negative integer, found {text:?}"))
}

/// Reads a number with or without a sign.
pub fn parse_int(text: &str) -> Result<i64, String> {
    let (negative, digits) = match text.as_bytes().first() {
        Some(b'-') => (true, &text[1..]),
        Some(b'+') => (false, &text[1..]),
        _ => (false, text),
    };
    parse_unsigned(digits)
        .map(i128::from)
        .and_then(|number| i64::try_from(if negative { -number } else { number }).ok())
        .ok_or_else(|| format!("expected a number, found {text:?}"))
}

/// Reads a count for which a negative number means as much as zero.
pub fn parse_count(text: &str) -> Result<usize, String> {
    parse_int(text).map(|number| usize::try_from(number).unwrap_or(0))
}

/// Reads a non-negative Go duration that may start with a number of days: `7d`, `1d12h`.
pub fn parse_days(text: &str) -> Result<Duration, String> {
    let (days, rest) = text.split_once('d').unwrap_or(("0", text));
    let rest = if rest.is_empty() && !text.is_empty() {
        "0"
    } else {
        rest
    };
    let is_valid = !text.contains('-')
        && days
            .bytes()
            .all(|byte| byte.is_ascii_digit() || byte == b'.');
    match (parse_duration(&format!("{days}h")), parse_duration(rest)) {
        (Ok(hours), Ok(rest)) if is_valid => Ok(hours * 24 + rest),
        _ => Err(format!(
            "expected a duration such as 36h or 7d, found {text:?}"
        )),
    }
}

/// Reads a duration in Go's notation: `300ms`, `1.5h`, `2h45m`, `0`. A negative one means as much as zero.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    parse_go_duration(text)
        .map_err(|_| format!("expected a duration such as 300ms, 10m or 2h45m, found {text:?}"))
}

/// The ways in which Go's `time.ParseDuration` fails.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DurationError {
    /// A number is malformed, or the duration is too long.
    Invalid,
    /// A number has no unit.
    MissingUnit,
    /// A number has this unknown unit.
    UnknownUnit(String),
}

/// Like [`parse_duration`], for callers that reproduce Go's error messages.
pub fn parse_go_duration(text: &str) -> Result<Duration, DurationError> {
    let bad = || DurationError::Invalid;
    let negative = text.starts_with('-');
    let mut rest = text.strip_prefix(['+', '-']).unwrap_or(text);
    if rest == "0" {
        return Ok(Duration::ZERO);
    }
    if rest.is_empty() {
        return Err(bad());
    }
    let mut total: u128 = 0;
    while !rest.is_empty() {
        let digits = rest
            .find(|c: char| !c.is_ascii_digit() && c != '.')
            .unwrap_or(rest.len());
        let (number, tail) = rest.split_at(digits);
        nanos(number, 0).ok_or_else(bad)?;
        let unit_len = tail
            .find(|c: char| c.is_ascii_digit() || c == '.')
            .unwrap_or(tail.len());
        let (unit, next) = tail.split_at(unit_len);
        let unit_nanos: u128 = match unit {
            "ns" => 1,
            "us" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => 60 * 1_000_000_000,
            "h" => 3_600 * 1_000_000_000,
            // The two micro signs Go accepts, written as code points to keep the source ASCII.
            "\u{b5}s" | "\u{3bc}s" => 1_000,
            "" => return Err(DurationError::MissingUnit),
            _ => return Err(DurationError::UnknownUnit(unit.to_owned())),
        };
        total = total
            .checked_add(nanos(number, unit_nanos).ok_or_else(bad)?)
            .ok_or_else(bad)?;
        rest = next;
    }
    // Go keeps a duration in an i64 of nanoseconds.
    let nanos = u64::try_from(total)
        .ok()
        .filter(|n| i64::try_from(*n).is_ok())
        .ok_or_else(bad)?;
    Ok(Duration::from_nanos(if negative { 0 } else { nanos }))
}

/// `number` (digits with at most one point) times `unit_nanos`, cut to whole nanoseconds.
fn nanos(number: &str, unit_nanos: u128) -> Option<u128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    let mut value = if whole.is_empty() {
        0
    } else {
        whole.parse::<u128>().ok()?.checked_mul(unit_nanos)?
    };
    let mut scale = unit_nanos;
    for digit in fraction.chars() {
        scale /= 10;
        value = value.checked_add(scale.checked_mul(u128::from(digit.to_digit(10)?))?)?;
    }
    Some(value)
}

#[cfg(test)]
mod tests;
