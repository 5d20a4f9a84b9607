//! Memory for messages in flight, bounded over all connections.
//!
//! A request that is being read and an answer that its client has not taken yet occupy memory for as long as the
//! client likes. Each connection counts its own in an [`Account`]; all accounts together have one [`Budget`].
//!
//! Calls use it on their connection's task (tokio). A message below [`COUNTED_BYTES`] is not counted, and a
//! connection that holds little never touches what all share.
//!
//! # Rules
//! 1. Each connection may hold [`FREE_BYTES`]. It gets more while all together hold less than the budget; otherwise its
//!    calls wait.
//! 2. Answers that may be long are made a few at a time ([`Account::turn`]), and only while there is room.
//! 3. While somebody waits, clients have to take what is held for them: a connection that in [`PERIOD`] took less than a
//!    tenth is cut.
//!
//! So the most that is held is the budget, [`FREE_BYTES`] and one answer for each connection, and one long answer for
//! each turn.
//!
//! # Not here
//! What a stream costs by itself (`ConnOptions::max_concurrent_streams`), and requests that were read: raft bounds those.
use std::any::Any;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::thread::available_parallelism;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

/// Shorter messages are not counted: the stream that carries them costs as much.
pub(super) const COUNTED_BYTES: usize = 1024;
/// What a connection may hold whatever the others do.
const FREE_BYTES: usize = 64 << 10;
/// How long a client has for a tenth of what is held for it, while others wait.
const PERIOD: Duration = Duration::from_secs(10);
/// Most long answers that are made at once.
const MAX_TURNS: usize = 4;

/// What all connections may hold together.
#[derive(Debug)]
pub struct Budget {
    limit_bytes: usize,
    /// [`PERIOD`], but in tests.
    period: Duration,
    /// What the accounts have reported.
    held: AtomicUsize,
    /// The bytes of all [`BacklogCharge`]s.
    backlog: AtomicUsize,
    waiting: AtomicUsize,
    freed: Notify,
    turns: Arc<Semaphore>,
    cuts: AtomicU64,
    open: Mutex<Open>,
}

/// The accounts, and what they held when somebody who waited looked last.
#[derive(Debug, Default)]
struct Open {
    next: u64,
    accounts: HashMap<u64, Weak<Account>>,
    looked: Option<ProgressCheck>,
}

#[derive(Debug)]
struct ProgressCheck {
    at: Instant,
    /// Bytes held and bytes released so far, by account.
    seen: HashMap<u64, (usize, u64)>,
}

/// What a budget shows of itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BudgetStats {
    /// Bytes held, apart from a small allowance for each connection.
    pub held_bytes: u64,
    /// Calls that wait for room.
    pub waiting: u64,
    /// Connections that were cut because their clients did not take their answers.
    pub cuts: u64,
}

impl Default for Budget {
    /// Half a gibibyte.
    fn default() -> Self {
        Self::new(512 << 20)
    }
}

impl Budget {
    /// A budget of this many bytes. A single answer may be longer.
    pub fn new(limit_bytes: usize) -> Self {
        // Half of the cores, so that long answers leave the others to everybody else.
        let turns = available_parallelism().map_or(1, |cores| cores.get() / 2);
        Self {
            limit_bytes,
            period: PERIOD,
            held: AtomicUsize::new(0),
            backlog: AtomicUsize::new(0),
            waiting: AtomicUsize::new(0),
            freed: Notify::new(),
            turns: Arc::new(Semaphore::new(turns.clamp(1, MAX_TURNS))),
            cuts: AtomicU64::new(0),
            open: Mutex::default(),
        }
    }

    /// An account for a new connection.
    pub fn account(self: &Arc<Self>) -> Arc<Account> {
        let mut open = self.open.lock();
        let id = open.next;
        open.next += 1;
        let account = Arc::new(Account {
            budget: Arc::clone(self),
            id,
            held: AtomicUsize::new(0),
            reported: AtomicUsize::new(0),
            reporting: Mutex::new(()),
            released: AtomicU64::new(0),
            cut: Notify::new(),
            state: OnceLock::new(),
        });
        open.accounts.insert(id, Arc::downgrade(&account));
        account
    }

    /// Returns the current usage.
    pub fn stats(&self) -> BudgetStats {
        BudgetStats {
            held_bytes: self.held.load(Ordering::Relaxed) as u64,
            waiting: self.waiting.load(Ordering::Relaxed) as u64,
            cuts: self.cuts.load(Ordering::Relaxed),
        }
    }

    fn has_room(&self) -> bool {
        self.held.load(Ordering::SeqCst) < self.limit_bytes
    }

