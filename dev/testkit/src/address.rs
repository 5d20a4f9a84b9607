//! Allocates loopback addresses.
//!
//! Every server gets a separate address in 127.0.0.0/8 and listens on fixed ports below the ephemeral range. Unlike a
//! port found by binding port 0, such an address cannot be taken by another socket before or between the server's runs.

#[cfg(target_os = "linux")]
mod linux;

use std::io;
use std::net::Ipv4Addr;

/// The port for client URLs. It differs from etcd's default, which a local etcd may have bound on all addresses.
pub const CLIENT_PORT: u16 = 17379;
/// The port for peer URLs.
pub const PEER_PORT: u16 = 17380;

/// Returns a loopback address that no other call, in this or another running process, has returned.
///
/// Fails on systems other than Linux. On macOS, only root can add addresses besides 127.0.0.1.
pub fn try_loopback_address() -> io::Result<Ipv4Addr> {
    cfg_select! {
        target_os = "linux" => linux::allocate(),
        _ => Err(io::Error::new(io::ErrorKind::Unsupported, "separate loopback addresses need Linux")),
    }
}

/// Like [`try_loopback_address`], but panics on failure.
#[track_caller]
pub fn loopback_address() -> Ipv4Addr {
    try_loopback_address().expect("failed to allocate a loopback address")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    fn addresses_are_not_reused() {
        let addresses: BTreeSet<_> = (0..600).map(|_| loopback_address()).collect();
        assert_eq!(addresses.len(), 600);
        assert!(addresses.iter().all(Ipv4Addr::is_loopback));
    }
}
