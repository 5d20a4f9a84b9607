//! The console for browsers, under `/console`.
//!
//! The pages are those of `varve-console`. They ask this member as any other client does, over a connection within the
//! process: admission, limits and authentication are everybody's. The connection is made when the first page is asked for.
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use tokio::io::DuplexStream;
use tokio::sync::watch;
use varve_client::{Client, InProcess};
use varve_console::{Console, Options, Source, Told};
use varve_rpc::fetch::{Dialing, Fetcher};
use varve_rpc::{HttpBody, HttpHandler, Peer};
use varve_survey::Reply;
use varve_tls::TlsFiles;

use super::budget;
use super::http::{Operations, Probe, missing};
use super::reports::{Reports, keeps_store_off_http};
use crate::config::{Access, Config, ConsoleMode, Url};

/// The timeout of each request that a page makes. It is `varvectl`'s default.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// A form is held as it was received, while it is decoded, and decoded.
const FORM_COPIES: usize = 3;
/// About what the in-process connection of a form uses.
const CONNECTION_BYTES: usize = 128 << 10;

/// Opens an in-process connection to this member on behalf of a peer.
pub(crate) type Dial = Arc<dyn Fn(Peer) -> DuplexStream + Send + Sync>;

/// What the console learns beside the services.
struct Here<P> {
    operations: Arc<Operations<P>>,
    reports: Arc<Reports>,
    members: Fetcher<Full<Bytes>>,
    /// Whether this member advertises a TLS URL. A plaintext listener beside it is usually local.
    offers_tls: bool,
}

impl<P: Probe> Source for Here<P> {
    fn metrics(&self) -> Told<'_, Result<String, String>> {
        let text = self.operations.metrics_text();
        let text = text.map(|text| String::from_utf8_lossy(&text).into_owned());
        Box::pin(std::future::ready(text))
    }

    fn requires_tls(&self) -> bool {
        self.offers_tls && self.reports.is_auth_enabled()
    }

    fn report<'a>(
        &'a self,
        path: &'a str,
        token: Option<&'a str>,
    ) -> Told<'a, Result<String, (u16, String)>> {
        Box::pin(async move {
            let report = self.reports.get(path, token, None).await;
            report.map_err(|(status, reason)| (status.as_u16(), reason))
        })
    }

    fn probe<'a>(&'a self, url: &'a str, path: &'a str) -> Told<'a, Option<Reply>> {
        Box::pin(async move {
            let request = Request::get(format!("{url}{path}")).body(Bytes::new());
            let response = self.members.ask(request.ok()?).await.ok()?;
            Some(Reply {
                sender: Reply::sender_in(|name| response.headers.get(name)?.to_str().ok()),
                ..Reply::new(String::from_utf8_lossy(&response.body).into_owned())
            })
        })
    }

    fn member_report<'a>(
        &'a self,
        url: &'a str,
        path: &'a str,
        token: Option<&'a str>,
    ) -> Told<'a, Result<String, (u16, String)>> {
        Box::pin(async move {
            // The request carries this member's certificate, which must never replace a missing token.
            let known = self.reports.is_root(token, None).await;
            known.map_err(|(status, reason)| (status.as_u16(), reason))?;
            let failed = |reason| (StatusCode::BAD_GATEWAY.as_u16(), reason);
            let mut request = Request::get(format!("{url}{path}"));
            if let Some(token) = token {
                request = request.header(header::AUTHORIZATION, token);
            }
            let request = request.body(Bytes::new());
            let request = request.map_err(|error| failed(error.to_string()))?;
            let response = self.members.ask(request).await.map_err(failed)?;
            let body = String::from_utf8_lossy(&response.body).into_owned();
            match response.status {
                StatusCode::OK => Ok(body),
                status => Err((status.as_u16(), body)),
            }
        })
    }
}

/// The console of one member.
pub(crate) struct ConsoleHttp {
    console: Console,
    reach: Reach,
    dial: Dial,
}

/// Which listeners have it.
#[derive(Debug, PartialEq, Eq)]
enum Reach {
    All,
    /// Those on loopback addresses, which have these ports.
    Loopback(Vec<u16>),
}

impl Reach {
    /// `None`: there is no console.
    fn of(config: &Config) -> Option<Self> {
        match config.console {
            ConsoleMode::Read | ConsoleMode::Write => Some(Self::All),
            ConsoleMode::Loopback if !keeps_store_off_http(config) => {
                let urls = client_urls(config).filter(|url| is_loopback(url));
                let ports: Vec<u16> = urls.map(Url::port).collect();
                (!ports.is_empty()).then_some(Self::Loopback(ports))
            }
            _ => None,
        }
    }

