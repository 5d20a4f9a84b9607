//! HTTP beside gRPC: who may ask, and the operational endpoints (health, readiness, metrics, version, profiles).
//!
//! Called by the connection tasks (tokio) for every request that is not gRPC. Paths, bodies, status
//! codes and headers are etcd's.
//!
//! # Not here
//! The services as JSON: `gateway`. The v2 API: `v2`; where it is off, its paths answer 404 like any other.

mod access;
mod checks;
mod command_line;
mod gzip;
mod health;
mod path;
mod pprof;
mod response;
mod vars;

use std::borrow::Cow;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use percent_encoding::percent_decode_str;
use varve_console::Console;
use varve_raftnode::ClusterProgress;
use varve_rpc::{
    Account, HttpBody, HttpHandler, Peer, ReadBudget, ShortWay, discard, should_drain,
};
use varve_syntax::split_host_port;

use super::v2::{self, V2Api};
use super::{gateway, reports};
use crate::config::{CompatVersion, Config};
use crate::observe::metrics::{Metrics, Sample};
use access::AccessControl;

/// What the endpoints ask the member.
pub(crate) trait Probe: Send + Sync + 'static {
    /// Names of the active alarms, such as `NOSPACE`.
    fn alarms(&self) -> Vec<&'static str>;
    /// Whether a leader is known.
    fn has_leader(&self) -> bool;
    /// Whether this member is a learner.
    fn is_learner(&self) -> bool;
    /// The cluster version in full, once decided.
    fn cluster_version(&self) -> Option<String>;
    /// The storage version in full, where the backend records one.
    fn storage_version(&self) -> Option<String>;
    /// How far the members are; none while the member stops.
    fn progress(&self) -> impl Future<Output = Option<ClusterProgress>> + Send;
    /// Whether users have to say who they are.
    fn is_auth_enabled(&self) -> bool;
    /// State for the metrics.
    fn sample(&self) -> Sample;
    /// Reads one key, with a round to the leader or without.
    fn read(&self, linearizable: bool) -> impl Future<Output = Result<(), String>> + Send;
}

/// Which endpoints a listener has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Listener {
    /// A client URL: everything.
    Client,
    /// A metrics URL: metrics and health only.
    Metrics,
    /// A client URL for gRPC: only the reports, because `varvectl` knows no other URL of the member.
    GrpcOnly,
}

/// The endpoints of one member.
#[derive(Debug)]
pub(crate) struct Operations<P> {
    probe: Arc<P>,
    metrics: Arc<Metrics>,
    access: AccessControl,
    compat: CompatVersion,
    /// Whether profiles are given out.
    profiles: bool,
    has_gateway: bool,
}

impl<P: Probe> Operations<P> {
    pub(crate) fn new(probe: Arc<P>, metrics: Arc<Metrics>, config: &Config) -> Self {
        let access = AccessControl::new(config.cors.clone(), config.host_whitelist.clone());
        Self {
            probe,
            metrics,
            access,
            compat: config.compat,
            profiles: config.enable_pprof,
            has_gateway: config.enable_grpc_gateway,
        }
    }

    /// Answers a request; bodies of requests are not looked at.
    pub(crate) async fn respond<B>(
        &self,
        request: &Request<B>,
        listener: Listener,
        peer: &Peer,
    ) -> Response<Bytes> {
        let uri = request.uri();
        let mut response = match self.early(request, listener, peer) {
            Some(response) => response,
            None => {
                let query = Query(uri.query().unwrap_or(""));
                self.route(request.method(), uri.path(), query, listener)
                    .await
            }
        };
        if uri.path() == "/metrics"
            && request.method() != Method::OPTIONS
            && response.status().is_success()
        {
            gzip::negotiate(request.headers(), &mut response);
        }
        if listener == Listener::Client {
            response.headers_mut().extend(self.access.marks(request));
        }
        response
    }

