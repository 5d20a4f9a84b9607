//! Connections: HTTP/1 and HTTP/2 on one port.
//!
//! One task per connection on the caller's runtime. The first bytes say which version it is.
//!
//! # Failure model
//!
//! A connection's errors end that connection.

use std::fmt;
use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use tokio::io::AsyncReadExt;
use tokio::sync::watch;

use super::context::Peer;
use super::handler::HttpHandler;
use super::http1::{self, Begun};
use super::http2::{self, Site};
use super::options::ConnOptions;
use super::port::{Port, Serving, stopped};
use super::service::Services;
use super::socket::{Io, Socket, Stream};
use crate::DeadlineIo;

/// How a connection of HTTP/2 begins.
const HTTP2: &[u8] = b"PRI";
/// Room for what comes first.
const FIRST_READ_BYTES: usize = 1024;

/// Services and HTTP handler behind any number of listeners.
pub struct Endpoint<S> {
    services: Arc<S>,
    http: Arc<dyn HttpHandler>,
    options: ConnOptions,
    shed: Option<watch::Receiver<bool>>,
}

impl<S> fmt::Debug for Endpoint<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoint")
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}

impl<S: Services> Endpoint<S> {
    /// An endpoint that serves nobody yet.
    pub fn new(services: Arc<S>, http: Arc<dyn HttpHandler>, options: ConnOptions) -> Arc<Self> {
        Arc::new(Self {
            services,
            http,
            options,
            shed: None,
        })
    }

    /// An endpoint that sends its gRPC clients elsewhere while `shed` is true: open HTTP/2 connections get a GOAWAY and
    /// are closed shortly after, and new ones are closed at once. HTTP/1 is served as usual.
    pub fn with_shedding(
        services: Arc<S>,
        http: Arc<dyn HttpHandler>,
        options: ConnOptions,
        shed: watch::Receiver<bool>,
    ) -> Arc<Self> {
        Arc::new(Self {
            services,
            http,
            options,
            shed: Some(shed),
        })
    }

    /// Serves `port` until `stop` becomes true or its sender is gone, then lets open calls end for at most the drain
    /// timeout.
    pub async fn serve(self: Arc<Self>, port: Port, stop: watch::Receiver<bool>) {
        let endpoint = Arc::clone(&self);
        let stopping = stop.clone();
        let serve = move |stream, peer| -> Serving {
            Box::pin(Arc::clone(&endpoint).serve_stream(stream, peer, stopping.clone()))
        };
        let mut connections = port.accept(stop, serve).await;
        let drained = async { while connections.join_next().await.is_some() {} };
        if tokio::time::timeout(self.options.drain_timeout, drained)
            .await
            .is_err()
        {
            tracing::warn!(
                connections = connections.len(),
                "drain timeout expired; closing active connections"
            );
            connections.shutdown().await;
        }
    }

    /// Serves one connection until its end, or until `stop` and then as long as it has calls open.
    pub async fn serve_connection(
        self: Arc<Self>,
        stream: impl Io + 'static,
        peer: Peer,
        stop: watch::Receiver<bool>,
    ) {
        self.serve_stream(Stream::other(stream), peer, stop).await;
    }

    /// Like [`Self::serve_connection`], without boxing the stream.
    pub async fn serve_stream(
        self: Arc<Self>,
        stream: Stream,
        peer: Peer,
        stop: watch::Receiver<bool>,
    ) {
        let io = DeadlineIo::new(stream, None, Some(self.options.write_timeout));
        let begun = tokio::select! {
            begun = begin(io) => begun,
            () = stopped(stop.clone()) => return,
        };
        let Ok(Some((begun, is_http2))) = begun else {
            return;
        };
        if is_http2 && self.shed.as_ref().is_some_and(|shed| *shed.borrow()) {
            return;
        }
        let account = self.options.budget.account();
        if is_http2 {
            let site = Site {
                services: Arc::clone(&self.services),
                http: Arc::clone(&self.http),
                peer,
                account,
                shed: self.shed.clone(),
            };
            http2::serve(begun.io, begun.before, site, &self.options, stop).await;
        } else {
            // In a box: HTTP/2 needs no room for it.
            let http = Arc::clone(&self.http);
            Box::pin(http1::serve(begun, http, peer, account, stop)).await;
        }
    }
}

/// Reads until it is clear what the client speaks; `None` if it says nothing, or a first line that is none of HTTP. Only
/// the preface of HTTP/2 begins like a method that there is not.
async fn begin(mut io: Socket) -> io::Result<Option<(Begun, bool)>> {
    let mut before = BytesMut::with_capacity(FIRST_READ_BYTES);
    loop {
        let there = before.len().min(HTTP2.len());
        if before[..there] != HTTP2[..there] {
            let is_http = names_http1(&before);
            return Ok(is_http.then_some((Begun { before, io }, false)));
        }
        if there == HTTP2.len() {
            return Ok(Some((Begun { before, io }, true)));
        }
        if io.read_buf(&mut before).await? == 0 {
            return Ok(None);
        }
    }
}

/// Whether the first line may be one of HTTP/1. A line that has not come whole may.
fn names_http1(input: &[u8]) -> bool {
    let end = input.iter().position(|byte| *byte == b'\n');
    end.is_none_or(|end| input[..end].windows(6).any(|word| word == b"HTTP/1"))
}
