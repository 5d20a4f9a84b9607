//! Requests to other members.
//!
//! Used by the pipeline, the prober and the stream readers of this module, each with a connection of its
//! own, and by the server for the small endpoints of the peer URL. Runs on tokio tasks.
use std::error::Error as _;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::{Request, Response, Uri, header};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, Connection, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use varve_rpc::DeadlineIo;
use varve_tls::ClientTls;

use super::body::{PeerBody, full};
use super::config::PeerTimings;
use super::dial::{Io, connects, dial};
use super::error::PeerError;
use super::url::PeerUrl;

/// The maximum response size, as in etcd. The largest responses list the keys of a lease.
const MAX_ANSWER_BYTES: usize = 100 << 20;

/// The maximum number of idle connections that are kept for reuse.
const MAX_IDLE: usize = 256;

/// The same as etcd's.
const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Keeps a deadline from overflowing, because callers pass `Duration::MAX` for no timeout.
const MAX_RESPONSE_TIMEOUT: Duration = Duration::from_hours(24 * 365);

/// How long each piece of a refusal's text is waited for.
const REFUSAL_PATIENCE: Duration = Duration::from_millis(500);

/// A connection that hyper drives.
pub(crate) type Driver = Connection<TokioIo<DeadlineIo<Box<dyn Io>>>, PeerBody>;

/// Sends single requests to members.
#[derive(Clone, Debug)]
pub struct PeerClient {
    tls: Option<ClientTls>,
    timings: PeerTimings,
    local_address: Option<IpAddr>,
    /// Idle connections, most recently used last. Clones share them.
    idle: Arc<Mutex<Vec<Link>>>,
}

impl PeerClient {
    /// A client that uses `tls` for https URLs.
    pub fn new(tls: Option<ClientTls>, timings: PeerTimings) -> Self {
        Self {
            tls,
            timings,
            local_address: None,
            idle: Arc::default(),
        }
    }

    /// Sets the source address for outgoing connections. With `None`, the OS chooses it.
    #[must_use]
    pub fn from_address(mut self, local_address: Option<IpAddr>) -> Self {
        self.local_address = local_address;
        self.idle = Arc::default();
        self
    }

    /// A busy peer's kernel accepts the connection at once, but its TLS handshake is as slow as a response.
    async fn dial(&self, url: &PeerUrl, response: Duration) -> Result<Box<dyn Io>, PeerError> {
        let (tls, timeout) = (self.tls.as_ref(), self.timings.dial);
        let handshake = response.min(TLS_HANDSHAKE_TIMEOUT).max(timeout);
        dial(url, tls, self.local_address, timeout, handshake).await
    }

    pub(crate) fn timings(&self) -> &PeerTimings {
        &self.timings
    }

