//! Discovery by a directory of the v2 API: `discovery.etcd.io`, or any server with `--enable-v2`.
//!
//! `URL/_config/size` says how many members there will be; each creates `URL/ID` with `name=url,..`. The first so many make
//! the cluster. Source: etcd 3.4 `etcdserver/api/v2discovery/discovery.go`.
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{HeaderValue, Method, Request, header};
use http_body_util::Full;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::Deserialize;
use varve_rpc::fetch::{Dialing, Fetcher};
use varve_tls::TlsFiles;

use super::registry::{Patience, Registration, Registry, parse_size};
use crate::config::InitialCluster;

/// The characters that are percent-encoded in a form's value.
const FORM_ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~');
/// How long an answer may take that does not wait for somebody.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const DIAL_TIMEOUT: Duration = Duration::from_secs(30);
/// Codes of the v2 API.
const KEY_NOT_FOUND: i64 = 100;
const NODE_EXISTS: i64 = 105;

/// Why a member cannot join.
#[derive(Debug, thiserror::Error)]
pub(super) enum V2Error {
    #[error("discovery: invalid URL")]
    InvalidUrl,
    #[error("discovery: size key is bad")]
    BadSize,
    #[error("discovery: size key not found")]
    SizeNotFound,
    #[error("discovery: token not found")]
    TokenNotFound,
    #[error("discovery: found duplicate id")]
    DuplicateId,
    #[error("discovery: found duplicate name")]
    DuplicateName,
    #[error("discovery: cluster is full")]
    ClusterFull,
    #[error("discovery: bad discovery endpoint")]
    BadEndpoint,
    /// The service refuses for a reason of its own.
    #[error("{code}: {message} ({cause})")]
    Refused {
        code: i64,
        message: String,
        cause: String,
    },
    /// The service does not answer: worth another try.
    #[error("{0}")]
    Silent(String),
}

/// What the v2 API answers.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Answer {
    node: Option<Node>,
    error_code: Option<i64>,
    #[serde(default)]
    message: String,
    #[serde(default)]
    cause: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Node {
    #[serde(default)]
    key: String,
    #[serde(default)]
    value: String,
    #[serde(default)]
    nodes: Vec<Node>,
    #[serde(default)]
    created_index: i64,
    #[serde(default)]
    modified_index: i64,
}

/// What the service knows.
struct State {
    size: usize,
    members: Registry,
    /// The store's index when it said so.
    index: i64,
}

struct Service {
    fetcher: Fetcher<Full<Bytes>>,
    /// The discovery URL without its query.
    url: String,
    query: Option<String>,
    /// Last part of this member's key; empty for who only looks.
    own: String,
    patience: Patience,
}

/// Registers this member and waits for the others.
pub(super) async fn join(
    url: &str,
    proxy: Option<&str>,
    id: u64,
    own: &str,
) -> Result<String, V2Error> {
    let mut service = Service::new(url, proxy, format!("{id:x}"))?;
    service.state().await?;
    service.register(own).await?;
    let state = service.state().await?;
    service.wait(state).await
}

/// Waits until the cluster is complete, without joining it.
pub(super) async fn look_up(url: &str, proxy: Option<&str>) -> Result<String, V2Error> {
    let mut service = Service::new(url, proxy, String::new())?;
    let state = service.state().await?;
    service.wait(state).await
}

impl Service {
    fn new(url: &str, proxy: Option<&str>, own: String) -> Result<Self, V2Error> {
        let uri: http::Uri = url.parse().map_err(|_| V2Error::InvalidUrl)?;
        if !matches!(uri.scheme_str(), Some("http" | "https")) {
            return Err(V2Error::InvalidUrl);
        }
        let (via, authorization) = proxy.map(parse_proxy).unzip();
        let dialing = Dialing {
            // An http URL can redirect to https.
            tls: Some(TlsFiles::default()),
            via,
            dial_timeout: Some(DIAL_TIMEOUT),
            ..Dialing::default()
        };
        let fetcher = Fetcher::with_proxy_authorization(&dialing, authorization.flatten());
        let url = url.split(['?', '#']).next().unwrap_or_default();
        Ok(Self {
            fetcher: fetcher.map_err(|e| V2Error::Silent(e.to_string()))?,
            url: url.trim_end_matches('/').to_owned(),
            query: uri.query().map(str::to_owned),
            own,
            patience: Patience::default(),
        })
    }

