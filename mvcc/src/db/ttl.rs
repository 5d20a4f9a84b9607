//! TTLs with absolute deadlines, stored as ordinary etcd leases.
//!
//! A lease record has no field for a deadline, so the lease ID carries it: a fixed tag in the upper 20 bits and
//! the Unix time in milliseconds in the lower 44. Keys with the same deadline share a lease, and the lessor's
//! ordered map of IDs doubles as the expiry queue. The record's TTL is rounded up to seconds, for other readers.
//!
//! A lease without the tag was granted by etcd or through `Store`. As in etcd, its time restarts on opening.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;

use crate::clock::Clock;
use crate::error::{Error, Result};
use crate::lease::{Lessor, MAX_LEASE_TTL_SECONDS};

const DEADLINE_BITS: u32 = 44;
/// In the year 2527.
const MAX_DEADLINE_MS: u64 = (1 << DEADLINE_BITS) - 1;
const TAG: u64 = 0x7_7E11 << DEADLINE_BITS;

/// Milliseconds since the Unix epoch.
#[derive(Debug)]
pub(super) struct WallClock;

impl Clock for WallClock {
    fn now_ms(&self) -> u64 {
        let since_epoch = SystemTime::UNIX_EPOCH.elapsed();
        since_epoch.map_or(0, ceil_ms)
    }
}

/// Rounds a duration up to milliseconds.
pub(super) fn ceil_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

/// Validates a TTL and converts it to milliseconds.
pub(super) fn checked_ms(ttl: Duration) -> Result<u64> {
    if ttl.is_zero() {
        return Err(Error::ZeroTtl);
    }
    if ttl > Duration::from_secs(MAX_LEASE_TTL_SECONDS.unsigned_abs()) {
        return Err(Error::LeaseTtlTooLarge);
    }
    Ok(ceil_ms(ttl))
}

/// The ID of the lease that expires at `deadline_ms`.
pub(super) fn lease_id(deadline_ms: u64) -> i64 {
    (TAG | deadline_ms.min(MAX_DEADLINE_MS)).cast_signed()
}

pub(super) fn tagged_deadline(id: i64) -> Option<u64> {
    let id = id.cast_unsigned();
    (id & !MAX_DEADLINE_MS == TAG).then_some(id & MAX_DEADLINE_MS)
}

/// The deadlines of all leases in a store.
#[derive(Debug)]
pub(super) struct Deadlines {
    /// Deadline by ID, for the leases without a tag. `Db` never grants such a lease.
    untagged: BTreeMap<i64, u64>,
    /// The same leases as `(deadline, ID)`, until they are revoked.
    untagged_queue: Mutex<BTreeSet<(u64, i64)>>,
    /// No key in the visible revision or a later one expires before this time. It changes under the write lock.
    earliest_ms: AtomicU64,
}

/// The keys that are past their deadline at one time, and whose deletion may still be waiting for the write lock.
#[derive(Clone, Debug)]
pub(super) struct Overdue {
    pub now_ms: u64,
    deadlines: Arc<Deadlines>,
}

impl Overdue {
    pub(super) fn contains(&self, lease: i64) -> bool {
        self.deadlines
            .of(lease)
            .is_some_and(|deadline| deadline <= self.now_ms)
    }
}

impl Deadlines {
    pub(super) fn new(lessor: &Lessor, now_ms: u64) -> Self {
        let ids = lessor.leases().into_iter();
        let untagged: BTreeMap<i64, u64> = ids
            .filter(|id| tagged_deadline(*id).is_none())
            .filter_map(|id| lessor.time_to_live(id))
            .map(|lease| {
                let left_ms = lease.remaining_ttl.unsigned_abs().saturating_mul(1000);
                (lease.id, now_ms.saturating_add(left_ms))
            })
            .collect();
        let queue = untagged.iter().map(|(id, deadline)| (*deadline, *id));
        let deadlines = Self {
            untagged_queue: Mutex::new(queue.collect()),
            untagged,
            earliest_ms: AtomicU64::new(u64::MAX),
        };
        deadlines.refresh(lessor);
        deadlines
    }

    pub(super) fn earliest(&self) -> Option<u64> {
        Some(self.earliest_ms.load(Ordering::Acquire)).filter(|earliest| *earliest != u64::MAX)
    }

    /// Records a new lease. Returns whether it is the first to expire.
    pub(super) fn add(&self, deadline_ms: u64) -> bool {
        deadline_ms < self.earliest_ms.fetch_min(deadline_ms, Ordering::AcqRel)
    }

    /// Call this only while all revocations are visible.
    pub(super) fn refresh(&self, lessor: &Lessor) {
        let earliest = self
            .first(lessor)
            .map_or(u64::MAX, |(deadline, _)| deadline);
        self.earliest_ms.store(earliest, Ordering::Release);
    }

    /// `None` if no key can be overdue, which is the usual case. Call this before taking the view that it applies to.
    pub(super) fn overdue(self: &Arc<Self>, clock: &dyn Clock) -> Option<Overdue> {
        let (earliest, now_ms) = (self.earliest()?, clock.now_ms());
        (earliest <= now_ms).then(|| Overdue {
            now_ms,
            deadlines: Arc::clone(self),
        })
    }

    pub(super) fn of(&self, id: i64) -> Option<u64> {
        tagged_deadline(id).or_else(|| self.untagged.get(&id).copied())
    }

    /// Up to `limit` leases that are due at `now_ms`, by deadline.
    pub(super) fn due(&self, lessor: &Lessor, now_ms: u64, limit: usize) -> Vec<i64> {
        let first_from = |id| lessor.first_in(id..=lease_id(MAX_DEADLINE_MS));
        let next = |id: &i64| (*id < lease_id(now_ms)).then(|| first_from(id + 1))?;
        let tagged = std::iter::successors(first_from(lease_id(0)), next);
        let tagged = tagged.filter_map(|id| Some((tagged_deadline(id)?, id)));
        let queue = self.untagged_queue.lock();
        let untagged = queue.range(..=(now_ms, i64::MAX)).copied();
        let untagged = untagged.filter(|(_, id)| lessor.lookup(*id));
        let mut due: Vec<_> = tagged.take(limit).chain(untagged.take(limit)).collect();
        due.retain(|(deadline, _)| *deadline <= now_ms);
        due.sort_unstable();
        due.into_iter().take(limit).map(|(_, id)| id).collect()
    }

    /// The deadline and ID of the lease that expires first.
    fn first(&self, lessor: &Lessor) -> Option<(u64, i64)> {
        let mut queue = self.untagged_queue.lock();
        while queue.first().is_some_and(|(_, id)| !lessor.lookup(*id)) {
            queue.pop_first();
        }
        let tagged = lessor.first_in(lease_id(0)..=lease_id(MAX_DEADLINE_MS));
        let tagged = tagged.and_then(|id| Some((tagged_deadline(id)?, id)));
        tagged.into_iter().chain(queue.first().copied()).min()
    }
}
