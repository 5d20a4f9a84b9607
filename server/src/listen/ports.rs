//! From the URLs of a configuration to bound ports.
//!
//! Called once, before anything of the data directory is touched, so that a port in use leaves the directory alone.
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::UnixListener;
use tokio::runtime::Handle;
use varve_machine::StartError;
use varve_rpc::Port;
use varve_telemetry::fd_limit;
use varve_tls::{ServerTls, TlsError, TlsFiles};

use super::peer_http::PeerListener;
use crate::config::{Config, Url};

/// File descriptors kept for the log, the database and other members (etcd's number): clients may not take them.
const RESERVED_FILES: u64 = 150;
/// What clients may speak on a secure connection.
const HTTP: &[&str] = &["h2", "http/1.1"];

/// Everything a member listens on.
pub(crate) struct Ports {
    pub(crate) client: Vec<Port>,
    /// For HTTP alone; if there are any, `client` is for gRPC alone.
    pub(crate) client_http: Vec<Port>,
    pub(crate) peer: Vec<PeerListener>,
    pub(crate) metrics: Vec<Port>,
}

/// The ports of a proxy, which has no other members.
pub(crate) struct ClientPorts {
    pub(crate) client: Vec<Port>,
    pub(crate) metrics: Vec<Port>,
}

/// Binds what clients use. Must be called within a tokio runtime.
///
/// With `from_anywhere`, the client ports do not compare a client's certificate with its address.
pub(crate) fn bind_clients(
    config: &mut Config,
    from_anywhere: bool,
) -> Result<ClientPorts, StartError> {
    let files = client_tls(config).cloned().map(|mut files| {
        files.skip_client_san_verification |= from_anywhere;
        files
    });
    let tls = server(files.as_ref(), HTTP)?;
    let metrics_tls = server(client_tls(config), HTTP)?;
    let max_connections = max_connections();
    let client = bind(
        &mut config.listen_client_urls,
        tls.as_ref(),
        config.socket_reuse_port,
    )?
    .into_iter();
    Ok(ClientPorts {
        client: client.map(|port| port.limited(max_connections)).collect(),
        metrics: bind(
            &mut config.listen_metrics_urls,
            metrics_tls.as_ref(),
            config.socket_reuse_port,
        )?,
    })
}

impl Ports {
    /// Sockets belong to the runtime in whose context they are made. Port 0 in a listen URL is replaced with the port
    /// that the system chose.
    pub(crate) fn bind(
        config: &mut Config,
        clients: &Handle,
        peers: &Handle,
    ) -> Result<Self, StartError> {
        let peer = {
            let _context = peers.enter();
            let tls = server(config.peer_tls.as_ref(), &[])?;
            let ports = bind(
                &mut config.listen_peer_urls,
                tls.as_ref(),
                config.socket_reuse_port,
            )?;
            let listener = |port: Port| PeerListener {
                port: port.of("peer"),
                write_timeout: config.raft_write_timeout,
            };
            ports.into_iter().map(listener).collect()
        };
        let _context = clients.enter();
        // As in etcd, the addresses in a client's certificate count at metrics URLs alone.
        let anywhere = client_tls(config).cloned().map(|files| TlsFiles {
            skip_client_san_verification: true,
            ..files
        });
        let tls = server(anywhere.as_ref(), HTTP)?;
        let metrics_tls = server(client_tls(config), HTTP)?;
        let limited = |ports: Vec<Port>| -> Vec<Port> {
            let max_connections = max_connections();
            let ports = ports.into_iter();
            ports.map(|port| port.limited(max_connections)).collect()
        };
        Ok(Self {
            client: limited(bind(
                &mut config.listen_client_urls,
                tls.as_ref(),
                config.socket_reuse_port,
            )?),
            client_http: limited(bind(
                &mut config.listen_client_http_urls,
                tls.as_ref(),
                config.socket_reuse_port,
            )?),
            peer,
            metrics: bind(
                &mut config.listen_metrics_urls,
                metrics_tls.as_ref(),
                config.socket_reuse_port,
            )?,
        })
    }

    /// Adds the [`health_socket`], if there is one. Must be called within the clients' runtime.
    pub(crate) fn bind_health_socket(&mut self) {
        match health_socket().map(|path| listen_at(&path)).transpose() {
            Ok(port) => self.metrics.extend(port),
            Err(error) => {
                tracing::warn!(%error, "failed to create the socket for varve health in VARVE_HEALTH_DIR");
            }
        }
    }
}

