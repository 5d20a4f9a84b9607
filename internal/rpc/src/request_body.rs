//! The data of a request on its way from the connection to whoever reads it.
//!
//! Up to [`BUFFER_BYTES`] the client is not held back by a slow reader. Beyond that its windows stay closed until the
//! reader has caught up. A backlog that is [charged](BodySender::charge_backlog) closes only its stream's window.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use http_body::{Body, Frame};
use parking_lot::Mutex;

use super::memory::{Account, BacklogCharge};

/// Bytes that may wait for a reader without being held against the client.
const BUFFER_BYTES: usize = 64 << 10;
/// The memory that a queued chunk needs in addition to its data.
const CHUNK_OVERHEAD_BYTES: usize = 128;

/// The side of the connection. Dropping it before the end breaks the data off.
#[derive(Debug)]
pub(super) struct BodySender(Arc<Shared>);

/// The side of the reader.
#[derive(Debug)]
pub(super) struct RequestBody(Arc<Shared>);

/// The client ended the stream before its request was whole.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the client aborted the request")]
pub(super) struct BodyAborted;

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    /// Wakes the connection for this stream.
    connection: Waker,
}

#[derive(Debug, Default)]
struct State {
    data: VecDeque<Bytes>,
    /// The charges for the first chunks of `data`.
    charges: VecDeque<BacklogCharge>,
    waiting_bytes: usize,
    /// Bytes for which the client's windows are still closed.
    held_bytes: usize,
    end: Option<Result<(), BodyAborted>>,
    reader: Option<Waker>,
}

/// A way for the data of a request. `connection` is woken when something was read that had been held back.
pub(super) fn channel(connection: Waker) -> (BodySender, RequestBody) {
    let shared = Arc::new(Shared {
        state: Mutex::default(),
        connection,
    });
    (BodySender(Arc::clone(&shared)), RequestBody(shared))
}

impl BodySender {
    /// Passes data on.
    pub(super) fn push(&self, data: Bytes, ends: bool) {
        let mut state = self.0.state.lock();
        state.waiting_bytes += data.len();
        state.held_bytes += data.len();
        if !data.is_empty() {
            state.data.push_back(data);
        }
        if ends {
            state.end = Some(Ok(()));
        }
        state.wake();
    }

    /// Whether unread data keeps the client's windows closed.
    pub(super) fn is_backlogged(&self) -> bool {
        self.0.state.lock().waiting_bytes > BUFFER_BYTES
    }

    /// Charges a backlog to `account` until it is read, and returns whether all of it fit.
    pub(super) fn charge_backlog(&self, account: &Arc<Account>) -> bool {
        let state = &mut *self.0.state.lock();
        if state.waiting_bytes <= BUFFER_BYTES {
            return false;
        }
        for chunk in state.data.range_mut(state.charges.len()..) {
            let Some(charge) = account.charge_backlog(chunk.len() + CHUNK_OVERHEAD_BYTES) else {
                return false;
            };
            // A slice would keep the connection's whole read buffer alive.
            *chunk = Bytes::copy_from_slice(chunk);
            state.charges.push_back(charge);
        }
        true
    }

    /// Takes the bytes for which the client may send others.
    pub(super) fn released(&self) -> usize {
        let mut state = self.0.state.lock();
        if state.waiting_bytes > BUFFER_BYTES {
            return 0;
        }
        std::mem::take(&mut state.held_bytes)
    }
}

impl Drop for BodySender {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.end.get_or_insert(Err(BodyAborted));
        state.wake();
    }
}

impl State {
    fn wake(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BodyAborted;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyAborted>>> {
        let mut state = self.0.state.lock();
        if let Some(data) = state.data.pop_front() {
            state.charges.pop_front();
            let before = state.waiting_bytes;
            state.waiting_bytes -= data.len();
            if before > BUFFER_BYTES && state.waiting_bytes <= BUFFER_BYTES {
                self.0.connection.wake_by_ref();
            }
            return Poll::Ready(Some(Ok(Frame::data(data))));
        }
        match state.end {
            Some(end) => Poll::Ready(end.err().map(Err)),
            None => {
                state.reader = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        let state = self.0.state.lock();
        state.data.is_empty() && matches!(state.end, Some(Ok(())))
    }
}

#[cfg(test)]
mod tests;