    /// An account holds `now` instead of `before`.
    fn reported(&self, before: usize, now: usize) {
        if now >= before {
            self.held.fetch_add(now - before, Ordering::SeqCst);
        } else {
            self.held.fetch_sub(before - now, Ordering::SeqCst);
            // There is room for all, or for those of this account.
            let may_help = now <= FREE_BYTES || self.has_room();
            if may_help && self.waiting.load(Ordering::SeqCst) > 0 {
                self.freed.notify_waiters();
            }
        }
    }

    /// Waits until `may_go_on`.
    async fn wait(&self, may_go_on: impl Fn() -> bool) {
        let _waiting = Waiting::begin(self);
        loop {
            let mut freed = std::pin::pin!(self.freed.notified());
            // From here on no news is missed.
            freed.as_mut().enable();
            if may_go_on() {
                return;
            }
            if timeout(self.period / 10, freed).await.is_err() {
                self.look_after_others();
            }
        }
    }

    /// Cuts the connections whose clients take next to nothing. Does nothing within a period of the last time.
    fn look_after_others(&self) {
        let now = Instant::now();
        // Dropped without the lock: an account that ends takes it.
        let accounts: Vec<Arc<Account>>;
        let before = {
            let mut open = self.open.lock();
            let last = open.looked.as_ref();
            if last.is_some_and(|look| now - look.at < self.period) {
                return;
            }
            accounts = open.accounts.values().filter_map(Weak::upgrade).collect();
            let seen = accounts.iter().map(|account| (account.id, account.seen()));
            let seen = seen.filter(|(_, (held, _))| *held > FREE_BYTES).collect();
            open.looked.replace(ProgressCheck { at: now, seen })
        };
        let before = before.map_or_default(|look| look.seen);
        for account in &accounts {
            let Some((held_then, released_then)) = before.get(&account.id) else {
                continue;
            };
            let (held, released) = account.seen();
            let taken = released - released_then;
            if held > FREE_BYTES && taken < *held_then as u64 / 10 {
                self.cuts.fetch_add(1, Ordering::Relaxed);
                tracing::warn!(
                    held_bytes = held,
                    taken_bytes = taken,
                    "closing a slow client connection: it is not reading its responses and other requests are \
             waiting for memory"
                );
                account.cut.notify_one();
            }
        }
    }
}

/// Counts one who waits.
struct Waiting<'a>(&'a Budget);

impl<'a> Waiting<'a> {
    fn begin(budget: &'a Budget) -> Self {
        budget.waiting.fetch_add(1, Ordering::SeqCst);
        Self(budget)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::SeqCst);
    }
}

/// What one connection holds.
#[derive(Debug)]
pub struct Account {
    budget: Arc<Budget>,
    id: u64,
    held: AtomicUsize,
    /// What of it the budget knows; behind by no more than [`FREE_BYTES`].
    reported: AtomicUsize,
    /// Held while the budget is told, so that it hears of changes in their order.
    reporting: Mutex<()>,
    /// Bytes that were given back since the connection began.
    released: AtomicU64,
    cut: Notify,
    state: OnceLock<Box<dyn Any + Send + Sync>>,
}

/// The right to make a long answer.
#[derive(Debug)]
pub struct ResponsePermit {
    _permit: OwnedSemaphorePermit,
}

/// Bytes that are held until this is dropped.
#[derive(Debug)]
pub struct Charge {
    account: Arc<Account>,
    bytes: usize,
}

/// A charge for request data that has arrived and is not read yet.
#[derive(Debug)]
pub(super) struct BacklogCharge(Charge);

impl Drop for BacklogCharge {
    fn drop(&mut self) {
        let Charge { account, bytes } = &self.0;
        account.budget.backlog.fetch_sub(*bytes, Ordering::Relaxed);
    }
}