    /// The answer to requests that no endpoint sees: unwelcome ones, and questions of browsers about what they may ask.
    fn early<B>(
        &self,
        request: &Request<B>,
        listener: Listener,
        peer: &Peer,
    ) -> Option<Response<Bytes>> {
        match listener {
            Listener::GrpcOnly if !reports::serves(request.uri().path()) => {
                let text = "this URL serves only gRPC; HTTP is served on --listen-client-http-urls";
                Some(response::error(StatusCode::NOT_FOUND, text))
            }
            // There is no check in etcd.
            Listener::Metrics => path::redirect(request, false, self.compat),
            Listener::Client | Listener::GrpcOnly => {
                // A name that was resolved to our address by somebody else is on no certificate of ours.
                if !peer.secure
                    && let Some(refusal) = self.access.refuse(request)
                {
                    return Some(refusal);
                }
                let certified = peer.common_name.is_some() && self.probe.is_auth_enabled();
                if certified && gateway::serves(request.uri().path()) {
                    let text = "CommonName of client sending a request against gateway will be \
                                ignored and not used as expected";
                    return Some(response::error(StatusCode::BAD_REQUEST, text));
                }
                if *request.method() == Method::OPTIONS {
                    return Some(response::empty(StatusCode::OK));
                }
                let is_subtree = match request.uri().path() {
                    "/v3" => self.has_gateway,
                    "/debug/pprof" => self.profiles,
                    path if has_own_router(path) => return None,
                    _ => false,
                };
                path::redirect(request, is_subtree, self.compat)
            }
        }
    }

    async fn route(
        &self,
        method: &Method,
        path: &str,
        query: Query<'_>,
        listener: Listener,
    ) -> Response<Bytes> {
        match path {
            "/metrics" => self.metrics(),
            "/health" => {
                let health = health::health(&*self.probe, &self.metrics, query, self.compat);
                get(method, health).await
            }
            "/version" if listener == Listener::Client => {
                get(method, async { self.version() }).await
            }
            "/debug/vars" if listener == Listener::Client => {
                get(method, vars::vars(&*self.probe)).await
            }
            "/debug/requests" | "/debug/events" if listener == Listener::Client => response::error(
                StatusCode::NOT_FOUND,
                "request traces are not recorded; use --enable-distributed-tracing",
            ),
            _ if listener == Listener::Client && pprof::serves(path) => {
                if self.profiles {
                    get(method, pprof::answer(path, query)).await
                } else {
                    let text = "profiling is disabled; enable it with --enable-pprof";
                    response::error(StatusCode::NOT_FOUND, text)
                }
            }
            _ if listener == Listener::Client && gateway::serves(path) => response::error(
                StatusCode::NOT_FOUND,
                "the JSON gateway is disabled (--enable-grpc-gateway=false)",
            ),
            _ => match checks::find(path) {
                Some(set) => {
                    get(method, checks::run(&*self.probe, &self.metrics, set, query)).await
                }
                None => response::not_found(),
            },
        }
    }

    /// The text of `/metrics`, or why there is none.
    pub(crate) fn metrics_text(&self) -> Result<Vec<u8>, String> {
        let text = self.metrics.render(&self.probe.sample());
        text.map_err(|error| error.to_string())
    }

    fn metrics(&self) -> Response<Bytes> {
        match self.metrics_text() {
            Ok(text) => response::body(
                StatusCode::OK,
                "text/plain; version=0.0.4; charset=utf-8",
                text.into(),
            ),
            Err(error) => response::error(StatusCode::INTERNAL_SERVER_ERROR, &error),
        }
    }

    fn version(&self) -> Response<Bytes> {
        let cluster = self
            .probe
            .cluster_version()
            .unwrap_or_else(|| "not_decided".to_owned());
        let mut versions = serde_json::json!({
            "etcdserver": self.compat.server_version(),
            "etcdcluster": cluster,
        });
        if self.compat.has_36_fields() {
            let storage = self
                .probe
                .storage_version()
                .unwrap_or_else(|| "unknown".to_owned());
            versions["storage"] = storage.into();
        }
        response::body(
            StatusCode::OK,
            "application/json",
            versions.to_string().into(),
        )
    }
}

/// These paths can contain keys, so their handlers decode and redirect them.
fn has_own_router(path: &str) -> bool {
    v2::serves(path) || Console::serves(path)
}

