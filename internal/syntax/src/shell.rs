//! Quoting for the commands that messages suggest.
use std::fmt::Write as _;
use std::path::Path;

/// Quotes a word. Unprintable bytes need `$'...'`, which bash and zsh support.
pub fn word(word: &[u8]) -> String {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"/._-:,".contains(byte);
    let text = std::str::from_utf8(word).ok();
    let is_printable = |c: char| "'\"\\".contains(c) || c.escape_debug().len() == 1;
    match text.filter(|text| text.chars().all(is_printable)) {
        Some(text) if !word.is_empty() && word.iter().all(is_plain) => text.to_owned(),
        Some(text) => format!("'{}'", text.replace('\'', r"'\''")),
        None => {
            let mut text = "$'".to_owned();
            for byte in word {
                if is_plain(byte) {
                    text.push(char::from(*byte));
                } else {
                    let _infallible = write!(text, "\\{byte:03o}");
                }
            }
            text + "'"
        }
    }
}

/// Quotes a path, so that it is taken for neither an option nor `tar`'s `HOST:FILE`.
pub fn path(path: &Path) -> String {
    let bytes = path.as_os_str().as_encoded_bytes();
    if bytes.starts_with(b"-") || (bytes.contains(&b':') && path.is_relative()) {
        return word(&[b"./", bytes].concat());
    }
    word(bytes)
}

/// Joins the flags that have a value, which is already quoted.
pub fn flags<'a>(flags: impl IntoIterator<Item = (&'a str, Option<String>)>) -> String {
    let given = flags.into_iter();
    let given = given.filter_map(|(name, value)| Some(format!("--{name} {}", value?)));
    given.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_quoted_for_the_shell() {
        assert_eq!(word(b"/a/b-1"), "/a/b-1");
        assert_eq!(word(b""), "''");
        assert_eq!(word(b"it's $(x)"), r"'it'\''s $(x)'");
        assert_eq!(word(b"a\n\xff'1"), r"$'a\012\377\0471'");
    }

    #[test]
    fn paths_are_neither_options_nor_hosts() {
        assert_eq!(path(Path::new("-rf")), "./-rf");
        assert_eq!(path(Path::new("03:00.tar")), "./03:00.tar");
        assert_eq!(path(Path::new("/a b/03:00")), "'/a b/03:00'");
    }
}
