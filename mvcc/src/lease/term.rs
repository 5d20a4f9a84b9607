//! The time of leases while this member leads, from one promotion to the next demotion.
//!
//! Used by the lessor under its lock. At a promotion every lease gets the time it has left, counted
//! from then: so its deadline follows from the moment of the promotion and from a number that was known
//! before, and nothing has to be done per lease. [`Listed`] keeps all leases by that number; a term walks
//! along it as time passes. A lease leaves the walk for a deadline of its own when it
//! is granted, renewed or checkpointed in this term, or is due.
//!
//! # Invariants
//!
//! 1. A lease is inherited in a term as long as its `own` is of another term. Its listed number does not
//!    change meanwhile: whatever would change it gives the lease its own deadline first.
//! 2. Up to `passed` no listed lease is inherited.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::deadlines::Deadlines;
use super::{Held, LeaseCheckpoint, ms};

/// Seconds a lease would have under a new leader, and its id.
pub(super) type Listed = (i64, i64);

/// At most this many inherited leases are offered for expiry in one second: three quarters of the
/// thousand revokes per second a leader proposes.
pub(super) const EXPIRIES_PER_SECOND: u64 = 750;

/// How long an expired lease is left to the proposed revoke before it is reported again.
pub(super) const RETRY_MS: u64 = 3000;

/// A deadline that is not derived from the promotion.
#[derive(Clone, Copy, Debug)]
pub(super) struct Own {
    /// Number of the term it was made in, and is good for.
    pub term: u64,
    pub expiry_ms: u64,
    /// It was inherited: expires only as fast as those.
    pub spread: bool,
}

/// One step of a search for due leases, which looks at one lease.
pub(super) enum Step<T> {
    /// Holds a result if the lease was due.
    Checked(Option<T>),
    Done,
}

#[derive(Debug)]
pub(super) struct Term {
    pub number: u64,
    /// When the time that leases had left began to run.
    start_ms: u64,
    /// Time between two checkpoints of a lease.
    checkpoint_ms: u64,
    /// When inherited leases are to be checkpointed for the first time.
    first_checkpoint_ms: u64,
    pub expiries: Deadlines,
    pub checkpoints: Deadlines,
    /// Newest listed lease that was found due or not inherited.
    passed: Option<Listed>,
    /// The same for checkpoints.
    checkpointed: Option<Listed>,
    window: Window,
}

/// How many were offered in the second that began last.
#[derive(Debug, Default)]
struct Window {
    start_ms: u64,
    count: u64,
}

impl Window {
    /// From when on there is room.
    fn opens_ms(&self) -> u64 {
        if self.count < EXPIRIES_PER_SECOND {
            0
        } else {
            self.start_ms.saturating_add(1000)
        }
    }

    fn take(&mut self, now: u64) {
        if now >= self.start_ms.saturating_add(1000) {
            *self = Self {
                start_ms: now,
                count: 0,
            };
        }
        self.count += 1;
    }
}

/// All leases of a lessor: by id, and by the time they would have.
pub(super) struct Leases<'a> {
    pub by_id: &'a mut BTreeMap<i64, Held>,
    pub listed: &'a BTreeSet<Listed>,
}

impl Leases<'_> {
    fn after(&self, passed: Option<Listed>) -> Option<Listed> {
        let start = passed.map_or(Bound::Unbounded, Bound::Excluded);
        self.listed.range((start, Bound::Unbounded)).next().copied()
    }
}

impl Held {
    fn is_inherited(&self, term: u64) -> bool {
        self.own.is_none_or(|own| own.term != term)
    }
}

impl Term {
    pub(super) fn new(number: u64, now: u64, extend_ms: u64, checkpoint_ms: u64) -> Self {
        Self {
            number,
            start_ms: now.saturating_add(extend_ms),
            checkpoint_ms,
            first_checkpoint_ms: now.saturating_add(checkpoint_ms),
            expiries: Deadlines::default(),
            checkpoints: Deadlines::default(),
            passed: None,
            checkpointed: None,
            window: Window::default(),
        }
    }

