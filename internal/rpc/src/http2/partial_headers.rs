//! Heads of many frames, counted while they arrive.
//!
//! No window of HTTP/2 bounds a request's metadata. A client that begins heads and never ends them would fill the memory,
//! so they are counted like messages, and wait while there is no room.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use crate::memory::{Account, Charge};

/// The head that a connection has begun, if it has.
pub(super) struct PartialHeaders {
    account: Arc<Account>,
    bytes: usize,
    charges: Vec<Charge>,
    /// Until there is room for more of it.
    room: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl fmt::Debug for PartialHeaders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PartialHeaders")
            .field("bytes", &self.bytes)
            .finish_non_exhaustive()
    }
}

impl PartialHeaders {
    pub(super) const fn new(account: Arc<Account>) -> Self {
        Self {
            account,
            bytes: 0,
            charges: Vec::new(),
            room: None,
        }
    }

    /// Takes note of the length that the head has reached; 0 when there is none. Returns false if it has to wait.
    pub(super) fn has(&mut self, bytes: usize) -> bool {
        if bytes < self.bytes {
            self.charges = Vec::new();
            self.bytes = 0;
        }
        if bytes > self.bytes {
            self.charges.push(self.account.charge(bytes - self.bytes));
            self.bytes = bytes;
            if !self.account.has_room() {
                let account = Arc::clone(&self.account);
                self.room = Some(Box::pin(async move { account.room().await }));
            }
        }
        self.room.is_none()
    }

    /// Ready when more may be read.
    pub(super) fn poll_room(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(room) = &mut self.room {
            std::task::ready!(room.as_mut().poll(cx));
            self.room = None;
        }
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Budget;

    #[test]
    fn a_head_that_does_not_end_is_counted_and_waits_for_room() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .unwrap();
        let _context = runtime.enter();
        let budget = Arc::new(Budget::new(1 << 20));
        let mut head = PartialHeaders::new(budget.account());
        let mut cx = Context::from_waker(std::task::Waker::noop());
        assert!(head.has(0) && head.has(512 << 10));
        assert_eq!(budget.stats().held_bytes, 512 << 10);
        assert!(!head.has(1 << 20));
        assert_eq!(budget.stats().held_bytes, 1 << 20);
        assert!(head.poll_room(&mut cx).is_pending() && !head.has(1 << 20));
        // Whoever else ends makes room; so does the end of the head.
        head.has(0);
        assert_eq!(budget.stats().held_bytes, 0);
        assert!(head.poll_room(&mut cx).is_ready() && head.has(0));
    }
}