    /// Asks for a key below the cluster's directory. `None`: a wait that ended without news.
    async fn ask(
        &self,
        method: Method,
        path: &str,
        form: &str,
        timeout: Option<Duration>,
    ) -> Result<Option<(Node, i64)>, V2Error> {
        let mut url = format!("{}{path}", self.url);
        if let Some(query) = &self.query {
            url.extend([if path.contains('?') { "&" } else { "?" }, query]);
        }
        let request = Request::builder()
            .method(method)
            .uri(url)
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(Bytes::copy_from_slice(form.as_bytes()));
        let asking = self.fetcher.ask(request.map_err(|_| V2Error::InvalidUrl)?);
        let answer = match timeout {
            None => asking.await,
            Some(limit) => tokio::time::timeout(limit, asking)
                .await
                .unwrap_or_else(|_| Err("the discovery service is not responding".to_owned())),
        };
        let answer = answer.map_err(V2Error::Silent)?;
        if answer.status.is_server_error() {
            return Err(V2Error::Silent(format!(
                "the discovery service returned {}",
                answer.status
            )));
        }
        if answer.body.is_empty() {
            return Ok(None);
        }
        let index = answer
            .headers
            .get("x-etcd-index")
            .and_then(|index| index.to_str().ok());
        let index = index.and_then(|index| index.parse().ok()).unwrap_or(0);
        let answer: Answer =
            serde_json::from_slice(&answer.body).map_err(|_| V2Error::BadEndpoint)?;
        match (answer.node, answer.error_code) {
            (_, Some(code)) => Err(V2Error::Refused {
                code,
                message: answer.message,
                cause: answer.cause,
            }),
            (Some(node), None) => Ok(Some((node, index))),
            (None, None) => Err(V2Error::BadEndpoint),
        }
    }

    async fn get(&self, path: &str) -> Result<(Node, i64), V2Error> {
        let answer = self
            .ask(Method::GET, path, "", Some(REQUEST_TIMEOUT))
            .await?;
        answer.ok_or(V2Error::BadEndpoint)
    }

    /// Reads size and members until the service answers.
    async fn state(&mut self) -> Result<State, V2Error> {
        loop {
            match self.read().await {
                Err(V2Error::Silent(error)) => {
                    self.patience.wait("cluster status check", &error).await;
                }
                other => {
                    self.patience.restore();
                    return other;
                }
            }
        }
    }

    async fn read(&self) -> Result<State, V2Error> {
        let missing = |error, what| match error {
            V2Error::Refused {
                code: KEY_NOT_FOUND,
                ..
            } => what,
            other => other,
        };
        let size = self.get("/_config/size").await;
        let (size, _) = size.map_err(|error| missing(error, V2Error::SizeNotFound))?;
        let size = parse_size(&size.value).ok_or(V2Error::BadSize)?;
        let directory = self.get("").await;
        let (directory, index) =
            directory.map_err(|error| missing(error, V2Error::TokenNotFound))?;
        let mut members = Registry::default();
        for node in directory.nodes {
            add(&mut members, node);
        }
        // Who only looks is content with a full cluster.
        if !self.own.is_empty() && members.is_full_without(&self.own, size) {
            return Err(V2Error::ClusterFull);
        }
        Ok(State {
            size,
            members,
            index,
        })
    }

