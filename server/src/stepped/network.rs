//! A member's requests to peer URLs and its connections, which the caller carries and reports.
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, stream};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;
use varve_raftnode::transport::{PeerError, PeerFigures, PeerHost};
use varve_rpc::{HttpBody, HttpHandler, Peer};

use super::Member;
use crate::listen::peer_http::NothingYet;
use crate::peers::callers::Callers;
use crate::peers::client::{Download, PeerTransport};
use crate::peers::links::Links;
use crate::peers::routes::Early;

/// How long it takes to notice that a peer does not respond at all.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Receives the response, or `None` if the network has lost it or the request.
pub(super) type Requester = oneshot::Sender<Option<Response<Bytes>>>;

/// A request to a peer URL, or its response. Dropping it resets the connection.
#[derive(Debug)]
pub struct PeerMessage {
    pub(super) url: String,
    pub(super) content: Content,
    pub(super) requester: Requester,
}

#[derive(Debug)]
pub(super) enum Content {
    Request(Request<Bytes>),
    Response(Response<Bytes>),
}

impl PeerMessage {
    /// Its destination.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Discards it, so that the request times out.
    pub fn lose(self) {
        let _canceled = self.requester.send(None);
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Outbox {
    messages: Arc<Mutex<Vec<PeerMessage>>>,
    /// The URL and the handler of a starting process that responds at once.
    pub(super) starting: Arc<Mutex<Option<(String, NothingYet)>>>,
}

impl Outbox {
    /// The messages are sorted, because tasks that wait on one channel wake in random order.
    pub(super) fn take(&self) -> Vec<PeerMessage> {
        let mut messages = std::mem::take(&mut *self.messages.lock());
        messages.sort_by_cached_key(|message| {
            let path = match &message.content {
                Content::Request(request) => request.uri().path(),
                Content::Response(_) => "",
            };
            (message.url.clone(), path.to_owned())
        });
        messages
    }

    fn push(&self, url: &str, content: Content, requester: Requester) {
        let url = url.to_owned();
        self.messages.lock().push(PeerMessage {
            url,
            content,
            requester,
        });
    }
}

impl PeerTransport for Outbox {
    fn request<'a>(
        &'a self,
        url: &'a str,
        request: Request<Bytes>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Response<Bytes>, PeerError>> {
        Box::pin(async move {
            let (requester, response) = oneshot::channel();
            match self.starting.lock().as_ref().filter(|(at, _)| at == url) {
                Some((_, handler)) => {
                    drop(
                        requester.send(respond(handler.clone(), request).now_or_never().flatten()),
                    );
                }
                None => self.push(url, Content::Request(request), requester),
            }
            let failure = match tokio::time::timeout(timeout, response).await {
                Ok(Ok(Some(response))) => return Ok(response),
                Ok(Ok(None)) => {
                    tokio::time::sleep(timeout.min(DIAL_TIMEOUT)).await;
                    ErrorKind::TimedOut
                }
                Ok(Err(_)) => ErrorKind::ConnectionRefused,
                Err(_) => ErrorKind::TimedOut,
            };
            let (url, source) = (url.to_owned(), failure.into());
            Err(PeerError::Dial { url, source })
        })
    }

    fn download<'a>(
        &'a self,
        url: &'a str,
        request: Request<Bytes>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Download, PeerError>> {
        Box::pin(async move {
            let (head, body) = self.request(url, request, timeout).await?.into_parts();
            if !head.status.is_success() {
                let (url, body) = (url.to_owned(), String::from_utf8_lossy(&body).into_owned());
                return Err(PeerError::Status {
                    url,
                    status: head.status,
                    body,
                });
            }
            Ok((head.headers, stream::iter([Ok(body)]).boxed()))
        })
    }
}

/// Calls a peer URL's handler. Returns `None` if the response breaks off.
pub(super) async fn respond(
    handler: impl HttpHandler,
    request: Request<Bytes>,
) -> Option<Response<Bytes>> {
    let request = request.map(|body| {
        Full::new(body)
            .map_err(|never| match never {})
            .boxed_unsync()
    });
    collect(handler.handle(request, Peer::default()).await).await
}

pub(super) fn respond_early(early: Early, request: Request<Bytes>) -> Option<Response<Bytes>> {
    let callers = Callers::default();
    respond(NothingYet { early, callers }, request).now_or_never()?
}

pub(super) async fn collect(response: Response<HttpBody>) -> Option<Response<Bytes>> {
    let (head, body) = response.into_parts();
    Some(Response::from_parts(
        head,
        body.collect().await.ok()?.to_bytes(),
    ))
}

/// Since when each peer has been connected.
#[derive(Debug, Default)]
pub(super) struct Connections(Mutex<BTreeMap<u64, Instant>>);

impl Links for Connections {
    fn add(&self, _: u64, _: &[String]) {}

    fn update(&self, _: u64, _: &[String]) {}

    fn remove(&self, id: u64) {
        self.0.lock().remove(&id);
    }

    fn active_since(&self, id: u64) -> Option<Instant> {
        self.0.lock().get(&id).copied()
    }

    fn figures(&self) -> PeerFigures {
        PeerFigures::default()
    }
}

/// The network of a [simulated](super::Process::simulate) process.
#[doc(hidden)]
impl Member {
    /// The requests and responses that it has sent to peer URLs since the last call.
    pub fn take_peer_messages(&self) -> Vec<PeerMessage> {
        self.outbox.take()
    }

    /// Delivers a message from the process at the peer URL `sender`.
    pub fn receive_peer_message(&self, message: PeerMessage, sender: &str) {
        let PeerMessage {
            content, requester, ..
        } = message;
        match content {
            Content::Response(response) => drop(requester.send(Some(response))),
            Content::Request(request) => {
                let (outbox, sender) = (self.outbox.clone(), sender.to_owned());
                self.serve_peer(request, move |response| {
                    outbox.push(&sender, Content::Response(response), requester);
                });
            }
        }
    }

    pub(super) fn serve_peer(
        &self,
        request: Request<Bytes>,
        send: impl FnOnce(Response<Bytes>) + Send + 'static,
    ) {
        let handler = self.peer_http.clone();
        self.spawn(async { respond(handler, request).await.map_or((), send) });
    }

    /// What the Raft transport calls.
    pub fn host(&self) -> &dyn PeerHost {
        &*self.parts.host
    }

    /// Reports which members the Raft transport has a working connection to.
    pub fn set_connected(&self, is_connected: impl Fn(u64) -> bool) {
        let (_entered, ids) = (self.executor.enter(), self.member_ids());
        let mut connections = self.connections.0.lock();
        for id in ids {
            if is_connected(id) {
                connections.entry(id).or_insert_with(Instant::now);
            } else {
                connections.remove(&id);
            }
        }
    }
}