    /// When a lease runs out.
    pub(super) fn expiry_ms(&self, lease: &Held) -> u64 {
        match lease.own {
            Some(own) if own.term == self.number => own.expiry_ms,
            _ => self.start_ms.saturating_add(ms(lease.seconds())),
        }
    }

    /// Whether the revoke of a lease is on its way.
    pub(super) fn has_expired(&self, lease: &Held, now: u64) -> bool {
        // Inherited ones may be held back, and live until they are offered.
        !lease.is_inherited(self.number) && self.expiry_ms(lease) <= now
    }

    /// Starts the time of a lease that was just granted.
    pub(super) fn add(&mut self, id: i64, lease: &mut Held, now: u64) {
        let left = ms(lease.seconds());
        self.own(id, lease, now.saturating_add(left), false);
        self.schedule_checkpoint(id, lease, now);
    }

    /// Removes the deadlines of a revoked lease.
    pub(super) fn remove(&mut self, id: i64, lease: &Held) {
        self.expiries.remove(id, lease.expiry_entry_ms);
        self.checkpoints.remove(id, lease.checkpoint_entry_ms);
    }

    fn own(&mut self, id: i64, lease: &mut Held, expiry_ms: u64, spread: bool) {
        lease.own = Some(Own {
            term: self.number,
            expiry_ms,
            spread,
        });
        self.expiries
            .schedule(id, &mut lease.expiry_entry_ms, expiry_ms);
    }

    /// Whether a lease is checkpointed. Its remaining time does not count, because a renewal can extend it.
    fn is_long(&self, lease: &Held) -> bool {
        ms(lease.ttl) > self.checkpoint_ms
    }

    fn schedule_checkpoint(&mut self, id: i64, lease: &mut Held, now: u64) {
        if self.is_long(lease) {
            let at_ms = now.saturating_add(self.checkpoint_ms);
            self.checkpoints
                .schedule(id, &mut lease.checkpoint_entry_ms, at_ms);
        }
    }

    /// Lets a lease run out at another time. Later costs a store; earlier (after a promotion that
    /// extended it) moves its entry.
    pub(super) fn renew(&mut self, id: i64, lease: &mut Held, expiry_ms: u64) {
        self.make_own(id, lease);
        match &mut lease.own {
            Some(own) if lease.expiry_entry_ms <= expiry_ms => {
                own.expiry_ms = expiry_ms;
                own.spread = false;
            }
            _ => self.own(id, lease, expiry_ms, false),
        }
    }

    /// Moves an inherited lease's deadline forward to `expiry_ms`. A renewed or newly granted lease keeps its own.
    pub(super) fn shorten(&mut self, id: i64, lease: &mut Held, expiry_ms: u64) {
        if lease.is_inherited(self.number) && expiry_ms < self.expiry_ms(lease) {
            self.make_own(id, lease);
            self.own(id, lease, expiry_ms, true);
        }
    }

    /// Gives an inherited lease its own deadline, the same as before.
    pub(super) fn make_own(&mut self, id: i64, lease: &mut Held) {
        if !lease.is_inherited(self.number) {
            return;
        }
        let expiry_ms = self.expiry_ms(lease);
        let listed = (lease.seconds(), id);
        self.own(id, lease, expiry_ms, true);
        if self.is_long(lease) && self.checkpointed.is_none_or(|passed| passed < listed) {
            // The walk will not meet it as an inherited one any more.
            self.checkpoints
                .schedule(id, &mut lease.checkpoint_entry_ms, self.first_checkpoint_ms);
        }
    }

