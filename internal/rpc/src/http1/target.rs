//! Escapes characters that Go's `net/http` accepts in a request target but hyper rejects.
//!
//! curl sends them unescaped, for example in `?prevValue="a"`. This module follows the message framing only to find
//! request lines. hyper validates the framing, and closes the connection if it is invalid.
use bytes::BytesMut;
use percent_encoding::{AsciiSet, percent_encode};

/// Non-ASCII bytes are always escaped.
const REJECTED: &AsciiSet = &AsciiSet::EMPTY
    .add(b'"')
    .add(b'<')
    .add(b'>')
    .add(b'`')
    .add(b'#');
/// How many bytes of each line are kept, which is enough for a length.
const LINE_PREFIX: usize = 128;

#[derive(Clone, Copy, Debug, Default)]
enum State {
    #[default]
    RequestLine,
    /// The body's length, or `None` if it is chunked.
    Headers(Option<usize>),
    /// The number of bytes left.
    Body(usize),
    ChunkSize,
    /// The number of bytes left, including the final CRLF.
    Chunk(usize),
    Trailers,
    /// After an upgrade request or unrecognized framing, any input may be data.
    Opaque,
}

/// Percent-encodes the request lines of one connection, however its input is split into reads.
#[derive(Debug, Default)]
pub(super) struct Escaper {
    state: State,
    line: Vec<u8>,
}

impl Escaper {
    /// Consumes the next input, and returns its replacement if it needs escaping.
    pub(super) fn escape(&mut self, input: &[u8]) -> Option<BytesMut> {
        let mut output = None;
        let mut start = 0;
        while start < input.len() {
            let is_request_line = matches!(self.state, State::RequestLine);
            let part = &input[start..start + self.advance(&input[start..])];
            let encoded = || percent_encode(part, REJECTED).map(str::as_bytes);
            if is_request_line && encoded().next() != Some(part) {
                output
                    .get_or_insert_with(|| BytesMut::from(&input[..start]))
                    .extend(encoded().flatten());
            } else if let Some(output) = &mut output {
                output.extend_from_slice(part);
            }
            start += part.len();
        }
        output
    }

    /// Consumes at most one line, body or chunk, and returns the number of bytes consumed.
    fn advance(&mut self, input: &[u8]) -> usize {
        let all = input.len();
        let (state, consumed) = match self.state {
            State::Opaque => (State::Opaque, all),
            State::Body(left) if left > all => (State::Body(left - all), all),
            State::Body(left) => (State::RequestLine, left),
            State::Chunk(left) if left > all => (State::Chunk(left - all), all),
            State::Chunk(left) => (State::ChunkSize, left),
            state => {
                let end = memchr::memchr(b'\n', input).map(|at| at + 1);
                let kept = end.unwrap_or(all).min(LINE_PREFIX - self.line.len());
                self.line.extend_from_slice(&input[..kept]);
                let Some(end) = end else { return all };
                self.line.make_ascii_lowercase();
                let next = state.after(&self.line).unwrap_or(State::Opaque);
                self.line.clear();
                (next, end)
            }
        };
        self.state = state;
        consumed
    }
}

impl State {
    /// The state after a lowercase line, if it is certain. A truncated line has no line ending.
    fn after(self, line: &[u8]) -> Option<Self> {
        let is_blank = matches!(line, b"\r\n" | b"\n");
        Some(match self {
            Self::RequestLine if is_blank => self,
            Self::RequestLine if !line.starts_with(b"connect ") => Self::Headers(Some(0)),
            Self::Headers(length) if is_blank => length.map_or(Self::ChunkSize, Self::Body),
            Self::Headers(_) if line.starts_with(b"upgrade:") => Self::Opaque,
            Self::Headers(_) if line.starts_with(b"transfer-encoding:") => Self::Headers(None),
            Self::Headers(length) => match length.and(line.strip_prefix(b"content-length:")) {
                Some(value) => Self::Headers(Some(number(value.strip_suffix(b"\n")?, 10)?)),
                None => self,
            },
            Self::ChunkSize => {
                let size = line.strip_suffix(b"\r\n")?.split(|&b| b == b';').next()?;
                match number(size, 16)? {
                    0 => Self::Trailers,
                    size => Self::Chunk(size.checked_add(2)?),
                }
            }
            Self::Trailers if line == b"\r\n" => Self::RequestLine,
            Self::Trailers if line.ends_with(b"\r\n") => self,
            _ => return None,
        })
    }
}

fn number(text: &[u8], radix: u32) -> Option<usize> {
    usize::from_str_radix(str::from_utf8(text.trim_ascii()).ok()?, radix).ok()
}
