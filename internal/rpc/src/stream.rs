//! Both ends of a streaming call, as a handler sees them.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt as _};
use http::HeaderMap;
use tokio::sync::mpsc;
use varve_proto::rpc::Status;

use super::frame::MessageReader;
use super::memory::COUNTED_BYTES;
use super::request_body::RequestBody;
use super::{Account, EncodedMessage};

/// Messages that wait for the connection. HTTP/2 flow control decides when it takes more; whoever
/// sends beyond this waits, so a slow client holds this many messages and no more.
const SINK_MESSAGES: usize = 16;

/// The client's messages.
#[derive(Debug)]
pub struct RequestStream {
    source: Source,
}

enum Source {
    /// A request of gRPC.
    Body(MessageReader<RequestBody>),
    /// A request in another form.
    Other(BoxStream<'static, Result<Bytes, Status>>),
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Body(_) => "Body",
            Self::Other(_) => "Other",
        })
    }
}

impl RequestStream {
    pub(super) fn new(
        body: RequestBody,
        headers: &HeaderMap,
        limit_bytes: usize,
        account: Arc<Account>,
    ) -> Self {
        Self {
            source: Source::Body(MessageReader::new(body, headers, limit_bytes, account)),
        }
    }

    /// Messages that did not come as gRPC. Nothing is asked of `messages` after an error.
    pub fn other(messages: impl Stream<Item = Result<Bytes, Status>> + Send + 'static) -> Self {
        Self {
            source: Source::Other(Box::pin(messages)),
        }
    }

    /// The next message. None after the client's last one: it may still be waiting for answers.
    /// An error is the last thing that comes.
    pub async fn next(&mut self) -> Option<Result<Bytes, Status>> {
        match &mut self.source {
            Source::Body(reader) => reader.next().await.transpose(),
            Source::Other(messages) => messages.next().await,
        }
    }

    /// The only message of a call with one request.
    pub async fn single(&mut self) -> Result<Bytes, Status> {
        match &mut self.source {
            Source::Body(reader) => reader.single().await,
            Source::Other(messages) => messages.next().await.unwrap_or_else(|| Ok(Bytes::new())),
        }
    }
}

/// The way to the client. Clones send into the same stream; it ends when the handler returns.
#[derive(Debug, Clone)]
pub struct ResponseSink {
    sender: mpsc::Sender<EncodedMessage>,
    account: Arc<Account>,
}

/// The client is gone, and the handler may stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the client closed the stream")]
pub struct SinkClosed;

/// Why a message could not be sent at once.
#[derive(Debug, Clone, thiserror::Error)]
pub enum TrySendError {
    /// The client is behind; the message comes back.
    #[error("the client's send queue is full")]
    Full(EncodedMessage),
    /// The client is gone.
    #[error("the client closed the stream")]
    Closed,
}

impl ResponseSink {
    /// A sink for a handler that the caller runs itself, and its responses.
    pub fn new(account: Arc<Account>) -> (Self, mpsc::Receiver<EncodedMessage>) {
        Self::with_room_for(SINK_MESSAGES, account)
    }

    /// One in which a single message may wait.
    pub(super) fn narrow(account: Arc<Account>) -> (Self, mpsc::Receiver<EncodedMessage>) {
        Self::with_room_for(1, account)
    }

    fn with_room_for(
        messages: usize,
        account: Arc<Account>,
    ) -> (Self, mpsc::Receiver<EncodedMessage>) {
        let (sender, receiver) = mpsc::channel(messages);
        (Self { sender, account }, receiver)
    }

    /// Sends, waiting while the client is behind, and while too much is held for all clients together.
    pub async fn send(&self, mut message: EncodedMessage) -> Result<(), SinkClosed> {
        if message.len() >= COUNTED_BYTES {
            if !self.account.has_room() {
                tokio::select! {
                    () = self.account.room() => {}
                    () = self.sender.closed() => return Err(SinkClosed),
                }
            }
            message = message.held_by(&self.account);
        }
        self.sender.send(message).await.map_err(|_| SinkClosed)
    }

    /// Sends without waiting.
    pub fn try_send(&self, message: EncodedMessage) -> Result<(), TrySendError> {
        let message = message.held_by(&self.account);
        self.sender.try_send(message).map_err(|error| match error {
            mpsc::error::TrySendError::Full(message) => TrySendError::Full(message),
            mpsc::error::TrySendError::Closed(_) => TrySendError::Closed,
        })
    }

    /// Waits until the client is gone.
    pub async fn closed(&self) {
        self.sender.closed().await;
    }
}

impl From<SinkClosed> for Status {
    fn from(_: SinkClosed) -> Self {
        Self::canceled()
    }
}
