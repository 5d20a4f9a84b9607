//! Connections: TCP, TLS on top for `https`, an HTTP proxy in between if there is one.
use std::fmt;
use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::{HeaderValue, Uri};
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tower_service::Service;
use varve_tls::{ClientTls, TlsError, TlsFiles};

use crate::{DeadlineIo, DialDeadline, Io};

/// Longest head of a proxy's answer.
const MAX_HEAD_BYTES: usize = 16 << 10;

/// How connections are made.
#[derive(Clone, Debug, Default)]
pub struct Dialing {
    /// For `https`, which is refused without.
    pub tls: Option<TlsFiles>,
    /// An HTTP proxy that everything goes through: `host:port`.
    pub via: Option<String>,
    /// How long a connection may take.
    pub dial_timeout: Option<Duration>,
    /// How long a single read may wait.
    pub read_timeout: Option<Duration>,
    /// The same for a write.
    pub write_timeout: Option<Duration>,
}

/// Makes connections.
#[derive(Clone, Debug, Default)]
pub(crate) struct Connector {
    /// Replaces the host and port of every URL.
    unix_socket: Option<PathBuf>,
    tls: Option<ClientTls>,
    via: Option<Arc<str>>,
    proxy_authorization: Option<HeaderValue>,
    dial_timeout: Option<Duration>,
    read_timeout: Option<Duration>,
    write_timeout: Option<Duration>,
}

impl Connector {
    pub(super) fn new(
        dialing: &Dialing,
        proxy_authorization: Option<HeaderValue>,
    ) -> Result<Self, TlsError> {
        Ok(Self {
            unix_socket: None,
            tls: dialing.tls.as_ref().map(TlsFiles::client).transpose()?,
            via: dialing.via.as_deref().map(Arc::from),
            proxy_authorization,
            dial_timeout: dialing.dial_timeout,
            read_timeout: dialing.read_timeout,
            write_timeout: dialing.write_timeout,
        })
    }

    /// Creates a connector without a proxy or timeouts.
    pub(super) fn direct(tls: ClientTls, unix_socket: Option<PathBuf>) -> Self {
        Self {
            unix_socket,
            tls: Some(tls),
            ..Self::default()
        }
    }

    pub(super) async fn connect(self, uri: Uri) -> io::Result<Stream> {
        let deadline = DialDeadline::after(self.dial_timeout);
        // `unix://host:port` names a socket in the working directory.
        let is_unix = self.via.is_none() && matches!(uri.scheme_str(), Some("unix" | "unixs"));
        let named_socket = uri.authority().filter(|_| is_unix);
        let named_socket = named_socket.map(|name| PathBuf::from(name.as_str()));
        let is_secure = matches!(uri.scheme_str(), Some("https" | "unixs"));
        let host = uri.host().unwrap_or_default();
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let port = uri.port_u16().unwrap_or(if is_secure { 443 } else { 80 });
        let stream = if let Some(path) = self.unix_socket.or(named_socket) {
            let connecting = crate::connect_unix(&path);
            crate::Stream::other(deadline.limit("the connection attempt", connecting).await?)
        } else {
            let target = match &self.via {
                Some(proxy) => split_address(proxy)?,
                None => (host, port),
            };
            let mut stream = deadline.connect_tcp(target, None).await?;
            stream.set_nodelay(true)?;
            if self.via.is_some() && is_secure {
                let authorization = self.proxy_authorization.as_ref();
                let host = uri.host().unwrap_or_default();
                let opening = tunnel(&mut stream, host, port, authorization);
                deadline.limit("the proxy's CONNECT", opening).await?;
            }
            crate::Stream::Tcp(stream)
        };
        let mut certificates = Vec::new();
        let stream = DeadlineIo::new(stream, self.read_timeout, self.write_timeout);
        let io: Box<dyn Io> = if is_secure {
            let tls = self
                .tls
                .ok_or_else(|| io::Error::other("TLS is not configured for this https URL"))?;
            let handshake = tls.connect(host, stream);
            let stream = deadline.limit("the TLS handshake", handshake).await?;
            let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
            certificates.extend(chain.iter().map(|der| der.to_vec()));
            Box::new(stream)
        } else {
            Box::new(stream)
        };
        Ok(Stream {
            io: TokioIo::new(io),
            is_proxied: self.via.is_some() && !is_secure,
            certificates,
        })
    }
}

fn split_address(address: &str) -> io::Result<(&str, u16)> {
    let parts = address
        .rsplit_once(':')
        .and_then(|(host, port)| Some((host.trim_matches(['[', ']']), port.parse().ok()?)));
    parts.ok_or_else(|| {
        let text = format!("invalid proxy address {address:?}: expected HOST:PORT");
        io::Error::new(io::ErrorKind::InvalidInput, text)
    })
}

/// Asks an HTTP proxy for a way through.
async fn tunnel(
    stream: &mut TcpStream,
    host: &str,
    port: u16,
    authorization: Option<&HeaderValue>,
) -> io::Result<()> {
    let authorization = authorization
        .and_then(|value| value.to_str().ok())
        .map_or_default(|value| format!("Proxy-Authorization: {value}\r\n"));
    let request =
        format!("CONNECT {host}:{port} HTTP/1.1\r\nHost: {host}:{port}\r\n{authorization}\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        if head.len() == MAX_HEAD_BYTES {
            return Err(io::Error::other(
                "the proxy's response headers are too long",
            ));
        }
        // Not one byte more: what follows belongs to the tunnel.
        head.push(stream.read_u8().await?);
    }
    let line = String::from_utf8_lossy(&head);
    let line = line.lines().next().unwrap_or_default();
    if line.split(' ').nth(1) == Some("200") {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "the proxy refused the connection: {line}"
    )))
}

impl Service<Uri> for Connector {
    type Response = Stream;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Stream>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.clone().connect(uri))
    }
}

/// A connection as hyper's client wants it.
pub(crate) struct Stream {
    io: TokioIo<Box<dyn Io>>,
    is_proxied: bool,
    /// The server's certificate chain in DER.
    pub(super) certificates: Vec<Vec<u8>>,
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream").finish_non_exhaustive()
    }
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_proxied)
    }
}

impl Read for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

impl Write for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
