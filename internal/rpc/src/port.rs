//! Where connections come in: a bound socket, and TLS in front of it.
//!
//! Accepts until it is told to stop, and runs each connection on a task of its own from its first byte on (tokio): a
//! client that is slow, silent or broken keeps nobody else waiting.
//!
//! # Failure model
//! Errors of `accept` that concern one connection are passed over; lack of file descriptors or memory makes the port
//! pause, never stop. A handshake that does not end in time is given up, and of too many under way the one that has
//! been silent for longest (`handshakes`), which counts those who speak plain text until their first byte.

use std::fmt;
use std::future::Future;
use std::io;
#[cfg(unix)]
use std::mem::MaybeUninit;
use std::net::SocketAddr;
#[cfg(unix)]
use std::os::unix::fs::MetadataExt as _;
#[cfg(unix)]
use std::path::{Path, PathBuf};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::{Duration, Instant};

use socket2::{SockRef, TcpKeepalive};
#[cfg(unix)]
use tokio::io::Interest;
use tokio::net::{TcpListener, TcpStream};
#[cfg(unix)]
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use varve_tls::{CertificateFailure, ServerTls, TlsError};

use super::context::Peer;
use super::handshakes::{Handshakes, RejectionLog};
use super::socket::Stream;

/// Pause after `accept` failed for lack of resources.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Idle time before the kernel probes a connection.
const TCP_KEEPALIVE: Duration = Duration::from_secs(30);
/// How long a handshake may take.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// First byte of a TLS connection: a record of the handshake.
const TLS_HANDSHAKE: u8 = 0x16;

/// A bound socket and what is spoken there.
#[derive(Debug)]
pub struct Port {
    socket: Socket,
    gate: Gate,
    max_connections: usize,
}

#[derive(Debug)]
enum Socket {
    Tcp(TcpListener),
    #[cfg(unix)]
    Unix(UnixSocket),
}

/// A socket of the file system, whose name goes with it.
#[cfg(unix)]
#[derive(Debug)]
struct UnixSocket {
    listener: UnixListener,
    path: PathBuf,
    /// Identifies the socket file, which another process may replace while this one runs.
    file_id: Option<(u64, u64)>,
}

#[cfg(unix)]
fn file_id(path: &Path) -> Option<(u64, u64)> {
    let metadata = std::fs::symlink_metadata(path).ok()?;
    Some((metadata.dev(), metadata.ino()))
}

#[cfg(unix)]
impl Drop for UnixSocket {
    fn drop(&mut self) {
        if file_id(&self.path) == self.file_id
            && let Err(error) = std::fs::remove_file(&self.path)
        {
            tracing::debug!(%error, path = %self.path.display(), "failed to remove the Unix socket file");
        }
    }
}

/// What a connection has to pass.
#[derive(Clone, Debug)]
struct Gate {
    /// Whose endpoint this is, for the log.
    endpoint: &'static str,
    tls: Option<ServerTls>,
    /// Whether connections without TLS are served beside those with it.
    plain: bool,
    handshakes: Arc<Handshakes>,
    rejections: Arc<RejectionLog>,
    observer: Option<Observer>,
}

#[derive(Clone)]
struct Observer(Arc<dyn Fn(CertificateFailure) + Send + Sync>);

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observer").finish_non_exhaustive()
    }
}

/// A connection that is served, until its end.
pub type Serving = Pin<Box<dyn Future<Output = ()> + Send>>;

impl From<TcpListener> for Port {
    fn from(listener: TcpListener) -> Self {
        Self::new(Socket::Tcp(listener))
    }
}

impl Port {
    /// A port at a name of the file system, which is removed in the end.
    #[cfg(unix)]
    pub fn unix(listener: UnixListener, path: PathBuf) -> Self {
        let file_id = file_id(&path);
        Self::new(Socket::Unix(UnixSocket {
            listener,
            path,
            file_id,
        }))
    }

    fn new(socket: Socket) -> Self {
        let gate = Gate {
            endpoint: "client",
            tls: None,
            plain: true,
            handshakes: Arc::new(Handshakes::new(usize::MAX)),
            rejections: Arc::default(),
            observer: None,
        };
        Self {
            socket,
            gate,
            max_connections: usize::MAX,
        }
    }

    /// Serves no more than so many connections at once; further ones wait in the kernel's queue.
    #[must_use]
    pub fn limited(mut self, max_connections: usize) -> Self {
        self.max_connections = max_connections;
        self.gate.handshakes = Arc::new(Handshakes::new(max_connections));
        self
    }

