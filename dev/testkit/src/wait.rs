//! Polls for a condition until a deadline.

use std::time::{Duration, Instant};

/// The deadline for anything that a test expects to happen. It only turns a hang into a failure, so it is far longer
/// than the operation takes on a busy machine.
pub const TIMEOUT: Duration = Duration::from_mins(2);

/// Calls `poll` until it returns a value. Returns `None` if `timeout` expires first.
pub fn try_wait_for<T>(timeout: Duration, mut poll: impl FnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        if let Some(value) = poll() {
            return Some(value);
        }
        let elapsed = start.elapsed();
        if elapsed >= timeout {
            return None;
        }
        // Back off, because some polls start a process.
        let pause = (elapsed / 4).clamp(Duration::from_millis(2), Duration::from_millis(50));
        std::thread::sleep(pause);
    }
}

/// Calls `poll` until it returns a value. Panics with the description `what` after [`TIMEOUT`].
#[track_caller]
pub fn wait_for<T>(what: &str, poll: impl FnMut() -> Option<T>) -> T {
    let Some(value) = try_wait_for(TIMEOUT, poll) else {
        panic!("timed out waiting for {what}");
    };
    value
}
