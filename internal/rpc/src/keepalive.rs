//! The keepalive timer of an HTTP/2 connection, for servers and clients.
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};
use varve_wire::{Due, Keepalive, Silence};

/// The longest single sleep. An interval or timeout of `Duration::MAX` would overflow an `Instant`.
const MAX_SLEEP: Duration = Duration::from_hours(24);

/// Detects a dead peer. Traffic does not reset the timer: it is rescheduled when it fires, which is cheaper.
#[derive(Debug)]
pub struct KeepaliveTimer {
    silence: Silence,
    began: Instant,
    timer: Pin<Box<Sleep>>,
}

impl KeepaliveTimer {
    /// Starts the timer. Requires a tokio runtime.
    pub fn new(times: Keepalive) -> Self {
        let began = Instant::now();
        Self {
            silence: Silence::new(times),
            began,
            timer: Box::pin(sleep_until(began + times.interval.min(MAX_SLEEP))),
        }
    }

    /// Resolves when a ping must be sent or the connection must be closed. `heard` is the time of the last read,
    /// and `is_idle` means that no stream is open.
    pub fn poll(&mut self, cx: &mut Context<'_>, heard: Instant, is_idle: bool) -> Poll<Due> {
        loop {
            ready!(self.timer.as_mut().poll(cx));
            let since = |then: Instant| then.saturating_duration_since(self.began);
            let (now, heard) = (since(Instant::now()), since(heard));
            let (due, again) = self.silence.check(now, heard, is_idle);
            let again = again.min(now + MAX_SLEEP);
            self.timer.as_mut().reset(self.began + again);
            if due != Due::Nothing {
                return Poll::Ready(due);
            }
        }
    }
}

#[cfg(test)]
mod tests;