    /// Demands TLS, or with `plain` serves those who speak it beside those who do not (TCP alone).
    #[must_use]
    pub fn secured(mut self, tls: ServerTls, plain: bool) -> Self {
        self.gate.tls = Some(tls);
        self.gate.plain = plain;
        self
    }

    /// Names those who connect here, for the log.
    #[must_use]
    pub fn of(mut self, endpoint: &'static str) -> Self {
        self.gate.endpoint = endpoint;
        self
    }

    /// Calls `observer` for each handshake that fails because of a certificate.
    pub fn on_certificate_failure(
        &mut self,
        observer: impl Fn(CertificateFailure) + Send + Sync + 'static,
    ) {
        self.gate.observer = Some(Observer(Arc::new(observer)));
    }

    /// Gives every connection to `serve`, until `stop` becomes true or its sender is gone. Returns the connections that
    /// are still served.
    pub async fn accept<F>(self, stop: watch::Receiver<bool>, serve: F) -> JoinSet<()>
    where
        F: Fn(Stream, Peer) -> Serving + Clone + Send + 'static,
    {
        self.accept_for_now(stop, serve).await
    }

    /// The same for a port that somebody will serve afterwards. What is served ends when this is dropped.
    pub async fn accept_for_now<F>(&self, stop: watch::Receiver<bool>, serve: F) -> JoinSet<()>
    where
        F: Fn(Stream, Peer) -> Serving + Clone + Send + 'static,
    {
        let mut connections = JoinSet::new();
        self.accept_into(&mut connections, stop, serve).await;
        connections
    }

