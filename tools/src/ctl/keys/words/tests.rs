use super::*;

fn check(line: &str, expected: &[&[u8]]) {
    assert_eq!(words(line.as_bytes()).unwrap(), expected, "{line}");
}

#[test]
fn quotes_hold_words_together() {
    check("put  key1 \"a \\x41\\n\"", &[b"put", b"key1", b"a A\n"]);
    check("put 'a \"b\\n' c", &[b"put", b"a \"b\\n", b"c"]);
    check("put \"\" ''", &[b"put", b"", b""]);
    check("get a\"b c", &[b"get", b"a\"b", b"c"]);
    check("", &[]);
}

#[test]
fn a_lonely_quote_is_left_out() {
    check("get \"a b", &[b"get", b"a", b"b"]);
}

#[test]
fn a_wrong_escape_is_refused() {
    assert_eq!(words(b"get \"\\q\"").unwrap_err().code, 3);
}

#[test]
fn only_ascii_whitespace_separates_words() {
    for space in [
        '\u{b}', '\u{85}', '\u{a0}', '\u{2003}', '\u{2028}', '\u{3000}',
    ] {
        let key = format!("{space}a{space}z");
        check(&format!("del {key}"), &[b"del", key.as_bytes()]);
    }
    check("a\tb\x0cc\rd", &[b"a", b"b", b"c", b"d"]);
    assert_eq!(words(b"\xe9 '\xff'").unwrap(), [[0xe9], [0xff]]);
}
