//! Calls that did not come as gRPC, carried out by the same services: those of the JSON gateway.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use varve_proto::rpc::Status;

use super::body::broken;
use super::service::{self, Services};
use super::{EncodedMessage, RequestCtx, RequestStream};

/// Answers a call of one request and one response, within its deadline.
///
/// # Errors
/// What a client of gRPC would get.
pub async fn call_unary<S: Services>(
    services: &S,
    ctx: RequestCtx,
    message: Bytes,
) -> Result<EncodedMessage, Status> {
    // What answers at once would else answer a client that no longer waits.
    if ctx
        .deadline
        .is_some_and(|deadline| deadline <= Instant::now())
    {
        return Err(Status::deadline_exceeded());
    }
    let deadline = ctx.deadline;
    let answer = pin!(services.unary(ctx, message));
    service::within(deadline, answer).await?.into_whole()
}

/// Starts any other call, on a task of its own.
pub fn call_stream<S: Services>(
    services: Arc<S>,
    ctx: RequestCtx,
    requests: RequestStream,
) -> Responses {
    let (receiver, handler) = service::start(services, ctx, requests);
    Responses {
        receiver,
        handler: Some(handler),
        outcome: Ok(()),
    }
}

/// The responses of a streaming call. Dropping them ends the call.
#[derive(Debug)]
pub struct Responses {
    receiver: mpsc::Receiver<EncodedMessage>,
    /// None once the call has ended.
    handler: Option<JoinHandle<Result<(), Status>>>,
    outcome: Result<(), Status>,
}

impl Responses {
    /// The next response; none when the call went well and is over.
    ///
    /// # Errors
    /// How else the call ended. Nothing follows.
    pub async fn next(&mut self) -> Result<Option<EncodedMessage>, Status> {
        while let Some(handler) = &mut self.handler {
            tokio::select! {
                biased;
                Some(response) = self.receiver.recv() => return Ok(Some(response)),
                ended = handler => {
                    self.outcome = ended.unwrap_or_else(|error| Err(broken(&error)));
                    self.handler = None;
                    // Others may hold a sink still; what they send after the end is not wanted.
                    self.receiver.close();
                }
            }
        }
        match self.receiver.recv().await {
            Some(response) => Ok(Some(response)),
            None => std::mem::replace(&mut self.outcome, Ok(())).map(|()| None),
        }
    }
}

impl Drop for Responses {
    fn drop(&mut self) {
        if let Some(handler) = &self.handler {
            handler.abort();
        }
    }
}
