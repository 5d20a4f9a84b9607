//! Making a connection to a member.
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use varve_rpc::DialDeadline;
use varve_tls::ClientTls;

use super::error::PeerError;
use super::url::PeerUrl;

/// As etcd's: finds out about hosts that vanished.
const TCP_KEEPALIVE: Duration = Duration::from_secs(30);

/// A connection of any kind.
pub(crate) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// Connects within `timeout`, from the local address `from` if there is one. A TLS handshake then has `handshake_timeout`.
pub(crate) async fn dial(
    url: &PeerUrl,
    tls: Option<&ClientTls>,
    from: Option<IpAddr>,
    timeout: Duration,
    handshake_timeout: Duration,
) -> Result<Box<dyn Io>, PeerError> {
    let failed = |source| PeerError::Dial {
        url: url.to_string(),
        source,
    };
    let deadline = DialDeadline::after(Some(timeout));
    if let Some(path) = url.socket() {
        let stream = deadline.limit("the connection attempt", varve_rpc::connect_unix(&path));
        secure(url, tls, stream.await.map_err(failed)?, handshake_timeout).await
    } else {
        let stream = tcp(url, from, deadline).await.map_err(failed)?;
        secure(url, tls, stream, handshake_timeout).await
    }
}

/// Whether a connection attempt succeeds within `timeout`, without a TLS handshake.
pub(crate) async fn connects(url: &PeerUrl, from: Option<IpAddr>, timeout: Duration) -> bool {
    let deadline = DialDeadline::after(Some(timeout));
    if let Some(path) = url.socket() {
        let stream = deadline.limit("the connection attempt", varve_rpc::connect_unix(&path));
        stream.await.is_ok()
    } else {
        tcp(url, from, deadline).await.is_ok()
    }
}

async fn tcp(url: &PeerUrl, from: Option<IpAddr>, deadline: DialDeadline) -> io::Result<TcpStream> {
    let address = url.host_port().ok_or(io::ErrorKind::InvalidInput)?;
    let stream = deadline.connect_tcp(address, from).await?;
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
    timeout: Duration,
) -> Result<Box<dyn Io>, PeerError> {
    if !url.is_tls() {
        return Ok(Box::new(stream));
    }
    let tls = tls.ok_or_else(|| PeerError::NoTls {
        url: url.to_string(),
    })?;
    let host = url.host_port().map_or("localhost", |(host, _)| host);
    let secured = DialDeadline::after(Some(timeout))
        .limit("the TLS handshake", tls.connect(host, stream))
        .await
        .map_err(|source| PeerError::Dial {
            url: url.to_string(),
            source,
        })?;
    Ok(Box::new(secured))
}
