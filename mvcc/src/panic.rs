//! Keeps a panic in an engine, a clock or a callback from leaving callers waiting.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::task::Waker;

/// Calls `fail` if `work` panics, because what it has begun would never finish. The panic then continues.
pub(crate) fn on_panic<T>(work: impl FnOnce() -> T, fail: impl FnOnce()) -> T {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        fail();
        resume_unwind(panic)
    })
}

/// Wakes a task. The calling thread has others to wake, so only the panic hook reports a panic.
pub(crate) fn wake(waker: Waker) {
    drop(catch_unwind(AssertUnwindSafe(|| waker.wake())));
}
