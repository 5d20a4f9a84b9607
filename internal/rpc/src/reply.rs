//! The answer to a unary call: a message that is there, or a long one that is made while it is sent.

use std::fmt;
use std::sync::Arc;

use varve_proto::rpc::Status;

use super::body::ResponseStream;
use super::{Account, EncodedMessage, ResponseSink};

/// What a unary call is answered with.
#[derive(Debug)]
pub enum Reply {
    /// A message.
    Whole(EncodedMessage),
    /// A message in parts. Only callers that [take them](super::RequestCtx::takes_parts) may get one.
    Parts(Parts),
}

impl Reply {
    /// Bytes of the message.
    pub const fn len_bytes(&self) -> usize {
        match self {
            Self::Whole(message) => message.len(),
            Self::Parts(parts) => parts.len_bytes,
        }
    }

    /// The message, for a caller that takes no parts.
    pub(super) fn into_whole(self) -> Result<EncodedMessage, Status> {
        match self {
            Self::Whole(message) => Ok(message),
            Self::Parts(_) => Err(Status::internal(
                "the caller does not support chunked responses",
            )),
        }
    }
}

impl From<EncodedMessage> for Reply {
    fn from(message: EncodedMessage) -> Self {
        Self::Whole(message)
    }
}

/// A message that is made while it is sent.
pub struct Parts {
    len_bytes: usize,
    pub(super) stream: ResponseStream,
}

impl fmt::Debug for Parts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Parts")
            .field("len_bytes", &self.len_bytes)
            .finish_non_exhaustive()
    }
}

impl Parts {
    /// A message of `len_bytes`, which `make` sends: first [`MessageBuilder::first_part`](super::MessageBuilder), then the
    /// next ones. It runs on a task of its own, one part ahead of the client, until that is gone. An error in the middle
    /// takes the place of the rest.
    pub fn new<F>(
        len_bytes: usize,
        account: &Arc<Account>,
        make: impl FnOnce(ResponseSink) -> F,
    ) -> Self
    where
        F: Future<Output = Result<(), Status>> + Send + 'static,
    {
        let (sink, receiver) = ResponseSink::narrow(Arc::clone(account));
        Self {
            len_bytes,
            stream: ResponseStream::new(receiver, tokio::spawn(make(sink))),
        }
    }
}
