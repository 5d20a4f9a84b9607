//! TCP connections to a host with several addresses, some of which may not respond (Happy Eyeballs, RFC 8305).
use std::fmt::Display;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use tokio::net::{TcpSocket, TcpStream, ToSocketAddrs, lookup_host};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::resolve::resolve;

/// The head start of each attempt.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Limits the steps of a dial together. After a timeout, the error names the step that was in progress.
#[derive(Clone, Copy, Debug)]
pub struct DialDeadline(Option<Instant>);

impl DialDeadline {
    /// Starts the timeout, if there is one.
    pub fn after(timeout: Option<Duration>) -> Self {
        Self(timeout.and_then(|timeout| Instant::now().checked_add(timeout)))
    }

    /// Runs one step, such as "the TLS handshake".
    pub async fn limit<T>(
        self,
        name: impl Display,
        step: impl Future<Output = io::Result<T>>,
    ) -> io::Result<T> {
        let Some(deadline) = self.0 else {
            return step.await;
        };
        let outcome = tokio::time::timeout_at(deadline, step).await;
        outcome.unwrap_or_else(|_| {
            let text = format!("timed out during {name}");
            Err(io::Error::new(io::ErrorKind::TimedOut, text))
        })
    }

    /// Like [`connect_tcp`], with the process's shared DNS lookups.
    pub async fn connect_tcp(
        self,
        (host, port): (&str, u16),
        from: Option<IpAddr>,
    ) -> io::Result<TcpStream> {
        let lookup = format!("the DNS lookup of {host}");
        let addresses = self.limit(lookup, resolve(host, port)).await?;
        let connecting = connect_tcp(addresses.as_slice(), from);
        self.limit("the TCP handshake", connecting).await
    }
}

/// Connects to a Unix socket.
#[cfg(unix)]
pub async fn connect_unix(path: &Path) -> io::Result<tokio::net::UnixStream> {
    tokio::net::UnixStream::connect(path).await
}

/// Fails, because tokio has no Unix sockets on this system.
#[cfg(not(unix))]
pub fn connect_unix(_: &Path) -> std::future::Ready<io::Result<TcpStream>> {
    let text = "Unix sockets are not supported on this system; use an http or https URL";
    std::future::ready(Err(io::Error::new(io::ErrorKind::Unsupported, text)))
}

/// Connects to the first address of `target` that accepts, from the local address `from` if there is one.
///
/// The next attempt starts after 250 ms or when one fails, and earlier attempts continue. If all fail, the last error
/// is returned. The caller sets the timeout.
pub async fn connect_tcp(
    target: impl ToSocketAddrs,
    from: Option<IpAddr>,
) -> io::Result<TcpStream> {
    let addresses = lookup_host(target)
        .await?
        .filter(|to| from.is_none_or(|from| from.is_ipv4() == to.is_ipv4()))
        .collect();
    let mut addresses = alternate_families(addresses).into_iter();
    if let &[only] = addresses.as_slice() {
        return attempt(only, from).await;
    }
    let mut attempts = JoinSet::new();
    let mut last_error = io::Error::new(
        io::ErrorKind::AddrNotAvailable,
        match from {
            Some(from) => format!("the host has no address reachable from {from}"),
            None => "the host has no address".to_owned(),
        },
    );
    loop {
        if let Some(to) = addresses.next() {
            attempts.spawn(attempt(to, from));
        }
        match tokio::time::timeout(ATTEMPT_DELAY, attempts.join_next()).await {
            Ok(Some(ended)) => match ended? {
                Ok(stream) => return Ok(stream),
                Err(error) => last_error = error,
            },
            Ok(None) => return Err(last_error),
            Err(_still_connecting) => {}
        }
    }
}

/// Keeps the resolver's first choice, and its order within each family.
fn alternate_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let mut counts = [0_usize; 2];
    let ranked = addresses.into_iter().map(|address| {
        let count = &mut counts[usize::from(address.is_ipv4())];
        *count += 1;
        (*count, address)
    });
    let mut ranked: Vec<_> = ranked.collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, address)| address).collect()
}

async fn attempt(to: SocketAddr, from: Option<IpAddr>) -> io::Result<TcpStream> {
    let socket = match to {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    if let Some(from) = from {
        socket.bind(SocketAddr::new(from, 0))?;
    }
    socket.connect(to).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bound() -> (TcpSocket, SocketAddr) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        (socket, address)
    }

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    async fn silent_and_closed_addresses_are_skipped() {
        let [(a, silent), (_b, closed), (c, open)] = [(); 3].map(|()| bound());
        let _listeners = (a.listen(0).unwrap(), c.listen(8).unwrap());
        // A listener with a full backlog drops further attempts.
        let _queued = TcpStream::connect(silent).await.unwrap();
        let addresses = [silent, closed, silent, open];
        for from in [None, Some(open.ip())] {
            let connected =
                tokio::time::timeout(varve_testkit::TIMEOUT, connect_tcp(&addresses[..], from))
                    .await;
            assert_eq!(connected.unwrap().unwrap().peer_addr().unwrap(), open);
        }
        let error = connect_tcp(&[closed, closed][..], None).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        let error = connect_tcp(open, "::1".parse().ok()).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrNotAvailable);
    }

    #[tokio::test(start_paused = true)]
    async fn a_timeout_names_the_step_in_progress() {
        let deadline = DialDeadline::after(Some(Duration::from_secs(1)));
        let step = std::future::pending::<io::Result<()>>();
        let error = deadline.limit("the step", step).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert_eq!(error.to_string(), "timed out during the step");
    }

    #[test]
    fn the_other_family_is_tried_second() {
        let [a, b, c, d] =
            ["[::1]:3", "[::1]:2", "[::1]:1", "127.0.0.1:1"].map(|text| text.parse().unwrap());
        assert_eq!(alternate_families(vec![a, b, c, d]), [a, d, b, c]);
    }
}