    /// Like [`Self::accept_for_now`], but the connections outlive the future.
    pub async fn accept_into<F>(
        &self,
        connections: &mut JoinSet<()>,
        stop: watch::Receiver<bool>,
        serve: F,
    ) where
        F: Fn(Stream, Peer) -> Serving + Clone + Send + 'static,
    {
        let Self {
            socket,
            gate,
            max_connections,
        } = self;
        let mut stopping = pin!(stopped(stop.clone()));
        loop {
            tokio::select! {
                () = &mut stopping => break,
                accepted = socket.accept(), if connections.len() < *max_connections => match accepted {
                    Ok((stream, address)) => {
                        let (gate, serve, stop) = (gate.clone(), serve.clone(), stop.clone());
                        connections.spawn(async move {
                            if let Some((stream, peer)) = gate.pass(stream, address, stop).await {
                                serve(stream, peer).await;
                            }
                        });
                    }
                    Err(error) if is_of_one_connection(&error) => {}
                    Err(error) => {
                        tracing::warn!(%error, endpoint = gate.endpoint, "failed to accept a connection; retrying");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
                // Takes finished tasks out of the set.
                Some(_) = connections.join_next() => {}
            }
        }
    }
}

/// Waits for `stop`, or for the loss of whoever could say it.
pub(super) async fn stopped(mut stop: watch::Receiver<bool>) {
    drop(stop.wait_for(|stop| *stop).await);
}

/// What `accept` gives.
enum Accepted {
    Tcp(TcpStream),
    #[cfg(unix)]
    Unix(UnixStream),
}

impl Socket {
    async fn accept(&self) -> io::Result<(Accepted, Option<SocketAddr>)> {
        match self {
            Self::Tcp(listener) => {
                let (stream, address) = listener.accept().await?;
                Ok((Accepted::Tcp(stream), Some(address)))
            }
            #[cfg(unix)]
            Self::Unix(socket) => {
                let (stream, _) = socket.listener.accept().await?;
                Ok((Accepted::Unix(stream), None))
            }
        }
    }
}

impl Gate {
    /// The connection as it is served; `None` if it ends here.
    async fn pass(
        self,
        stream: Accepted,
        address: Option<SocketAddr>,
        stop: watch::Receiver<bool>,
    ) -> Option<(Stream, Peer)> {
        if let Accepted::Tcp(stream) = &stream
            && let Err(error) = set_options(stream)
        {
            // Only a connection that is already broken refuses these.
            tracing::debug!(%error, ?address, "failed to set socket options");
            return None;
        }
        let mut peer = address.map_or_default(Peer::at);
        if let Accepted::Tcp(stream) = &stream
            && let Ok(local) = stream.local_addr()
        {
            peer = peer.came_in_at(local);
        }
        let Some(tls) = &self.tls else {
            tokio::select! {
                begun = self.begun(&stream) => begun?,
                () = stopped(stop) => return None,
            }
            let stream = match stream {
                Accepted::Tcp(stream) => Stream::Tcp(stream),
                #[cfg(unix)]
                Accepted::Unix(stream) => Stream::Other(Box::new(stream)),
            };
            return Some((stream, peer));
        };
        // In a box: connections without TLS need no room for it.
        let securing = Box::pin(self.secure(tls, stream, &mut peer));
        let failed = tokio::select! {
            secured = tokio::time::timeout(HANDSHAKE, securing) => match secured {
                Ok(Ok(stream)) => return Some((stream, peer)),
                Ok(Err(error)) => error,
                Err(_) => io::Error::from(io::ErrorKind::TimedOut).into(),
            },
            () = stopped(stop) => return None,
        };
        self.report(address, &failed);
        None
    }

    /// Waits for the first byte of a client that speaks plain text; `None` if it is given up.
    async fn begun(&self, stream: &Accepted) -> Option<()> {
        let waiting = self.handshakes.enter();
        let readable = async {
            match stream {
                Accepted::Tcp(stream) => first_byte(stream).await,
                #[cfg(unix)]
                Accepted::Unix(stream) => first_byte_of_unix(stream).await,
            }
        };
        tokio::select! {
            readable = readable => readable.ok(),
            () = waiting.given_up() => None,
        }
    }

    async fn secure(
        &self,
        tls: &ServerTls,
        stream: Accepted,
        peer: &mut Peer,
    ) -> Result<Stream, TlsError> {
        let waiting = self.handshakes.enter();
        let remote = peer.address.map(|address| address.ip());
        let secure = async {
            let (stream, common_name) = match stream {
                Accepted::Tcp(stream) => {
                    first_byte(&stream).await?;
                    waiting.has_spoken();
                    if self.plain && !speaks_tls(&stream).await? {
                        return Ok(Stream::Tcp(stream));
                    }
                    let resolve = |name: String| async move { crate::resolve(&name, 0).await };
                    let stream = tls.accept_with_resolver(stream, remote, resolve).await?;
                    let name = tls.common_name(&stream);
                    (Stream::Other(Box::new(stream)), name)
                }
                #[cfg(unix)]
                Accepted::Unix(stream) => {
                    first_byte_of_unix(&stream).await?;
                    waiting.has_spoken();
                    let stream = tls.accept(stream, remote).await?;
                    let name = tls.common_name(&stream);
                    (Stream::Other(Box::new(stream)), name)
                }
            };
            peer.secure = true;
            peer.common_name = common_name.map(Arc::from);
            Ok(stream)
        };
        tokio::select! {
            secured = secure => secured,
            () = waiting.given_up() => Err(io::Error::from(io::ErrorKind::QuotaExceeded).into()),
        }
    }

    fn report(&self, address: Option<SocketAddr>, error: &TlsError) {
        if let Some(Observer(observe)) = &self.observer
            && let Some(failure) = CertificateFailure::of(error)
        {
            observe(failure);
        }
        let remote = address.map(|address| address.to_string());
        let endpoint = self.endpoint;
        // Whoever only looks whether the port is open says nothing.
        if error.is_silence() {
            tracing::debug!(remote_addr = remote, %error, "rejected connection on {endpoint} endpoint");
        } else if let Some(suppressed) = self.rejections.admit(Instant::now()) {
            let suppressed = (suppressed > 0).then_some(suppressed);
            tracing::warn!(remote_addr = remote, %error, suppressed, "rejected connection on {endpoint} endpoint");
        }
    }
}

/// Disables Nagle's algorithm and enables TCP keepalive.
pub fn set_options(stream: &TcpStream) -> io::Result<()> {
    let options = SockRef::from(stream);
    options.set_tcp_nodelay(true)?;
    options.set_tcp_keepalive(&TcpKeepalive::new().with_time(TCP_KEEPALIVE))
}

/// Waits for the first byte, or for the client's end. `readable` does not: tokio takes a socket that was just accepted for
/// readable until somebody tries.
async fn first_byte(stream: &TcpStream) -> io::Result<()> {
    stream.peek(&mut [0]).await.map(drop)
}

/// The same for a socket of the file system.
#[cfg(unix)]
async fn first_byte_of_unix(stream: &UnixStream) -> io::Result<()> {
    let peek = || SockRef::from(stream).peek(&mut [MaybeUninit::uninit()]);
    stream.async_io(Interest::READABLE, peek).await.map(drop)
}

/// Looks at the first byte and leaves it where it is. HTTP of either version begins with a letter.
async fn speaks_tls(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    let read = stream.peek(&mut first).await?;
    Ok(read == 1 && first == [TLS_HANDSHAKE])
}

/// Errors of `accept` that say something about the connection it would have given.
fn is_of_one_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionRefused
            | io::ErrorKind::Interrupted
    )
}
