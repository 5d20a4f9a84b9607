//! Serves HTTP/1 connections with hyper: the gateway, the v2 API, health, metrics and peers.

mod fast_path;
mod header_timeout;
mod shared_socket;
mod target;

use std::convert::Infallible;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Buf, BytesMut};
use http::Request;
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
use shared_socket::SharedSocket;

/// Size limit of a request's header section, as in Go's `net/http`.
const MAX_HEADER_BYTES: usize = (1 << 20) + 4096;
/// Go does not limit the number of header fields. hyper needs a limit, and defaults to 100.
const MAX_HEADERS: usize = 1000;

/// A response extension that marks a long poll. Such a response is served like any other.
#[derive(Clone, Copy, Debug)]
pub struct LongPoll;

/// Serves a connection until its end, or until `stop` and then as long as it has a request open.
pub(super) async fn serve(
    mut io: Begun,
    http: Arc<dyn HttpHandler>,
    peer: Peer,
    account: Arc<Account>,
    stop: watch::Receiver<bool>,
) {
    if let Some(way) = http.short_way() {
        match Box::pin(fast_path::serve(&mut io, way, &peer, stop.clone())).await {
            Ok(true) => {}
            Ok(false) => return,
            Err(error) => {
                tracing::debug!(%error, ?peer, "connection failed");
                return;
            }
        }
    }
    let line = SharedSocket::new(io);
    let service = service_fn(|request: Request<Incoming>| {
        let (http, peer) = (Arc::clone(&http), peer.clone());
        line.begin(request.method());
        let mut request = request.map(|body| body.map_err(Into::into).boxed_unsync());
        request.extensions_mut().insert(Arc::clone(&account));
        async move { Ok::<_, Infallible>(http.handle(request, peer).await) }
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
    let mut connection = Box::pin(connection.with_upgrades());
    let ended = tokio::select! {
        biased;
        ended = connection.as_mut() => ended,
        () = account.is_cut() => return,
        () = stopped(stop) => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, ?peer, "connection failed");
    }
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
