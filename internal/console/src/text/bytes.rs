//! Keys and values as text that cannot deceive: whatever a reader would not see, or would see in another place than it
//! stands, is written as an escape.
use std::fmt;

use askama::filters::{Escaper as _, Html, HtmlSafe};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

/// What a link's parameter may have as it is.
const PARAMETER: AsciiSet = NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~')
    .remove(b'/')
    .remove(b':');

/// HTML that was made here and needs no escaping.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Markup(String);

impl fmt::Display for Markup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl HtmlSafe for Markup {}

/// What stays as it is beside printable characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// Nothing: the text is one line.
    Line,
    /// Line feeds and tabs.
    Block,
}

impl Layout {
    fn shows(self, c: char) -> bool {
        match c {
            '\n' | '\t' => self == Self::Block,
            _ => !c.is_control() && !is_invisible(c),
        }
    }
}

/// Characters without a shape, and those that move others: a name with them looks like another one.
fn is_invisible(c: char) -> bool {
    matches!(c,
        '\u{ad}' | '\u{61c}' | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}'
        | '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{fff0}'..='\u{fffb}' | '\u{e0000}'..='\u{e0fff}')
}

/// Calls `text` for what is shown as it is, and `escape` for the rest.
fn walk(bytes: &[u8], layout: Layout, mut piece: impl FnMut(&str, bool)) {
    for chunk in bytes.utf8_chunks() {
        let mut rest = chunk.valid();
        while let Some(at) = rest.find(|c| !layout.shows(c)) {
            let (plain, hidden) = rest.split_at(at);
            piece(plain, false);
            let mut chars = hidden.chars();
            if let Some(c) = chars.next() {
                let escape = if c.is_ascii() {
                    format!("\\x{:02x}", u32::from(c))
                } else {
                    format!("\\u{{{:x}}}", u32::from(c))
                };
                piece(&escape, true);
            }
            rest = chars.as_str();
        }
        piece(rest, false);
        for byte in chunk.invalid() {
            piece(&format!("\\x{byte:02x}"), true);
        }
    }
}

/// Bytes as plain text.
pub(crate) fn plain(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    walk(bytes, Layout::Line, |piece, _| text.push_str(piece));
    text
}

/// Bytes as HTML, in which escapes look different from text that reads the same.
pub(crate) fn markup(bytes: &[u8], layout: Layout) -> Markup {
    let mut html = String::with_capacity(bytes.len() + bytes.len() / 8);
    walk(bytes, layout, |piece, is_escape| {
        if is_escape {
            html.push_str("<i>");
        }
        push_escaped(&mut html, piece);
        if is_escape {
            html.push_str("</i>");
        }
    });
    Markup(html)
}

/// The same for a key.
pub(crate) fn key(bytes: &[u8]) -> Markup {
    markup(bytes, Layout::Line)
}

fn push_escaped(html: &mut String, text: &str) {
    Html.write_escaped_str(html, text)
        .expect("a String takes everything");
}

/// Whether all of it can be shown as it is.
pub(crate) fn is_text(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes).is_ok_and(|text| text.chars().all(|c| Layout::Block.shows(c)))
}

/// Bytes as the value of a link's parameter.
pub(crate) fn parameter(bytes: &[u8]) -> String {
    percent_encode(bytes, &PARAMETER).to_string()
}

#[cfg(test)]
mod tests;
