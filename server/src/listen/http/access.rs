//! Who may ask: the host whitelist and cross-origin rules of etcd's client listener.

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, header};
use varve_syntax::split_host_port;

use super::response;
use crate::config::Access;

const METHODS: &str = "POST, GET, OPTIONS, PUT, DELETE";
const HEADERS: &str = "accept, content-type, authorization";

/// The rules of one member.
#[derive(Debug)]
pub(super) struct AccessControl {
    origins: Access,
    hosts: Access,
}

impl AccessControl {
    pub(super) fn new(origins: Access, hosts: Access) -> Self {
        Self { origins, hosts }
    }

    /// Refuses a request that names a host we are not known by: it may come from a page that had its
    /// own name resolved to our address.
    pub(super) fn refuse<B>(&self, request: &Request<B>) -> Option<Response<Bytes>> {
        let host = host_of(request);
        if self.hosts.allows(host) {
            return None;
        }
        tracing::warn!(
            host,
            "rejected HTTP request from a host that is not in --host-whitelist"
        );
        let hint = format!(
            "host {host:?} is not allowed.\nTo allow it, start the server with --host-whitelist={host:?} (or \
             '*' for any host)"
        );
        Some(response::error(StatusCode::MISDIRECTED_REQUEST, &hint))
    }

    /// The origin to be named in the answer, if any is allowed.
    fn allowed<B>(&self, request: &Request<B>) -> Option<HeaderValue> {
        if self.origins == Access::Any {
            return Some(HeaderValue::from_static("*"));
        }
        let origin = value_of(request.headers(), &header::ORIGIN)?;
        if self.origins.allows(origin) {
            HeaderValue::from_str(origin).ok()
        } else {
            None
        }
    }

    /// The headers that tell a browser what it may do; none for an origin that is not allowed.
    pub(super) fn marks<B>(&self, request: &Request<B>) -> Vec<(HeaderName, HeaderValue)> {
        let Some(origin) = self.allowed(request) else {
            return Vec::new();
        };
        vec![
            (
                header::ACCESS_CONTROL_ALLOW_HEADERS,
                HeaderValue::from_static(HEADERS),
            ),
            (
                header::ACCESS_CONTROL_ALLOW_METHODS,
                HeaderValue::from_static(METHODS),
            ),
            (header::ACCESS_CONTROL_ALLOW_ORIGIN, origin),
        ]
    }
}

/// The host a request names: the `Host` header without its port.
fn host_of<B>(request: &Request<B>) -> &str {
    let host = value_of(request.headers(), &header::HOST)
        .or_else(|| request.uri().authority().map(http::uri::Authority::as_str))
        .unwrap_or("");
    split_host_port(host).map_or(host, |(name, _)| name)
}

fn value_of<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}
