//! A fault in the peer proxies. It breaks all streams, so that members post their messages, and loses some responses.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

/// Rare enough that most lost responses are on reused connections.
const ONE_IN: usize = 7;

#[derive(Debug, Default)]
pub(crate) struct Loss {
    is_on: AtomicBool,
    responses: AtomicUsize,
    /// The seeded bug `RepeatedPosts`.
    repeats_posts: bool,
}

impl Loss {
    pub(crate) fn new(repeats_posts: bool) -> Self {
        Self {
            repeats_posts,
            ..Self::default()
        }
    }

    pub(crate) fn start(&self) {
        self.responses.store(0, Ordering::Relaxed);
        self.is_on.store(true, Ordering::Relaxed);
    }

    /// Returns the number of lost responses.
    pub(crate) fn stop(&self) -> usize {
        self.is_on.store(false, Ordering::Relaxed);
        self.responses.load(Ordering::Relaxed) / ONE_IN
    }

    /// Whether to close a connection to `target` instead of forwarding `data`.
    pub(crate) fn intercept(&self, data: &[u8], is_stream: bool, target: SocketAddr) -> bool {
        if !self.is_on.load(Ordering::Relaxed) {
            return false;
        }
        if self.repeats_posts && data.starts_with(b"POST /raft ") {
            drop(send_copy(data, target));
        }
        is_stream
            || data.starts_with(b"HTTP/1.1 204 ")
                && (self.responses.fetch_add(1, Ordering::Relaxed) + 1).is_multiple_of(ONE_IN)
    }
}

fn send_copy(request: &[u8], target: SocketAddr) -> io::Result<()> {
    let mut server = TcpStream::connect(target)?;
    server.set_read_timeout(Some(Duration::from_millis(100)))?;
    server.write_all(request)?;
    server.read_exact(&mut [0])
}
