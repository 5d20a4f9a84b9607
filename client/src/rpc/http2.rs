//! Connections that many calls share.
//!
//! A task of its own (tokio) has the socket. Callers leave their calls in its inbox, and it leaves answers in the calls:
//! one write for all requests that wait, and one look at a caller for each read. What the bytes mean is for
//! [`varve_wire`] to say.
mod call;
mod inbox;
mod incoming;
mod task;

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::oneshot;
use varve_wire::Keepalive;
use varve_wire::hpack::Block;

use crate::rpc::wire::Failure;
use call::Call;
use inbox::{Inbox, Owner};
pub(crate) use incoming::Incoming;
use task::Task;

/// The way to a connection's task. Without any of them, the connection ends with its last call.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    inbox: Arc<Inbox>,
    _owner: Arc<Owner>,
}

impl Connection {
    /// Speaks HTTP/2 on a stream, and waits until the other side does so, too. An error says why the connection ended first.
    pub(crate) async fn start<S>(stream: S, keepalive: Option<Keepalive>) -> io::Result<Self>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let inbox = Arc::new(Inbox::default());
        let connection = Self {
            _owner: Arc::new(Owner(Arc::clone(&inbox))),
            inbox: Arc::clone(&inbox),
        };
        let (greeted, greeting) = oneshot::channel();
        tokio::spawn(Task::new(stream, inbox, keepalive, greeted));
        let greeting = greeting.await;
        greeting.map_err(|_| io::Error::other("the connection task has exited"))??;
        Ok(connection)
    }

    /// Whether it takes no more calls.
    pub(crate) fn is_closed(&self) -> bool {
        self.inbox.is_closed()
    }

    /// Begins a call with one message. More may follow, unless `ends`.
    pub(crate) fn call(
        &self,
        head: Block,
        message: Option<Bytes>,
        ends: bool,
        limit_bytes: usize,
    ) -> Result<Incoming, Failure> {
        let call = Arc::new(Call::new(head, message, ends));
        self.inbox.begin(&call)?;
        Ok(Incoming::new(call, Arc::clone(&self.inbox), limit_bytes))
    }
}

#[cfg(test)]
mod tests;
