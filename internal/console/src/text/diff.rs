//! What changed between two values, line by line.
use super::bytes::{Layout, Markup, markup};
use super::changes::{Side, changed_lines};
use super::value::{SHOWN_BYTES, lines};

/// Lines that are shown of one change.
const MAX_LINES: usize = 200;
/// Equal lines around each difference.
const CONTEXT: usize = 2;

/// A line of a difference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) side: Side,
    pub(crate) text: Markup,
}

impl Side {
    /// The class of the line's style.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Both => "same",
            Self::Old => "old",
            Self::New => "new",
            Self::Gap => "gap",
        }
    }

    pub(crate) const fn sign(self) -> &'static str {
        match self {
            Self::Both => " ",
            Self::Old => "-",
            Self::New => "+",
            Self::Gap => "~",
        }
    }
}

/// The lines that differ, and those around them. Empty for equal values.
pub(crate) fn diff(old: &[u8], new: &[u8]) -> Vec<Line> {
    let cut = |value: &[u8]| {
        let mut text = lines(value);
        text.truncate(text.floor_char_boundary(SHOWN_BYTES));
        text
    };
    let (old, new) = (cut(old), cut(new));
    let changes = changed_lines(&old, &new, CONTEXT);
    let told = |(side, text): &(Side, &str)| Line {
        side: *side,
        text: markup(text.as_bytes(), Layout::Block),
    };
    let mut found: Vec<Line> = changes.iter().take(MAX_LINES).map(told).collect();
    if changes.len() > MAX_LINES {
        found.push(told(&(Side::Gap, "")));
    }
    found
}

#[cfg(test)]
mod tests;