    async fn register(&self, own: &str) -> Result<(), V2Error> {
        let path = format!("/{}?prevExist=false", self.own);
        let form = format!("value={}", utf8_percent_encode(own, FORM_ESCAPED));
        match self
            .ask(Method::PUT, &path, &form, Some(REQUEST_TIMEOUT))
            .await
        {
            Ok(_) => Ok(()),
            Err(V2Error::Refused {
                code: NODE_EXISTS, ..
            }) => Err(V2Error::DuplicateId),
            Err(error) => Err(error),
        }
    }

    /// Waits until so many have registered; who they are.
    async fn wait(&mut self, mut state: State) -> Result<String, V2Error> {
        while state.members.0.len() < state.size {
            let (size, found) = (state.size, state.members.0.len());
            tracing::info!(
                on_terminal = tracing::field::Empty,
                needed_peers = size,
                found_peers = found,
                "found peers from discovery server; waiting for more"
            );
            let path = format!("?recursive=true&wait=true&waitIndex={}", state.index + 1);
            match self.ask(Method::GET, &path, "", None).await {
                Ok(Some((node, _))) => {
                    state.index = node.modified_index;
                    add(&mut state.members, node);
                }
                // A service ends waits now and then.
                Ok(None) => {}
                Err(V2Error::Silent(error)) => {
                    self.patience.wait("waiting for other nodes", &error).await;
                    state = self.state().await?;
                }
                // Too much has happened since: begin anew.
                Err(V2Error::Refused { .. }) => state = self.state().await?,
                Err(error) => return Err(error),
            }
        }
        let text = state.members.initial_cluster(state.size);
        let cluster = InitialCluster::parse(&text).map_err(|_| V2Error::InvalidUrl)?;
        if cluster.len() != state.size {
            return Err(V2Error::DuplicateName);
        }
        Ok(text)
    }
}

/// Splits `--discovery-proxy` into `host:port` and the `Proxy-Authorization` header.
fn parse_proxy(proxy: &str) -> (String, Option<HeaderValue>) {
    let (_, rest) = proxy.split_once("://").unwrap_or(("", proxy));
    let authority = rest.split('/').next().unwrap_or_default();
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let has_port = host.contains(':') && !host.ends_with(']');
    let address = format!("{host}{}", if has_port { "" } else { ":80" });
    if user.is_empty() {
        return (address, None);
    }
    let mut credentials: Vec<u8> = percent_decode_str(user).collect();
    if !user.contains(':') {
        credentials.push(b':');
    }
    let header = format!("Basic {}", STANDARD.encode(credentials));
    (address, header.parse().ok())
}

/// Takes a registration; the directory of the configuration is none.
fn add(members: &mut Registry, node: Node) {
    let key = node.key.rsplit('/').next().unwrap_or_default();
    if key == "_config" || node.key.contains("/_config/") {
        return;
    }
    members.add(Registration {
        key: key.to_owned(),
        member: node.value,
        created: node.created_index,
    });
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    /// The headers of the first request that a proxy with a password receives.
    async fn sent_to_proxy(url: &str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = format!("http://u:p%40@{}/", listener.local_addr().unwrap());
        let received = async {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let mut head = String::new();
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            head
        };
        tokio::select! {
            head = received => head,
            result = look_up(url, Some(&proxy)) => panic!("{result:?}"),
        }
    }

    #[tokio::test]
    async fn the_proxy_receives_its_credentials() {
        for (url, start) in [
            (
                "http://d.test/t/?a=b",
                "GET http://d.test/t/_config/size?a=b ",
            ),
            ("https://d.test/t", "CONNECT d.test:443 "),
        ] {
            let head = sent_to_proxy(url).await;
            assert!(head.starts_with(start), "{head}");
            assert!(head.contains("uthorization: Basic dTpwQA==\r\n"), "{head}");
        }
    }

    #[test]
    fn the_proxy_port_defaults_to_80() {
        for (proxy, address) in [
            ("p", "p:80"),
            ("http://[::1]/", "[::1]:80"),
            ("[::1]:1", "[::1]:1"),
        ] {
            assert_eq!(parse_proxy(proxy), (address.to_owned(), None));
        }
    }
}
