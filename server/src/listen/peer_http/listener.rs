//! The peer listener: a limit on writes that get nowhere, and for plain connections a way past HTTP.
//!
//! One task per connection (tokio). Reads have no limit: whoever opened a stream says nothing more.
use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use varve_raftnode::transport::DirectIo;
use varve_rpc::{ConnOptions, Endpoint, Port, Serving, Stream};

use super::{NoServices, NothingYet, PeerHttp};
use crate::peers::callers::Callers;
use crate::peers::routes::{self, Early};

/// How long connections may go on once the server stops.
const DRAIN: Duration = Duration::from_millis(100);
/// How long a connection outlives the [`answer_early`] that accepted it.
const EARLY_GRACE: Duration = Duration::from_secs(10);
/// The write timeout of a repair download. As with a Raft snapshot, writes stall while the receiver syncs.
const DOWNLOAD_WRITE_TIMEOUT: Duration = Duration::from_mins(2);
/// Enough for a request's method and path. Larger reads bypass the buffer.
const PEEK_BYTES: usize = 64;

/// A bound peer URL.
#[derive(Debug)]
pub(crate) struct PeerListener {
    pub(crate) port: Port,
    /// Time that a write may wait.
    pub(crate) write_timeout: Duration,
}

/// Accepts connections while it is polled, and responds with `early`. Otherwise members that start together would wait for
/// each other.
///
/// Those connections stay open for [`EARLY_GRACE`] after the future is dropped. An empty peer would take a reset for a member
/// that is down, and could bootstrap a new cluster.
pub(crate) async fn answer_early(
    listeners: &[PeerListener],
    early: Early,
    callers: &Callers,
) -> Infallible {
    join_all(
        listeners
            .iter()
            .map(|listener| listener.answer_early(early, callers.clone())),
    )
    .await;
    pending().await
}

/// Connections that are closed [`EARLY_GRACE`] after this is dropped.
struct Lingering {
    connections: JoinSet<()>,
    /// Dropping the last sender also stops the connections.
    stop: watch::Sender<bool>,
    runtime: Handle,
}

impl Drop for Lingering {
    fn drop(&mut self) {
        let (mut connections, stop) = (std::mem::take(&mut self.connections), self.stop.clone());
        self.runtime.spawn(async move {
            let drained = async { while connections.join_next().await.is_some() {} };
            let _timed_out = tokio::time::timeout(EARLY_GRACE, drained).await;
            drop(stop);
        });
    }
}

impl PeerListener {
    async fn answer_early(&self, early: Early, callers: Callers) {
        let options = ConnOptions::default();
        let endpoint = Endpoint::new(
            Arc::new(NoServices),
            Arc::new(NothingYet { early, callers }),
            options,
        );
        let mut open = Lingering {
            connections: JoinSet::new(),
            stop: watch::Sender::new(false),
            runtime: Handle::current(),
        };
        let (stop, stopping) = (open.stop.subscribe(), open.stop.subscribe());
        let serve = move |stream, peer| -> Serving {
            Box::pin(Arc::clone(&endpoint).serve_stream(stream, peer, stopping.clone()))
        };
        let connections = &mut open.connections;
        self.port.accept_into(connections, stop, serve).await;
    }

    /// Accepts until `stop` becomes true.
    pub(crate) async fn serve(
        self,
        handler: PeerHttp,
        options: ConnOptions,
        stop: watch::Receiver<bool>,
    ) {
        let (write_timeout, stopping) = (self.write_timeout, stop.clone());
        let serve = move |stream, peer| -> Serving {
            let (handler, stream) = match stream {
                Stream::Tcp(stream) => {
                    let stream = DirectIo::new(stream);
                    let handler = handler.clone().over(stream.socket());
                    (handler, Stream::other(stream))
                }
                other @ Stream::Other(_) => (handler.clone(), other),
            };
            let (mut options, stopping) = (options.clone(), stopping.clone());
            Box::pin(async move {
                let mut stream = BufReader::with_capacity(PEEK_BYTES, stream);
                let Ok(first) = stream.fill_buf().await else {
                    return;
                };
                options.write_timeout = write_timeout_for(first, write_timeout);
                let endpoint = Endpoint::new(Arc::new(NoServices), Arc::new(handler), options);
                endpoint.serve_connection(stream, peer, stopping).await;
            })
        };
        let mut connections = self.port.accept(stop, serve).await;
        let drained = async { while connections.join_next().await.is_some() {} };
        // Those still open are cut.
        drop(tokio::time::timeout(DRAIN, drained).await);
        connections.shutdown().await;
    }
}

/// A download has a dedicated connection. The others keep the short timeout, which detects a dead Raft stream.
fn write_timeout_for(first_bytes: &[u8], timeout: Duration) -> Duration {
    match first_bytes.strip_prefix(b"POST ") {
        Some(path) if path.starts_with(routes::SNAPSHOT.as_bytes()) => {
            timeout.max(DOWNLOAD_WRITE_TIMEOUT)
        }
        _ => timeout,
    }
}

#[cfg(test)]
mod tests;
