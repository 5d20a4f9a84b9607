//! Bytes from one connection to another, both ways.
//!
//! Small messages are read and written. Once more comes than fits into a small buffer, the kernel moves the pages from socket
//! to socket (splice), and nothing is copied. Only Linux has splice; other systems copy everything.
use std::io;
#[cfg(target_os = "linux")]
use std::os::fd::OwnedFd;

#[cfg(target_os = "linux")]
use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice};
#[cfg(target_os = "linux")]
use tokio::io::Interest;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};

/// A read that fills this is the beginning of something long.
const SMALL_BYTES: usize = 16 << 10;
/// What a pipe holds; the most that an unprivileged process gets.
#[cfg(target_os = "linux")]
const PIPE_BYTES: usize = 1 << 20;

/// Passes bytes on until both sides are done, or one of them breaks.
pub(super) async fn relay(mut client: TcpStream, mut member: TcpStream) -> io::Result<()> {
    // Neither side can detect that the other has vanished, because the gateway acknowledges its TCP keepalives.
    varve_rpc::set_tcp_options(&client)?;
    varve_rpc::set_tcp_options(&member)?;
    let (from_client, to_client) = client.split();
    let (from_member, to_member) = member.split();
    tokio::try_join!(
        one_way(from_client, to_member),
        one_way(from_member, to_client)
    )?;
    Ok(())
}

async fn one_way(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
    let mut buffer = vec![0; SMALL_BYTES];
    #[cfg(target_os = "linux")]
    let mut pipe = None;
    loop {
        let length = from.read(&mut buffer).await?;
        if length == 0 {
            break;
        }
        to.write_all(&buffer[..length]).await?;
        #[cfg(target_os = "linux")]
        if length == buffer.len() {
            let pipe = match &pipe {
                Some(pipe) => pipe,
                None => pipe.insert(Pipe::new()?),
            };
            if pipe.pass(from.as_ref(), to.as_ref()).await? {
                break;
            }
        }
    }
    // The other direction may go on.
    to.shutdown().await
}

/// Where pages are between two sockets. Empty between two calls.
#[cfg(target_os = "linux")]
struct Pipe {
    read: OwnedFd,
    write: OwnedFd,
}

#[cfg(target_os = "linux")]
impl Pipe {
    fn new() -> io::Result<Self> {
        let (read, write) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
        // A smaller pipe does, too: a user's pipes are limited together.
        let _size = fcntl_setpipe_size(&write, PIPE_BYTES);
        Ok(Self { read, write })
    }

    /// Moves bytes while there are many. Returns whether `from` has no more to say.
    async fn pass(&self, from: &TcpStream, to: &TcpStream) -> io::Result<bool> {
        let flags = SpliceFlags::MOVE | SpliceFlags::NONBLOCK;
        loop {
            let take = || Ok(splice(from, None, &self.write, None, PIPE_BYTES, flags)?);
            let taken = from.async_io(Interest::READABLE, take).await?;
            let mut left = taken;
            while left > 0 {
                let give = || Ok(splice(&self.read, None, to, None, left, flags)?);
                left -= to.async_io(Interest::WRITABLE, give).await?;
            }
            if taken < SMALL_BYTES {
                return Ok(taken == 0);
            }
        }
    }
}

#[cfg(test)]
mod tests;
