//! Leases: which keys hang on them, and when they run out.
//!
//! Grants, revokes and attachments are changed by the write transaction on the apply thread, the same
//! on every member. Time is the leader's alone: it renews, and it reports what has expired; the server
//! proposes the revoke. All of it may be called from any thread.
//!
//! # Invariants
//!
//! 1. A key hangs on at most one lease, and the two maps agree between changes (`tests.rs`).
//! 2. A primary lessor has at most one deadline entry per lease. Renewing only moves the lease's own expiry;
//!    an entry that comes up early is put back, so a renewal costs a look-up and a store.
//! 3. A lessor that is not primary lets nothing expire.
//! 4. `listed` has each lease once, under the seconds it would have under a new leader. Promotion and
//!    demotion therefore touch no lease (`term`).
//! 5. Loops that change many leases or keys yield the lock to waiting threads after each one.
//!
//! # Not here
//!
//! Deleting the keys of a revoked lease: `write`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use crate::clock::Clock;
use crate::error::{Error, Result};
use crate::options::StoreOptions;

mod attachments;
mod deadlines;
mod handover;
mod term;
#[cfg(test)]
mod tests;

pub use handover::LeaseHandover;
use term::{Leases, Listed, Own, Step, Term};

/// The maximum lease TTL in seconds.
pub const MAX_LEASE_TTL_SECONDS: i64 = 9_000_000_000;

/// A newly granted lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The lease's id.
    pub id: i64,
    /// The granted TTL in seconds, which is at least the store's minimum.
    pub ttl: i64,
}

/// The current state of a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseInfo {
    /// The lease's id.
    pub id: i64,
    /// Time to live as granted, in seconds.
    pub granted_ttl: i64,
    /// The remaining TTL in whole seconds. A lessor that is not primary reports the checkpointed or
    /// granted TTL.
    pub remaining_ttl: i64,
    /// The attached keys, in ascending order.
    pub keys: Vec<Bytes>,
}

/// A lease's remaining TTL, to be replicated to all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseCheckpoint {
    /// The lease's id.
    pub id: i64,
    /// Seconds left; 0 clears an earlier checkpoint.
    pub remaining_ttl: i64,
}

/// Totals since the store was opened, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseCounts {
    /// The current number of leases.
    pub leases: usize,
    /// Leases granted.
    pub granted: u64,
    /// Leases revoked.
    pub revoked: u64,
    /// Renewals.
    pub renewed: u64,
}

/// Manages a store's leases.
///
/// Leases do not expire automatically. The application calls [`promote`](Self::promote) to start
/// the timers, then polls [`expired`](Self::expired) and revokes the leases that it returns.
///
/// ```
/// # use std::sync::Arc;
/// # use std::time::Duration;
/// # use varve_backend::{Backend, BackendOptions, MemoryEngine};
/// use varve_mvcc::ManualClock;
/// use varve_mvcc::store::{Store, StoreOptions};
///
/// let clock = Arc::new(ManualClock::new());
/// # let backend = Backend::open(Arc::new(MemoryEngine::new()), BackendOptions::default())?;
/// let store = Store::open(backend, StoreOptions { clock: clock.clone(), ..StoreOptions::default() })?;
/// store.lessor().promote(Duration::ZERO);
/// let mut txn = store.write();
/// txn.lease_grant(7, 60)?;
/// txn.end();
///
/// clock.advance_ms(61_000);
/// for id in store.lessor().expired(100) {
///     let mut txn = store.write();
///     txn.lease_revoke(id)?;
///     txn.end();
/// }
/// assert!(!store.lessor().lookup(7));
/// # Ok::<(), varve_mvcc::Error>(())
/// ```
#[derive(Debug)]
pub struct Lessor {
    state: Mutex<State>,
    /// Whether any key has a lease.
    has_keys: AtomicBool,
    clock: Arc<dyn Clock>,
    min_ttl_seconds: i64,
    checkpoint_ms: u64,
}

#[derive(Debug)]
struct State {
    leases: BTreeMap<i64, Held>,
    /// Shares its keys with [`Held::keys`].
    by_key: BTreeMap<Arc<[u8]>, i64>,
    listed: BTreeSet<Listed>,
    /// While this lessor is primary.
    term: Option<Term>,
    terms: u64,
    /// Leases whose checkpoint a renewal made void. Empty unless this lessor is primary.
    cleared: BTreeSet<i64>,
    persist_checkpoints: bool,
    counts: LeaseCounts,
    /// Tells a lease from an earlier one of the same id.
    next_incarnation: u64,
    /// Counts restores from snapshots, which start the incarnations again.
    restores: u64,
}

