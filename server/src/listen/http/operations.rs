//! The operational endpoints: health, readiness, metrics, version and profiles.
use std::sync::Arc;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use varve_rpc::Peer;

use super::access::AccessControl;
use super::{
    Listener, Probe, Query, checks, gzip, has_own_router, health, path, pprof, response, vars,
};
use crate::config::{CompatVersion, Config};
use crate::listen::{gateway, reports, v2};
use crate::observe::metrics::{LimitUsage, Metrics};

/// The endpoints of one member.
#[derive(Debug)]
pub(crate) struct Operations<P> {
    probe: Arc<P>,
    metrics: Arc<Metrics>,
    pub(super) access: AccessControl,
    compat: CompatVersion,
    /// Whether profiles are given out.
    profiles: bool,
    has_gateway: bool,
    barrier: Barrier,
}

/// What a caller of an HTTP route may lack to read the store, besides a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Barrier {
    None,
    Certificate,
    /// Access to the gRPC URLs.
    SeparateUrls,
}

impl Barrier {
    fn of(config: &Config) -> Self {
        let tls = config.client_tls.as_ref();
        if reports::keeps_store_off_http(config) {
            Self::SeparateUrls
        } else if tls.is_some_and(|tls| tls.client_cert_auth || tls.trusted_ca.is_some()) {
            Self::Certificate
        } else {
            Self::None
        }
    }
}

impl<P: Probe> Operations<P> {
    pub(crate) fn new(probe: Arc<P>, metrics: Arc<Metrics>, config: &Config) -> Self {
        let access = AccessControl::new(config);
        Self {
            probe,
            metrics,
            access,
            compat: config.compat,
            profiles: config.enable_pprof,
            has_gateway: config.enable_grpc_gateway,
            barrier: Barrier::of(config),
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
                self.route(request.method(), uri.path(), query, listener, peer)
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
    pub(super) fn early<B>(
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
            Listener::Client
                if self.barrier == Barrier::SeparateUrls
                    && reports::serves(request.uri().path()) =>
            {
                let text =
                    "without the JSON gateway, the reports are served only on --listen-client-urls";
                Some(response::error(StatusCode::NOT_FOUND, text))
            }
            // There is no check in etcd.
            Listener::Metrics => path::redirect(request, false, self.compat),
            Listener::Client | Listener::GrpcOnly => {
                // TLS already prevents DNS rebinding, so only plain connections need the Host check.
                if !peer.secure
                    && let Some(refusal) = self.access.refuse(request)
                {
                    return Some(refusal);
                }
                // The console checks its own requests.
                let path = request.uri().path();
                let has_data = gateway::serves(path) || v2::serves(path) || reports::serves(path);
                if has_data && let Some(refusal) = self.access.refuse_page(request, peer.secure) {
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
        peer: &Peer,
    ) -> Response<Bytes> {
        match path {
            "/metrics" => self.metrics(peer),
            "/health" => {
                let health = health::health(&*self.probe, &self.metrics, query, self.compat);
                get(method, health).await
            }
            "/version" if listener == Listener::Client => get(method, self.version()).await,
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

    /// `/metrics` needs no credentials, so it names users and key prefixes only to a caller who could list them.
    fn metrics(&self, peer: &Peer) -> Response<Bytes> {
        let may_list = !self.probe.is_auth_enabled()
            && match self.barrier {
                Barrier::None => true,
                Barrier::Certificate => peer.secure,
                Barrier::SeparateUrls => false,
            };
        let render = || {
            let mut sample = self.probe.sample();
            if !may_list {
                LimitUsage::hide_names(&mut sample.rates);
                LimitUsage::hide_names(&mut sample.quotas);
            }
            let text = self.metrics.render(&sample);
            text.map_err(|error| error.to_string())
        };
        match self.metrics.scrapes().count(render) {
            Ok(text) => response::body(
                StatusCode::OK,
                "text/plain; version=0.0.4; charset=utf-8",
                text.into(),
            ),
            Err(error) => response::error(StatusCode::INTERNAL_SERVER_ERROR, &error),
        }
    }

    async fn version(&self) -> Response<Bytes> {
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
                .await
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

/// Everything but GET is refused before anything is looked up.
async fn get(method: &Method, answer: impl Future<Output = Response<Bytes>>) -> Response<Bytes> {
    if *method == Method::GET {
        answer.await
    } else {
        response::method_not_allowed()
    }
}

#[cfg(test)]
mod tests;
