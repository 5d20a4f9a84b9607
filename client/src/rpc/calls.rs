//! Calls: which server gets them, and when one is repeated.
//!
//! The rules are those of etcd's Go client (`client/v3/retry.go`, `retry_interceptor.go`): a call that changes nothing is
//! repeated while servers are unavailable, any other only when surely no server has seen it.
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http::HeaderValue;
use varve_proto::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use varve_proto::prost::Message as _;
use varve_wire::hpack::Block;

use crate::config::Config;
use crate::error::Error;
use crate::rpc::dial::Dialer;
use crate::rpc::endpoint::Endpoint;
use crate::rpc::http2::{Connection, Incoming};
use crate::rpc::link::Link;
use crate::rpc::links::{self, Links};
use crate::rpc::status::{Code, Status};
use crate::rpc::token::Tokens;
use crate::rpc::wire::{self, Failure};

/// Attempts at one call.
const MAX_ATTEMPTS: usize = 100;
/// Pause after a majority of the endpoints was tried.
const PAUSE: Duration = Duration::from_millis(25);
/// The same after [`MAX_ATTEMPTS`]. A proxy can have thousands of calls that wait for a server.
const OUTAGE_PAUSE: Duration = Duration::from_millis(250);
/// Part of the pause by which it varies, so that clients do not come back together.
const JITTER: f64 = 0.1;
/// What a cluster answers to a login while it asks nobody who he is.
const NOT_ENABLED: &str = "etcdserver: authentication is not enabled";
/// A learner answers little; another member will answer.
const LEARNER: &str = "etcdserver: rpc not supported for learner";
/// A member without a leader rejects requests, and ends streams, that require one.
pub(crate) const NO_LEADER: &str = "etcdserver: no leader";

/// A gRPC method and its retry policy.
#[derive(Clone, Copy, Debug)]
pub struct Method {
    path: &'static str,
    repeatable: bool,
}

impl Method {
    /// A method that is safe to retry. `path` is `/package.Service/Method`.
    pub const fn repeatable(path: &'static str) -> Self {
        Self {
            path,
            repeatable: true,
        }
    }

    pub(crate) const fn path(self) -> &'static str {
        self.path
    }

    /// A method that is retried only if it cannot have been executed.
    pub const fn once(path: &'static str) -> Self {
        Self {
            path,
            repeatable: false,
        }
    }
}

/// What goes with every call of a client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Metadata {
    /// A token that was not got with the client's own user.
    pub(crate) token: Option<HeaderValue>,
    /// Servers refuse calls, and end streams, while they have no leader.
    pub(crate) requires_leader: bool,
    /// Like `requires_leader`, but reads and watches try other members until one has a leader. Helpers set this.
    pub(crate) seeks_leader: bool,
    /// A watch ends with its stream, so that its owner can check for a restore.
    pub(crate) ends_watches: bool,
    /// Caches share a watch stream with the others of their generation.
    pub(crate) generation: u64,
    /// Applies if it is below the configured limit.
    pub(crate) max_receive_bytes: Option<usize>,
}

impl Metadata {
    /// Whether this reports a missing leader, which the caller wants to wait for.
    pub(crate) fn awaits_leader(&self, status: &Status) -> bool {
        status.message == NO_LEADER && self.seeks_leader && !self.requires_leader
    }

    /// The request headers, without a token.
    fn head(&self, path: &'static str, link: &Link) -> Block {
        let head = Block::post(path).and(&link.fields);
        if self.requires_leader || self.seeks_leader {
            head.with("hasleader", "true")
        } else {
            head
        }
    }
}

/// The way to the servers.
#[derive(Debug)]
pub(crate) struct Calls {
    links: Links,
    /// The endpoints in the configuration.
    configured: Arc<[Endpoint]>,
    dialer: Arc<Dialer>,
    tokens: Arc<Tokens>,
    /// The client that this one was derived from. Its endpoints can log in if these are learners.
    origin: Option<Arc<Self>>,
    /// Why the last request could not be sent; `None` once one was.
    unreachable: Arc<Mutex<Option<Status>>>,
    wait_for_ready: bool,
    max_attempts: usize,
    max_send_bytes: usize,
    max_receive_bytes: usize,
}

impl Calls {
    pub(crate) fn new(config: &Config) -> Result<Self, Error> {
        let endpoints = links::parse(&config.endpoints)?;
        let dialer = Dialer::new(config)?;
        Ok(Self {
            configured: endpoints.as_slice().into(),
            links: Links::new(endpoints, &dialer),
            dialer: Arc::new(dialer),
            tokens: Arc::new(Tokens::new(config.user.clone())),
            origin: None,
            unreachable: Arc::default(),
            wait_for_ready: config.wait_for_ready,
            max_attempts: MAX_ATTEMPTS,
            max_send_bytes: config.max_send_bytes,
            max_receive_bytes: config.max_receive_bytes,
        })
    }

