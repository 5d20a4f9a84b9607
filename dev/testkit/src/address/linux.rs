//! Reserves parts of 127.0.0.0/8, all of which Linux routes to the loopback interface.

use std::io;
use std::net::Ipv4Addr;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::{Mutex, PoisonError};

/// A /24 network, reserved until the process exits.
struct Block {
    network: [u8; 2],
    last_host: u8,
    /// An abstract socket named after the network. Such names are unique within a network namespace, as loopback
    /// addresses are, and the kernel releases them however the process exits.
    _lock: UnixDatagram,
}

impl Block {
    fn reserve() -> io::Result<Self> {
        // Starting at the process ID avoids the addresses of servers that a killed test run left behind.
        let [.., high, low] = std::process::id().to_be_bytes();
        let first = u16::from_be_bytes([high, low]);
        for offset in 0..=u16::MAX {
            let network @ [high, low] = first.wrapping_add(offset).to_be_bytes();
            // Other software uses 127.0.0.0/16.
            if high == 0 {
                continue;
            }
            let name = SocketAddr::from_abstract_name(format!("varve-testkit/127.{high}.{low}"))?;
            match UnixDatagram::bind_addr(&name) {
                Ok(lock) => {
                    return Ok(Self {
                        network,
                        last_host: 0,
                        _lock: lock,
                    });
                }
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
                Err(error) => return Err(error),
            }
        }
        Err(io::Error::other("all loopback networks are reserved"))
    }

    fn allocate(&mut self) -> Option<Ipv4Addr> {
        (self.last_host < 254).then(|| {
            self.last_host += 1;
            Ipv4Addr::new(127, self.network[0], self.network[1], self.last_host)
        })
    }
}

pub(super) fn allocate() -> io::Result<Ipv4Addr> {
    static BLOCKS: Mutex<Vec<Block>> = Mutex::new(Vec::new());
    let mut blocks = BLOCKS.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        if let Some(address) = blocks.last_mut().and_then(Block::allocate) {
            return Ok(address);
        }
        blocks.push(Block::reserve()?);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reserved_block_is_skipped() {
        // Both searches start at the same network, as they would in two processes with colliding IDs.
        let (first, second) = (Block::reserve().unwrap(), Block::reserve().unwrap());
        assert_ne!(first.network, second.network);
    }
}
