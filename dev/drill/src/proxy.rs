//! The TCP proxy before a peer port. It can hold back all peer traffic of one process, as a partition does.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, thread};

use parking_lot::Mutex;

use crate::loss::Loss;

const POLL: Duration = Duration::from_millis(200);
const SCANS: usize = 3;

/// The process that is cut off, and the address on which it listens.
pub(crate) type Partition = Arc<Mutex<Option<(u32, SocketAddr)>>>;

#[derive(Clone)]
struct Connection {
    /// The client's address and the proxy's.
    ends: [SocketAddr; 2],
    target: SocketAddr,
    partition: Partition,
    loss: Arc<Loss>,
    is_stream: Arc<AtomicBool>,
    /// A process, and whether it is the client. Both directions share this, because the lookup is slow.
    checked: Arc<Mutex<Option<(u32, bool)>>>,
}

pub(crate) fn serve(
    listener: &TcpListener,
    target: SocketAddr,
    partition: &Partition,
    loss: &Arc<Loss>,
) {
    let accept = |client: TcpStream| -> io::Result<()> {
        let server = TcpStream::connect(target)?;
        let connection = Connection {
            ends: [client.peer_addr()?, client.local_addr()?],
            target,
            partition: partition.clone(),
            loss: loss.clone(),
            is_stream: Arc::default(),
            checked: Arc::default(),
        };
        connection
            .clone()
            .forward(client.try_clone()?, server.try_clone()?)?;
        connection.forward(server, client)
    };
    for client in listener.incoming().flatten() {
        drop(accept(client));
    }
}

impl Connection {
    fn forward(self, mut from: TcpStream, mut to: TcpStream) -> io::Result<()> {
        to.set_nodelay(true)?;
        thread::spawn(move || {
            let mut buffer = [0; 8192];
            loop {
                let length = from.read(&mut buffer).unwrap_or(0);
                while self.is_cut() {
                    thread::sleep(POLL);
                }
                let data = &buffer[..length];
                if data.is_empty() || self.is_lost(data) || to.write_all(data).is_err() {
                    break;
                }
            }
            drop(to.shutdown(Shutdown::Both));
        });
        Ok(())
    }

    fn is_lost(&self, data: &[u8]) -> bool {
        if data.starts_with(b"GET /raft/stream/") {
            self.is_stream.store(true, Ordering::Relaxed);
        }
        let is_stream = self.is_stream.load(Ordering::Relaxed);
        self.loss.intercept(data, is_stream, self.target)
    }

    fn is_cut(&self) -> bool {
        let Some((pid, address)) = *self.partition.lock() else {
            return false;
        };
        if address == self.target {
            return true;
        }
        let mut checked = self.checked.lock();
        if checked.is_none_or(|(checked, _)| checked != pid) {
            // A socket that no scan finds is closed, so holding its data back does no harm.
            let is_client = (0..SCANS).find_map(|_| self.is_from(pid));
            *checked = Some((pid, is_client.unwrap_or(true)));
        }
        *checked == Some((pid, true))
    }

    /// All members connect from 127.0.0.1, so only the socket's owner identifies them. A scan can miss the socket.
    #[expect(
        clippy::host_endian_bytes,
        reason = "/proc/net/tcp uses the host byte order"
    )]
    fn is_from(&self, pid: u32) -> Option<bool> {
        let ends = self.ends.map(|end| match end {
            SocketAddr::V4(end) => format!(
                "{:08X}:{:04X}",
                u32::from_ne_bytes(end.ip().octets()),
                end.port()
            ),
            SocketAddr::V6(_) => unreachable!("the drill uses IPv4"),
        });
        let (ends, table) = (ends.join(" "), fs::read_to_string("/proc/net/tcp").ok()?);
        let inode = table
            .lines()
            .find(|line| line.contains(&ends))?
            .split_whitespace()
            .nth(9)?;
        let socket = format!("socket:[{inode}]");
        let mut descriptors = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten();
        Some(
            descriptors
                .any(|fd| fs::read_link(fd.path()).is_ok_and(|link| link.as_os_str() == &*socket)),
        )
    }
}
