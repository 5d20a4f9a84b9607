//! Making a connection to a member.
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use varve_tls::ClientTls;

use super::error::PeerError;
use super::url::PeerUrl;

/// As etcd's: finds out about hosts that vanished.
const TCP_KEEPALIVE: Duration = Duration::from_secs(30);

/// A connection of any kind.
pub(crate) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// Connects within `timeout`, TLS handshake included; `from` a certain address of this machine if there is one.
pub(crate) async fn dial(
    url: &PeerUrl,
    tls: Option<&ClientTls>,
    from: Option<IpAddr>,
    timeout: Duration,
) -> Result<Box<dyn Io>, PeerError> {
    let connected = tokio::time::timeout(timeout, connect(url, tls, from)).await;
    connected.unwrap_or_else(|_| {
        Err(PeerError::Dial {
            url: url.to_string(),
            source: io::ErrorKind::TimedOut.into(),
        })
    })
}

async fn connect(
    url: &PeerUrl,
    tls: Option<&ClientTls>,
    from: Option<IpAddr>,
) -> Result<Box<dyn Io>, PeerError> {
    let failed = |source| PeerError::Dial {
        url: url.to_string(),
        source,
    };
    let Some(path) = url.socket() else {
        let stream = tcp(url, from).await.map_err(failed)?;
        return secure(url, tls, stream).await;
    };
    let stream = UnixStream::connect(path).await.map_err(failed)?;
    secure(url, tls, stream).await
}

async fn tcp(url: &PeerUrl, from: Option<IpAddr>) -> io::Result<TcpStream> {
    let address = url.host_port().ok_or(io::ErrorKind::InvalidInput)?;
    let stream = varve_rpc::connect_tcp(address, from).await?;
    set_socket_options(&stream)?;
    Ok(stream)
}

/// Configures a dialed or accepted connection.
pub(crate) fn set_socket_options(stream: &TcpStream) -> io::Result<()> {
    // Messages are small and each one is waited for.
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new().with_time(TCP_KEEPALIVE);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)
}

async fn secure<S: Io + 'static>(
    url: &PeerUrl,
    tls: Option<&ClientTls>,
    stream: S,
) -> Result<Box<dyn Io>, PeerError> {
    if !url.is_tls() {
        return Ok(Box::new(stream));
    }
    let tls = tls.ok_or_else(|| PeerError::NoTls {
        url: url.to_string(),
    })?;
    let host = url.host_port().map_or("localhost", |(host, _)| host);
    let secured = tls
        .connect(host, stream)
        .await
        .map_err(|source| PeerError::Dial {
            url: url.to_string(),
            source,
        })?;
    Ok(Box::new(secured))
}
