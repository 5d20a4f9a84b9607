//! Lines that commands read from standard input, split into words.
use crate::ctl::failure::{Exit, Failure};
use crate::go_text::{go_runes, go_unquoted};

/// Splits a line at ASCII whitespace. Words may stand in single quotes, as they are, or in double quotes, with Go's escapes; a quote
/// without its partner is left out.
pub(super) fn words(line: &[u8]) -> Result<Vec<Vec<u8>>, Failure> {
    let mut words = Vec::new();
    let mut rest = line.trim_ascii_start();
    while let Some(first) = rest.first() {
        let length = match first {
            b'"' => quoted_length(rest),
            b'\'' => rest[1..]
                .iter()
                .position(|byte| *byte == b'\'')
                .map(|end| end + 2),
            _ => rest
                .iter()
                .position(u8::is_ascii_whitespace)
                .or(Some(rest.len())),
        };
        let Some(length) = length else {
            rest = rest[1..].trim_ascii_start();
            continue;
        };
        let (word, tail) = rest.split_at(length);
        words.push(match first {
            b'"' => match go_unquoted(&go_runes(word)) {
                Some((text, "")) => text,
                _ => return Err(Failure::new(Exit::Input, "invalid syntax")),
            },
            b'\'' => word[1..length - 1].into(),
            _ => word.into(),
        });
        rest = tail.trim_ascii_start();
    }
    Ok(words)
}

/// Length of a text in double quotes at the beginning, with them.
fn quoted_length(text: &[u8]) -> Option<usize> {
    let mut is_escaped = false;
    for (at, byte) in text.iter().enumerate().skip(1) {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => return Some(at + 1),
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests;