    /// Checks the lease that may have expired first.
    pub(super) fn next_expired(&mut self, leases: &mut Leases<'_>, now: u64) -> Step<i64> {
        let own = self.expiries.next_due().filter(|at| *at <= now);
        let listed = leases.after(self.passed).filter(|listed| {
            let at = self.inherited_due_ms(*listed);
            at <= now && own.is_none_or(|own| at < own)
        });
        if let Some((_, id)) = listed {
            // If it is inherited, a later step finds its new entry, which is already due.
            if let Some(lease) = leases.by_id.get_mut(&id) {
                self.make_own(id, lease);
            }
            self.passed = listed;
            Step::Checked(None)
        } else if own.is_some() {
            Step::Checked(self.pop_expired(leases, now))
        } else {
            Step::Done
        }
    }

    /// Reschedules the first entry, which is due. Returns its lease if that has expired.
    fn pop_expired(&mut self, leases: &mut Leases<'_>, now: u64) -> Option<i64> {
        let id = self.expiries.pop_due(now)?;
        let lease = leases.by_id.get_mut(&id)?;
        let own = lease.own.as_mut()?;
        let opens = if own.spread {
            self.window.opens_ms()
        } else {
            0
        };
        let is_due = own.expiry_ms.max(opens) <= now;
        let at_ms = if is_due {
            now.saturating_add(RETRY_MS)
        } else {
            // Renewed since the entry was made, or held back.
            own.expiry_ms.max(opens)
        };
        self.expiries
            .schedule(id, &mut lease.expiry_entry_ms, at_ms);
        if is_due && std::mem::take(&mut own.spread) {
            self.window.take(now);
        }
        is_due.then_some(id)
    }

    /// When a listed lease may be offered if it is inherited.
    fn inherited_due_ms(&self, (seconds, _): Listed) -> u64 {
        let expiry_ms = self.start_ms.saturating_add(ms(seconds));
        expiry_ms.max(self.window.opens_ms())
    }

    /// When [`next_expired`](Self::next_expired) may next find a lease.
    pub(super) fn next_due(&mut self, leases: &Leases<'_>) -> Option<u64> {
        while let Some(listed) = leases.after(self.passed)
            && !leases.by_id.get(&listed.1)?.is_inherited(self.number)
        {
            self.passed = Some(listed);
        }
        let inherited = leases
            .after(self.passed)
            .map(|listed| self.inherited_due_ms(listed));
        inherited.into_iter().chain(self.expiries.next_due()).min()
    }

    /// Checks a lease whose checkpoint entry is due, or else the next listed lease for its first checkpoint.
    pub(super) fn next_checkpoint(
        &mut self,
        leases: &mut Leases<'_>,
        now: u64,
    ) -> Step<LeaseCheckpoint> {
        if let Some(id) = self.checkpoints.pop_due(now) {
            let lease = leases.by_id.get_mut(&id);
            return Step::Checked(lease.and_then(|lease| self.checkpoint(id, lease, now)));
        }
        let listed = leases.after(self.checkpointed);
        let Some((_, id)) = listed.filter(|_| now >= self.first_checkpoint_ms) else {
            return Step::Done;
        };
        self.checkpointed = listed;
        let lease = leases
            .by_id
            .get_mut(&id)
            .filter(|lease| lease.is_inherited(self.number));
        Step::Checked(lease.and_then(|lease| self.checkpoint(id, lease, now)))
    }

    /// The checkpoint of a lease that is due for one, unless it has expired or was renewed too recently to need it.
    fn checkpoint(&mut self, id: i64, lease: &mut Held, now: u64) -> Option<LeaseCheckpoint> {
        let left = self.expiry_ms(lease).saturating_sub(now);
        if left == 0 || !self.is_long(lease) {
            return None;
        }
        self.schedule_checkpoint(id, lease, now);
        let remaining_ttl = super::seconds(left.saturating_add(999));
        let is_old = left.saturating_add(self.checkpoint_ms / 2) < ms(lease.ttl);
        (remaining_ttl < lease.ttl && is_old).then_some(LeaseCheckpoint { id, remaining_ttl })
    }
}
