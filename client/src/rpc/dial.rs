//! New connections: TCP or a socket of the file system, TLS in front, HTTP/2 on top.
//!
//! A connection counts once the server has said something. Before that nobody may be there: a balancer accepts and
//! then finds no server, or the port speaks another protocol. Until then no request is sent.
use std::io;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use varve_rpc::DialDeadline;
use varve_tls::{ClientTls, TlsFiles};
use varve_wire::Keepalive;

use crate::config::Config;
use crate::error::Error;
use crate::rpc::endpoint::{Endpoint, Place, TlsPolicy};
use crate::rpc::http2::Connection;
use crate::rpc::in_process::InProcess;

/// The lower limit in grpc-go. Servers disconnect clients that ping too often.
const MIN_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// The default dial and keepalive timeout in grpc-go.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(20);
const LOCALHOST: &str = "localhost";

/// The name that etcd's client expects in a socket's certificate: the file name without a port.
fn socket_host(path: &str) -> &str {
    let file = path.rsplit_once('/').map_or(path, |(_, file)| file);
    let host = file.rsplit_once(':').map_or(file, |(host, _)| host);
    host.trim_matches(['[', ']'])
}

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

#[derive(Debug, thiserror::Error)]
#[error(
    "the server closed the connection before the HTTP/2 handshake: {0}; check whether it requires TLS or a client \
     certificate"
)]
struct Closed(#[source] io::Error);

/// Makes connections the way the configuration says.
#[derive(Debug)]
pub(crate) struct Dialer {
    /// Trusts the system's CAs if the client has no TLS settings.
    tls: ClientTls,
    pub(super) policy: TlsPolicy,
    pub(super) timeout: Duration,
    keepalive: Option<Keepalive>,
    in_process: Option<InProcess>,
}

impl Dialer {
    /// Reads the certificates.
    pub(crate) fn new(config: &Config) -> Result<Self, Error> {
        let system = TlsFiles::default();
        let files = config.tls.as_ref().unwrap_or(&system);
        Ok(Self {
            tls: files.client()?.with_protocols(&["h2"]),
            policy: TlsPolicy::new(config.tls.is_some(), &config.endpoints),
            timeout: or_default(config.dial_timeout),
            keepalive: keepalive(config),
            in_process: config.in_process.clone(),
        })
    }

    /// Connects, and waits for the server's first bytes.
    pub(crate) async fn dial(&self, endpoint: &Endpoint) -> io::Result<Connection> {
        let deadline = DialDeadline::after(Some(self.timeout));
        let tls = self.policy.is_secure(endpoint).then_some(&self.tls);
        match &endpoint.place {
            Place::Tcp { host, port } => {
                let stream = deadline.connect_tcp((host, *port), None).await?;
                stream.set_nodelay(true)?;
                self.secure(tls, host, stream, deadline).await
            }
            Place::Unix(path) => {
                let connect = || {
                    deadline.limit(
                        "the connection attempt",
                        varve_rpc::connect_unix(path.as_ref()),
                    )
                };
                let name = socket_host(path);
                let named = self.secure(tls, name, connect().await?, deadline).await;
                if named.is_ok() || tls.is_none() || name == LOCALHOST {
                    return named;
                }
                // A certificate for the local host is also valid for its sockets.
                let local = self
                    .secure(tls, LOCALHOST, connect().await?, deadline)
                    .await;
                local.or(named)
            }
            Place::InProcess => match &self.in_process {
                Some(server) => self.shake_hands(server.connect(), deadline).await,
                None => Err(io::Error::other("no in-process server is configured")),
            },
        }
    }

    async fn secure<S>(
        &self,
        tls: Option<&ClientTls>,
        host: &str,
        stream: S,
        deadline: DialDeadline,
    ) -> io::Result<Connection>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let Some(tls) = tls else {
            return self.shake_hands(stream, deadline).await;
        };
        // Boxed, because the future would otherwise hold several copies of the TLS state.
        let handshake = Box::pin(tls.connect(host, stream));
        let stream = deadline.limit("the TLS handshake", handshake).await?;
        self.shake_hands(stream, deadline).await
    }

    async fn shake_hands<S>(&self, stream: S, deadline: DialDeadline) -> io::Result<Connection>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let handshake = Box::pin(async {
            // With TLS 1.3, a server's alert about the client certificate arrives only now.
            let started = Connection::start(stream, self.keepalive).await;
            started.map_err(|cause| io::Error::new(io::ErrorKind::ConnectionReset, Closed(cause)))
        });
        deadline.limit("the HTTP/2 handshake", handshake).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// By default, etcd and Varve disconnect a client that pings more often than every 5 s, or without a request.
    #[test]
    fn the_default_keepalive_is_within_the_servers_policy() {
        let keepalive = Dialer::new(&Config::new(["a:1"]))
            .unwrap()
            .keepalive
            .unwrap();
        assert!(keepalive.interval > Duration::from_secs(5) && !keepalive.while_idle);
    }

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
            let actual = Dialer::new(&config).unwrap().keepalive;
            assert_eq!(
                actual.map(|k| (k.interval.as_secs(), k.timeout.as_secs())),
                expected
            );
        }
    }
}
