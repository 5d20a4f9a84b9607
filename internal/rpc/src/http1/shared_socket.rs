//! Adapts a socket so that hyper treats idle connections, half-closes and request targets as Go's server does.
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use http::Method;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::target::Escaper;
use super::{Begun, header_timeout};

/// How long a request keeps running after its client closes the sending side, as `nc` does. Go responds to such
/// clients; hyper cancels the request as soon as it reads EOF.
const HALF_CLOSE_GRACE: Duration = Duration::from_millis(500);

/// A connection that hyper and its service share.
#[derive(Debug)]
pub(super) struct SharedSocket(Arc<Mutex<SocketState>>);

#[derive(Debug)]
struct SocketState {
    io: Begun,
    escaper: Escaper,
    /// Escaped input that hyper has not read yet.
    escaped: BytesMut,
    begun: header_timeout::Begun,
    /// Set until the response to the current request starts.
    allows_half_close: bool,
    /// Delays reporting EOF.
    grace: Option<Pin<Box<Sleep>>>,
}

impl SharedSocket {
    pub(super) fn new(io: Begun) -> Self {
        Self(Arc::new(Mutex::new(SocketState {
            io,
            escaper: Escaper::default(),
            escaped: BytesMut::new(),
            begun: header_timeout::Begun::default(),
            allows_half_close: false,
            grace: None,
        })))
    }

    pub(super) fn share(&self) -> Self {
        Self(Arc::clone(&self.0))
    }

    /// The timer for heads on this connection.
    pub(super) fn head_timer(&self) -> header_timeout::Begun {
        self.0.lock().begun.clone()
    }

    /// Records the start of a request.
    pub(super) fn begin(&self, method: &Method) {
        let mut line = self.0.lock();
        // A POST may be waiting for a lock, and must be canceled as soon as its client disconnects.
        line.allows_half_close = method != Method::POST;
    }
}

impl AsyncRead for SharedSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut line = self.0.lock();
        if !line.escaped.is_empty() {
            line.read_escaped(buffer);
            return Poll::Ready(Ok(()));
        }
        let before = buffer.filled().len();
        let polled = Pin::new(&mut line.io).poll_read(cx, buffer);
        let read = &buffer.filled()[before..];
        if !read.is_empty() {
            line.begun.heard();
            if let Some(escaped) = line.escaper.escape(read) {
                line.escaped = escaped;
                buffer.set_filled(before);
                line.read_escaped(buffer);
            }
        } else if matches!(polled, Poll::Ready(Ok(())))
            && (line.allows_half_close || line.grace.is_some())
        {
            let grace = line
                .grace
                .get_or_insert_with(|| Box::pin(sleep(HALF_CLOSE_GRACE)));
            ready!(grace.as_mut().poll(cx));
        }
        polled
    }
}

impl SocketState {
    fn read_escaped(&mut self, buffer: &mut ReadBuf<'_>) {
        self.begun.heard();
        let length = self.escaped.len().min(buffer.remaining());
        buffer.put_slice(&self.escaped.split_to(length));
    }

    fn wrote<T>(&mut self, polled: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        self.allows_half_close = false;
        self.begun.answered();
        polled
    }
}

impl AsyncWrite for SharedSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut line = self.0.lock();
        let polled = Pin::new(&mut line.io).poll_write(cx, bytes);
        line.wrote(polled)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut line = self.0.lock();
        let polled = Pin::new(&mut line.io).poll_write_vectored(cx, slices);
        line.wrote(polled)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.lock().io.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().io).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().io).poll_shutdown(cx)
    }
}
