//! One HTTP request to a member: its metrics, and what the connection shows of it.
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{Request, StatusCode, header};
use http_body_util::{BodyExt as _, Empty};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use varve_client::Endpoint;
use varve_client::tls::{ClientTls, TlsFiles};

use super::failure::Failure;
use super::line::global::Global;

/// Sends requests as the global flags say.
#[derive(Debug)]
pub(crate) struct Http {
    /// Whether endpoints without a scheme are reached over TLS.
    prefers_tls: bool,
    tls: ClientTls,
    timeout: Duration,
}

/// What came back.
#[derive(Debug)]
pub(crate) struct Reply {
    /// The member's clock, as it is written in the head.
    pub(crate) date: Option<String>,
    /// This machine's clock when the answer was there.
    pub(crate) received: SystemTime,
    pub(crate) body: String,
    /// Certificates that the server showed, its own first, DER. Empty without TLS.
    pub(crate) certificates: Vec<Vec<u8>>,
}

/// Why there is no reply.
type Error = Box<dyn std::error::Error + Send + Sync>;

impl Http {
    pub(crate) fn new(global: &Global) -> Result<Self, Failure> {
        let files = global.tls()?;
        let tls = files.clone().unwrap_or_else(TlsFiles::default).client();
        Ok(Self {
            prefers_tls: files.is_some(),
            tls: tls.map_err(Failure::arguments)?,
            timeout: global.command_timeout,
        })
    }

    /// Gets `path` from an endpoint.
    ///
    /// # Errors
    /// Why it could not be got, for people: in the server's words, if it gives a reason.
    pub(crate) async fn get(&self, endpoint: &str, path: &str) -> Result<Reply, String> {
        let address = endpoint.parse::<Endpoint>().map_err(|e| e.to_string())?;
        let address = address.address();
        let is_secure = match endpoint.split_once("://") {
            Some((scheme, _)) => scheme.eq_ignore_ascii_case("https"),
            None => self.prefers_tls,
        };
        let asking = async {
            let stream = TcpStream::connect(&address).await?;
            if !is_secure {
                return ask(stream, &address, path).await;
            }
            let host = address.rsplit_once(':').map_or(&*address, |(host, _)| host);
            let host = host.trim_start_matches('[').trim_end_matches(']');
            let stream = self.tls.connect(host, stream).await?;
            let shown = stream.get_ref().1.peer_certificates().unwrap_or_default();
            let certificates = shown.iter().map(|der| der.to_vec()).collect();
            let reply = ask(stream, &address, path).await?;
            Ok(Reply {
                certificates,
                ..reply
            })
        };
        let reply = tokio::time::timeout(self.timeout, asking).await;
        let reply = reply.unwrap_or_else(|_| Err("request timed out".into()));
        reply.map_err(|error: Error| error.to_string())
    }
}

async fn ask<S>(stream: S, host: &str, path: &str) -> Result<Reply, Error>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let (mut requests, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // It ends with `requests`, and tells them what went wrong.
    drop(tokio::spawn(connection));
    let request = Request::get(path).header(header::HOST, host);
    let answer = requests.send_request(request.body(Empty::<Bytes>::new())?);
    let (head, body) = answer.await?.into_parts();
    let body = body.collect().await?.to_bytes();
    let body = String::from_utf8_lossy(&body).into_owned();
    match head.status {
        StatusCode::OK => {}
        StatusCode::NOT_FOUND => return Err("not supported by this server (HTTP 404)".into()),
        status => return Err(format!("{status}: {}", body.trim_end()).into()),
    }
    let date = head.headers.get(header::DATE);
    Ok(Reply {
        date: date.and_then(|date| Some(date.to_str().ok()?.to_owned())),
        received: SystemTime::now(),
        body,
        certificates: Vec::new(),
    })
}
