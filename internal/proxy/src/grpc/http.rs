//! HTTP beside gRPC at the proxy: its own health and metrics, and those of a member.
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use varve_client::{Client, Code, TlsPolicy};
use varve_proto::etcdserverpb::WatchCreateRequest;
use varve_rpc::fetch::{Dialing, Fetcher};
use varve_rpc::{HttpBody, HttpHandler, Peer};

use super::options::Options;
use super::services::Proxy;

/// How long the cluster may take to answer a read.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a watcher may take.
const WATCH_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for connecting to a member. It includes the name lookup, which takes 5 s if a name server is down.
const DIAL_TIMEOUT: Duration = Duration::from_secs(20);
/// Read to see whether the cluster answers; etcd's name.
const KEY: &str = "a";

/// The health and metrics endpoints of a gRPC proxy.
#[derive(Debug)]
pub struct ProxyHttp {
    client: Client,
    proxy: Arc<Proxy>,
    fetcher: Fetcher<Full<Bytes>>,
    policy: TlsPolicy,
    is_advertised: bool,
}

impl ProxyHttp {
    /// Fails if the TLS files cannot be loaded.
    pub fn new(options: &Options, proxy: Arc<Proxy>) -> Result<Self, String> {
        let client = proxy.client().clone();
        let policy = TlsPolicy::new(options.tls.is_some(), &client.endpoints());
        let dialing = Dialing {
            tls: Some(options.tls.clone().unwrap_or_default()),
            dial_timeout: Some(DIAL_TIMEOUT),
            ..Dialing::default()
        };
        Ok(Self {
            client,
            proxy,
            fetcher: Fetcher::new(&dialing).map_err(|error| error.to_string())?,
            policy,
            is_advertised: !options.advertise_client_url.is_empty(),
        })
    }

    async fn answer(&self, request: Request<HttpBody>) -> Response<Bytes> {
        let uri = request.uri();
        match uri.path() {
            "/metrics" => self.metrics_of_a_member().await,
            "/health" => health(self.read().await),
            "/proxy/metrics" => match self.proxy.metrics().render() {
                Ok(text) => answer(StatusCode::OK, METRICS, text.into()),
                Err(error) => failed(&error.to_string()),
            },
            "/proxy/health" if !self.is_advertised => {
                health(Err("no connection to proxy".to_owned()))
            }
            "/proxy/health" => health(self.watches().await),
            _ => not_found(),
        }
    }

    /// As a member gives them out: monitoring that only reaches the proxy sees the cluster.
    async fn metrics_of_a_member(&self) -> Response<Bytes> {
        let endpoints = self.client.endpoints();
        let endpoint = endpoints.get(fastrand::usize(..endpoints.len().max(1)));
        let Some(endpoint) = endpoint.and_then(|text| text.parse().ok()) else {
            return failed("no endpoints available");
        };
        let url = format!("{}/metrics", self.policy.url(&endpoint));
        let request = Request::get(url).body(Bytes::new());
        let fetched = match request {
            Ok(request) => self.fetcher.ask(request).await,
            Err(error) => Err(error.to_string()),
        };
        match fetched {
            Ok(fetched) => answer(StatusCode::OK, METRICS, fetched.body),
            Err(error) => failed(&error),
        }
    }

    /// Whether the cluster answers.
    async fn read(&self) -> Result<(), String> {
        let client = self.client.clone().with_timeout(READ_TIMEOUT);
        match client.get(KEY).await {
            Ok(_) => Ok(()),
            Err(error) if error.code() == Some(Code::PermissionDenied) => Ok(()),
            Err(error) => Err(format!("GET ERROR:{error}")),
        }
    }

    /// Whether the proxy's own services work, too.
    async fn watches(&self) -> Result<(), String> {
        self.read().await?;
        let request = WatchCreateRequest {
            key: KEY.into(),
            ..WatchCreateRequest::default()
        };
        let watching = self.proxy.client().watch(request);
        match tokio::time::timeout(WATCH_TIMEOUT, watching).await {
            Ok(_) => Ok(()),
            Err(_) => Err("WATCH TIMEOUT".to_owned()),
        }
    }
}

const TEXT: &str = "text/plain; charset=utf-8";
const METRICS: &str = "text/plain; version=0.0.4";

fn answer(status: StatusCode, content_type: &'static str, body: Bytes) -> Response<Bytes> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let content_type = http::HeaderValue::from_static(content_type);
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, content_type);
    response
}

fn not_found() -> Response<Bytes> {
    answer(StatusCode::NOT_FOUND, TEXT, "404 page not found\n".into())
}

fn failed(why: &str) -> Response<Bytes> {
    tracing::warn!(error = why, "failed to serve HTTP request");
    answer(
        StatusCode::INTERNAL_SERVER_ERROR,
        TEXT,
        "Internal server error\n".into(),
    )
}

fn health(verdict: Result<(), String>) -> Response<Bytes> {
    match verdict {
        Ok(()) => answer(
            StatusCode::OK,
            TEXT,
            r#"{"health":"true","reason":""}"#.into(),
        ),
        Err(reason) => {
            let text = serde_json::json!({ "health": "false", "reason": reason });
            answer(
                StatusCode::SERVICE_UNAVAILABLE,
                TEXT,
                format!("{text}\n").into(),
            )
        }
    }
}

impl HttpHandler for ProxyHttp {
    fn handle(
        &self,
        request: Request<HttpBody>,
        _: Peer,
    ) -> Pin<Box<dyn Future<Output = Response<HttpBody>> + Send + '_>> {
        Box::pin(async move {
            let answer = self.answer(request).await;
            answer.map(|body| {
                Full::new(body)
                    .map_err(|never| match never {})
                    .boxed_unsync()
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;
    use varve_client::Config;

    use super::*;

    #[tokio::test]
    async fn metrics_are_fetched_with_tls_if_the_first_endpoint_uses_it() {
        const TLS_HANDSHAKE: u8 = 0x16;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let client = Client::new(&Config::new([format!("https://{address}")])).unwrap();
        let options = Options::default();
        let proxy = Arc::new(Proxy::new(&options, client.clone()));
        let http = ProxyHttp::new(&options, proxy).unwrap();
        client.set_endpoints(&[address]).unwrap();
        let first_byte = async { listener.accept().await?.0.read_u8().await };
        tokio::select! {
            biased;
            byte = first_byte => assert_eq!(byte.unwrap(), TLS_HANDSHAKE),
            response = http.metrics_of_a_member() => panic!("{response:?}"),
        }
    }
}
