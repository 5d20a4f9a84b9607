//! Who woke a connection's task, and for what.
//!
//! A connection runs its calls on its own task. A task of the runtime for each call would cost an allocation, a queue and
//! often a wake-up of another thread, twice: to it and back to the connection. Here a call that waits for the log wakes
//! the connection, and the answers of a batch leave in one write.
//!
//! A call that is answered wakes the connection while that is running. The runtime would put the task at the end of a
//! queue and call another thread for it; such a wake causes another round instead.
//!
//! # Invariants
//!
//! 1. Only what was woken is looked at: a connection with many open streams does not pay for the idle ones.
//! 2. No wake is lost: one that comes during a poll causes a round, any other wakes the task.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::task::coop::has_budget_remaining;

/// Rounds in one poll of the task, after which others get their turn.
const ROUNDS: usize = 8;

/// Nobody polls: a wake must reach the runtime.
const RESTING: u8 = 0;
/// The task is in its poll.
const POLLING: u8 = 1;
/// The task is in its poll and will look again.
const WOKEN: u8 = 2;

/// What was woken since the task looked last.
#[derive(Debug, Default)]
pub(super) struct Wakes {
    state: AtomicU8,
    task: AtomicWaker,
    /// Numbers of places, each at most once.
    woken: Mutex<Vec<usize>>,
}

/// One of the things that a connection waits for.
#[derive(Debug)]
pub(super) struct WakeSlot {
    notifier: Arc<Notifier>,
    /// What its future is polled with.
    pub(super) waker: Waker,
}

/// Wakes the connection for a place.
#[derive(Debug)]
struct Notifier {
    number: usize,
    is_woken: AtomicBool,
    wakes: Arc<Wakes>,
}

impl Wakes {
    /// A place with this number.
    pub(super) fn place(self: &Arc<Self>, number: usize) -> WakeSlot {
        let notifier = Arc::new(Notifier {
            number,
            is_woken: AtomicBool::new(false),
            wakes: Arc::clone(self),
        });
        WakeSlot {
            waker: Waker::from(Arc::clone(&notifier)),
            notifier,
        }
    }

    /// Runs rounds of work until one passes without a wake, or others have to get their turn.
    pub(super) fn poll<T>(
        &self,
        cx: &mut Context<'_>,
        mut round: impl FnMut() -> Poll<T>,
    ) -> Poll<T> {
        self.task.register(cx.waker());
        for _ in 0..ROUNDS {
            self.state.store(POLLING, Ordering::Release);
            if let Poll::Ready(ended) = round() {
                return Poll::Ready(ended);
            }
            if self.rest() {
                return Poll::Pending;
            }
            // Without a budget, tokio lets nothing of its own get ready before the next poll.
            if !has_budget_remaining() {
                break;
            }
        }
        self.state.store(RESTING, Ordering::Release);
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Exchanges the places that were woken for an empty list.
    pub(super) fn take(&self, empty: &mut Vec<usize>) {
        std::mem::swap(&mut *self.woken.lock(), empty);
    }

    /// Ends a round; false when there was a wake since it began.
    fn rest(&self) -> bool {
        let polling =
            self.state
                .compare_exchange(POLLING, RESTING, Ordering::AcqRel, Ordering::Acquire);
        polling.is_ok()
    }

    fn wake(&self) {
        // A swap rather than a look first: the wake must be ordered before the round it causes.
        let swapped =
            self.state
                .compare_exchange(POLLING, WOKEN, Ordering::AcqRel, Ordering::Acquire);
        if swapped == Err(RESTING) {
            self.task.wake();
        }
    }
}

impl WakeSlot {
    /// Begins a look at what is in the place: a wake from here on is news.
    pub(super) fn begin(&self) {
        self.notifier.is_woken.swap(false, Ordering::AcqRel);
    }
}

impl Wake for Notifier {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_woken.swap(true, Ordering::AcqRel) {
            self.wakes.woken.lock().push(self.number);
            self.wakes.wake();
        }
    }
}

#[cfg(test)]
mod tests;
