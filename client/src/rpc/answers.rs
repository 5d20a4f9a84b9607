//! Calls with one request and many answers.
use std::marker::PhantomData;

use bytes::Bytes;
use varve_proto::prost::Message;

use crate::error::Error;
use crate::rpc::http2::Incoming;

/// The responses of a server-streaming call. Dropping it cancels the call.
#[derive(Debug)]
pub struct Answers<T> {
    first: Option<Bytes>,
    /// None once the last one was taken.
    rest: Option<Incoming>,
    kind: PhantomData<fn() -> T>,
}

impl<T> Answers<T> {
    pub(crate) fn new(first: Option<Bytes>, rest: Incoming) -> Self {
        Self {
            rest: first.is_some().then_some(rest),
            first,
            kind: PhantomData,
        }
    }

    /// Returns the next encoded response, or `None` at the end of the stream.
    pub async fn next_bytes(&mut self) -> Result<Option<Bytes>, Error> {
        if let Some(first) = self.first.take() {
            return Ok(Some(first));
        }
        let Some(rest) = &mut self.rest else {
            return Ok(None);
        };
        let next = rest.next().await;
        if !matches!(next, Ok(Some(_))) {
            self.rest = None;
        }
        next.map_err(|failure| failure.status.into())
    }
}

impl<T: Message + Default> Answers<T> {
    /// Returns the next response, or `None` at the end of the stream.
    pub async fn next(&mut self) -> Result<Option<T>, Error> {
        match self.next_bytes().await? {
            Some(answer) => Ok(Some(T::decode(answer)?)),
            None => Ok(None),
        }
    }
}
