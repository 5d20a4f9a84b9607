//! Applies `--host-whitelist`, and keeps out the web pages that `--cors` does not name.
use std::net::IpAddr;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, header};
use varve_syntax::split_host_port;

use super::response;
use crate::config::{Access, Config};
use crate::listen::browser;

const METHODS: &str = "POST, GET, OPTIONS, PUT, DELETE";
const HEADERS: &str = "accept, content-type, authorization";

/// The rules of one member.
#[derive(Debug)]
pub(super) struct AccessControl {
    origins: Access,
    hosts: Access,
    /// The host names in the member's settings.
    own_names: Vec<String>,
}

impl AccessControl {
    pub(super) fn new(config: &Config) -> Self {
        let urls = (config.listen_client_urls.iter())
            .chain(&config.listen_client_http_urls)
            .chain(&config.advertise_client_urls);
        let mut own_names: Vec<_> = urls.map(|url| url.host().to_owned()).collect();
        own_names.push("localhost".to_owned());
        if let Access::Only(names) = &config.host_whitelist {
            own_names.extend_from_slice(names);
        }
        Self {
            origins: config.cors.clone(),
            hosts: config.host_whitelist.clone(),
            own_names,
        }
    }

    /// Refuses a request from a page that `--cors` does not name. Leaving out the CORS headers would not be enough:
    /// browsers send a plain POST or open a WebSocket without asking, and DNS rebinding makes any origin ours.
    pub(super) fn refuse_page<B>(
        &self,
        request: &Request<B>,
        is_secure: bool,
    ) -> Option<Response<Bytes>> {
        if self.origins == Access::Any {
            return None;
        }
        let scheme = if is_secure { "https" } else { "http" };
        let target = || format!("{scheme}://{}", authority_of(request));
        let origin = match request.headers().get(header::ORIGIN) {
            Some(origin) => String::from_utf8_lossy(origin.as_bytes()).into_owned(),
            None if browser::may_be_rebound(request) => target(),
            None => return None,
        };
        // With TLS, the certificate has proven the name.
        let is_own = origin == target() && (is_secure || self.is_own_name(host_of(request)));
        // WebSocket libraries send the origin that they dial, whose scheme a TLS proxy changes.
        let is_library = browser::is_library_websocket(request.headers())
            && (origin.split_once("://")).is_some_and(|(_, it)| it == authority_of(request));
        if is_own || is_library || self.names(&origin) {
            return None;
        }
        tracing::debug!(
            origin,
            "rejected HTTP request from an origin that is not in --cors"
        );
        let hint = format!(
            "origin {origin:?} is not allowed.\nTo allow its web pages, add it to the server's --cors"
        );
        Some(response::error(StatusCode::FORBIDDEN, &hint))
    }

    fn is_own_name(&self, host: &str) -> bool {
        host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || (self.own_names.iter()).any(|name| name.eq_ignore_ascii_case(host))
    }

    /// etcd requires a port in `--cors`, but browsers leave out the scheme's default.
    fn names(&self, origin: &str) -> bool {
        let port = if origin.starts_with("https:") {
            443
        } else {
            80
        };
        self.origins.allows(origin) || self.origins.allows(&format!("{origin}:{port}"))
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
        if self.names(origin) {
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

fn authority_of<B>(request: &Request<B>) -> &str {
    value_of(request.headers(), &header::HOST)
        .or_else(|| request.uri().authority().map(http::uri::Authority::as_str))
        .unwrap_or("")
}

/// The host a request names: the `Host` header without its port.
fn host_of<B>(request: &Request<B>) -> &str {
    let host = authority_of(request);
    split_host_port(host).map_or(host, |(name, _)| name)
}

fn value_of<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}
