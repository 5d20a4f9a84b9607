//! Escapes text from servers and their clients, so that it cannot control the terminal or forge a row.
use std::fmt::Write as _;

use serde::Serialize;

use crate::go_text::{go_quoted, printable};

fn is_printable(character: char) -> bool {
    printable(character.encode_utf8(&mut [0; 4]).as_bytes()).is_some()
}

/// Free text on one line, with unprintable characters escaped.
pub(crate) fn line(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if is_printable(character) {
            escaped.push(character);
        } else {
            escaped.extend(character.escape_default());
        }
    }
    escaped
}

/// A name or key as one table cell: `-` if it is empty, and quoted if it could be misread.
pub(crate) fn word(bytes: impl AsRef<[u8]>) -> String {
    let bytes = bytes.as_ref();
    match printable(bytes) {
        Some("") => "-".to_owned(),
        Some(text) if text != "-" && !text.contains([' ', '"', '\\']) => text.to_owned(),
        _ => go_quoted(bytes),
    }
}

/// Compact JSON. `serde_json` alone leaves DEL, C1 controls and bidirectional overrides unescaped.
pub(super) fn json(value: &impl Serialize) -> serde_json::Result<String> {
    let mut escaped = String::new();
    for character in serde_json::to_string(value)?.chars() {
        if is_printable(character) {
            escaped.push(character);
        } else {
            for unit in character.encode_utf16(&mut [0; 2]) {
                let _infallible = write!(escaped, "\\u{unit:04x}");
            }
        }
    }
    Ok(escaped)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_never_reach_the_terminal() {
        let name = "a\x1b[2J\n\u{9b}\u{202e} b";
        assert_eq!(line(name), r"a\u{1b}[2J\n\u{9b}\u{202e} b");
        assert_eq!(word(name), r#""a\x1b[2J\n\u009b\u202e b""#);
        let json = json(&name).unwrap();
        assert_eq!(json, r#""a\u001b[2J\n\u009b\u202e b""#);
        assert_eq!(serde_json::from_str::<String>(&json).unwrap(), name);
    }

    #[test]
    fn a_word_is_quoted_only_if_it_is_ambiguous() {
        assert_eq!(
            ["", "-", "a/b", "a b"].map(word),
            ["-", "\"-\"", "a/b", "\"a b\""]
        );
    }
}
