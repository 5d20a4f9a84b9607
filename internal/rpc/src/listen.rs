//! Binds TCP listeners with the defaults of Go's `net.Listen`.
use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv6Addr, SocketAddr, ToSocketAddrs as _};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;

/// Pending connections per listener. The kernel lowers this to its own limit (`somaxconn`).
const BACKLOG: i32 = 65_535;

/// Returns the listeners for all addresses of `host`, and their port number. Needs a tokio runtime.
pub fn listen_tcp(host: &str, port: u16, reuse_port: bool) -> io::Result<(Vec<TcpListener>, u16)> {
    listen_on_all((host, port).to_socket_addrs()?.collect(), port, reuse_port)
}

fn listen_on_all(
    mut addresses: Vec<SocketAddr>,
    mut port: u16,
    reuse_port: bool,
) -> io::Result<(Vec<TcpListener>, u16)> {
    // The resolver returns an address once for each line of /etc/hosts that has it.
    let mut seen = BTreeSet::new();
    addresses.retain(|address| seen.insert(address.ip().to_canonical()));
    if addresses
        .iter()
        .any(|address| address.ip().is_unspecified())
    {
        // `0.0.0.0` and `[::]` both mean every address of both families.
        match listen_on((Ipv6Addr::UNSPECIFIED, port).into(), reuse_port) {
            Ok((listener, port)) => return Ok((vec![listener], port)),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
            // A machine without IPv6.
            Err(_) => {}
        }
    }
    // `localhost` has two addresses; one of them may not exist on this machine.
    let mut bound = Vec::new();
    let mut last = None;
    for address in addresses {
        match listen_on((address.ip(), port).into(), reuse_port) {
            Ok((listener, chosen)) => {
                bound.push(listener);
                port = chosen;
            }
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
            Err(error) => last = Some(error),
        }
    }
    match last {
        Some(error) if bound.is_empty() => Err(error),
        _ => Ok((bound, port)),
    }
}

fn listen_on(address: SocketAddr, reuse_port: bool) -> io::Result<(TcpListener, u16)> {
    let socket = Socket::new(
        Domain::for_address(address),
        Type::STREAM,
        Some(Protocol::TCP),
    )?;
    // As Go's listeners: a port is free again at once after a restart. On Windows, the option would share it instead.
    #[cfg(unix)]
    socket.set_reuse_address(true)?;
    if reuse_port {
        #[cfg(unix)]
        socket.set_reuse_port(true)?;
        #[cfg(not(unix))]
        return Err(io::ErrorKind::Unsupported.into());
    }
    if address.is_ipv6() {
        socket.set_only_v6(!address.ip().is_unspecified())?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    let listener = TcpListener::from_std(socket.into())?;
    let port = listener.local_addr()?.port();
    Ok((listener, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_repeated_address_is_bound_once() {
        let addresses = ["127.0.0.1:0", "[::ffff:127.0.0.1]:0", "127.0.0.1:0"];
        let addresses = addresses.map(|address| address.parse().unwrap());
        let (listeners, _) = listen_on_all(addresses.to_vec(), 0, false).unwrap();
        assert_eq!(listeners.len(), 1);
    }
}
