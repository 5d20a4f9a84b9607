//! A connection that hyper serves, and that can be taken back from it between two polls.
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use memchr::memchr;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::{Begun, header_timeout};

/// Ends the head of a request.
const END: &[u8; 4] = b"\r\n\r\n";

/// Longer reads are not looked through. They are no lone heads.
const LONGEST_HEAD_BYTES: usize = 4096;

/// How long a request keeps running after its client closes the sending side, as `nc` does. Go responds to such
/// clients; hyper cancels the request as soon as it reads EOF.
const HALF_CLOSE_GRACE: Duration = Duration::from_millis(500);

/// Both hold the same connection: hyper, and whoever lends it.
#[derive(Debug)]
pub(super) struct SharedSocket(Arc<Mutex<SocketState>>);

#[derive(Debug)]
struct SocketState {
    io: Begun,
    heads: Heads,
    /// Since the last request was answered: whether anything was written, and whether a write had to wait.
    has_written: bool,
    has_waited: bool,
    begun: header_timeout::Begun,
    /// Set until the response to the current request starts.
    allows_half_close: bool,
    /// Delays reporting EOF.
    grace: Option<Pin<Box<Sleep>>>,
}

/// Counts the heads in what hyper has read.
#[derive(Debug, Default)]
struct Heads {
    count: usize,
    /// How much of the end of a head was read last.
    matched: usize,
    /// There was too much to look through.
    is_unclear: bool,
}

impl Heads {
    fn read(&mut self, bytes: &[u8]) {
        self.is_unclear |= bytes.len() > LONGEST_HEAD_BYTES;
        if self.is_unclear {
            return;
        }
        let mut rest = bytes;
        while !rest.is_empty() {
            if self.matched.is_multiple_of(END.len()) {
                // What cannot begin the end of a head is passed over at once.
                let next = memchr(b'\r', rest).unwrap_or(rest.len());
                if next > 0 {
                    self.matched = 0;
                }
                rest = &rest[next..];
            }
            let Some((byte, after)) = rest.split_first() else {
                return;
            };
            rest = after;
            let before = self.matched % END.len();
            self.matched = match byte {
                byte if *byte == END[before] => before + 1,
                b'\r' => 1,
                _ => 0,
            };
            self.count += usize::from(self.matched == END.len());
        }
    }

    /// Whether these were the heads of so many requests, and nothing else.
    fn are_all_of(&self, requests: usize) -> bool {
        !self.is_unclear && self.count == requests && self.matched == END.len()
    }
}

impl SharedSocket {
    pub(super) fn new(io: Begun) -> Self {
        Self(Arc::new(Mutex::new(SocketState {
            io,
            heads: Heads::default(),
            has_written: false,
            has_waited: false,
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

    /// Sets whether the current request gets [`HALF_CLOSE_GRACE`].
    pub(super) fn allow_half_close(&self, allow: bool) {
        self.0.lock().allows_half_close = allow;
    }

    /// An answer is given to hyper.
    pub(super) fn is_answered(&self) {
        let mut line = self.0.lock();
        (line.has_written, line.has_waited) = (false, false);
    }

    /// Whether hyper holds nothing back: no part of a request beyond these, and nothing of the last answer that its
    /// body has given so far.
    pub(super) fn is_at_rest(&self, requests: usize) -> bool {
        let line = self.0.lock();
        line.has_written && !line.has_waited && line.heads.are_all_of(requests)
    }

    /// The connection, once hyper has dropped it.
    pub(super) fn take_back(self) -> Option<Begun> {
        Some(Arc::into_inner(self.0)?.into_inner().io)
    }
}

impl AsyncRead for SharedSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut line = self.0.lock();
        let before = buffer.filled().len();
        let polled = Pin::new(&mut line.io).poll_read(cx, buffer);
        let read = &buffer.filled()[before..];
        line.heads.read(read);
        if !read.is_empty() {
            line.begun.heard();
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
    fn wrote<T>(&mut self, polled: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        self.has_written = true;
        self.allows_half_close = false;
        self.begun.answered();
        self.has_waited |= polled.is_pending();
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
        let mut line = self.0.lock();
        let polled = Pin::new(&mut line.io).poll_flush(cx);
        line.has_waited |= polled.is_pending();
        polled
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::Heads;

    #[test]
    fn only_lone_heads_are_taken_for_such() {
        let check = |reads: &[&str], requests, expected| {
            let mut heads = Heads::default();
            for read in reads {
                heads.read(read.as_bytes());
            }
            assert_eq!(heads.are_all_of(requests), expected, "{reads:?}");
        };
        check(&["GET / HTTP/1.1\r\n\r\n"], 1, true);
        check(&["GET / HTTP/1.1\r\nA: b\r", "\n\r", "\n"], 1, true);
        check(
            &["GET / HTTP/1.1\r\n\r\n", "GET / HTTP/1.1\r\n\r\n"],
            2,
            true,
        );
        // The next request, or the beginning of it, is there already.
        check(&["GET / HTTP/1.1\r\n\r\nGET / HTTP/1.1\r\n\r\n"], 1, false);
        check(&["GET / HTTP/1.1\r\n\r\nG"], 1, false);
        check(&["GET / HTTP/1.1\r\n\r\n\r\n"], 1, false);
        check(&["PUT / HTTP/1.1\r\n\r\n", "value=1"], 1, false);
        check(&[&"x".repeat(5000), "\r\n\r\n"], 1, false);
    }
}