    /// Whether who connected to this address gets it.
    fn includes(&self, local: Option<SocketAddr>) -> bool {
        match (self, local) {
            (Self::All, _) => true,
            (Self::Loopback(ports), Some(local)) => {
                // Port 0 has the system choose one.
                let is_known = ports.iter().any(|port| [0, local.port()].contains(port));
                is_known && local.ip().is_loopback()
            }
            (Self::Loopback(_), None) => false,
        }
    }
}

/// A listener on which a browser can open the console without a client certificate.
pub(crate) fn url(config: &Config) -> Option<&Url> {
    let reach = Reach::of(config)?;
    let needs_certificate = (config.client_tls.as_ref())
        .is_some_and(|tls| tls.client_cert_auth || tls.trusted_ca.is_some());
    let urls = match &config.listen_client_http_urls[..] {
        [] => &config.listen_client_urls,
        urls => urls,
    };
    urls.iter()
        .filter(|url| reach == Reach::All || is_loopback(url))
        .find(|url| !(url.is_unix() || url.is_secure() && needs_certificate))
}

fn client_urls(config: &Config) -> impl Iterator<Item = &Url> {
    let urls = config.listen_client_urls.iter();
    urls.chain(&config.listen_client_http_urls)
}

fn is_loopback(url: &Url) -> bool {
    let address = url.host().parse::<IpAddr>();
    url.host() == "localhost" || address.is_ok_and(|address| address.is_loopback())
}

impl ConsoleHttp {
    /// The console that the configuration asks for. `dial` makes connections to this member.
    pub(crate) fn new<P: Probe>(
        config: &Config,
        dial: Dial,
        operations: Arc<Operations<P>>,
        reports: Arc<Reports>,
        stop: watch::Receiver<bool>,
    ) -> Option<Self> {
        let reach = Reach::of(config)?;
        let mut hosts: Vec<String> = client_urls(config)
            .chain(&config.advertise_client_urls)
            .map(|url| url.host().to_owned())
            .collect();
        if let Access::Only(names) = &config.host_whitelist {
            hosts.extend_from_slice(names);
        }
        let client = Client::new(&varve_client::Config {
            tls: to_members(config),
            ..client_config(&dial, None)
        });
        let members = Fetcher::new(&Dialing {
            tls: to_members(config),
            ..Dialing::default()
        });
        let client =
            client.inspect_err(|error| tracing::warn!(%error, "failed to start the web console"));
        let console = Console::new(Options {
            client: client.ok()?,
            source: Arc::new(Here {
                operations,
                reports,
                members: members.ok()?,
                offers_tls: config.advertise_client_urls.iter().any(Url::is_secure),
            }),
            may_write: config.console == ConsoleMode::Write,
            hosts,
            stop,
        })?;
        Some(Self {
            console,
            reach,
            dial,
        })
    }

    /// Samples the history of the console's charts until the member stops.
    pub(crate) fn record(&self) -> impl Future<Output = ()> + Send + 'static + use<> {
        self.console.record()
    }
}

/// The configuration of a client whose requests this member attributes to `address`.
fn client_config(dial: &Dial, address: Option<SocketAddr>) -> varve_client::Config {
    let dial = Arc::clone(dial);
    let peer = address.map_or_default(Peer::at);
    varve_client::Config {
        in_process: Some(InProcess::new(move || dial(peer.clone()))),
        request_timeout: Some(REQUEST_TIMEOUT),
        ..varve_client::Config::new([InProcess::ENDPOINT])
    }
}

/// How the other members are reached: with our own certificate, as etcd's gateway reaches its server.
fn to_members(config: &Config) -> Option<TlsFiles> {
    let files = config.client_tls.clone()?;
    Some(TlsFiles {
        crl: None,
        allowed_cns: Vec::new(),
        allowed_hostnames: Vec::new(),
        skip_server_verification: config.auto_tls,
        ..files
    })
}

impl HttpHandler for ConsoleHttp {
    fn handle(
        &self,
        mut request: Request<HttpBody>,
        peer: Peer,
    ) -> Pin<Box<dyn Future<Output = Response<HttpBody>> + Send + '_>> {
        Box::pin(async move {
            if !self.reach.includes(peer.local) {
                return missing();
            }
            if request.method() != Method::POST {
                return self.console.answer(request, peer.secure).await;
            }
            let limit_bytes = self.console.max_form_bytes(request.uri().path());
            let form_bytes = budget::max_body_bytes(&request, limit_bytes);
            let mut budget = budget::of(&request, FORM_COPIES * form_bytes + CONNECTION_BYTES);
            if let Some(budget) = &mut budget {
                budget.reserve().await;
            }
            // A separate connection puts the browser's address in the audit log.
            let client = Client::new(&client_config(&self.dial, peer.address));
            request
                .extensions_mut()
                .insert(client.expect("the endpoint is valid, and there are no TLS files"));
            self.console.answer(request, peer.secure).await
        })
    }
}

#[cfg(test)]
mod tests;
