//! Who waits for which request to be applied.
//!
//! An RPC handler registers before it proposes; the apply thread completes by id. Entries that no
//! handler waits for (replay, other members' requests) find nobody, which costs one look-up.
use std::collections::HashMap;
use std::collections::hash_map::RandomState;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::Instant;
use varve_proto::rpc::{RpcError, Status};

use super::outcome::Applied;

/// Locks are split by the low bits of the id, which count up: neighbours never share one.
const SHARDS: usize = 16;

type Outcome = Result<Applied, Status>;
type Shard = Mutex<HashMap<u64, Waiter, RandomState>>;

/// When an entry was applied, and whether it wrote a revision.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ApplyTrace {
    /// The earliest time at which the entry can have started to wait behind other entries.
    pub queued: Instant,
    /// When it started to run.
    pub began: Instant,
    /// How long it ran.
    pub took: Duration,
    /// The revision that it created.
    pub revision: Option<i64>,
}

#[derive(Debug)]
enum Waiter {
    Plain(oneshot::Sender<Outcome>),
    Traced(oneshot::Sender<(Outcome, Option<ApplyTrace>)>),
    /// Its client has left.
    Abandoned(oneshot::Sender<(Outcome, Option<ApplyTrace>)>),
}

impl Waiter {
    fn send(self, outcome: Outcome, trace: Option<ApplyTrace>) {
        match self {
            Self::Plain(sender) => drop(sender.send(outcome)),
            Self::Traced(sender) | Self::Abandoned(sender) => drop(sender.send((outcome, trace))),
        }
    }

    fn is_closed(&self) -> bool {
        match self {
            Self::Plain(sender) => sender.is_closed(),
            Self::Traced(sender) => sender.is_closed(),
            Self::Abandoned(_) => true,
        }
    }
}

/// The table.
#[derive(Debug, Default)]
pub struct Waiters {
    shards: [Shard; SHARDS],
    unawaited: AtomicU64,
    blocked_millis: AtomicU64,
    held: Mutex<Vec<Held>>,
    is_exceeded: Notify,
    voids: watch::Sender<()>,
}

/// An outcome that is told once the quota's alarm is raised.
#[derive(Debug)]
pub struct Held {
    sender: Waiter,
    outcome: Outcome,
    trace: Option<ApplyTrace>,
}

impl Held {
    /// Tells it.
    pub fn tell(self) {
        self.sender.send(self.outcome, self.trace);
    }
}

impl Waiters {
    fn shard(&self, id: u64) -> &Shard {
        // The remainder fits whatever the width of usize.
        #[expect(
            clippy::cast_possible_truncation,
            reason = "reduced below SHARDS first"
        )]
        let at = (id % SHARDS as u64) as usize;
        &self.shards[at]
    }

    /// Starts to wait for `id`.
    pub fn register(&self, id: u64) -> oneshot::Receiver<Outcome> {
        let (sender, receiver) = oneshot::channel();
        self.shard(id).lock().insert(id, Waiter::Plain(sender));
        receiver
    }

    /// Like [`register`](Self::register). The outcome of an applied v3 request comes with its trace.
    pub fn register_traced(&self, id: u64) -> oneshot::Receiver<(Outcome, Option<ApplyTrace>)> {
        let (sender, receiver) = oneshot::channel();
        self.shard(id).lock().insert(id, Waiter::Traced(sender));
        receiver
    }

    /// Hands over the outcome; one that nobody waits for any more is dropped.
    pub fn complete(&self, id: u64, outcome: Outcome) {
        self.complete_traced(id, outcome, None);
    }

    pub(crate) fn complete_traced(&self, id: u64, outcome: Outcome, trace: Option<ApplyTrace>) {
        if let Some(Ok(millis @ 1..)) = trace.map(|trace| u64::try_from(trace.took.as_millis())) {
            self.blocked_millis.fetch_add(millis, Ordering::Relaxed);
        }
        let sender = self.shard(id).lock().remove(&id);
        match sender {
            Some(sender) => sender.send(outcome, trace),
            None => _ = self.unawaited.fetch_add(1, Ordering::Relaxed),
        }
    }

    /// The number of applied requests that had no waiter. Nearly all of them were proposed by other members.
    pub fn unawaited(&self) -> u64 {
        self.unawaited.load(Ordering::Relaxed)
    }

    /// The total run time of all members' entries, each rounded down to milliseconds.
    pub fn blocked(&self) -> Duration {
        Duration::from_millis(self.blocked_millis.load(Ordering::Relaxed))
    }

    /// The entry `id` went beyond this member's quota: whoever waits for it is told after the alarm is
    /// raised, so that the refusal holds for everybody from then on.
    pub(crate) fn complete_after_alarm(
        &self,
        id: u64,
        outcome: Outcome,
        trace: Option<ApplyTrace>,
    ) {
        let sender = self.shard(id).lock().remove(&id);
        if let Some(sender) = sender {
            self.held.lock().push(Held {
                sender,
                outcome,
                trace,
            });
        }
        self.note_exceeded();
    }

    pub(crate) fn note_exceeded(&self) {
        self.is_exceeded.notify_one();
    }

    /// Waits until an entry went beyond the quota. Those who wait to be told of theirs.
    pub async fn exceeded(&self) -> Vec<Held> {
        self.is_exceeded.notified().await;
        std::mem::take(&mut *self.held.lock())
    }

    /// Notes that the client of a traced request has left. Raft then no longer holds it back or retries it, but its
    /// outcome is still delivered if it is applied.
    pub fn abandon(&self, id: u64) {
        let mut shard = self.shard(id).lock();
        match shard.remove(&id) {
            Some(Waiter::Traced(sender)) => shard.insert(id, Waiter::Abandoned(sender)),
            other => other.and_then(|waiter| shard.insert(id, waiter)),
        };
    }

    /// Whether the outcome of `id` has a receiver, even if its client has left.
    pub(super) fn contains(&self, id: u64) -> bool {
        self.shard(id).lock().contains_key(&id)
    }

    /// Whether somebody still waits for `id`.
    pub fn is_awaited(&self, id: u64) -> bool {
        let shard = self.shard(id).lock();
        shard.get(&id).is_some_and(|sender| !sender.is_closed())
    }

    /// An entry without content was applied: a leader has begun its term, or has put nothing in the place of a
    /// change of membership. Any change that is waited for may be lost.
    pub(crate) fn met_void(&self) {
        self.voids.send_replace(());
    }

    /// Tells of entries without content from now on.
    pub fn voids(&self) -> watch::Receiver<()> {
        self.voids.subscribe()
    }

    /// Stops to wait (time-out, client gone).
    pub fn forget(&self, id: u64) {
        self.shard(id).lock().remove(&id);
    }

    /// Answers everybody, since nothing will be applied any more.
    pub fn fail_all(&self, error: RpcError) {
        for shard in &self.shards {
            for (_, sender) in shard.lock().drain() {
                sender.send(Err(error.into()), None);
            }
        }
        for held in self.held.lock().drain(..) {
            held.sender.send(Err(error.into()), None);
        }
    }
}

#[cfg(test)]
mod tests;