/// The Unix socket through which a container's health check reaches its member, whatever the member's URLs and credentials.
/// Containers can share the directory, so the name includes the mount namespace.
pub(crate) fn health_socket() -> Option<PathBuf> {
    let dir = std::env::var_os("VARVE_HEALTH_DIR").filter(|dir| !dir.is_empty())?;
    let namespace = std::fs::metadata("/proc/self/ns/mnt").ok()?.ino();
    Some(Path::new(&dir).join(format!("varve-{namespace}.sock")))
}

/// The client TLS settings, if a listener uses them. Otherwise etcd never opens the files, so they may be missing.
pub(crate) fn client_tls(config: &Config) -> Option<&TlsFiles> {
    let urls = [
        &config.listen_client_urls,
        &config.listen_client_http_urls,
        &config.listen_metrics_urls,
    ];
    let is_used = urls.into_iter().flatten().any(Url::is_secure);
    config.client_tls.as_ref().filter(|_| is_used)
}

/// Connections that a port for clients may have.
fn max_connections() -> usize {
    let Some(files) = fd_limit() else {
        return usize::MAX;
    };
    if files <= RESERVED_FILES {
        tracing::warn!(
            limit = files,
            recommended = RESERVED_FILES,
            "file descriptor limit is too low; raise it with ulimit -n or LimitNOFILE"
        );
    }
    let left = files.saturating_sub(RESERVED_FILES).max(1);
    usize::try_from(left).unwrap_or(usize::MAX)
}

fn server(files: Option<&TlsFiles>, protocols: &[&str]) -> Result<Option<ServerTls>, TlsError> {
    files.map(|files| files.server(protocols)).transpose()
}

/// Binds each address once: a plain and a secure URL may share theirs.
fn bind(
    urls: &mut [Url],
    tls: Option<&ServerTls>,
    reuse_port: bool,
) -> Result<Vec<Port>, StartError> {
    let requested = urls.to_vec();
    let mut bound = Vec::new();
    for (at, url) in requested.iter().enumerate() {
        let same = |other: &&Url| other.address() == url.address();
        if requested[..at].iter().any(|earlier| same(&earlier)) {
            continue;
        }
        let plain = requested.iter().filter(same).any(|url| !url.is_secure());
        let secure = requested.iter().filter(same).any(Url::is_secure);
        let (ports, number) = listen(url, reuse_port)?;
        bound.extend(ports.into_iter().map(|port| match tls {
            Some(tls) if secure => port.secured(tls.clone(), plain),
            _ => port,
        }));
        for other in urls
            .iter_mut()
            .filter(|other| other.address() == url.address())
        {
            *other = other.with_port(number);
        }
    }
    Ok(bound)
}

/// Returns the listeners for all addresses of a URL, and their port number.
fn listen(url: &Url, reuse_port: bool) -> Result<(Vec<Port>, u16), StartError> {
    let failed = |source| StartError::Listen {
        url: url.to_string(),
        source,
    };
    if url.is_unix() {
        return Ok((
            vec![listen_at(Path::new(url.address())).map_err(failed)?],
            0,
        ));
    }
    let (listeners, port) =
        varve_rpc::listen_tcp(url.host(), url.port(), reuse_port).map_err(failed)?;
    Ok((listeners.into_iter().map(Port::from).collect(), port))
}

/// Binds a Unix socket. Replaces a stale socket or an empty placeholder file, but never a live socket or data.
fn listen_at(path: &Path) -> io::Result<Port> {
    if let Ok(found) = std::fs::symlink_metadata(path) {
        if found.file_type().is_socket() {
            let probe = Socket::new(Domain::UNIX, Type::STREAM, None)?;
            probe.set_nonblocking(true)?;
            match probe.connect(&SockAddr::unix(path)?) {
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {}
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                _ => return Err(rustix::io::Errno::ADDRINUSE.into()),
            }
        } else if !found.is_file() || found.len() > 0 {
            let text = "the path exists and is not a socket; remove it or use another path";
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, text));
        }
        std::fs::remove_file(path)?;
    }
    Ok(Port::unix(UnixListener::bind(path)?, path.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_stale_sockets_are_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        let stale = Socket::new(Domain::UNIX, Type::STREAM, None).unwrap();
        stale.bind(&SockAddr::unix(&path).unwrap()).unwrap();
        drop(stale);
        let live = listen_at(&path).unwrap();
        assert_eq!(
            listen_at(&path).unwrap_err().kind(),
            io::ErrorKind::AddrInUse
        );

        std::fs::remove_file(&path).unwrap();
        std::fs::write(&path, "data").unwrap();
        drop(live);
        assert_eq!(
            listen_at(&path).unwrap_err().kind(),
            io::ErrorKind::AlreadyExists
        );
        assert_eq!(std::fs::read(&path).unwrap(), b"data");
    }
}
