//! Messages of protobuf without their definition: fields by number, and an outline of what they hold.
#![deny(clippy::indexing_slicing, clippy::as_conversions)]

use super::bytes::{is_text, plain};

/// Messages inside of messages that are followed.
const MAX_DEPTH: usize = 16;
/// Longest text of a line.
const MAX_TEXT_BYTES: usize = 200;

/// What a field holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content<'a> {
    Varint(u64),
    Fixed(u64),
    /// Text, bytes or a message.
    Bytes(&'a [u8]),
}

/// The bytes are no message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NoMessage;

/// The fields of a message, in the order in which they are written. Nothing follows an error.
#[derive(Clone, Debug)]
pub(crate) struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    pub(crate) const fn of(message: &'a [u8]) -> Self {
        Self(message)
    }

    fn varint(&mut self) -> Option<u64> {
        prost::encoding::decode_varint(&mut self.0).ok()
    }

    fn take(&mut self, length: u64) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(usize::try_from(length).ok()?)?;
        self.0 = rest;
        Some(taken)
    }

    fn field(&mut self) -> Option<(u64, Content<'a>)> {
        let tag = self.varint()?;
        let number = tag >> 3;
        if number == 0 || number >= 1 << 29 {
            return None;
        }
        let little_endian = |bytes: &[u8]| {
            let bytes = bytes.iter().rev();
            bytes.fold(0, |value, byte| value << 8 | u64::from(*byte))
        };
        let content = match tag & 7 {
            0 => Content::Varint(self.varint()?),
            1 => Content::Fixed(little_endian(self.take(8)?)),
            2 => {
                let length = self.varint()?;
                Content::Bytes(self.take(length)?)
            }
            5 => Content::Fixed(little_endian(self.take(4)?)),
            _ => return None,
        };
        Some((number, content))
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = Result<(u64, Content<'a>), NoMessage>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.0.is_empty() {
            return None;
        }
        let field = self.field();
        if field.is_none() {
            self.0 = &[];
        }
        Some(field.ok_or(NoMessage))
    }
}

/// The first field of this number that holds bytes.
pub(crate) fn bytes_of(message: &[u8], number: u64) -> Option<&[u8]> {
    Fields::of(message)
        .map_while(Result::ok)
        .find_map(|field| match field {
            (found, Content::Bytes(bytes)) if found == number => Some(bytes),
            _ => None,
        })
}

/// A line of an outline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) depth: usize,
    pub(crate) number: u64,
    /// Empty for a message, whose fields follow.
    pub(crate) text: String,
}

impl Line {
    /// As it stands below the message that it is in.
    pub(crate) fn indented(&self) -> String {
        format!("{}{}: {}", "  ".repeat(self.depth), self.number, self.text)
    }
}

/// The fields of a message and of those in it, as far as `max_lines` go. `None` if the bytes are no message.
pub(crate) fn outline(message: &[u8], max_lines: usize) -> Option<Vec<Line>> {
    let mut lines = Vec::new();
    add(message, 0, Some(max_lines), &mut lines)?;
    Some(lines)
}

/// Like [`outline`], but omits nothing, so that every change shows in a diff. Text keeps its line breaks.
pub(crate) fn full_outline(message: &[u8]) -> Option<Vec<Line>> {
    let mut lines = Vec::new();
    add(message, 0, None, &mut lines)?;
    Some(lines)
}

fn add(
    message: &[u8],
    depth: usize,
    max_lines: Option<usize>,
    lines: &mut Vec<Line>,
) -> Option<()> {
    // All of it has to be a message before any of it is believed.
    if Fields::of(message).any(|field| field.is_err()) {
        return None;
    }
    for (number, content) in Fields::of(message).map_while(Result::ok) {
        if max_lines.is_some_and(|max| lines.len() >= max) {
            break;
        }
        let mut line = |text| {
            lines.push(Line {
                depth,
                number,
                text,
            });
        };
        match content {
            Content::Varint(value) | Content::Fixed(value) => line(value.to_string()),
            Content::Bytes(bytes) if is_text(bytes) && max_lines.is_none() => {
                let text: Vec<_> = bytes.split(|byte| *byte == b'\n').map(plain).collect();
                let line_break = format!("\n{}| ", "  ".repeat(depth + 1));
                line(format!("\"{}\"", text.join(&line_break)));
            }
            Content::Bytes(bytes) if is_text(bytes) => line(shortened(bytes)),
            Content::Bytes(bytes) => {
                line(String::new());
                let at = lines.len();
                let is_message =
                    depth < MAX_DEPTH && add(bytes, depth + 1, max_lines, lines).is_some();
                if !is_message
                    && let Some(line) = at.checked_sub(1).and_then(|at| lines.get_mut(at))
                {
                    line.text = match max_lines {
                        Some(_) => format!("{} bytes", bytes.len()),
                        None => format!("\"{}\"", bytes.escape_ascii()),
                    };
                }
            }
        }
    }
    Some(())
}

fn shortened(bytes: &[u8]) -> String {
    match bytes.get(..MAX_TEXT_BYTES) {
        Some(start) if bytes.len() > MAX_TEXT_BYTES => {
            // A character may have been cut.
            let start = start.utf8_chunks().next().map_or("", |chunk| chunk.valid());
            format!("\"{}..\" ({} bytes)", plain(start.as_bytes()), bytes.len())
        }
        _ => format!("\"{}\"", plain(bytes)),
    }
}

#[cfg(test)]
mod tests;