#[derive(Debug)]
struct Held {
    ttl: i64,
    /// The TTL in its row, which does not depend on this store's minimum if the lease is replicated.
    stored_ttl: i64,
    /// Checkpointed remaining seconds, 0 for none.
    remaining: i64,
    /// When it runs out, if that was settled in the current term.
    own: Option<Own>,
    incarnation: u64,
    /// The time of its entry in the term's expiries. Not after its expiry, unless it is being offered.
    expiry_entry_ms: u64,
    /// The time of its entry in the term's checkpoints.
    checkpoint_entry_ms: u64,
    keys: BTreeSet<Arc<[u8]>>,
}

fn ms(seconds: i64) -> u64 {
    u64::try_from(seconds).unwrap_or(0).saturating_mul(1000)
}

fn seconds(ms: u64) -> i64 {
    i64::try_from(ms / 1000).unwrap_or(i64::MAX)
}

impl Held {
    /// Seconds it has under a new leader.
    fn seconds(&self) -> i64 {
        if self.remaining > 0 {
            self.remaining
        } else {
            self.ttl
        }
    }
}

impl State {
    fn new(options: &StoreOptions) -> Self {
        Self {
            leases: BTreeMap::new(),
            by_key: BTreeMap::new(),
            listed: BTreeSet::new(),
            term: None,
            terms: 0,
            cleared: BTreeSet::new(),
            persist_checkpoints: options.lease_checkpoint_persist,
            counts: LeaseCounts::default(),
            next_incarnation: 0,
            restores: 0,
        }
    }

    /// The term, if this lessor is primary, and the leases.
    fn timed(&mut self) -> Option<(&mut Term, Leases<'_>)> {
        let leases = Leases {
            by_id: &mut self.leases,
            listed: &self.listed,
        };
        Some((self.term.as_mut()?, leases))
    }

    /// Changes the checkpointed time of a lease; its deadline in this term stays. Returns the time to
    /// live in its row.
    fn set_remaining(&mut self, id: i64, remaining: i64) -> Option<i64> {
        let lease = self.leases.get_mut(&id)?;
        if let Some(term) = &mut self.term {
            term.make_own(id, lease);
        }
        self.listed.remove(&(lease.seconds(), id));
        lease.remaining = remaining;
        self.listed.insert((lease.seconds(), id));
        Some(lease.stored_ttl)
    }

    /// Removes a lease. The caller detaches its keys.
    fn remove(&mut self, id: i64) -> Option<Held> {
        let lease = self.leases.remove(&id)?;
        if let Some(term) = &mut self.term {
            term.remove(id, &lease);
        }
        self.listed.remove(&(lease.seconds(), id));
        self.cleared.remove(&id);
        self.counts.revoked += 1;
        Some(lease)
    }

    /// Returns the previous term, so that the caller can free it after releasing the lock.
    fn promote(&mut self, now: u64, extend: Duration, checkpoint_ms: u64) -> Option<Term> {
        let extend = u64::try_from(extend.as_millis()).unwrap_or(u64::MAX);
        self.terms += 1;
        self.term
            .replace(Term::new(self.terms, now, extend, checkpoint_ms))
    }
}

impl Lessor {
    pub(crate) fn new(options: &StoreOptions) -> Self {
        let checkpoint_ms = options.lease_checkpoint_interval.as_millis();
        Self {
            state: Mutex::new(State::new(options)),
            has_keys: AtomicBool::new(false),
            clock: Arc::clone(&options.clock),
            min_ttl_seconds: options.lease_min_ttl_seconds,
            checkpoint_ms: u64::try_from(checkpoint_ms).unwrap_or(u64::MAX).max(1),
        }
    }

    /// Resets a lease to its full TTL, and returns the TTL in seconds.
    ///
    /// # Errors
    /// [`Error::NotPrimary`] unless this lessor is primary, and [`Error::LeaseNotFound`] if the
    /// lease is unknown or has expired.
    pub fn renew(&self, id: i64) -> Result<i64> {
        let now = self.clock.now_ms();
        let state = &mut *self.state.lock();
        let Some(term) = &mut state.term else {
            return Err(Error::NotPrimary);
        };
        let lease = state.leases.get_mut(&id).ok_or(Error::LeaseNotFound)?;
        if term.has_expired(lease, now) {
            // Its revoke is on the way; a renewal must not outlive it.
            return Err(Error::LeaseNotFound);
        }
        term.renew(id, lease, now.saturating_add(ms(lease.ttl)));
        let ttl = lease.ttl;
        if lease.remaining > 0 {
            state.set_remaining(id, 0);
            state.cleared.insert(id);
        }
        state.counts.renewed += 1;
        Ok(ttl)
    }

