//! Decides which characters of users' text can be shown as they are.
use icu_properties::CodePointMapData;
use icu_properties::props::{GeneralCategory, GeneralCategoryGroup};

/// Go's `strconv.IsPrint`. `escape_debug` is no substitute, because its rule changes between Rust releases.
pub fn is_printable(c: char) -> bool {
    const UNPRINTABLE: GeneralCategoryGroup =
        GeneralCategoryGroup::Other.union(GeneralCategoryGroup::Separator);
    c == ' ' || !UNPRINTABLE.contains(CodePointMapData::<GeneralCategory>::new().get(c))
}

/// Escapes unprintable characters, quotes and backslashes, so that text cannot control a terminal or forge a line.
pub fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if is_printable(c) && !matches!(c, '\'' | '"' | '\\') {
            escaped.push(c);
        } else {
            escaped.extend(c.escape_default());
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printable_characters_are_letters_marks_numbers_punctuation_symbols_and_space() {
        // Marks in Hindi and Thai, an enclosing mark, a Hangul filler and an emoji's variation selector.
        for c in "a 1.$\u{941}\u{9be}\u{e48}\u{20dd}\u{3164}\u{fe0f}\u{1f600}".chars() {
            assert!(is_printable(c), "{c:?}");
        }
        // Controls, a bidirectional override, separators, private use and a noncharacter.
        for c in "\0\u{7f}\u{9b}\u{202e}\u{2028}\u{2029}\u{3000}\u{e000}\u{ffff}".chars() {
            assert!(!is_printable(c), "{c:?}");
        }
    }

    #[test]
    fn escaping_keeps_combining_marks() {
        let text = "\u{939}\u{93f}\u{902}\u{926}\u{940} e\u{301}";
        assert_eq!(escape(text), text);
        assert_eq!(escape("'\"\\\n\u{1b}\u{202e}"), r#"\'\"\\\n\u{1b}\u{202e}"#);
    }
}
