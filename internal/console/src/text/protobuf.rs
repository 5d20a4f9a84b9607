//! Messages of protobuf without their definition: fields by number, and an outline of what they hold.
#![deny(clippy::indexing_slicing, clippy::as_conversions)]

use varve_client::proto::wire::{Fields, Value};

use super::bytes::{is_text, plain};

/// Messages inside of messages that are followed.
const MAX_DEPTH: usize = 16;
/// Longest text of a line.
const MAX_TEXT_BYTES: usize = 200;

/// The contents of the length-delimited fields with this number.
pub(crate) fn repeated_bytes(message: &[u8], number: u64) -> impl Iterator<Item = &[u8]> {
    Fields::new(message)
        .map_while(Result::ok)
        .filter(move |field| u64::from(field.number) == number)
        .filter_map(|field| field.bytes().ok())
}

/// The first field of this number that holds bytes.
pub(crate) fn bytes_of(message: &[u8], number: u64) -> Option<&[u8]> {
    repeated_bytes(message, number).next()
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
    if Fields::new(message).any(|field| field.is_err()) {
        return None;
    }
    for field in Fields::new(message).map_while(Result::ok) {
        if max_lines.is_some_and(|max| lines.len() >= max) {
            break;
        }
        let mut line = |text| {
            lines.push(Line {
                depth,
                number: field.number.into(),
                text,
            });
        };
        match field.value {
            Value::Varint(value) | Value::Fixed64(value) => line(value.to_string()),
            Value::Fixed32(value) => line(value.to_string()),
            Value::Group => return None,
            Value::Len(bytes, _) if is_text(bytes) && max_lines.is_none() => {
                let text: Vec<_> = bytes.split(|byte| *byte == b'\n').map(plain).collect();
                let line_break = format!("\n{}| ", "  ".repeat(depth + 1));
                line(format!("\"{}\"", text.join(&line_break)));
            }
            Value::Len(bytes, _) if is_text(bytes) => line(shortened(bytes)),
            Value::Len(bytes, _) => {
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