    /// The same way to one endpoint alone.
    pub(crate) fn only(self: &Arc<Self>, text: &str, metadata: &Metadata) -> Result<Self, Error> {
        let endpoint: Endpoint = text.parse()?;
        let has_credentials = self.tokens.has_user() || metadata.token.is_some();
        if has_credentials && self.is_downgrade(&endpoint) {
            return Err(Error::Endpoint {
                endpoint: endpoint.to_string(),
                reason: "the client uses TLS, and does not send credentials to a plaintext URL that is not one of its endpoints",
            });
        }
        Ok(self.with_links(Links::new(vec![endpoint], &self.dialer)))
    }

    /// Whether the caller has chosen TLS, and `endpoint` is a plaintext one that the caller has not chosen.
    fn is_downgrade(&self, endpoint: &Endpoint) -> bool {
        let links = self.origin.as_deref().unwrap_or(self).links.all();
        let current = || links.iter().map(|link| &link.endpoint);
        let is_secure = |endpoint: &Endpoint| self.dialer.policy.is_secure(endpoint);
        let is_same =
            |chosen: &Endpoint| !is_secure(chosen) && chosen.address() == endpoint.address();
        !is_secure(endpoint)
            && current().any(is_secure)
            && !current().chain(self.configured.iter()).any(is_same)
    }

    /// Calls that all go to the next reachable endpoint, on its existing connection.
    pub(crate) async fn pinned(self: &Arc<Self>) -> Result<Arc<Self>, Failure> {
        let (link, _) = self.links.connection(&self.dialer).await?;
        let mut calls = self.with_links(Links::from_list([link].into()));
        // The caller has other endpoints.
        (calls.wait_for_ready, calls.max_attempts) = (false, 1);
        Ok(Arc::new(calls))
    }

    /// Calls to each endpoint alone, on its existing connection.
    pub(crate) fn each_endpoint(self: &Arc<Self>) -> Vec<Arc<Self>> {
        let only = |link| Arc::new(self.with_links(Links::from_list([link].into())));
        self.links.all().iter().cloned().map(only).collect()
    }

    fn with_links(self: &Arc<Self>, links: Links) -> Self {
        Self {
            links,
            configured: Arc::clone(&self.configured),
            dialer: Arc::clone(&self.dialer),
            tokens: Arc::clone(&self.tokens),
            origin: Some(Arc::clone(self.origin.as_ref().unwrap_or(self))),
            unreachable: Arc::default(),
            ..**self
        }
    }

    pub(crate) fn dial_timeout(&self) -> Duration {
        self.dialer.timeout
    }

    pub(crate) fn endpoints(&self) -> Vec<String> {
        let links = self.links.all();
        links.iter().map(|link| link.endpoint.to_string()).collect()
    }

    pub(crate) fn set_endpoints(&self, texts: &[String]) -> Result<(), Error> {
        self.links.replace(links::parse(texts)?, &self.dialer);
        Ok(())
    }

    /// Like [`Self::set_endpoints`], but omits new plaintext URLs if any current endpoint uses TLS.
    pub(crate) fn set_advertised_endpoints(&self, urls: &[String]) -> Result<(), Error> {
        let mut endpoints = links::parse(urls)?;
        endpoints.retain(|endpoint| !self.is_downgrade(endpoint));
        if endpoints.is_empty() {
            return Err(Error::Endpoint {
                endpoint: urls.join(","),
                reason: "the client uses TLS, but no member advertises a TLS URL",
            });
        }
        self.links.replace(endpoints, &self.dialer);
        Ok(())
    }

    /// Sends one message and returns the answer.
    pub(crate) async fn unary(
        &self,
        method: Method,
        frame: Bytes,
        metadata: &Metadata,
    ) -> Result<Bytes, Status> {
        self.retry(method, frame, metadata, only_answer).await
    }

    /// Like [`Self::unary`], and keeps `may_be_applied` current, so that it is also valid after a cancellation.
    pub(crate) async fn unary_tracked(
        &self,
        method: Method,
        frame: Bytes,
        metadata: &Metadata,
        may_be_applied: &AtomicBool,
    ) -> Result<Bytes, Status> {
        let receive = |incoming| {
            may_be_applied.store(true, Ordering::Relaxed);
            async move {
                only_answer(incoming).await.inspect_err(|failure| {
                    let is_rejected = failure.unsent || failure.status.is_rejection();
                    may_be_applied.store(!is_rejected, Ordering::Relaxed);
                })
            }
        };
        self.retry(method, frame, metadata, receive).await
    }

