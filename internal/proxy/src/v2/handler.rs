//! One request, passed on to the first member that answers.
use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use varve_rpc::fetch::Fetcher;
use varve_rpc::{HttpBody, HttpHandler, Peer, read_whole};

use super::members::{MemberSource, Members};
use super::metrics::Metrics;

/// Longest request: it is kept for the next member.
const MAX_REQUEST_BYTES: usize = 64 << 20;
/// Fields that concern one connection alone.
const SINGLE_HOP: [HeaderName; 7] = [
    header::CONNECTION,
    header::PROXY_AUTHENTICATE,
    header::PROXY_AUTHORIZATION,
    header::TE,
    header::TRAILER,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
];
const KEEP_ALIVE: &str = "keep-alive";
const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// Forwards each request to the first member that responds.
#[derive(Debug)]
pub struct Handler<S> {
    members: Arc<Members<S>>,
    fetcher: Fetcher<Full<Bytes>>,
    is_readonly: bool,
    metrics: Metrics,
}

impl<S: MemberSource> Handler<S> {
    /// A read-only proxy rejects every method except GET.
    pub fn new(members: Arc<Members<S>>, fetcher: Fetcher<Full<Bytes>>, is_readonly: bool) -> Self {
        Self {
            members,
            fetcher,
            is_readonly,
            metrics: Metrics::new(),
        }
    }

    async fn answer(&self, request: Request<HttpBody>, peer: Peer) -> Response<HttpBody> {
        if request.uri().path() == "/metrics" {
            return match self.metrics.render() {
                Ok(text) => typed(whole(StatusCode::OK, &text), prometheus::TEXT_FORMAT),
                Err(error) => refused(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()),
            };
        }
        if self.is_readonly && request.method() != Method::GET {
            return whole(StatusCode::NOT_IMPLEMENTED, "");
        }
        if request.uri().path() == "/v2/config/local/proxy" {
            if request.method() != Method::GET {
                return whole(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
            }
            let endpoints = self.members.available();
            let text = serde_json::json!({ "endpoints": endpoints });
            return whole(StatusCode::OK, &format!("{text}\n"));
        }
        let path = request.uri().path_and_query();
        let path = path.map_or("/", |path| path.as_str()).to_owned();
        // Any other target would become part of the member's address.
        if !path.starts_with(['/', '?']) {
            return refused(StatusCode::BAD_REQUEST, "the request target must be a path");
        }
        let (mut parts, body) = request.into_parts();
        let began = Instant::now();
        self.metrics.received(&parts.method);
        let body = match read_whole(body, MAX_REQUEST_BYTES).await {
            Ok(body) => body,
            Err(error) => {
                let text = format!("failed to read request body: {error}");
                return refused(StatusCode::INTERNAL_SERVER_ERROR, &text);
            }
        };
        let members =
            if parts.headers.contains_key(header::AUTHORIZATION) || path.starts_with("/v2/auth/") {
                self.members.available_for_passwords(peer.secure)
            } else {
                self.members.available()
            };
        if members.is_empty() {
            self.metrics.dropped(&parts.method, "zero_endpoints");
            let text = "zero endpoints currently available";
            return refused(StatusCode::SERVICE_UNAVAILABLE, text);
        }
        remove_single_hop(&mut parts.headers);
        forwarded_for(&mut parts.headers, &peer);
        parts.version = http::Version::HTTP_11;
        for member in &members {
            let Ok(uri) = format!("{member}{path}").parse() else {
                continue;
            };
            parts.uri = uri;
            let request = Request::from_parts(parts.clone(), Full::new(body.clone()));
            match self.fetcher.send(request).await {
                Ok(mut answer) => {
                    self.metrics
                        .handled(&parts.method, answer.status(), began.elapsed());
                    remove_single_hop(answer.headers_mut());
                    return answer.map(|body| body.map_err(Into::into).boxed_unsync());
                }
                Err(error) => {
                    tracing::warn!(url = member, error, "failed to direct request");
                    self.metrics
                        .dropped(&parts.method, "failed_sending_request");
                    self.members.failed(member);
                }
            }
        }
        self.metrics
            .dropped(&parts.method, "failed_getting_response");
        let text = format!("unable to get response from {} endpoint(s)", members.len());
        refused(StatusCode::BAD_GATEWAY, &text)
    }
}

fn remove_single_hop(headers: &mut HeaderMap) {
    for name in SINGLE_HOP {
        headers.remove(name);
    }
    headers.remove(KEEP_ALIVE);
}

/// Adds the client to those that a request came through.
fn forwarded_for(headers: &mut HeaderMap, peer: &Peer) {
    let Some(address) = peer.address else {
        return;
    };
    let before = headers
        .get_all(&FORWARDED_FOR)
        .iter()
        .filter_map(|value| value.to_str().ok());
    let mut all: Vec<String> = before.map(str::to_owned).collect();
    all.push(address.ip().to_string());
    if let Ok(value) = HeaderValue::from_str(&all.join(", ")) {
        headers.insert(FORWARDED_FOR, value);
    }
}

fn whole(status: StatusCode, text: &str) -> Response<HttpBody> {
    let body = Full::new(Bytes::copy_from_slice(text.as_bytes()));
    let mut response = Response::new(body.map_err(|never| match never {}).boxed_unsync());
    *response.status_mut() = status;
    response
}

/// An error of the proxy itself, in the v2 API's form.
fn refused(status: StatusCode, why: &str) -> Response<HttpBody> {
    let text = serde_json::json!({ "message": format!("httpproxy: {why}") });
    typed(whole(status, &text.to_string()), "application/json")
}

fn typed(mut response: Response<HttpBody>, content_type: &'static str) -> Response<HttpBody> {
    let value = HeaderValue::from_static(content_type);
    response.headers_mut().insert(header::CONTENT_TYPE, value);
    response
}

impl<S: MemberSource> HttpHandler for Handler<S> {
    fn handle(
        &self,
        request: Request<HttpBody>,
        peer: Peer,
    ) -> Pin<Box<dyn Future<Output = Response<HttpBody>> + Send + '_>> {
        Box::pin(self.answer(request, peer))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_concerns_one_connection_stays_behind_and_the_client_is_added() {
        let mut headers = HeaderMap::new();
        headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        headers.insert(FORWARDED_FOR, HeaderValue::from_static("10.0.0.1"));
        remove_single_hop(&mut headers);
        forwarded_for(&mut headers, &Peer::at(([10, 0, 0, 2], 5).into()));
        assert_eq!(headers.len(), 1);
        assert_eq!(headers[FORWARDED_FOR], "10.0.0.1, 10.0.0.2");
    }
}