    /// Returns a lease's current state, or `None` if it does not exist.
    pub fn time_to_live(&self, id: i64) -> Option<LeaseInfo> {
        self.lease_info(id, true)
    }

    /// Like [`time_to_live`](Self::time_to_live), but lists the keys only if `with_keys` is set.
    pub fn lease_info(&self, id: i64, with_keys: bool) -> Option<LeaseInfo> {
        let now = self.clock.now_ms();
        let state = self.state.lock();
        let lease = state.leases.get(&id)?;
        let left = match &state.term {
            Some(term) => term.expiry_ms(lease).saturating_sub(now),
            None => ms(lease.seconds()),
        };
        let granted_ttl = lease.ttl;
        let keys: Vec<_> = if with_keys {
            lease.keys.iter().cloned().collect()
        } else {
            Vec::new()
        };
        drop(state);
        Some(LeaseInfo {
            id,
            granted_ttl,
            remaining_ttl: seconds(left),
            keys: keys.into_iter().map(Bytes::from_owner).collect(),
        })
    }

    /// Ids of all leases, soonest expiry first.
    pub fn leases(&self) -> Vec<i64> {
        let state = self.state.lock();
        let mut all: Vec<(u64, i64)> = state
            .leases
            .iter()
            .map(|(id, lease)| {
                let term = state.term.as_ref();
                (term.map_or(u64::MAX, |term| term.expiry_ms(lease)), *id)
            })
            .collect();
        drop(state);
        all.sort_unstable();
        all.into_iter().map(|(_, id)| id).collect()
    }

    /// Whether another member could still have a checkpoint of the lease.
    #[doc(hidden)]
    pub fn has_checkpoint(&self, id: i64) -> bool {
        let state = self.state.lock();
        state.cleared.contains(&id)
            || state
                .leases
                .get(&id)
                .is_some_and(|lease| lease.remaining > 0)
    }

    /// Whether the lease exists.
    pub fn lookup(&self, id: i64) -> bool {
        self.state.lock().leases.contains_key(&id)
    }

    /// Returns up to `limit` expired leases, earliest deadline first. A lease that is not revoked
    /// is returned again after three seconds. Empty unless this lessor is primary.
    pub fn expired(&self, limit: usize) -> Vec<i64> {
        self.collect_due(limit, |state, now| match state.timed() {
            Some((term, mut leases)) => term.next_expired(&mut leases, now),
            None => Step::Done,
        })
    }

    /// Repeats `step` until it is done or has found `limit` items. It may skip any number of renewed leases.
    fn collect_due<T>(&self, limit: usize, step: impl Fn(&mut State, u64) -> Step<T>) -> Vec<T> {
        let now = self.clock.now_ms();
        let mut state = self.state.lock();
        let mut due = Vec::new();
        while due.len() < limit
            && let Step::Checked(found) = step(&mut state, now)
        {
            due.extend(found);
            MutexGuard::bump(&mut state);
        }
        due
    }

    /// The earliest time at which [`expired`](Self::expired) may return a lease, in milliseconds on
    /// the store's clock.
    pub fn next_deadline(&self) -> Option<u64> {
        let mut state = self.state.lock();
        let (term, leases) = state.timed()?;
        term.next_due(&leases)
    }

    /// Returns up to `limit` checkpoints to replicate, for leases whose checkpoint interval has
    /// elapsed or whose checkpoint was invalidated by a renewal. Empty unless this lessor is
    /// primary.
    pub fn due_checkpoints(&self, limit: usize) -> Vec<LeaseCheckpoint> {
        self.collect_due(limit, |state, now| {
            if let Some(id) = state.cleared.pop_first() {
                return Step::Checked(Some(LeaseCheckpoint {
                    id,
                    remaining_ttl: 0,
                }));
            }
            match state.timed() {
                Some((term, mut leases)) => term.next_checkpoint(&mut leases, now),
                None => Step::Done,
            }
        })
    }

    /// Makes this lessor primary. Call it when the member becomes leader.
    ///
    /// Each lease then expires after its remaining TTL plus `extend`. Clustered deadlines are
    /// spread out to at most 750 per second. Runs in constant time.
    pub fn promote(&self, extend: Duration) {
        let now = self.clock.now_ms();
        let ended = self.state.lock().promote(now, extend, self.checkpoint_ms);
        drop(ended);
    }