/// Everything but GET is refused before anything is looked up.
async fn get(method: &Method, answer: impl Future<Output = Response<Bytes>>) -> Response<Bytes> {
    if *method == Method::GET {
        answer.await
    } else {
        response::method_not_allowed()
    }
}

/// Adds `/debug/pprof` to another handler.
pub(crate) struct WithProfiles<H>(pub(crate) H);

impl<H: HttpHandler> HttpHandler for WithProfiles<H> {
    fn handle(
        &self,
        request: Request<HttpBody>,
        peer: Peer,
    ) -> Pin<Box<dyn Future<Output = Response<HttpBody>> + Send + '_>> {
        if !pprof::serves(request.uri().path()) {
            return self.0.handle(request, peer);
        }
        let uri = request.uri().clone();
        Box::pin(async move {
            let response = pprof::answer(uri.path(), Query(uri.query().unwrap_or(""))).await;
            response.map(|body| {
                Full::new(body)
                    .map_err(|never| match never {})
                    .boxed_unsync()
            })
        })
    }
}

/// The endpoints as one kind of listener shows them.
pub(crate) struct HttpListener<P> {
    operations: Arc<Operations<P>>,
    listener: Listener,
    /// The JSON gateway, unless it is switched off.
    gateway: Option<Arc<dyn HttpHandler>>,
    /// The v2 API, if it is switched on.
    v2: Option<Arc<V2Api>>,
    /// The console, unless it is switched off.
    console: Option<Arc<dyn HttpHandler>>,
    reports: Option<Arc<dyn HttpHandler>>,
}

impl<P: Probe> HttpListener<P> {
    /// Endpoints without a JSON gateway.
    pub(crate) fn new(operations: Arc<Operations<P>>, listener: Listener) -> Self {
        Self {
            operations,
            listener,
            gateway: None,
            v2: None,
            console: None,
            reports: None,
        }
    }

    /// The same with this gateway, where clients' HTTP is served.
    #[must_use]
    pub(crate) fn with_gateway(mut self, gateway: Option<Arc<dyn HttpHandler>>) -> Self {
        self.gateway = gateway.filter(|_| self.listener == Listener::Client);
        self
    }

    /// The same with this v2 API, where clients' HTTP is served.
    #[must_use]
    pub(crate) fn with_v2(mut self, v2: Option<Arc<V2Api>>) -> Self {
        self.v2 = v2.filter(|_| self.listener == Listener::Client);
        self
    }

    /// The same with this console, where clients' HTTP is served.
    #[must_use]
    pub(crate) fn with_console(mut self, console: Option<Arc<dyn HttpHandler>>) -> Self {
        self.console = console.filter(|_| self.listener == Listener::Client);
        self
    }

    /// Adds the diagnosis reports, if this listener serves clients.
    #[must_use]
    pub(crate) fn with_reports(mut self, reports: Arc<dyn HttpHandler>) -> Self {
        self.reports = Some(reports).filter(|_| self.listener != Listener::Metrics);
        self
    }

    /// Who answers at this path, if it is none of the operational endpoints.
    fn handler(&self, path: &str) -> Option<&dyn HttpHandler> {
        if gateway::serves(path) {
            self.gateway.as_deref()
        } else if v2::serves(path) {
            self.v2.as_deref().map(|v2| v2 as _)
        } else {
            None
        }
    }

    async fn answer(&self, request: Request<HttpBody>, peer: Peer) -> Response<HttpBody> {
        // Without the body, the rest can be shared across threads.
        let (mut parts, body) = request.into_parts();
        if !has_own_router(parts.uri.path())
            && let Some(uri) = path::decoded(&parts.uri)
        {
            parts.uri = uri;
        }
        let request = Request::from_parts(parts, ());
        let operations = &self.operations;
        let private = match request.uri().path() {
            path if Console::serves(path) => self.console.as_ref(),
            path if reports::serves(path) => self.reports.as_ref(),
            _ => None,
        };
        if let Some(handler) = private {
            // Without the marks that let pages of other origins read the answer.
            return match operations.early(&request, self.listener, &peer) {
                Some(response) => response.map(whole),
                None => handler.handle(request.map(|()| body), peer).await,
            };
        }
        let Some(handler) = self.handler(request.uri().path()) else {
            if should_drain(&request) {
                discard(body.into_data_stream()).await;
            }
            // These routes need no credentials, so unread responses must not pile up.
            let account = request.extensions().get::<Arc<Account>>();
            if let Some(account) = account {
                account.room().await;
            }
            let response = operations.respond(&request, self.listener, &peer).await;
            return response.map(|body| match account {
                Some(account) => whole(account.hold(body)),
                None => whole(body),
            });
        };
        let mut headers: HeaderMap = operations.access.marks(&request).into_iter().collect();
        let mut response = match operations.early(&request, self.listener, &peer) {
            Some(response) => {
                if should_drain(&request) {
                    discard(body.into_data_stream()).await;
                }
                response.map(whole)
            }
            None => handler.handle(request.map(|()| body), peer).await,
        };
        // In Go's order, which sorts names.
        headers.extend(std::mem::take(response.headers_mut()));
        *response.headers_mut() = headers;
        response
    }
}

