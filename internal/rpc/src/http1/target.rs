//! Escapes characters that Go's `net/http` accepts in a request target but hyper rejects.
//!
//! curl sends them unescaped, for example in `?prevValue="a"`. Only the request with which hyper takes over a
//! connection can be fixed, because later request boundaries are known to hyper alone.
use bytes::BytesMut;
use percent_encoding::{AsciiSet, percent_encode};

/// Non-ASCII bytes are always escaped.
const REJECTED: &AsciiSet = &AsciiSet::EMPTY
    .add(b'"')
    .add(b'<')
    .add(b'>')
    .add(b'`')
    .add(b'#');

/// Percent-encodes the request line at the start of `input`.
pub(super) fn escape(input: &mut BytesMut) {
    let end = memchr::memchr(b'\n', input).unwrap_or(input.len());
    let (line, rest) = input.split_at(end);
    let escaped = std::borrow::Cow::from(percent_encode(line, REJECTED));
    if escaped.len() != line.len() {
        *input = escaped.as_bytes().iter().chain(rest).collect();
    }
}
