//! Handshakes under way at a port, and who goes when there are too many. Without TLS the first byte is all of it.
//!
//! Half-open connections cost the other side nothing, so their number is bounded. Beyond it the one is given up that has
//! been silent for longest: an honest client speaks at once, however many reconnect together. Only if all have spoken the
//! oldest of them goes.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Most handshakes at once.
const MAX_WAITING: usize = 1024;
/// A port logs at most this many failed handshakes per [`LOG_WINDOW`].
const LOGS_PER_WINDOW: u32 = 20;
const LOG_WINDOW: Duration = Duration::from_secs(10);

/// Those under way. Silent ones come first, then by age.
#[derive(Debug)]
pub(super) struct Handshakes {
    limit: usize,
    waiting: Mutex<Waiting>,
}

#[derive(Debug, Default)]
struct Waiting {
    next: u64,
    by_age: BTreeMap<(HasSpoken, u64), Arc<Notify>>,
}

type HasSpoken = bool;

/// One of them; dropped when it has ended.
#[derive(Debug)]
pub(super) struct Handshake<'a> {
    all: &'a Handshakes,
    number: u64,
    end: Arc<Notify>,
}

impl Handshakes {
    /// Handshakes may use half of the port's connections. If they could use all of them, the port would stop accepting
    /// before it evicted any.
    pub(super) fn new(max_connections: usize) -> Self {
        Self {
            limit: (max_connections / 2).clamp(1, MAX_WAITING),
            waiting: Mutex::default(),
        }
    }

    /// One more; the least hopeful of too many is told to end.
    pub(super) fn enter(&self) -> Handshake<'_> {
        let end = Arc::new(Notify::new());
        let mut waiting = self.waiting.lock();
        let number = waiting.next;
        waiting.next += 1;
        if waiting.by_age.len() >= self.limit
            && let Some((_, end)) = waiting.by_age.pop_first()
        {
            end.notify_one();
        }
        waiting.by_age.insert((false, number), Arc::clone(&end));
        Handshake {
            all: self,
            number,
            end,
        }
    }
}

impl Handshake<'_> {
    /// The other side has sent something.
    pub(super) fn has_spoken(&self) {
        let mut waiting = self.all.waiting.lock();
        if let Some(end) = waiting.by_age.remove(&(false, self.number)) {
            waiting.by_age.insert((true, self.number), end);
        }
    }

    /// Ends when this one has to go.
    pub(super) async fn given_up(&self) {
        self.end.notified().await;
    }
}

impl Drop for Handshake<'_> {
    fn drop(&mut self) {
        let mut waiting = self.all.waiting.lock();
        for has_spoken in [false, true] {
            waiting.by_age.remove(&(has_spoken, self.number));
        }
    }
}

/// Limits the rate of log lines about failed handshakes, which any host that can reach the port can cause.
#[derive(Debug, Default)]
pub(super) struct RejectionLog(Mutex<LogWindow>);

#[derive(Debug, Default)]
struct LogWindow {
    began: Option<Instant>,
    logged: u32,
    suppressed: u64,
}

impl RejectionLog {
    /// Returns `None` if this failure must not be logged, or else the number of failures suppressed since the last line.
    pub(super) fn admit(&self, now: Instant) -> Option<u64> {
        let mut window = self.0.lock();
        if window.began.is_none_or(|began| now - began >= LOG_WINDOW) {
            window.began = Some(now);
            window.logged = 0;
        }
        if window.logged == LOGS_PER_WINDOW {
            window.suppressed += 1;
            return None;
        }
        window.logged += 1;
        Some(std::mem::take(&mut window.suppressed))
    }
}

#[cfg(test)]
mod tests;