/// The answer at a path where there is nothing.
pub(super) fn missing() -> Response<HttpBody> {
    response::not_found().map(whole)
}

fn whole(body: Bytes) -> HttpBody {
    Full::new(body)
        .map_err(|never| match never {})
        .boxed_unsync()
}

impl<P: Probe> HttpHandler for HttpListener<P> {
    fn handle(
        &self,
        request: Request<HttpBody>,
        peer: Peer,
    ) -> Pin<Box<dyn Future<Output = Response<HttpBody>> + Send + '_>> {
        Box::pin(self.answer(request, peer))
    }

    fn short_way(&self) -> Option<&dyn ShortWay> {
        let is_open = self.v2.is_some() && self.operations.access.open().is_some();
        is_open.then_some(self as _)
    }
}

/// Requests to `/v2/keys` where nobody is refused for a host or an origin.
impl<P: Probe> ShortWay for HttpListener<P> {
    fn takes(&self, method: &str, target: &str) -> bool {
        matches!(method, "GET" | "PUT" | "POST" | "DELETE") && V2Api::is_for_keys(target)
    }

    fn limit_bytes(&self) -> usize {
        // A longer body takes the normal path, which counts it against the memory budget.
        let limit_bytes = self.v2.as_ref().map_or(0, |v2| v2.limit_bytes());
        limit_bytes.min(ReadBudget::FREE_BYTES)
    }

    fn answer<'a>(
        &'a self,
        request: Request<Bytes>,
        peer: &'a Peer,
        answer: &'a mut Vec<u8>,
    ) -> Pin<Box<dyn Future<Output = bool> + Send + 'a>> {
        Box::pin(async move {
            let (Some(v2), Some(marks)) = (&self.v2, self.operations.access.open()) else {
                return false;
            };
            v2.write_answer(request, peer, marks, answer).await
        })
    }
}

/// The query of a URI.
#[derive(Clone, Copy, Debug)]
struct Query<'a>(&'a str);

impl<'a> Query<'a> {
    fn pairs(self) -> impl Iterator<Item = (Cow<'a, str>, Cow<'a, str>)> {
        let parts = self.0.split('&').filter(|part| !part.is_empty());
        let decode = |text| percent_decode_str(text).decode_utf8_lossy();
        parts
            .map(|part| part.split_once('=').unwrap_or((part, "")))
            .map(move |(name, value)| (decode(name), decode(value)))
    }

    /// The values of a name, without empty ones.
    fn all(self, name: &'a str) -> impl Iterator<Item = Cow<'a, str>> {
        self.pairs()
            .filter(move |(n, v)| *n == name && !v.is_empty())
            .map(|(_, v)| v)
    }

    fn has(self, name: &str) -> bool {
        self.pairs().any(|(n, _)| n == name)
    }
}

/// The host a request names: the `Host` header without its port.
fn host_of<B>(request: &Request<B>) -> &str {
    let host = header(request.headers(), &http::header::HOST)
        .or_else(|| request.uri().authority().map(http::uri::Authority::as_str))
        .unwrap_or("");
    split_host_port(host).map_or(host, |(name, _)| name)
}

fn header<'a>(headers: &'a HeaderMap, name: &http::HeaderName) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}

#[cfg(test)]
mod tests;
