//! Values of flags and arguments as Go reads them, with Go's words for what is wrong.
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{OsStringValueParser, TypedValueParser};

/// A switch: `--prefix`, `--prefix=false`.
pub(crate) fn boolean(text: &str) -> Result<bool, String> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err(format!(
            "strconv.ParseBool: parsing {text:?}: invalid syntax"
        )),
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
    u64::from_str_radix(text, 16).map_err(|error| number_error("ParseUint", text, &error))
}

fn number_error(function: &str, text: &str, error: &std::num::ParseIntError) -> String {
    use std::num::IntErrorKind::{NegOverflow, PosOverflow};
    let what = match error.kind() {
        PosOverflow | NegOverflow => "value out of range",
        _ => "invalid syntax",
    };
    format!("strconv.{function}: parsing {text:?}: {what}")
}

/// A path, which may be empty: what that means is not the parser's to say.
pub(crate) fn path() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().map(PathBuf::from)
}

/// A length of time: `5s`, `1m30s`.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    crate::bench::duration(text)
}

#[cfg(test)]
mod tests;
