//! Answers that rest for most of the time, each without more memory than its socket and what it waits for.
//!
//! hyper keeps 16 KiB of buffers for a connection, also while nothing happens. Where a handler marks its answer, the
//! connection is taken back from it as soon as the head is written, and returned when the answer has ended.
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use http::{Method, Request, Response, Version, header};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::Begun;
use crate::body::HttpBody;

/// What a client may say while it waits, until it is read no further.
const AHEAD_BYTES: usize = 1024;

/// Marks an answer whose body rests: an extension of the response.
#[derive(Clone, Copy, Debug)]
pub struct LongPoll;

/// An answer that hyper only borrows.
#[derive(Clone, Debug, Default)]
pub(super) struct ParkedSlot(Arc<Mutex<Option<ParkedResponse>>>);

/// What is left of an answer whose head was sent.
#[derive(Debug)]
pub(super) struct ParkedResponse {
    body: HttpBody,
    /// Whether the connection serves further requests.
    goes_on: bool,
}

/// Whether the connection serves others after this request. `None` if its answer cannot rest: it has to come in pieces,
/// and nothing else may be under way.
pub(super) fn goes_on<B: Body>(request: &Request<B>) -> Option<bool> {
    let goes_on = match request.headers().get(header::CONNECTION) {
        None => true,
        Some(value) if value.as_bytes().eq_ignore_ascii_case(b"keep-alive") => true,
        Some(value) if value.as_bytes().eq_ignore_ascii_case(b"close") => false,
        Some(_) => return None,
    };
    let is_plain = request.method() == Method::GET
        && request.version() == Version::HTTP_11
        && request.body().is_end_stream();
    is_plain.then_some(goes_on)
}

impl ParkedSlot {
    /// Lends the body of a marked answer.
    pub(super) fn lend(&self, response: Response<HttpBody>, goes_on: bool) -> Response<HttpBody> {
        if response.extensions().get::<LongPoll>().is_none() {
            return response;
        }
        response.map(|body| {
            *self.0.lock() = Some(ParkedResponse { body, goes_on });
            self.clone().boxed_unsync()
        })
    }

    pub(super) fn is_lent(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Takes the body back: hyper gets no more of it.
    pub(super) fn take_back(&self) -> Option<ParkedResponse> {
        self.0.lock().take()
    }
}

impl Body for ParkedSlot {
    type Data = Bytes;
    type Error = Box<dyn std::error::Error + Send + Sync>;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let mut resting = self.0.lock();
        let polled = match resting.as_mut() {
            Some(resting) => Pin::new(&mut resting.body).poll_frame(cx),
            None => Poll::Ready(None),
        };
        if matches!(polled, Poll::Ready(None)) {
            *resting = None;
        }
        polled
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}

impl ParkedResponse {
    /// Sends the rest of the answer. Whether the connection may serve further requests.
    pub(super) async fn finish(mut self, line: &mut Begun) -> io::Result<bool> {
        // Without the room of the first read.
        line.before = BytesMut::new();
        loop {
            let frame = poll_fn(|cx| Pin::new(&mut self.body).poll_frame(cx));
            tokio::select! {
                biased;
                frame = frame => match frame {
                    Some(Ok(frame)) => {
                        let Ok(data) = frame.into_data() else { continue };
                        if !data.is_empty() {
                            let head = format!("{:X}\r\n", data.len());
                            let piece = [head.as_bytes(), &data, b"\r\n"].concat();
                            line.io.write_all(&piece).await?;
                            line.io.flush().await?;
                        }
                    }
                    Some(Err(_)) => return Ok(false),
                    None => {
                        line.io.write_all(b"0\r\n\r\n").await?;
                        line.io.flush().await?;
                        if !self.goes_on {
                            line.io.shutdown().await?;
                        }
                        return Ok(self.goes_on);
                    }
                },
                // Whoever is gone says so here; others ask for more already.
                read = line.io.read_buf(&mut line.before), if line.before.len() < AHEAD_BYTES => {
                    if read? == 0 {
                        return Ok(false);
                    }
                }
            }
        }
    }
}
