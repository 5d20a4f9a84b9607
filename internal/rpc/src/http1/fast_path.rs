//! Serves the requests that a handler's [`ShortWay`] accepts. Varve's own handlers have none (docs/adr/0015).
//!
//! The first other request passes the connection to hyper, with every byte that has been read.
use std::io;
use std::pin::pin;

use bytes::{Buf as _, Bytes};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, header};
use httparse::{EMPTY_HEADER, Header, Status};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;

use super::Begun;
use crate::context::Peer;
use crate::handler::ShortWay;
use crate::port::stopped;

/// Room for a request.
const READ_BYTES: usize = 2048;
/// Most room that is made ahead of a body, and that an answer leaves behind.
const KEPT_BYTES: usize = 64 << 10;
/// More headers are not for the short way.
const MAX_HEADERS: usize = 24;

/// What stands at the front of what a client sent.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "taken apart at once; a box would cost each request an allocation"
)]
enum Front {
    /// A request, and how many bytes it has.
    Whole(Request<Bytes>, usize),
    /// Nothing, or a request whose body misses so many bytes.
    Misses(usize),
    /// Something that hyper has to judge.
    Other,
}

/// Serves requests until one is not for the short way. Whether there is one: otherwise the connection has ended, or
/// rests while the server stops.
pub(super) async fn serve(
    line: &mut Begun,
    way: &dyn ShortWay,
    peer: &Peer,
    stop: watch::Receiver<bool>,
) -> io::Result<bool> {
    let mut stopped = pin!(stopped(stop));
    let mut answer = Vec::new();
    loop {
        let missing = match front(&line.before, way) {
            Front::Whole(request, length) => {
                if !way.answer(request, peer, &mut answer).await {
                    return Ok(true);
                }
                line.before.advance(length);
                line.io.write_all(&answer).await?;
                line.io.flush().await?;
                answer.clear();
                answer.shrink_to(KEPT_BYTES);
                continue;
            }
            Front::Misses(bytes) => bytes,
            Front::Other => return Ok(true),
        };
        // What a head promises is no reason to take memory.
        line.before.reserve(missing.clamp(READ_BYTES, KEPT_BYTES));
        tokio::select! {
            biased;
            read = line.io.read_buf(&mut line.before) => {
                if read? == 0 {
                    return Ok(false);
                }
            }
            () = &mut stopped, if line.before.is_empty() => return Ok(false),
        }
    }
}

fn front(input: &[u8], way: &dyn ShortWay) -> Front {
    if input.is_empty() {
        return Front::Misses(0);
    }
    let mut headers = [EMPTY_HEADER; MAX_HEADERS];
    let mut head = httparse::Request::new(&mut headers);
    let Ok(Status::Complete(length)) = head.parse(input) else {
        return Front::Other;
    };
    let (Some(1), Some(method), Some(target)) = (head.version, head.method, head.path) else {
        return Front::Other;
    };
    if !way.takes(method, target) {
        return Front::Other;
    }
    let Some((fields, body_bytes)) = fields(head.headers) else {
        return Front::Other;
    };
    if body_bytes > way.limit_bytes() {
        return Front::Other;
    }
    let (whole, there) = (length + body_bytes, input.len());
    let Some(body) = input.get(length..whole) else {
        return Front::Misses(whole - there);
    };
    let uri = Uri::from_maybe_shared(Bytes::copy_from_slice(target.as_bytes()));
    let (Ok(method), Ok(uri)) = (Method::from_bytes(method.as_bytes()), uri) else {
        return Front::Other;
    };
    let mut request = Request::new(Bytes::copy_from_slice(body));
    *request.method_mut() = method;
    *request.uri_mut() = uri;
    *request.headers_mut() = fields;
    Front::Whole(request, whole)
}

/// The headers, and how many bytes the body has; `None` where they ask for more than an answer.
fn fields(headers: &[Header<'_>]) -> Option<(HeaderMap, usize)> {
    let mut fields = HeaderMap::with_capacity(headers.len());
    let mut body_bytes = None;
    for Header { name, value } in headers {
        let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
        match name {
            header::CONTENT_LENGTH => {
                let digits = value.iter().all(u8::is_ascii_digit).then_some(value)?;
                let length = str::from_utf8(digits).ok()?.parse().ok()?;
                if body_bytes.replace(length).is_some() {
                    return None;
                }
            }
            header::CONNECTION if value.eq_ignore_ascii_case(b"keep-alive") => {}
            header::CONNECTION
            | header::TRANSFER_ENCODING
            | header::UPGRADE
            | header::EXPECT
            | header::TRAILER => return None,
            _ => {}
        }
        fields.append(name, HeaderValue::from_bytes(value).ok()?);
    }
    Some((fields, body_bytes.unwrap_or(0)))
}
