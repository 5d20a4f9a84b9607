//! Text as Go programs print it: quoted strings, protobuf's quoted bytes, and times.
//!
//! Used by the dump tools and varvectl, whose listings are those of etcd's.
use std::fmt::Write as _;

use varve_syntax::is_printable;

fn push(out: &mut String, what: impl std::fmt::Display) {
    write!(out, "{what}").expect("a String takes everything");
}

/// Two hexadecimal digits a byte.
pub(crate) fn hex(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let digit = |nibble: u8| char::from(DIGITS[usize::from(nibble)]);
    bytes
        .iter()
        .flat_map(|byte| [digit(byte >> 4), digit(byte & 15)])
        .collect()
}

/// The reverse of `hex`.
pub fn unhex(text: &[u8]) -> Option<Vec<u8>> {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let byte = |pair: &[u8]| u8::try_from(digit(pair[0])? << 4 | digit(*pair.get(1)?)?).ok();
    text.chunks(2).map(byte).collect()
}

/// Bytes in quotes, three octal digits for what is not printable ASCII.
pub(crate) fn octal_quoted(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len() + 2);
    out.push('"');
    for byte in bytes {
        match byte {
            b'\n' => out.push_str("\\n"),
            b'\r' => out.push_str("\\r"),
            b'\t' => out.push_str("\\t"),
            b'"' => out.push_str("\\\""),
            b'\\' => out.push_str("\\\\"),
            0x20..=0x7e => out.push(char::from(*byte)),
            other => {
                let digit = |shift: u8| char::from(b'0' + (other >> shift & 7));
                out.extend(['\\', digit(6), digit(3), digit(0)]);
            }
        }
    }
    out.push('"');
    out
}

/// A string in quotes as Go's `%q` writes it.
pub fn go_quoted(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len() + 2);
    out.push('"');
    for chunk in bytes.utf8_chunks() {
        chunk
            .valid()
            .chars()
            .for_each(|c| push_go_char(&mut out, c));
        for byte in chunk.invalid() {
            push(&mut out, format_args!("\\x{byte:02x}"));
        }
    }
    out.push('"');
    out
}

fn push_go_char(out: &mut String, c: char) {
    match c {
        '\u{7}' => out.push_str("\\a"),
        '\u{8}' => out.push_str("\\b"),
        '\u{c}' => out.push_str("\\f"),
        '\n' => out.push_str("\\n"),
        '\r' => out.push_str("\\r"),
        '\t' => out.push_str("\\t"),
        '\u{b}' => out.push_str("\\v"),
        '"' => out.push_str("\\\""),
        '\\' => out.push_str("\\\\"),
        c if u32::from(c) < 0x20 || c == '\u{7f}' => {
            push(out, format_args!("\\x{:02x}", u32::from(c)));
        }
        c if is_printable(c) => out.push(c),
        c if u32::from(c) < 0x1_0000 => push(out, format_args!("\\u{:04x}", u32::from(c))),
        c => push(out, format_args!("\\U{:08x}", u32::from(c))),
    }
}

/// Reads a text in quotes at the beginning of `text`, with the escapes that `%q` writes or plain between backquotes. Returns
/// it and what follows.
pub fn go_unquoted(text: &str) -> Option<(Vec<u8>, &str)> {
    if let Some(raw) = text.strip_prefix('`') {
        let (raw, rest) = raw.split_once('`')?;
        return Some((raw.into(), rest));
    }
    let mut rest = text.strip_prefix('"')?;
    let mut out = Vec::new();
    loop {
        let next = rest.chars().next()?;
        rest = &rest[next.len_utf8()..];
        match next {
            '"' => return Some((out, rest)),
            '\\' => rest = unescape(rest, &mut out)?,
            other => out.extend_from_slice(other.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
}

/// Reads what stands behind a backslash, and returns what follows.
fn unescape<'a>(text: &'a str, out: &mut Vec<u8>) -> Option<&'a str> {
    let kind = text.chars().next()?;
    let number = |from: usize, to: usize, radix| {
        let digits = text
            .get(from..to)
            .filter(|digits| !digits.starts_with('+'))?;
        u32::from_str_radix(digits, radix).ok()
    };
    let (length, byte) = match kind {
        'a' => (1, 7),
        'b' => (1, 8),
        'f' => (1, 12),
        'n' => (1, b'\n'),
        'r' => (1, b'\r'),
        't' => (1, b'\t'),
        'v' => (1, 11),
        '\\' | '"' => (1, u8::try_from(kind).ok()?),
        'x' => (3, u8::try_from(number(1, 3, 16)?).ok()?),
        '0'..='7' => (3, u8::try_from(number(0, 3, 8)?).ok()?),
        'u' | 'U' => {
            let length = if kind == 'u' { 5 } else { 9 };
            let letter = char::from_u32(number(1, length, 16)?)?;
            out.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
            return text.get(length..);
        }
        _ => return None,
    };
    out.push(byte);
    text.get(length..)
}

/// The text that bytes are, if all of it can be shown as it is.
pub fn printable(bytes: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(bytes).ok()?;
    text.chars().all(is_printable).then_some(text)
}

/// A string in quotes, its middle left out when it is longer than `head` and `tail` together.
pub(crate) fn excerpt(bytes: &[u8], head: usize, tail: usize) -> String {
    if head + tail > bytes.len() {
        return go_quoted(bytes);
    }
    let (first, last) = (&bytes[..head], &bytes[bytes.len() - tail..]);
    format!("{}...{}", go_quoted(first), go_quoted(last))
}

/// Decodes UTF-8 like Go, which replaces each invalid byte with U+FFFD.
pub fn go_runes(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|_| char::REPLACEMENT_CHARACTER));
    }
    text
}

/// Trims Unicode whitespace like `strings.TrimSpace`, keeping invalid UTF-8 intact.
pub fn trim_space(bytes: &[u8]) -> &[u8] {
    let text = String::from_utf8_lossy(bytes);
    let rest = text.trim_start();
    let (leading, trailing) = (text.len() - rest.len(), rest.len() - rest.trim_end().len());
    &bytes[leading..bytes.len() - trailing]
}

/// Formats like Go's `%x`, which prints a sign where Rust prints two's complement.
#[derive(Clone, Copy, Debug)]
pub struct Signed(pub i64);

impl std::fmt::LowerHex for Signed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad_integral(self.0 >= 0, "0x", &format!("{:x}", self.0.unsigned_abs()))
    }
}

/// Nanoseconds since 1970 as Go prints a time in UTC.
pub(crate) fn go_time(unix_nanos: i64) -> String {
    let time = varve_v2store::Time::from_unix_nanos(unix_nanos).to_string();
    time.replace('T', " ").replace('Z', " +0000 UTC")
}

#[cfg(test)]
mod tests;
