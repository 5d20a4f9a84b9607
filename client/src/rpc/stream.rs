//! A call of many messages both ways, which may be opened while messages are sent already.
use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use http::HeaderValue;
use varve_proto::prost::Message;

use crate::error::Error;
use crate::rpc::calls::{Calls, Metadata};
use crate::rpc::http2::Incoming;
use crate::rpc::wire::{self, Failure};

type Opening = Pin<Box<dyn Future<Output = Result<Incoming, Failure>> + Send>>;

/// Both ends of such a call. Dropping it ends the call.
pub(crate) struct Stream(State);

enum State {
    /// There is no connection yet for the messages.
    Opening(Opening, Vec<Bytes>),
    Open(Incoming),
    Failed(Failure),
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream").finish_non_exhaustive()
    }
}

impl Stream {
    /// Starts a call. Nothing is sent before [`Self::next`] is awaited.
    pub(crate) fn new(
        calls: &Arc<Calls>,
        path: &'static str,
        token: Option<HeaderValue>,
        metadata: &Metadata,
    ) -> Self {
        let (calls, metadata) = (Arc::clone(calls), metadata.clone());
        let opening = async move { calls.stream(path, token.as_ref(), &metadata).await };
        Self(State::Opening(Box::pin(opening), Vec::new()))
    }

    /// Like [`Self::new`], but first logs in if the client has no token.
    pub(crate) fn after_login(calls: Arc<Calls>, path: &'static str, metadata: &Metadata) -> Self {
        let metadata = metadata.clone();
        let opening = async move {
            let token = calls.token(&metadata).await?;
            calls.stream(path, token.as_ref(), &metadata).await
        };
        Self(State::Opening(Box::pin(opening), Vec::new()))
    }

    /// Sends a message. That the stream has ended shows in [`Self::next`].
    pub(crate) fn send(&mut self, message: &impl Message) {
        let message = wire::encode(message);
        match &mut self.0 {
            State::Opening(_, messages) => messages.push(message),
            State::Open(incoming) => incoming.send(message),
            State::Failed(_) => {}
        }
    }

    /// The next answer. Giving up the wait loses nothing.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        loop {
            match &mut self.0 {
                State::Opening(opening, messages) => match opening.await {
                    Ok(incoming) => {
                        for message in messages.drain(..) {
                            incoming.send(message);
                        }
                        self.0 = State::Open(incoming);
                    }
                    Err(failure) => self.0 = State::Failed(failure),
                },
                State::Failed(failure) => return Err(failure.clone()),
                State::Open(incoming) => return incoming.next().await,
            }
        }
    }
}

/// A bidirectional stream, returned by [`Client::exchange`](crate::Client::exchange). It does not reconnect or
/// retry. Dropping it cancels the call.
#[derive(Debug)]
pub struct Exchange<T> {
    stream: Stream,
    kind: PhantomData<fn() -> T>,
}

impl<T: Message + Default> Exchange<T> {
    pub(crate) fn new(stream: Stream) -> Self {
        Self {
            stream,
            kind: PhantomData,
        }
    }

    /// Queues a message, which is sent when [`next`](Self::next) is polled.
    pub fn send(&mut self, message: &impl Message) {
        self.stream.send(message);
    }

    /// Returns the next response, or `None` at the end of the stream. This method is cancel safe.
    pub async fn next(&mut self) -> Result<Option<T>, Error> {
        match self.stream.next().await {
            Ok(Some(answer)) => Ok(Some(T::decode(answer)?)),
            Ok(None) => Ok(None),
            Err(failure) => Err(failure.status.into()),
        }
    }
}