/// Bytes on their way to the client, and the charge for them.
struct Held {
    bytes: Bytes,
    _charge: Charge,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Account {
    /// Returns the service's state for this connection.
    ///
    /// # Panics
    /// If an earlier call requested a different type.
    pub fn state<T: Any + Default + Send + Sync>(&self) -> &T {
        let state = self.state.get_or_init(|| Box::new(T::default()));
        state.downcast_ref().expect("a service uses one state type")
    }

    /// Waits until this connection may hold more. Costs nothing while it holds little.
    pub async fn room(&self) {
        if !self.has_room() {
            self.budget.wait(|| self.has_room()).await;
        }
    }

    /// Whether nobody would have to wait for [`room`](Self::room).
    pub(super) fn has_room(&self) -> bool {
        self.held.load(Ordering::Relaxed) <= FREE_BYTES || self.budget.has_room()
    }

    /// Whether any call waits for memory, on any connection.
    pub(super) fn is_contended(&self) -> bool {
        self.budget.waiting.load(Ordering::Relaxed) > 0
    }

    /// Charges unread request data, if there is room.
    ///
    /// Backlogs get at most a quarter of the budget, so they alone never block the reservations that let them be read.
    pub(super) fn charge_backlog(self: &Arc<Self>, bytes: usize) -> Option<BacklogCharge> {
        let budget = &self.budget;
        let add = |before: usize| {
            let after = before + bytes;
            (after <= budget.limit_bytes / 4 && budget.has_room()).then_some(after)
        };
        let order = Ordering::Relaxed;
        budget.backlog.try_update(order, order, add).ok()?;
        Some(BacklogCharge(self.charge(bytes)))
    }

    /// How long an answer may get without a [`turn`](Self::turn): `bytes` at most, and next to nothing while there is no
    /// room.
    pub fn allowance(&self, bytes: usize) -> usize {
        if self.budget.has_room() {
            bytes
        } else {
            bytes.min(FREE_BYTES)
        }
    }

    /// Waits for the right to make an answer of any length, first come, first served.
    pub async fn turn(&self) -> ResponsePermit {
        let waiting = Waiting::begin(&self.budget);
        let turns = Arc::clone(&self.budget.turns);
        let permit = turns.acquire_owned().await;
        drop(waiting);
        if !self.budget.has_room() {
            self.budget.wait(|| self.budget.has_room()).await;
        }
        ResponsePermit {
            _permit: permit.expect("the turns are never closed"),
        }
    }

    /// Waits for room for a request of so many bytes that is being read.
    pub(super) async fn reserve(self: &Arc<Self>, bytes: usize) -> Charge {
        self.reserve_below(bytes, self.budget.limit_bytes).await
    }

    /// Like [`reserve`](Self::reserve), for an upper bound that may never be used. It leaves half of the budget to others.
    pub(super) async fn reserve_bound(self: &Arc<Self>, bytes: usize) -> Charge {
        self.reserve_below(bytes, self.budget.limit_bytes.div_ceil(2))
            .await
    }

    async fn reserve_below(self: &Arc<Self>, bytes: usize, limit_bytes: usize) -> Charge {
        let fits = || {
            self.held.load(Ordering::Relaxed) + bytes <= FREE_BYTES
                || self.budget.held.load(Ordering::SeqCst) < limit_bytes
        };
        if !fits() {
            self.budget.wait(fits).await;
        }
        self.charge(bytes)
    }

    /// Counts bytes of an answer until the connection has written them.
    pub fn hold(self: &Arc<Self>, bytes: Bytes) -> Bytes {
        if bytes.len() < COUNTED_BYTES {
            return bytes;
        }
        let charge = self.charge(bytes.len());
        Bytes::from_owner(Held {
            bytes,
            _charge: charge,
        })
    }

    /// Ends when the connection is to be cut.
    pub(super) async fn is_cut(&self) {
        self.cut.notified().await;
    }

    /// Counts bytes for as long as the charge lives.
    pub fn charge(self: &Arc<Self>, bytes: usize) -> Charge {
        self.held.fetch_add(bytes, Ordering::SeqCst);
        self.report();
        Charge {
            account: Arc::clone(self),
            bytes,
        }
    }

    /// Tells the budget once enough has changed.
    fn report(&self) {
        let unreported = || {
            let held = self.held.load(Ordering::SeqCst);
            held.abs_diff(self.reported.load(Ordering::SeqCst)) > FREE_BYTES
        };
        // More than once if another thread changed it meanwhile and left the news to this one.
        while unreported() {
            let _reporting = self.reporting.lock();
            let held = self.held.load(Ordering::SeqCst);
            let before = self.reported.swap(held, Ordering::SeqCst);
            self.budget.reported(before, held);
        }
    }

    fn seen(&self) -> (usize, u64) {
        let held = self.held.load(Ordering::Relaxed);
        (held, self.released.load(Ordering::Relaxed))
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.budget.reported(*self.reported.get_mut(), 0);
        self.budget.open.lock().accounts.remove(&self.id);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let account = &self.account;
        account
            .released
            .fetch_add(self.bytes as u64, Ordering::Relaxed);
        account.held.fetch_sub(self.bytes, Ordering::SeqCst);
        account.report();
    }
}

#[cfg(test)]
mod tests;
