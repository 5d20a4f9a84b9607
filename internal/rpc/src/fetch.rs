//! HTTP/1 requests to servers that are no members of this one's cluster: discovery services, members behind a proxy.
//!
//! On the caller's tokio runtime. Connections are kept and used again.
mod connector;
mod once;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, Uri, header};
use http_body::Body;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper_util::client::legacy;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use varve_tls::TlsError;

use crate::with_causes;
use connector::Connector;
pub use connector::Dialing;
pub use once::{FetchError, send_once};

/// Redirects followed for one request, as Go does.
const MAX_REDIRECTS: usize = 10;
/// Longest answer that is read whole.
const MAX_ANSWER_BYTES: usize = 16 << 20;

/// Sends requests with bodies of type `B`.
#[derive(Clone, Debug)]
pub struct Fetcher<B> {
    client: legacy::Client<Connector, B>,
    proxy_authorization: Option<HeaderValue>,
}

/// A whole answer.
#[derive(Debug)]
#[non_exhaustive]
pub struct FetchedResponse {
    /// The status code.
    pub status: StatusCode,
    /// The headers.
    pub headers: HeaderMap,
    /// The complete body.
    pub body: Bytes,
}

impl<B> Fetcher<B>
where
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    /// Fails if the TLS files cannot be loaded.
    pub fn new(dialing: &Dialing) -> Result<Self, TlsError> {
        Self::with_proxy_authorization(dialing, None)
    }

    /// Like [`new`](Self::new), with a `Proxy-Authorization` header for the proxy in [`Dialing::via`].
    pub fn with_proxy_authorization(
        dialing: &Dialing,
        proxy_authorization: Option<HeaderValue>,
    ) -> Result<Self, TlsError> {
        let connector = Connector::new(dialing, proxy_authorization.clone())?;
        let mut builder = legacy::Client::builder(TokioExecutor::new());
        builder.pool_timer(TokioTimer::new());
        Ok(Self {
            client: builder.build(connector),
            proxy_authorization,
        })
    }

    /// Sends a request to the absolute URL that it names.
    pub async fn send(&self, mut request: Request<B>) -> Result<Response<Incoming>, String> {
        // In a tunnel, the header would reach the server. The connector sends it with CONNECT instead.
        if let Some(value) = &self.proxy_authorization
            && request.uri().scheme_str() != Some("https")
        {
            let headers = request.headers_mut();
            headers.insert(header::PROXY_AUTHORIZATION, value.clone());
        }
        self.client
            .request(request)
            .await
            .map_err(|error| with_causes(&error))
    }
}

impl Fetcher<Full<Bytes>> {
    /// Sends a request, follows redirects, and reads the whole answer. `Authorization` is sent only to the first origin.
    pub async fn ask(&self, request: Request<Bytes>) -> Result<FetchedResponse, String> {
        let (mut parts, body) = request.into_parts();
        for _ in 0..=MAX_REDIRECTS {
            let request = Request::from_parts(parts.clone(), Full::new(body.clone()));
            let (head, body) = self.send(request).await?.into_parts();
            let location = head
                .headers
                .get(header::LOCATION)
                .filter(|_| head.status.is_redirection());
            let Some(location) = location.and_then(|location| location.to_str().ok()) else {
                let body = Limited::new(body, MAX_ANSWER_BYTES).collect().await;
                return Ok(FetchedResponse {
                    status: head.status,
                    headers: head.headers,
                    body: body.map_err(|error| with_causes(&*error))?.to_bytes(),
                });
            };
            let next = redirected(&parts.uri, location)
                .map_err(|e| format!("redirected to {location}: {e}"))?;
            if (next.scheme(), next.authority()) != (parts.uri.scheme(), parts.uri.authority()) {
                parts.headers.remove(header::AUTHORIZATION);
            }
            parts.uri = next;
        }
        Err("too many redirects".to_owned())
    }
}

/// Resolves a `Location` header, which may lack the scheme and the host.
fn redirected(from: &Uri, location: &str) -> Result<Uri, http::uri::InvalidUri> {
    let scheme = from.scheme_str().unwrap_or_default();
    match from.authority() {
        _ if location.starts_with("//") => format!("{scheme}:{location}").parse(),
        Some(host) if location.starts_with('/') => format!("{scheme}://{host}{location}").parse(),
        _ => location.parse(),
    }
}
