//! Requests to other members' peer URLs beside raft's own traffic: who belongs to the cluster, which
//! version runs, what a lease has left, what the content's hash is.
//!
//! Runs on the tokio runtime, over the peer transport's client (connections, TLS, limits are its).
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, StreamExt as _, try_unfold};
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri};
use varve_raftnode::transport::PeerError as TransportError;

use super::tickets::Tickets;

/// The pause between the probes of a peer that has not responded to a request yet, and the timeout of each.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
pub(crate) const PROBE_PATH: &str = "/raft/probing";
/// The bytes per second of a scan on a throttled, busy volume.
const SLOWEST_SCAN_RATE: u64 = 4 << 20;

/// What a request's timeout must add if the peer first reads a database of `bytes`. It can be generous, because requests
/// fail sooner if the peer stops responding.
pub(crate) fn scan_allowance(bytes: u64) -> Duration {
    Duration::from_secs(bytes / SLOWEST_SCAN_RATE)
}

/// Why a member gave no usable answer.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum PeerError {
    /// It gave none.
    #[error(transparent)]
    NoAnswer(#[from] TransportError),
    /// The answer is not what was asked for.
    #[error("{url}: unexpected response: {what}")]
    Unexpected { url: String, what: String },
}

/// A whole answer.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Answer {
    /// The body as text, for errors; without the line end that Go appends.
    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).trim_end().to_owned()
    }

    /// A header as text.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).and_then(|v| v.to_str().ok())
    }
}

/// The headers of a response, and its body in chunks.
pub(crate) type Download = (HeaderMap, BoxStream<'static, Result<Bytes, TransportError>>);

/// Carries requests to peer URLs: over HTTP, or through the simulator.
pub(crate) trait PeerTransport: std::fmt::Debug + Send + Sync {
    fn request<'a>(
        &'a self,
        url: &'a str,
        request: Request<Bytes>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Response<Bytes>, TransportError>>;

    /// For a large response. `timeout` limits each stall, and a status other than success is an error.
    fn download<'a>(
        &'a self,
        url: &'a str,
        request: Request<Bytes>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Download, TransportError>>;

    /// Whether `url` accepts connections, even if nothing responds on them.
    fn accepts<'a>(&'a self, _url: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(false))
    }
}

impl PeerTransport for varve_raftnode::transport::PeerClient {
    fn request<'a>(
        &'a self,
        url: &'a str,
        request: Request<Bytes>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Response<Bytes>, TransportError>> {
        Box::pin(async move {
            let urls = [url.to_owned()];
            let response = self.request(&urls, request, timeout);
            Box::pin(while_responsive(response, || probe(self, url))).await
        })
    }

    fn download<'a>(
        &'a self,
        url: &'a str,
        request: Request<Bytes>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Download, TransportError>> {
        Box::pin(async move {
            let download = self.download(url, request, timeout);
            let download = Box::pin(while_responsive(download, || probe(self, url))).await?;
            let headers = download.headers().clone();
            let state = (download, self.clone(), url.to_owned());
            let chunks = try_unfold(state, |(mut download, client, url)| async move {
                let chunk = while_responsive(download.chunk(), || probe(&client, &url)).await?;
                Ok(chunk.map(|chunk| (chunk, (download, client, url))))
            });
            Ok((headers, chunks.boxed()))
        })
    }

    fn accepts<'a>(&'a self, url: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(self.accepts(url))
    }
}

async fn probe(
    client: &varve_raftnode::transport::PeerClient,
    url: &str,
) -> Result<(), TransportError> {
    let mut probe = Request::new(Bytes::new());
    *probe.uri_mut() = Uri::from_static(PROBE_PATH);
    let urls = [url.to_owned()];
    Box::pin(client.request(&urls, probe, PROBE_INTERVAL)).await?;
    Ok(())
}

/// Waits for `response` until two probes in a row fail. A peer may need minutes to hash its database, and the connection
/// alone does not show whether it has frozen meanwhile.
async fn while_responsive<T, E, P: Future<Output = Result<(), E>>>(
    response: impl Future<Output = Result<T, E>>,
    probe: impl Fn() -> P,
) -> Result<T, E> {
    let unresponsive = async {
        let mut has_failed = false;
        loop {
            tokio::time::sleep(PROBE_INTERVAL).await;
            match probe().await {
                Err(error) if has_failed => return error,
                result => has_failed = result.is_err(),
            }
        }
    };
    tokio::select! {
        biased;
        response = response => response,
        error = unresponsive => Err(error),
    }
}

/// Asks members.
#[derive(Clone, Debug)]
pub(crate) struct PeerClient {
    inner: Arc<dyn PeerTransport>,
    /// The peer listeners vouch for these.
    pub(crate) tickets: Tickets,
}

impl PeerClient {
    pub(crate) fn new(inner: impl PeerTransport + 'static) -> Self {
        Self {
            inner: Arc::new(inner),
            tickets: Tickets::default(),
        }
    }

    pub(crate) fn transport(&self) -> &dyn PeerTransport {
        &*self.inner
    }

    /// GET of `path` at `url`.
    pub(crate) async fn get(
        &self,
        url: &str,
        path: &str,
        timeout: Duration,
    ) -> Result<Answer, PeerError> {
        let nothing = (HeaderMap::new(), Bytes::new());
        self.ask(Method::GET, url, path, nothing, timeout).await
    }

    /// Any request.
    pub(crate) async fn ask(
        &self,
        method: Method,
        url: &str,
        path: &str,
        (headers, body): (HeaderMap, Bytes),
        timeout: Duration,
    ) -> Result<Answer, PeerError> {
        let mut request = Request::new(body);
        *request.method_mut() = method;
        *request.headers_mut() = headers;
        *request.uri_mut() =
            path.parse()
                .map_err(|e: http::uri::InvalidUri| PeerError::Unexpected {
                    url: url.to_owned(),
                    what: format!("{path}: {e}"),
                })?;
        let response = self.inner.request(url, request, timeout).await?;
        let (parts, body) = response.into_parts();
        Ok(Answer {
            status: parts.status,
            headers: parts.headers,
            body,
        })
    }
}

#[cfg(test)]
mod tests;
