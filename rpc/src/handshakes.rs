//! Handshakes under way at a port, and who goes when there are too many. Without TLS the first byte is all of it.
//!
//! Half-open connections cost the other side nothing, so their number is bounded. Beyond it the one is given up that has
//! been silent for longest: an honest client speaks at once, however many reconnect together. Only if all have spoken the
//! oldest of them goes.
use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Most handshakes at once.
const MAX_WAITING: usize = 1024;

/// Those under way. Silent ones come first, then by age.
#[derive(Debug, Default)]
pub(super) struct Handshakes(Mutex<Waiting>);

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
    /// One more; the least hopeful of too many is told to end.
    pub(super) fn enter(&self) -> Handshake<'_> {
        let end = Arc::new(Notify::new());
        let mut waiting = self.0.lock();
        let number = waiting.next;
        waiting.next += 1;
        if waiting.by_age.len() >= MAX_WAITING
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
        let mut waiting = self.all.0.lock();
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
        let mut waiting = self.all.0.lock();
        for has_spoken in [false, true] {
            waiting.by_age.remove(&(has_spoken, self.number));
        }
    }
}

#[cfg(test)]
mod tests;