    /// Sends one message. Returns the first response, if there is one, and the stream of the others.
    pub(crate) async fn first_answer(
        &self,
        method: Method,
        frame: Bytes,
        metadata: &Metadata,
    ) -> Result<(Option<Bytes>, Incoming), Status> {
        let first = |mut incoming: Incoming| async move { Ok((incoming.next().await?, incoming)) };
        self.retry(method, frame, metadata, first).await
    }

    /// Repeats a call, as far as its method allows, until `receive` succeeds.
    async fn retry<T, F>(
        &self,
        method: Method,
        frame: Bytes,
        metadata: &Metadata,
        receive: impl Fn(Incoming) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        if frame.len() > self.max_send_bytes {
            let (length, limit) = (frame.len(), self.max_send_bytes);
            let text = format!("trying to send message larger than max ({length} vs. {limit})");
            return Err(Status::new(Code::ResourceExhausted, text));
        }
        let (mut attempts, mut failures) = (0, 0);
        loop {
            let mut token = None;
            let attempt = async {
                token = self.token(metadata).await?;
                let message = Some(frame.clone());
                let incoming = self
                    .open(method.path, message, token.as_ref(), metadata)
                    .await?;
                // A timeout cancels this attempt, and must not then report an earlier one's dial error.
                self.note(&Ok(()));
                receive(incoming).await
            };
            let outcome = attempt.await;
            self.note(&outcome);
            let failure: Failure = match outcome {
                Ok(answer) => return Ok(answer),
                Err(failure) => failure,
            };
            attempts += 1;
            let renews = self.renews(&failure.status, token.as_ref(), metadata);
            let waits =
                self.wait_for_ready && failure.unsent || metadata.awaits_leader(&failure.status);
            failures += usize::from(!waits);
            let is_last = failures >= self.max_attempts + usize::from(renews);
            if is_last || !(renews || self.may_repeat(method, &failure)) {
                return Err(failure.status);
            }
            tracing::debug!(method = method.path, error = %failure.status, attempts, "retrying request");
            if attempts % (self.links.all().len() / 2 + 1) == 0 {
                let is_outage = attempts >= MAX_ATTEMPTS;
                pause_for(if is_outage { OUTAGE_PAUSE } else { PAUSE }).await;
            }
        }
    }

    /// Makes the connection whose turn it is, if there is none, and logs in.
    pub(crate) async fn connect(&self, metadata: &Metadata) -> Result<(), Failure> {
        self.links.connection(&self.dialer).await?;
        self.token(metadata).await?;
        Ok(())
    }

    fn note<T>(&self, outcome: &Result<T, Failure>) {
        let unsent = outcome.as_ref().err().filter(|failure| failure.unsent);
        let mut unreachable = self
            .unreachable
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        *unreachable = unsent.map(|failure| failure.status.clone());
    }

    pub(crate) fn unreachable(&self) -> Option<Status> {
        let noted = self
            .unreachable
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        // A request that timed out while it dialed a frozen member has noted nothing.
        noted.or_else(|| self.links.rejected())
    }

    pub(crate) fn dial_errors(&self) -> Option<Vec<Arc<std::io::Error>>> {
        self.links
            .all()
            .iter()
            .map(|link| link.dial_error())
            .collect()
    }

    /// Whether a learner rejected a call that another endpoint may serve.
    pub(crate) fn skips_learner(&self, status: &Status) -> bool {
        status.message == LEARNER && self.links.all().len() > 1
    }

    fn may_repeat(&self, method: Method, failure: &Failure) -> bool {
        if failure.status.message == varve_proto::rpc::OUTVOTED {
            return self.links.all().len() > 1;
        }
        let is_harmless = method.repeatable && failure.status.code == Code::Unavailable;
        failure.unsent || self.skips_learner(&failure.status) || is_harmless
    }

    /// Starts a call of many messages.
    pub(crate) async fn stream(
        &self,
        path: &'static str,
        token: Option<&HeaderValue>,
        metadata: &Metadata,
    ) -> Result<Incoming, Failure> {
        self.open(path, None, token, metadata).await
    }

    /// Whether a call that was refused like this goes through with a new token.
    pub(crate) fn renews(
        &self,
        refusal: &Status,
        token: Option<&HeaderValue>,
        metadata: &Metadata,
    ) -> bool {
        metadata.token.is_none() && self.tokens.renews(refusal, token)
    }

