//! The caller's end of a call.
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;

use super::call::Call;
use super::inbox::Inbox;
use crate::rpc::status::Status;
use crate::rpc::wire::{Failure, Messages};

/// The server is told that it may send more once so much was taken.
const RELEASE_BYTES: usize = 256 << 10;

/// The messages of the answer. Dropping it cancels the call.
#[derive(Debug)]
pub(crate) struct Incoming {
    call: Arc<Call>,
    inbox: Arc<Inbox>,
    messages: Messages,
    end: Option<Result<(), Failure>>,
}

impl Incoming {
    pub(super) fn new(call: Arc<Call>, inbox: Arc<Inbox>, limit_bytes: usize) -> Self {
        Self {
            call,
            inbox,
            messages: Messages::new(limit_bytes),
            end: None,
        }
    }

    /// Sends another message. That the call has ended shows in [`next`](Self::next).
    pub(crate) fn send(&self, message: Bytes) {
        self.call.lock().outgoing.push(message);
        self.inbox.look(&self.call);
    }

    /// The next message; `None` when the call went well and is over. Giving up the wait loses nothing.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        loop {
            if let Some(message) = self.messages.take()? {
                return Ok(Some(message));
            }
            match &self.end {
                Some(Ok(())) if self.messages.is_empty() => return Ok(None),
                Some(Ok(())) => return Err(Status::cut_short().into()),
                Some(Err(failure)) => return Err(failure.clone()),
                None => poll_fn(|cx| self.poll(cx)).await,
            }
        }
    }

    /// Takes all that came; waits if that is nothing.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = self.call.lock();
        if state.arrived.is_empty() && state.end.is_none() {
            if !state
                .caller
                .as_ref()
                .is_some_and(|caller| caller.will_wake(cx.waker()))
            {
                state.caller = Some(cx.waker().clone());
            }
            return Poll::Pending;
        }
        let mut bytes = 0;
        for data in state.arrived.drain(..) {
            bytes += data.len();
            self.messages.push(data);
        }
        state.taken += bytes;
        let releases = state.taken >= RELEASE_BYTES && state.end.is_none();
        // The call keeps its end. Otherwise the task would take it for a new call, and open another stream.
        self.end.clone_from(&state.end);
        drop(state);
        if releases {
            self.inbox.look(&self.call);
        }
        Poll::Ready(())
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        if self.end.is_some() {
            return;
        }
        let mut state = self.call.lock();
        state.is_dropped = true;
        let is_over = state.end.is_some();
        drop(state);
        if !is_over {
            self.inbox.look(&self.call);
        }
    }
}
