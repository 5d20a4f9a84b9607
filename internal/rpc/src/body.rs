//! What a streaming call sends: its messages, then how it ended.

use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use tokio::sync::mpsc;
use tokio::task::{JoinError, JoinHandle};
use varve_proto::rpc::Status;

use super::EncodedMessage;

/// Body of a request or response that is not gRPC.
pub type HttpBody = UnsyncBoxBody<Bytes, Box<dyn Error + Send + Sync>>;

/// A part of the answer to a streaming call.
#[derive(Debug)]
pub(super) enum Part {
    /// A message: its first piece and the others.
    Message(Bytes, Vec<Bytes>),
    /// How the call ended. Nothing follows.
    End(Result<(), Status>),
}

/// The answer to a streaming call. Dropping it, which is what happens when the client goes away, ends the handler.
#[derive(Debug)]
pub(super) struct ResponseStream {
    receiver: mpsc::Receiver<EncodedMessage>,
    handler: JoinHandle<Result<(), Status>>,
    /// How the handler ended. From then on only what was sent before goes out.
    outcome: Option<Result<(), Status>>,
}

impl ResponseStream {
    /// Gives what arrives at `receiver` until `handler` returns.
    pub(super) const fn new(
        receiver: mpsc::Receiver<EncodedMessage>,
        handler: JoinHandle<Result<(), Status>>,
    ) -> Self {
        Self {
            receiver,
            handler,
            outcome: None,
        }
    }

    /// The next part. Must not be asked for after the end.
    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Part> {
        loop {
            match self.receiver.poll_recv(cx) {
                Poll::Ready(Some(message)) => {
                    return Poll::Ready(match message.into_segments() {
                        Ok((head, tail)) => Part::Message(head, tail),
                        Err(status) => Part::End(Err(status)),
                    });
                }
                Poll::Ready(None) => {
                    let outcome = match self.outcome.take() {
                        Some(outcome) => outcome,
                        None => ready!(self.poll_handler(cx)),
                    };
                    return Poll::Ready(Part::End(outcome));
                }
                Poll::Pending => {
                    let outcome = ready!(self.poll_handler(cx));
                    self.outcome = Some(outcome);
                    // Others may hold a sink still; what they send after the end is not wanted.
                    self.receiver.close();
                }
            }
        }
    }

    fn poll_handler(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Status>> {
        let joined = ready!(Pin::new(&mut self.handler).poll(cx));
        Poll::Ready(joined.unwrap_or_else(|error| Err(broken(&error))))
    }
}

impl Drop for ResponseStream {
    fn drop(&mut self) {
        self.handler.abort();
    }
}

/// What a client is told when the handler of its call panicked.
pub(super) fn broken(error: &JoinError) -> Status {
    Status::internal(format!("request handler failed: {error}"))
}

#[cfg(test)]
mod tests;
