//! The peer listener: accepts TCP connections, with or without TLS, and passes their requests to [`Peers`].
use std::convert::Infallible;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use varve_rpc::DeadlineIo;
use varve_tls::ServerTls;

use super::dial::{Io, set_socket_options};
use super::direct::{DirectIo, DirectSocket};
use super::error::PeerError;
use super::peers::Peers;
use super::url::PeerUrl;

/// The same as etcd's.
const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Closes connections that send no request. It does not apply while a stream is open.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Avoids a busy loop while the process is out of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

type ResponseHook = Arc<dyn Fn(&Method, &str, StatusCode) + Send + Sync>;

/// Serves etcd's peer protocol (`/raft` and the paths below it) on a TCP port.
///
/// ```
/// use varve_raftnode::transport::{PeerError, PeerListener, Peers};
///
/// async fn listen(peers: Peers) -> Result<(), PeerError> {
///     let listener = PeerListener::bind("http://127.0.0.1:2380", None)?;
///     tokio::spawn(listener.serve(peers)?); // abort the task to close the port and its connections
///     Ok(())
/// }
/// ```
pub struct PeerListener {
    socket: std::net::TcpListener,
    tls: Option<ServerTls>,
    on_response: Option<ResponseHook>,
}

impl fmt::Debug for PeerListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerListener")
            .field("socket", &self.socket)
            .field("tls", &self.tls.is_some())
            .finish_non_exhaustive()
    }
}

impl PeerListener {
    /// Binds the host and port of `url`, which must be `https` with `tls` and `http` without.
    ///
    /// # Errors
    /// [`PeerError::Url`], [`PeerError::NoTls`] or [`PeerError::Listen`].
    pub fn bind(url: &str, tls: Option<ServerTls>) -> Result<Self, PeerError> {
        let url = PeerUrl::parse_tcp(url, tls.is_some())?;
        let socket =
            std::net::TcpListener::bind(url.authority()).map_err(|source| PeerError::Listen {
                url: url.to_string(),
                source,
            })?;
        Ok(Self::from_std(socket, tls))
    }

    /// Uses a socket that is already listening.
    pub fn from_std(socket: std::net::TcpListener, tls: Option<ServerTls>) -> Self {
        Self {
            socket,
            tls,
            on_response: None,
        }
    }

    /// The bound address, which includes the port that the system chose for port 0.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// Calls `hook` with the method, path and response status of each request, for access logs and metrics.
    /// It must not block.
    #[must_use]
    pub fn on_response(
        mut self,
        hook: impl Fn(&Method, &str, StatusCode) + Send + Sync + 'static,
    ) -> Self {
        self.on_response = Some(Arc::new(hook));
        self
    }

    /// Returns a future that serves connections on the runtime of `peers`. Dropping it closes the port and all
    /// connections.
    ///
    /// # Errors
    /// [`PeerError::Listen`] if the socket cannot be registered with the runtime.
    pub fn serve(
        self,
        peers: Peers,
    ) -> Result<impl Future<Output = Infallible> + Send + 'static, PeerError> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let address = self.local_addr().map(|address| address.to_string());
        let failed = |source| PeerError::Listen {
            url: format!("{scheme}://{}", address.as_deref().unwrap_or("?")),
            source,
        };
        self.socket.set_nonblocking(true).map_err(failed)?;
        let socket = {
            let _runtime = peers.runtime().enter();
            TcpListener::from_std(self.socket).map_err(failed)?
        };
        let server = Server {
            peers,
            tls: self.tls,
            on_response: self.on_response,
        };
        Ok(Arc::new(server).accept(socket))
    }
}

struct Server {
    peers: Peers,
    tls: Option<ServerTls>,
    on_response: Option<ResponseHook>,
}

impl Server {
    async fn accept(self: Arc<Self>, socket: TcpListener) -> Infallible {
        let mut connections = JoinSet::new();
        loop {
            match socket.accept().await {
                Ok((stream, remote)) => {
                    while connections.try_join_next().is_some() {}
                    let connection = Arc::clone(&self).serve_connection(stream, remote);
                    connections.spawn_on(connection, self.peers.runtime());
                }
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a peer connection");
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }

    async fn serve_connection(self: Arc<Self>, stream: TcpStream, remote: SocketAddr) {
        if let Err(error) = set_socket_options(&stream) {
            return tracing::debug!(%remote, %error, "failed to configure a peer connection");
        }
        let Some(tls) = &self.tls else {
            let stream = DirectIo::new(stream);
            let direct = stream.socket();
            return self.serve_http(stream, remote, Some(direct)).await;
        };
        // An IPv6 socket reports IPv4 clients as mapped addresses, which no certificate lists.
        let address = Some(remote.ip().to_canonical());
        let resolve = |name: String| async move { varve_rpc::resolve(&name, 0).await };
        let handshake = tls.accept_with_resolver(stream, address, resolve);
        match tokio::time::timeout(TLS_HANDSHAKE_TIMEOUT, handshake).await {
            Ok(Ok(stream)) => self.serve_http(Box::new(stream), remote, None).await,
            // A port check closes the connection without sending anything.
            Ok(Err(error)) if error.is_silence() => {}
            Ok(Err(error)) => tracing::warn!(%remote, %error, "rejected a peer connection"),
            Err(_) => {
                tracing::warn!(%remote, "rejected a peer connection: TLS handshake timed out");
            }
        }
    }

    async fn serve_http(&self, io: impl Io, remote: SocketAddr, direct: Option<DirectSocket>) {
        // Reads have no deadline, because the receiver of a stream sends nothing after its request.
        let io = DeadlineIo::new(io, None, Some(self.peers.timings().write));
        let service = service_fn(|mut request: Request<Incoming>| {
            if let Some(direct) = &direct {
                request.extensions_mut().insert(direct.clone());
            }
            async move {
                let (method, uri) = (request.method().clone(), request.uri().clone());
                let response = self.peers.handle(request, Some(remote.ip())).await;
                if let Some(hook) = &self.on_response {
                    hook(&method, uri.path(), response.status());
                }
                Ok::<_, Infallible>(response)
            }
        });
        let served = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(IDLE_TIMEOUT)
            .serve_connection(TokioIo::new(io), service);
        if let Err(error) = served.await {
            tracing::debug!(%remote, %error, "peer connection closed");
        }
    }
}
