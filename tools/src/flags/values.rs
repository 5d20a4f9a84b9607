//! Values of flags and arguments as Go reads them, with Go's words for what is wrong.
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{OsStringValueParser, TypedValueParser};

use crate::go_text::go_quoted;

const SYNTAX: &str = "invalid syntax";
const RANGE: &str = "value out of range";

/// A switch: `--prefix`, `--prefix=false`.
pub(crate) fn boolean(text: &str) -> Result<bool, String> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err(strconv_error("ParseBool", text, SYNTAX)),
    }
}

/// A decimal number.
pub(crate) fn int(text: &str) -> Result<i64, String> {
    text.parse()
        .map_err(|error| number_error("ParseInt", text, &error))
}

/// The id of a lease, in hexadecimal digits.
pub(crate) fn lease_id(text: &str) -> Result<i64, String> {
    i64::from_str_radix(text, 16).map_err(|error| number_error("ParseInt", text, &error))
}

/// The id of a member, in hexadecimal digits.
pub(crate) fn member_id(text: &str) -> Result<u64, String> {
    if text.starts_with('+') {
        return Err(strconv_error("ParseUint", text, SYNTAX));
    }
    u64::from_str_radix(text, 16).map_err(|error| number_error("ParseUint", text, &error))
}

fn number_error(function: &str, text: &str, error: &std::num::ParseIntError) -> String {
    use std::num::IntErrorKind::{NegOverflow, PosOverflow};
    let what = match error.kind() {
        PosOverflow | NegOverflow => RANGE,
        _ => SYNTAX,
    };
    strconv_error(function, text, what)
}

fn strconv_error(function: &str, text: &str, cause: &str) -> String {
    format!(
        "strconv.{function}: parsing {}: {cause}",
        go_quoted(text.as_bytes())
    )
}

/// An integer flag in Go's literal syntax: `10`, `0xa`, `012`, `0o12`, `0b1010` or `1_000`.
/// `function` is the Go function to name in errors.
pub(crate) fn literal<T: TryFrom<i128>>(function: &str, text: &str) -> Result<T, String> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (radix, digits) = match unsigned.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &unsigned[2..]),
        [b'0', b'o' | b'O', ..] => (8, &unsigned[2..]),
        [b'0', b'b' | b'B', ..] => (2, &unsigned[2..]),
        [b'0', ..] => (8, unsigned),
        _ => (10, unsigned),
    };
    if unsigned.split('_').any(str::is_empty) || digits.contains(['+', '-']) {
        return Err(strconv_error(function, text, SYNTAX));
    }
    let magnitude = i128::from_str_radix(&digits.replace('_', ""), radix)
        .map_err(|error| number_error(function, text, &error))?;
    let value = if text.starts_with('-') {
        -magnitude
    } else {
        magnitude
    };
    T::try_from(value).map_err(|_| strconv_error(function, text, RANGE))
}

/// A list flag. pflag reads the first CSV record of the value, so items may be quoted.
pub(crate) fn list(text: &str) -> Result<Vec<String>, String> {
    let record = text
        .lines()
        .find(|line| !line.is_empty())
        .unwrap_or_default();
    let mut in_quotes = false;
    let fields = record.split(|c| {
        in_quotes ^= c == '"';
        c == ',' && !in_quotes
    });
    let unquote = |field: &str| match field
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'))
    {
        Some(inner) if !inner.replace("\"\"", "").contains('"') => Ok(inner.replace("\"\"", "\"")),
        None if !field.contains('"') => Ok(field.to_owned()),
        _ => Err("extraneous or missing \" in a list item".to_owned()),
    };
    fields.map(unquote).collect()
}

/// A path, which may be empty: what that means is not the parser's to say.
pub(crate) fn path() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().map(PathBuf::from)
}

/// A duration in Go's syntax, such as `5s` or `1m30s`. Negative durations become zero.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let error = |cause: &str| format!("time: {cause} duration {}", go_quoted(text.as_bytes()));
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut rest = text.strip_prefix(['+', '-']).unwrap_or(text);
    let mut total = Duration::ZERO;
    if rest == "0" {
        return Ok(total);
    }
    loop {
        let (number, tail) = rest.split_at(rest.find(|c| !is_numeric(c)).unwrap_or(rest.len()));
        let (unit, tail) = tail.split_at(tail.find(is_numeric).unwrap_or(tail.len()));
        let number: f64 = number.parse().map_err(|_| error("invalid"))?;
        let unit_seconds = match unit {
            "h" => 3600.0,
            "m" => 60.0,
            "s" => 1.0,
            "ms" => 1e-3,
            "us" | "\u{b5}s" | "\u{3bc}s" => 1e-6,
            "ns" => 1e-9,
            "" => return Err(error("missing unit in")),
            _ => {
                return Err(error(&format!(
                    "unknown unit {} in",
                    go_quoted(unit.as_bytes())
                )));
            }
        };
        total = Duration::try_from_secs_f64(number * unit_seconds)
            .ok()
            .and_then(|part| total.checked_add(part))
            .filter(|total| i64::try_from(total.as_nanos()).is_ok())
            .ok_or_else(|| error("invalid"))?;
        rest = tail;
        if rest.is_empty() {
            return Ok(if text.starts_with('-') {
                Duration::ZERO
            } else {
                total
            });
        }
    }
}

#[cfg(test)]
mod tests;
