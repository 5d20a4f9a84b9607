//! Connections of HTTP/1, served by hyper: the gateway, health, metrics, and other members. Plain requests to a handler
//! with a short way do without it.

mod fast_path;
mod header_timeout;
mod long_poll;
mod shared_socket;
mod target;

use std::convert::Infallible;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use bytes::{Buf, BytesMut};
use http::{Method, Request};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;

use super::Account;
use super::context::Peer;
use super::handler::HttpHandler;
use super::port::stopped;
use super::socket::Socket;
use header_timeout::HEAD_LIMIT;
pub use long_poll::LongPoll;
use long_poll::{ParkedResponse, ParkedSlot, goes_on};
use shared_socket::SharedSocket;

/// Size limit of a request's header section, as in Go's `net/http`.
const MAX_HEADER_BYTES: usize = (1 << 20) + 4096;
/// Go does not limit the number of header fields. hyper needs a limit, and defaults to 100.
const MAX_HEADERS: usize = 1000;

/// Serves a connection until its end, or until `stop` and then as long as it has a request open.
pub(super) async fn serve(
    mut io: Begun,
    http: Arc<dyn HttpHandler>,
    peer: Peer,
    account: Arc<Account>,
    stop: watch::Receiver<bool>,
) {
    loop {
        if let Some(way) = http.short_way() {
            match fast_path::serve(&mut io, way, &peer, stop.clone()).await {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => {
                    tracing::debug!(%error, ?peer, "connection failed");
                    return;
                }
            }
        }
        target::escape(&mut io.before);
        let served = serve_until_rest(io, &http, &peer, &account, stop.clone()).await;
        let Some((line, resting)) = served else {
            return;
        };
        io = line;
        let finished = tokio::select! {
            finished = resting.finish(&mut io) => finished,
            () = account.is_cut() => return,
        };
        match finished {
            Ok(true) => {}
            Ok(false) => return,
            Err(error) => {
                tracing::debug!(%error, ?peer, "connection failed");
                return;
            }
        }
    }
}

/// Has hyper serve a connection until its end, or until an answer rests: then both are given back.
async fn serve_until_rest(
    io: Begun,
    http: &Arc<dyn HttpHandler>,
    peer: &Peer,
    account: &Arc<Account>,
    stop: watch::Receiver<bool>,
) -> Option<(Begun, ParkedResponse)> {
    let (line, borrowed, requests) = (
        SharedSocket::new(io),
        ParkedSlot::default(),
        AtomicUsize::new(0),
    );
    let service = service_fn(|request: Request<Incoming>| {
        requests.fetch_add(1, Ordering::Relaxed);
        let (http, peer) = (Arc::clone(http), peer.clone());
        let goes_on = goes_on(&request);
        // A POST may be waiting for a lock, and must be canceled as soon as its client disconnects.
        line.allow_half_close(request.method() != Method::POST);
        let mut request = request.map(|body| body.map_err(Into::into).boxed_unsync());
        request.extensions_mut().insert(Arc::clone(account));
        let (line, borrowed) = (&line, &borrowed);
        async move {
            let response = http.handle(request, peer).await;
            line.is_answered();
            Ok::<_, Infallible>(match goes_on {
                Some(goes_on) => borrowed.lend(response, goes_on),
                None => response,
            })
        }
    });
    let mut builder = Builder::new();
    // Names as Go writes them: there are clients that know no others.
    let builder = builder
        .timer(line.head_timer())
        .header_read_timeout(HEAD_LIMIT)
        .max_headers(MAX_HEADERS)
        .max_buf_size(MAX_HEADER_BYTES)
        .title_case_headers(true);
    let connection = builder.serve_connection(TokioIo::new(line.share()), service);
    // In a box, which goes when the answer rests.
    let mut connection = Box::pin(connection.with_upgrades());
    let at_rest = || {
        let is_at_rest = borrowed.is_lent() && line.is_at_rest(requests.load(Ordering::Relaxed));
        is_at_rest.then(|| borrowed.take_back()).flatten()
    };
    let ended_or_resting = poll_fn(|cx| match connection.as_mut().poll(cx) {
        Poll::Ready(ended) => Poll::Ready(Err(ended)),
        Poll::Pending => at_rest().map_or(Poll::Pending, |resting| Poll::Ready(Ok(resting))),
    });
    let ended = tokio::select! {
        biased;
        next = ended_or_resting => match next {
            Err(ended) => ended,
            Ok(resting) => {
                drop(connection);
                return Some((line.take_back()?, resting));
            }
        },
        () = account.is_cut() => return None,
        () = stopped(stop) => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, ?peer, "connection failed");
    }
    None
}

/// A connection whose first bytes were read already.
#[derive(Debug)]
pub(super) struct Begun {
    pub(super) before: BytesMut,
    pub(super) io: Socket,
}

impl AsyncRead for Begun {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.before.is_empty() {
            return Pin::new(&mut self.io).poll_read(cx, buffer);
        }
        let now = self.before.len().min(buffer.remaining());
        buffer.put_slice(&self.before[..now]);
        self.before.advance(now);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Begun {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests;
