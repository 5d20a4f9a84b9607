//! Escapes characters that Go's `net/http` accepts in a request target but hyper rejects.
//!
//! curl sends them unescaped, for example in `?prevValue="a"`. A request line is recognized only at the start of a
//! read, so a pipelined request may still be rejected.
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use http::{Method, Request, header};
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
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

/// Whether `input` starts with a complete request line that [`escape`] would change.
pub(super) fn needs_escaping(input: &[u8]) -> bool {
    let line = &input[..memchr::memchr(b'\n', input).unwrap_or(0)];
    // The encoder yields a line without such characters in one piece.
    line.ends_with(b" HTTP/1.1\r") && percent_encode(line, REJECTED).nth(1).is_some()
}

/// Tracks whether the latest request has been read completely. Until then, input may be data and must not be escaped.
#[derive(Debug, Default)]
pub(super) struct RequestEnd(Option<Arc<AtomicBool>>);

impl RequestEnd {
    pub(super) fn is_reached(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|ended| ended.load(Ordering::Relaxed))
    }

    /// Makes `request` the latest request.
    pub(super) fn track(&mut self, request: Request<Incoming>) -> Request<TrackedBody> {
        let ended = Arc::new(AtomicBool::new(request.body().is_end_stream()));
        let may_upgrade =
            request.headers().contains_key(header::UPGRADE) || request.method() == Method::CONNECT;
        self.0 = (!may_upgrade).then(|| Arc::clone(&ended));
        request.map(|body| TrackedBody { body, ended })
    }
}

/// A request body that reports its end to [`RequestEnd`].
#[derive(Debug)]
pub(super) struct TrackedBody {
    body: Incoming,
    ended: Arc<AtomicBool>,
}

impl Body for TrackedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if frame.is_none() || self.body.is_end_stream() {
            self.ended.store(true, Ordering::Relaxed);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