    /// Stops lease expiry, in constant time. Call it when the member loses leadership.
    pub fn demote(&self) {
        let mut state = self.state.lock();
        let ended = state.term.take();
        let cleared = std::mem::take(&mut state.cleared);
        drop(state);
        drop((ended, cleared));
    }

    /// Whether this lessor is primary, and so tracks lease expiry.
    pub fn is_primary(&self) -> bool {
        self.state.lock().term.is_some()
    }

    /// Sets whether future checkpoints are persisted with their leases.
    pub fn set_checkpoint_persist(&self, persist: bool) {
        self.state.lock().persist_checkpoints = persist;
    }

    /// Totals for metrics.
    pub fn counts(&self) -> LeaseCounts {
        let state = self.state.lock();
        LeaseCounts {
            leases: state.leases.len(),
            ..state.counts
        }
    }

    /// Checks what [`grant`](Self::grant) would, and returns the effective time to live.
    pub(crate) fn check_grant(&self, id: i64, ttl: i64) -> Result<i64> {
        if id == 0 {
            return Err(Error::LeaseNotFound);
        }
        if ttl > MAX_LEASE_TTL_SECONDS {
            return Err(Error::LeaseTtlTooLarge);
        }
        if self.lookup(id) {
            return Err(Error::LeaseExists);
        }
        Ok(ttl.max(self.min_ttl_seconds))
    }

    /// Adds a lease that was checked.
    pub(crate) fn grant(&self, id: i64, ttl: i64) {
        self.grant_stored_as(id, ttl, ttl);
    }

    pub(crate) fn grant_stored_as(&self, id: i64, ttl: i64, stored_ttl: i64) {
        self.insert(id, ttl, stored_ttl, 0);
        self.state.lock().counts.granted += 1;
    }

    /// Adds a lease, as granted or as read back.
    fn insert(&self, id: i64, ttl: i64, stored_ttl: i64, remaining: i64) {
        let now = self.clock.now_ms();
        let state = &mut *self.state.lock();
        let incarnation = state.next_incarnation;
        state.next_incarnation += 1;
        let mut lease = Held {
            ttl,
            stored_ttl,
            remaining,
            own: None,
            incarnation,
            expiry_entry_ms: 0,
            checkpoint_entry_ms: 0,
            keys: BTreeSet::new(),
        };
        if let Some(term) = &mut state.term {
            term.add(id, &mut lease, now);
        }
        state.listed.insert((lease.seconds(), id));
        state.leases.insert(id, lease);
    }

    /// Notes a checkpoint. Returns the lease's granted time if the lease must be stored again.
    pub(crate) fn checkpoint(&self, id: i64, remaining: i64) -> Option<i64> {
        let now = self.clock.now_ms();
        let state = &mut *self.state.lock();
        // Only a renewal clears a checkpoint. A new leader can apply that after it has started the timer from the checkpoint.
        if let (0, Some(term), Some(lease)) =
            (remaining, &mut state.term, state.leases.get_mut(&id))
            && lease.remaining > 0
            && !term.has_expired(lease, now)
        {
            term.renew(id, lease, now.saturating_add(ms(lease.ttl)));
        }
        let ttl = state.set_remaining(id, remaining)?;
        if remaining == 0 {
            state.cleared.remove(&id);
        }
        state.persist_checkpoints.then_some(ttl)
    }

    /// Adds a lease that was read back; one that was granted under a lower minimum is raised to ours.
    pub(crate) fn insert_restored(&self, id: i64, ttl: i64, remaining: i64) {
        self.insert(id, ttl.max(self.min_ttl_seconds), ttl, remaining);
    }

    /// Takes the leases of another lessor in place of its own; whether it keeps time stays as it is.
    pub(crate) fn replace(&self, fresh: Self) {
        let now = self.clock.now_ms();
        let fresh = fresh.state.into_inner();
        let old = self.change_keys(|state| {
            let old = std::mem::replace(&mut **state, fresh);
            state.persist_checkpoints = old.persist_checkpoints;
            state.counts = old.counts;
            state.next_incarnation = state.next_incarnation.max(old.next_incarnation);
            state.terms = old.terms;
            state.restores = old.restores + 1;
            if old.term.is_some() {
                state.promote(now, Duration::ZERO, self.checkpoint_ms);
            }
            old
        });
        drop(old);
    }
}