    /// Tries `urls` in order and returns the first response, whatever its status. The request's URI must be only a
    /// path; `Host` is added. `timeout` applies to each URL.
    ///
    /// Requests with the header `Connection: keep-alive` reuse connections. The caller should retry them, because the
    /// peer can close an idle connection at any time. [`PeerTimings::read`] also limits their wait for the response.
    ///
    /// # Errors
    /// The last URL's error, if none responds.
    pub async fn request(
        &self,
        urls: &[String],
        request: Request<Bytes>,
        timeout: Duration,
    ) -> Result<Response<Bytes>, PeerError> {
        let mut last = PeerError::NoUrls;
        for url in urls {
            let url = match PeerUrl::parse(url) {
                Ok(url) => url,
                Err(error) => {
                    last = error;
                    continue;
                }
            };
            let attempt = self.request_one(&url, request.clone().map(full), timeout);
            match tokio::time::timeout(timeout, attempt).await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(error)) => last = error,
                Err(_) => last = timed_out(&url, timeout),
            }
        }
        Err(last)
    }

    /// Whether `url` accepts a connection, as it does even while its process is busy or frozen.
    pub async fn accepts(&self, url: &str) -> bool {
        match PeerUrl::parse(url) {
            Ok(url) => connects(&url, self.local_address, self.timings.dial).await,
            Err(_) => false,
        }
    }

    /// Sends a request to `url` and returns the response without reading its body, for bodies of any size. The transfer
    /// fails if it makes no progress for `timeout`.
    ///
    /// # Errors
    /// The peer is unreachable, or [`PeerError::Status`] if it responds with an error.
    pub async fn download(
        &self,
        url: &str,
        request: Request<Bytes>,
        timeout: Duration,
    ) -> Result<Download, PeerError> {
        let url = PeerUrl::parse(url)?;
        let mut link = self.open_with(&url, timeout).await?;
        let response = link.send(request.map(full)).await?;
        if !response.status().is_success() {
            let response = read_answer(&url, response).await?;
            return Err(PeerError::Status {
                url: url.to_string(),
                status: response.status(),
                body: String::from_utf8_lossy(response.body())
                    .trim_end()
                    .to_owned(),
            });
        }
        Ok(Download { link, response })
    }

    async fn request_one(
        &self,
        url: &PeerUrl,
        request: Request<PeerBody>,
        timeout: Duration,
    ) -> Result<Response<Bytes>, PeerError> {
        let connection = request.headers().get(header::CONNECTION);
        if connection.is_none_or(|value| value != "keep-alive") {
            return self.open_with(url, timeout).await?.exchange(request).await;
        }
        let mut link = match self.take_idle(url) {
            Some(link) => link,
            None => self.open(url).await?,
        };
        let response = link.exchange(request).await;
        match &response {
            // The body of an error response may not have been read to its end.
            Ok(response) if !response.status().is_success() => {}
            Ok(_) => {
                if link.sender.ready().await.is_ok() {
                    let mut idle = self.idle();
                    if idle.len() < MAX_IDLE {
                        idle.push(link);
                    }
                }
            }
            // The peer may have restarted, so the retry must not use another old connection.
            Err(_) => self.idle().retain(|link| link.url != *url),
        }
        response
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Link>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take_idle(&self, url: &PeerUrl) -> Option<Link> {
        let mut idle = self.idle();
        idle.retain(|link| link.is_fresh(&link.url, &self.timings));
        let newest = idle.iter().rposition(|link| link.url == *url)?;
        Some(idle.remove(newest))
    }

    /// Connects, for a stream. The caller enforces the read timeout.
    pub(crate) async fn open_stream(
        &self,
        url: &PeerUrl,
    ) -> Result<(SendRequest<PeerBody>, Driver), PeerError> {
        let io = self.dial(url, self.timings.read).await?;
        let io = DeadlineIo::new(io, None, Some(self.timings.write));
        handshake(url, io).await
    }

    /// Connects, for requests one after the other: an answer is waited for as long as a read may take,
    /// counted from the request's last byte.
    pub(crate) async fn open(&self, url: &PeerUrl) -> Result<Link, PeerError> {
        self.open_with(url, self.timings.read).await
    }

    /// The same with a time of its own for answers.
    pub(crate) async fn open_with(
        &self,
        url: &PeerUrl,
        answer: Duration,
    ) -> Result<Link, PeerError> {
        let answer = answer.min(MAX_RESPONSE_TIMEOUT);
        let io = self.dial(url, answer).await?;
        let io = DeadlineIo::new(io, Some(answer), Some(self.timings.write)).while_writing();
        let (sender, driver) = handshake(url, io).await?;
        let driver = tokio::spawn(async move {
            let ended = driver.await;
            ended.inspect_err(|error| tracing::debug!(%error, "peer connection closed"))
        });
        Ok(Link {
            url: url.clone(),
            sender,
            driver: Some(driver),
            is_new: true,
            last_used: Instant::now(),
        })
    }
}

/// A response whose body is read in chunks; see [`PeerClient::download`].
#[derive(Debug)]
pub struct Download {
    link: Link,
    response: Response<Incoming>,
}

impl Download {
    /// The response headers.
    pub fn headers(&self) -> &http::HeaderMap {
        self.response.headers()
    }

    /// The next chunk, or `None` at the end of the body.
    ///
    /// # Errors
    /// The connection failed or timed out.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, PeerError> {
        let frame = self.response.body_mut().frame().await.transpose();
        let frame = frame.map_err(|source| failed(&self.link.url, source))?;
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }
}

async fn handshake(
    url: &PeerUrl,
    io: DeadlineIo<Box<dyn Io>>,
) -> Result<(SendRequest<PeerBody>, Driver), PeerError> {
    http1::handshake(TokioIo::new(io))
        .await
        .map_err(|source| failed(url, source))
}

pub(crate) fn failed(url: &PeerUrl, source: hyper::Error) -> PeerError {
    PeerError::Http {
        url: url.to_string(),
        source,
    }
}

/// Like [`failed`], for a connection that has not delivered a response yet.
pub(crate) fn first_request_failed(url: &PeerUrl, source: hyper::Error) -> PeerError {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    let mut causes = std::iter::successors(source.source(), |&cause| cause.source());
    let is_closed = match causes.find_map(|cause| cause.downcast_ref::<io::Error>()) {
        Some(cause) => matches!(cause.kind(), BrokenPipe | ConnectionReset | UnexpectedEof),
        None => source.is_incomplete_message() || source.is_canceled(),
    };
    if url.is_tls() && is_closed {
        let url = url.to_string();
        return PeerError::ClosedAfterHandshake { url, source };
    }
    failed(url, source)
}

