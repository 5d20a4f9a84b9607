//! Adds the spaces that YAML 1.2 requires and etcd's parser does not.
//!
//! etcd ignores indentation inside quotes and brackets, and accepts a comment directly after them. Our parser has no
//! such mode, but its errors locate each case. The added spaces change neither values nor line numbers.
use saphyr_parser::{Event, Marker, Parser};

/// Each round parses the text again, so their number is limited.
const MAX_ROUNDS: usize = 512;

pub(super) fn normalize(text: &str) -> String {
    let mut chars: Vec<char> = text.chars().collect();
    for _ in 0..MAX_ROUNDS {
        let Some(positions) = missing_spaces(&chars) else {
            break;
        };
        let mut positions = positions.into_iter().peekable();
        let spaced = chars
            .into_iter()
            .enumerate()
            .flat_map(|(at, c)| [positions.next_if_eq(&at).map(|_| ' '), Some(c)]);
        chars = spaced.flatten().collect();
    }
    chars.into_iter().collect()
}

/// The ascending positions that need a space, if that is the first error in the first document.
fn missing_spaces(chars: &[char]) -> Option<Vec<usize>> {
    let text: String = chars.iter().collect();
    let mut parser = Parser::new_from_str(&text);
    let mut brackets = 0_usize;
    let error = loop {
        match parser.next_event()? {
            Ok((Event::DocumentEnd | Event::StreamEnd, _)) => return None,
            Ok((Event::SequenceStart(..) | Event::MappingStart(..), span)) => {
                let is_flow = matches!(chars.get(span.start.index()), Some('[' | '{'));
                brackets += usize::from(is_flow || brackets > 0);
            }
            Ok((Event::SequenceEnd | Event::MappingEnd, _)) => {
                brackets = brackets.saturating_sub(1);
            }
            Ok(_) => {}
            Err(error) => break error,
        }
    };
    let at = error.marker();
    match error.info() {
        "comments must be separated from other tokens by whitespace" => Some(vec![at.index()]),
        "invalid indentation in quoted scalar" => continuation_lines(chars, at.index()),
        // The parser reports these only inside quotes or brackets.
        "invalid indentation"
        | "invalid indentation in flow construct"
        | "tab cannot be used as indentation" => line_start(at),
        "tabs disallowed within this context (block indentation)" if brackets > 0 => line_start(at),
        _ => None,
    }
}

fn line_start(at: &Marker) -> Option<Vec<usize>> {
    Some(vec![at.index().checked_sub(at.col())?])
}

/// The start of each further line of the quoted string at `start`. `None` if the string does not end.
fn continuation_lines(chars: &[char], start: usize) -> Option<Vec<usize>> {
    let mut rest = chars.iter().copied().enumerate().skip(start).peekable();
    let (_, quote) = rest.next()?;
    let mut lines = Vec::new();
    loop {
        let (at, c) = rest.next()?;
        match (quote, c, rest.peek().map(|(_, next)| *next)) {
            ('"', '\\', Some('"' | '\\')) | ('\'', '\'', Some('\'')) => {
                rest.next();
            }
            (_, '\n', _) => lines.push(at + 1),
            _ if c == quote => return Some(lines),
            _ => {}
        }
    }
}