    /// Makes the next call log in again. Returns `false` if calls with this metadata do not log in.
    pub(crate) fn discard_token(&self, metadata: &Metadata) -> bool {
        metadata.token.is_none() && self.tokens.discard()
    }

    /// The token that goes with a call.
    pub(crate) async fn token(&self, metadata: &Metadata) -> Result<Option<HeaderValue>, Failure> {
        if metadata.token.is_some() {
            return Ok(metadata.token.clone());
        }
        self.tokens.get(|user| self.log_in(user, metadata)).await
    }

    async fn log_in(
        &self,
        (name, password): (String, String),
        metadata: &Metadata,
    ) -> Result<Option<HeaderValue>, Failure> {
        let request = AuthenticateRequest { name, password };
        match self.authenticate(wire::encode(&request), metadata).await {
            Ok(answer) => {
                let answer = AuthenticateResponse::decode(answer.unwrap_or_default());
                let token = answer.ok().and_then(|answer| answer.token.parse().ok());
                let unusable =
                    || Status::new(Code::Internal, "the server returned an invalid auth token");
                Ok(Some(token.ok_or_else(unusable)?))
            }
            Err(failure) if failure.status.message == NOT_ENABLED => Ok(None),
            // The member would have rejected the call itself in the same way.
            Err(failure) if failure.status.message == NO_LEADER => Err(failure),
            // Whatever became of the login, the call itself was not sent.
            Err(failure) => Err(Failure {
                unsent: failure.status.code == Code::Unavailable,
                ..failure
            }),
        }
    }

    /// Sends a login. A learner rejects it, so the other endpoints are tried next, including those of the origin.
    async fn authenticate(
        &self,
        request: Bytes,
        metadata: &Metadata,
    ) -> Result<Option<Bytes>, Failure> {
        let send = |link: &Link, connection: &Connection| {
            let head = metadata.head("/etcdserverpb.Auth/Authenticate", link);
            let call = connection.call(head, Some(request.clone()), true, self.max_receive_bytes);
            async move { call?.next().await }
        };
        let (first, connection) = self.links.connection(&self.dialer).await?;
        let mut outcome = send(&first, &connection).await;
        if !matches!(&outcome, Err(failure) if failure.status.message == LEARNER) {
            return outcome;
        }
        let mut tried = vec![first.endpoint.clone()];
        for calls in [Some(self), self.origin.as_deref()].into_iter().flatten() {
            while let Some(others) = calls.links.without(&tried) {
                let (link, connection) = match others.connection(&calls.dialer).await {
                    Ok(connected) => connected,
                    Err(failure) => {
                        outcome = Err(failure);
                        break;
                    }
                };
                tried.push(link.endpoint.clone());
                match send(&link, &connection).await {
                    Err(failure) if failure.status.message == LEARNER => {}
                    Err(failure) if failure.status.code == Code::Unavailable => {
                        outcome = Err(failure);
                    }
                    answer => return answer,
                }
            }
        }
        outcome
    }

    /// Begins a call of the endpoint whose turn it is, with the only message or without any yet.
    async fn open(
        &self,
        path: &'static str,
        message: Option<Bytes>,
        token: Option<&HeaderValue>,
        metadata: &Metadata,
    ) -> Result<Incoming, Failure> {
        let (link, connection) = self.links.connection(&self.dialer).await?;
        let mut head = metadata.head(path, &link);
        if let Some(token) = token {
            head = head.with("token", token);
        }
        let ends = message.is_some();
        let limit = metadata.max_receive_bytes.unwrap_or(usize::MAX);
        connection.call(head, message, ends, limit.min(self.max_receive_bytes))
    }
}

/// Reads a unary response and its trailers, which decide whether the call succeeded.
async fn only_answer(mut incoming: Incoming) -> Result<Bytes, Failure> {
    let text = match (incoming.next().await?, incoming.next().await?) {
        (Some(answer), None) => return Ok(answer),
        (Some(_), Some(_)) => "the server sent multiple responses to a unary request",
        (None, _) => "the server sent no response message",
    };
    Err(Status::new(Code::Internal, text).into())
}

/// Waits a little before the next round over the endpoints.
pub(crate) async fn pause() {
    pause_for(PAUSE).await;
}

async fn pause_for(length: Duration) {
    let vary = 1.0 + JITTER * (2.0 * fastrand::f64() - 1.0);
    tokio::time::sleep(length.mul_f64(vary)).await;
}
