//! Routes HTTP requests to the operational endpoints, the JSON gateway, the v2 API, the console and the reports.
//!
//! Called by the connection tasks (tokio) for every request that is not gRPC. Paths, bodies, status
//! codes and headers are etcd's.
//!
//! # Not here
//! The services as JSON: `gateway`. The v2 API: `v2`; where it is off, its paths answer 404 like any other.

mod access;
mod checks;
pub(crate) mod command_line;
mod gzip;
mod health;
mod operations;
mod path;
mod pprof;
mod probe;
mod query;
mod response;
mod vars;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use varve_console::Console;
use varve_rpc::{Account, HttpBody, HttpHandler, Peer, discard, should_drain};

use super::v2::{self, V2Api};
use super::{gateway, reports};
use crate::config::Config;
use access::AccessControl;
pub(crate) use operations::Operations;
pub(crate) use probe::Probe;
use query::Query;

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

/// These paths can contain keys, so their handlers decode and redirect them.
fn has_own_router(path: &str) -> bool {
    v2::serves(path) || Console::serves(path)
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
            response.map(whole)
        })
    }
}

/// Applies `--cors` to another handler.
pub(crate) struct WithCors<H> {
    handler: H,
    access: AccessControl,
}

impl<H> WithCors<H> {
    pub(crate) fn new(handler: H, config: &Config) -> Self {
        let access = AccessControl::new(config);
        Self { handler, access }
    }
}

impl<H: HttpHandler> HttpHandler for WithCors<H> {
    fn handle(
        &self,
        mut request: Request<HttpBody>,
        peer: Peer,
    ) -> Pin<Box<dyn Future<Output = Response<HttpBody>> + Send + '_>> {
        if let Some(refusal) = self.access.refuse_page(&request, peer.secure) {
            return Box::pin(std::future::ready(refusal.map(whole)));
        }
        let headers = self.access.marks(&request);
        // The member that gets the request must not judge the page again, by its own settings.
        for name in [header::ORIGIN, header::ACCEPT_LANGUAGE] {
            request.headers_mut().remove(name);
        }
        Box::pin(async move {
            let mut response = if request.method() == Method::OPTIONS {
                response::empty(StatusCode::OK).map(whole)
            } else {
                self.handler.handle(request, peer).await
            };
            for (name, value) in headers {
                response.headers_mut().insert(name, value);
            }
            response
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
        self.reports = (self.listener != Listener::Metrics).then_some(reports);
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
}
