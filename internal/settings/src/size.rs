//! Parses the sizes in flags, such as `1048576` or `8GiB`.
use varve_syntax::{parse_digits, parse_int, parse_uint};

const SIZE_UNITS: [(&str, u64); 14] = [
    ("", 1),
    ("B", 1),
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
    // As in Kubernetes.
    ("Ki", 1 << 10),
    ("Mi", 1 << 20),
    ("Gi", 1 << 30),
    ("Ti", 1 << 40),
    ("KB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
];

/// Parses a positive size such as `4096`, `100MiB` or `2GB`.
pub(super) fn parse_size(text: &str) -> Result<u64, String> {
    let unit = text.trim_start_matches(|c: char| c.is_ascii_digit());
    let number = parse_digits::<u64>(&text[..text.len() - unit.len()], 10);
    let factor = SIZE_UNITS
        .iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(unit));
    match (number, factor) {
        (Some(0), Some(_)) => Err("the size must be greater than 0".to_owned()),
        (Some(number), Some((_, factor))) => number
            .checked_mul(*factor)
            .ok_or_else(|| format!("the size {text} is too large")),
        _ => Err(format!(
            "expected a whole number of bytes, or a size such as 512KiB, 100MiB or 2GB, found {text:?}"
        )),
    }
}

/// Parses a size with a unit, or any non-negative integer that etcd accepts.
pub(super) fn parse_bytes<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    parse_uint(text).or_else(|error| parse_with_unit(text, error))
}

/// Like [`parse_bytes`], but the integer may have a sign.
pub(super) fn parse_signed_bytes(text: &str) -> Result<i64, String> {
    parse_int(text).or_else(|error| parse_with_unit(text, error))
}

fn parse_with_unit<T: TryFrom<u64>>(text: &str, integer_error: String) -> Result<T, String> {
    // Without a unit, Go's syntax applies, in which `08` is invalid.
    if !text.ends_with(char::is_alphabetic) {
        return Err(integer_error);
    }
    T::try_from(parse_size(text)?).map_err(|_| format!("the size {text} is too large"))
}