pub(crate) fn timed_out(url: &PeerUrl, timeout: Duration) -> PeerError {
    PeerError::Timeout {
        url: url.to_string(),
        seconds: timeout.as_secs(),
    }
}

/// Fills in the Host header, and the path where there is none.
pub(crate) fn address<B>(url: &PeerUrl, request: &mut Request<B>) {
    if request.uri().path().is_empty() {
        *request.uri_mut() = Uri::from_static("/");
    }
    if let Ok(host) = header::HeaderValue::from_str(url.authority()) {
        request.headers_mut().insert(header::HOST, host);
    }
}

/// A connection for requests one after the other.
#[derive(Debug)]
pub(crate) struct Link {
    url: PeerUrl,
    sender: SendRequest<PeerBody>,
    /// `None` once its outcome has been reported.
    driver: Option<JoinHandle<hyper::Result<()>>>,
    /// Whether no response has arrived yet.
    is_new: bool,
    last_used: Instant,
}

impl Link {
    /// Whether another request may go this way: the peer has not closed it, and will not just now.
    pub(crate) fn is_fresh(&self, url: &PeerUrl, timings: &PeerTimings) -> bool {
        self.url == *url
            && !self.sender.is_closed()
            && self.sender.is_ready()
            && self.last_used.elapsed() < timings.reuse()
    }

    /// Sends a request and reads the whole answer.
    pub(crate) async fn exchange(
        &mut self,
        request: Request<PeerBody>,
    ) -> Result<Response<Bytes>, PeerError> {
        let response = self.send(request).await?;
        let response = read_answer(&self.url, response).await?;
        self.last_used = Instant::now();
        Ok(response)
    }

    async fn send(
        &mut self,
        mut request: Request<PeerBody>,
    ) -> Result<Response<Incoming>, PeerError> {
        address(&self.url, &mut request);
        let mut source = match self.sender.send_request(request).await {
            Ok(response) => {
                self.is_new = false;
                return Ok(response);
            }
            Err(source) => source,
        };
        // If the connection failed before it got the request, for example with a TLS alert, only its task has the cause.
        if source.is_canceled()
            && self.sender.is_closed()
            && let Some(driver) = self.driver.take()
            && let Ok(Err(cause)) = driver.await
        {
            source = cause;
        }
        Err(if self.is_new {
            first_request_failed(&self.url, source)
        } else {
            failed(&self.url, source)
        })
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        if let Some(driver) = &self.driver {
            driver.abort();
        }
    }
}

/// Reads an answer's body. Of a refusal, as much as comes soon: etcd 3.6 leaves the connection hanging
/// after some of them.
pub(crate) async fn read_answer(
    url: &PeerUrl,
    response: Response<Incoming>,
) -> Result<Response<Bytes>, PeerError> {
    let (parts, mut incoming) = response.into_parts();
    let refused = !parts.status.is_success();
    let mut body = BytesMut::new();
    loop {
        let frame = if refused {
            let soon = tokio::time::timeout(REFUSAL_PATIENCE, incoming.frame()).await;
            soon.unwrap_or(None)
        } else {
            incoming.frame().await
        };
        match frame {
            None => break,
            Some(Ok(frame)) => body.extend_from_slice(&frame.into_data().unwrap_or_default()),
            Some(Err(_)) if refused => break,
            Some(Err(source)) => return Err(failed(url, source)),
        }
        if body.len() > MAX_ANSWER_BYTES {
            return Err(PeerError::Status {
                url: url.to_string(),
                status: parts.status,
                body: format!("the response exceeds {MAX_ANSWER_BYTES} bytes"),
            });
        }
    }
    Ok(Response::from_parts(parts, body.freeze()))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

    use super::*;

    #[tokio::test]
    async fn keep_alive_requests_reuse_a_connection() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let urls = [format!("http://{}", listener.local_addr().unwrap())];
        tokio::spawn(async move {
            let mut only = BufReader::new(listener.accept().await.unwrap().0).lines();
            drop(listener);
            while let Ok(Some(line)) = only.next_line().await {
                if line.is_empty() {
                    let response = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
                    only.get_mut().write_all(response).await.unwrap();
                }
            }
        });
        let patience = Duration::from_mins(2);
        let timings = PeerTimings {
            read: patience,
            ..PeerTimings::new(patience)
        };
        let client = PeerClient::new(None, timings);
        for _ in 0..3 {
            let request = Request::get("/leases").header(header::CONNECTION, "keep-alive");
            let request = request.body(Bytes::new()).unwrap();
            let response = client.request(&urls, request, patience).await.unwrap();
            assert_eq!(response.body(), "ok");
        }
    }
}
