use percent_encoding::percent_decode;
use proptest::prelude::*;

use super::{Layout, is_text, key, markup, parameter, plain};

#[test]
fn markup_in_a_key_is_text() {
    let shown = key(b"<script>alert(1)</script>&\"'").to_string();
    assert_eq!(
        shown,
        "&#60;script&#62;alert(1)&#60;/script&#62;&#38;&#34;&#39;"
    );
}

#[test]
fn what_is_not_seen_is_written_as_an_escape() {
    assert_eq!(plain(b"a\0b\xffc\n"), "a\\x00b\\xffc\\x0a");
    // An override that shows the rest from right to left.
    assert_eq!(
        plain("invoice\u{202e}gpj.exe".as_bytes()),
        "invoice\\u{202e}gpj.exe"
    );
    assert_eq!(key(b"\x1b[31m").to_string(), "<i>\\x1b</i>[31m");
    assert_eq!(markup(b"a\tb\n", Layout::Block).to_string(), "a\tb\n");
    assert!(is_text("gr\u{fc}n\n".as_bytes()));
    assert!(!is_text(b"\x07") && !is_text(b"\xff"));
}

proptest! {
    /// No input opens a tag, ends an attribute, or holds a character that a terminal or browser would obey.
    #[test]
    fn any_bytes_are_shown_harmlessly(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let shown = key(&bytes).to_string();
        let without = shown.replace("<i>", "").replace("</i>", "");
        prop_assert!(!without.contains(['<', '>', '"', '\'']));
        prop_assert!(!without.chars().any(char::is_control));
    }

    #[test]
    fn a_parameter_is_the_same_bytes_again(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let written = parameter(&bytes);
        prop_assert!(!written.contains(['&', '+', '#', '"', '<', ' ']));
        prop_assert_eq!(percent_decode(written.as_bytes()).collect::<Vec<u8>>(), bytes);
    }
}
