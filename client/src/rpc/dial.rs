//! New connections: TCP or a socket of the file system, TLS in front, HTTP/2 on top.
//!
//! A connection counts once the server has said something. Before that nobody may be there: a balancer accepts and
//! then finds no server, or the port speaks another protocol. Until then no request is sent.
use std::io;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixStream;
use varve_tls::{ClientTls, TlsFiles};
use varve_wire::Keepalive;

use crate::config::Config;
use crate::error::Error;
use crate::rpc::endpoint::{Endpoint, Place, Security};
use crate::rpc::http2::Connection;
use crate::rpc::in_process::InProcess;

/// The lower limit in grpc-go. Servers disconnect clients that ping too often.
const MIN_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// The default dial and keepalive timeout in grpc-go.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(20);

fn or_default(timeout: Duration) -> Duration {
    if timeout.is_zero() {
        DEFAULT_TIMEOUT
    } else {
        timeout
    }
}

fn keepalive(config: &Config) -> Option<Keepalive> {
    let interval = config.keepalive_time.filter(|time| !time.is_zero())?;
    Some(Keepalive {
        interval: interval.max(MIN_KEEPALIVE_INTERVAL),
        timeout: or_default(config.keepalive_timeout),
        while_idle: config.keepalive_without_stream,
    })
}

/// Makes connections the way the configuration says.
#[derive(Debug)]
pub(crate) struct Dialer {
    /// For endpoints that demand or allow TLS.
    tls: Option<ClientTls>,
    /// The same without certificates of our own, for `https` endpoints of a client without TLS settings.
    system_tls: Option<ClientTls>,
    pub(super) timeout: Duration,
    keepalive: Option<Keepalive>,
    in_process: Option<InProcess>,
}

impl Dialer {
    /// Reads the certificates.
    pub(crate) fn new(config: &Config, demands_tls: bool) -> Result<Self, Error> {
        let tls = |files: &TlsFiles| -> Result<ClientTls, Error> {
            Ok(files.client()?.with_protocols(&["h2"]))
        };
        let system_tls = (config.tls.is_none() && demands_tls)
            .then(|| tls(&TlsFiles::default()))
            .transpose()?;
        Ok(Self {
            tls: config.tls.as_ref().map(tls).transpose()?,
            system_tls,
            timeout: or_default(config.dial_timeout),
            keepalive: keepalive(config),
            in_process: config.in_process.clone(),
        })
    }

    /// The TLS that an endpoint wants.
    fn tls_for(&self, endpoint: &Endpoint) -> io::Result<Option<&ClientTls>> {
        match endpoint.security {
            Security::Never => Ok(None),
            Security::Optional => Ok(self.tls.as_ref()),
            Security::Always => match self.tls.as_ref().or(self.system_tls.as_ref()) {
                Some(tls) => Ok(Some(tls)),
                None => Err(io::Error::other("TLS is not configured")),
            },
        }
    }

    /// Whether requests to this endpoint are sent as `https`.
    pub(crate) fn is_secure(&self, endpoint: &Endpoint) -> bool {
        matches!(self.tls_for(endpoint), Ok(Some(_)))
    }

    /// Connects, and waits for the server's first bytes.
    pub(crate) async fn dial(&self, endpoint: &Endpoint) -> io::Result<Connection> {
        let connecting = self.connect(endpoint);
        match tokio::time::timeout(self.timeout, connecting).await {
            Ok(connected) => connected,
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        }
    }

    async fn connect(&self, endpoint: &Endpoint) -> io::Result<Connection> {
        let tls = self.tls_for(endpoint)?;
        match &endpoint.place {
            Place::Tcp { host, port } => {
                let stream = varve_rpc::connect_tcp((host.as_str(), *port), None).await?;
                stream.set_nodelay(true)?;
                self.secure(tls, host, stream).await
            }
            Place::Unix(path) => {
                let stream = UnixStream::connect(path).await?;
                self.secure(tls, "localhost", stream).await
            }
            Place::InProcess => match &self.in_process {
                Some(server) => self.shake_hands(server.connect()).await,
                None => Err(io::Error::other("no in-process server is configured")),
            },
        }
    }

    async fn secure<S>(
        &self,
        tls: Option<&ClientTls>,
        host: &str,
        stream: S,
    ) -> io::Result<Connection>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        match tls {
            None => self.shake_hands(stream).await,
            Some(tls) => self.shake_hands(tls.connect(host, stream).await?).await,
        }
    }

    async fn shake_hands<S>(&self, stream: S) -> io::Result<Connection>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let connection = Connection::start(stream, self.keepalive).await;
        // The connection ended, and its stream with it.
        connection.ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::ConnectionReset,
                "the server closed the connection before the HTTP/2 handshake; check whether it requires TLS or a client certificate",
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keepalive_settings_follow_grpc_go() {
        for (time, timeout, expected) in
            [(2, 2, Some((10, 2))), (30, 0, Some((30, 20))), (0, 6, None)]
        {
            let config = Config {
                keepalive_time: Some(Duration::from_secs(time)),
                keepalive_timeout: Duration::from_secs(timeout),
                ..Config::new(["a:1"])
            };
            let actual = Dialer::new(&config, false).unwrap().keepalive;
            assert_eq!(
                actual.map(|k| (k.interval.as_secs(), k.timeout.as_secs())),
                expected
            );
        }
    }
}
