//! TTLs with absolute deadlines, stored as ordinary etcd leases.
//!
//! A lease record has no field for a deadline, so the lease ID carries it: a fixed tag in the upper 20 bits and
//! the Unix time in milliseconds in the lower 44. Keys with the same deadline share a lease, and the index's
//! ordered attachments double as the expiry queue. The record's TTL is rounded up to seconds, for other readers.
//!
//! A lease without the tag was granted by etcd or through `Store`. As in etcd, its time restarts on opening.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use varve_backend::KeyRange;

use super::gaps::Gaps;
use crate::clock::{Clock, SystemClock};
use crate::error::{Error, Result};
use crate::lease::MAX_LEASE_TTL_SECONDS;
use crate::read::ReadView;
use crate::restore::visit_leases;
use crate::schema::{LEASE, lease_key};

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

    fn steady_ms(&self) -> u64 {
        static STEADY: LazyLock<SystemClock> = LazyLock::new(SystemClock::new);
        STEADY.now_ms()
    }
}

/// Rounds a duration up to milliseconds.
pub(super) fn ceil_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

/// When a put expires, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expiry {
    Never,
    AfterCommit(u64),
    At(u64),
}

impl Expiry {
    pub(super) fn after(ttl: Duration) -> Result<Self> {
        if ttl.is_zero() {
            return Err(Error::ZeroTtl);
        }
        if ttl > Duration::from_secs(MAX_LEASE_TTL_SECONDS.unsigned_abs()) {
            return Err(Error::LeaseTtlTooLarge);
        }
        Ok(Self::AfterCommit(ceil_ms(ttl)))
    }

    pub(super) fn at(deadline: SystemTime) -> Result<Self> {
        match deadline
            .duration_since(SystemTime::UNIX_EPOCH)
            .map_or(0, ceil_ms)
        {
            deadline_ms @ ..=MAX_DEADLINE_MS => Ok(Self::At(deadline_ms)),
            _ => Err(Error::LeaseTtlTooLarge),
        }
    }

    /// The deadline of a commit at `now_ms`.
    pub(super) fn deadline_ms(self, now_ms: u64) -> Option<u64> {
        match self {
            Self::Never => None,
            Self::AfterCommit(ttl_ms) => Some(now_ms.saturating_add(ttl_ms)),
            Self::At(deadline_ms) => Some(deadline_ms),
        }
    }

    pub(super) fn deadline(self, clock: &dyn Clock) -> Option<SystemTime> {
        let deadline_ms = self.deadline_ms(clock.now_ms())?.min(MAX_DEADLINE_MS);
        Some(SystemTime::UNIX_EPOCH + Duration::from_millis(deadline_ms))
    }

    /// It is never zero, which a put would reject.
    pub(super) fn time_left(self, clock: &dyn Clock) -> Option<Duration> {
        let now_ms = clock.now_ms();
        let left_ms = self.deadline_ms(now_ms)?.saturating_sub(now_ms);
        Some(Duration::from_millis(left_ms.max(1)))
    }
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
    /// The same leases as `(deadline, ID)`, ascending.
    untagged_queue: Vec<(u64, i64)>,
    /// How many of those are revoked in the visible revision, and in the writer's.
    revoked: AtomicUsize,
    passed: AtomicUsize,
    /// No key in the visible revision or a later one expires before this time. It changes under the write lock.
    earliest_ms: AtomicU64,
}

/// The keys that are past their deadline at one time, and whose deletion may still be waiting for the write lock.
#[derive(Clone, Debug)]
pub(super) struct Overdue {
    pub now_ms: u64,
    deadlines: Arc<Deadlines>,
    revoked: usize,
    /// The runs of overdue keys that this view's iterators have passed.
    pub runs: Arc<Gaps>,
}

impl Overdue {
    /// The leases that are due: each untagged one by itself, and then all tagged ones.
    pub(super) fn leases(&self) -> impl Iterator<Item = RangeInclusive<i64>> {
        let untagged = self.deadlines.untagged_queue[self.revoked..].iter();
        let untagged =
            untagged.map_while(|&(deadline, id)| (deadline <= self.now_ms).then_some(id..=id));
        untagged.chain(std::iter::once(lease_id(0)..=lease_id(self.now_ms)))
    }

    pub(super) fn contains(&self, lease: i64) -> bool {
        self.deadlines
            .of(lease)
            .is_some_and(|deadline| deadline <= self.now_ms)
    }
}

impl Deadlines {
    pub(super) fn new(view: &ReadView, now_ms: u64) -> Result<Self> {
        let mut untagged = BTreeMap::new();
        let (first, after) = (
            lease_key(lease_id(0)),
            lease_key(lease_id(MAX_DEADLINE_MS) + 1),
        );
        for (start, end) in [(Bytes::new(), Some(first)), (after, None)] {
            visit_leases(&view.view, &KeyRange { start, end }, |lease| {
                let seconds = if lease.remaining_ttl > 0 {
                    lease.remaining_ttl
                } else {
                    lease.ttl.max(1)
                };
                untagged.insert(
                    lease.id,
                    now_ms.saturating_add(seconds.unsigned_abs().saturating_mul(1000)),
                );
            })?;
        }
        let mut untagged_queue: Vec<_> = untagged
            .iter()
            .map(|(id, deadline)| (*deadline, *id))
            .collect();
        untagged_queue.sort_unstable();
        let deadlines = Self {
            untagged,
            untagged_queue,
            revoked: AtomicUsize::new(0),
            passed: AtomicUsize::new(0),
            earliest_ms: AtomicU64::new(u64::MAX),
        };
        deadlines.refresh(view)?;
        Ok(deadlines)
    }

    pub(super) fn earliest(&self) -> Option<u64> {
        Some(self.earliest_ms.load(Ordering::Acquire)).filter(|earliest| *earliest != u64::MAX)
    }

    /// Records a new lease. Returns whether it is the first to expire.
    pub(super) fn add(&self, deadline_ms: u64) -> bool {
        deadline_ms < self.earliest_ms.fetch_min(deadline_ms, Ordering::AcqRel)
    }

    /// Call this only while all revocations are visible.
    pub(super) fn refresh(&self, view: &ReadView) -> Result<()> {
        let revoked = self.pass_revoked(view)?;
        self.revoked.store(revoked, Ordering::Release);
        let mut earliest = self
            .untagged_queue
            .get(revoked)
            .map_or(u64::MAX, |(deadline, _)| *deadline);
        view.with_index(|index| {
            index.attachments(
                &(lease_id(0)..=lease_id(MAX_DEADLINE_MS)),
                i64::MAX,
                |first| {
                    earliest = earliest.min(self.of(first.lease).unwrap_or(u64::MAX));
                    Ok(ControlFlow::Break(()))
                },
            )
        })?;
        self.earliest_ms.store(earliest, Ordering::Release);
        Ok(())
    }

    /// `None` if no key can be overdue, which is the usual case. Call this before taking the view that it applies to.
    pub(super) fn overdue(self: &Arc<Self>, clock: &dyn Clock) -> Option<Overdue> {
        let (earliest, now_ms) = (self.earliest()?, clock.now_ms());
        (earliest <= now_ms).then(|| self.at(now_ms))
    }

    /// Like [`at`](Self::at), for the writer.
    pub(super) fn due(self: &Arc<Self>, view: &ReadView, now_ms: u64) -> Result<Overdue> {
        Ok(Overdue {
            revoked: self.pass_revoked(view)?,
            ..self.at(now_ms)
        })
    }

    /// Returns the position of the first untagged lease that still exists.
    fn pass_revoked(&self, view: &ReadView) -> Result<usize> {
        let mut passed = self.passed.load(Ordering::Relaxed);
        while let Some((_, id)) = self.untagged_queue.get(passed)
            && !has_lease(view, *id)?
        {
            passed += 1;
        }
        self.passed.store(passed, Ordering::Relaxed);
        Ok(passed)
    }

    pub(super) fn at(self: &Arc<Self>, now_ms: u64) -> Overdue {
        Overdue {
            now_ms,
            deadlines: Arc::clone(self),
            revoked: self.revoked.load(Ordering::Acquire),
            runs: Arc::default(),
        }
    }

    pub(super) fn expiry_of(&self, id: i64) -> Expiry {
        self.of(id).map_or(Expiry::Never, Expiry::At)
    }

    pub(super) fn of(&self, id: i64) -> Option<u64> {
        tagged_deadline(id).or_else(|| self.untagged.get(&id).copied())
    }
}

pub(super) fn has_lease(view: &ReadView, id: i64) -> Result<bool> {
    Ok(view.view.get(LEASE, &lease_key(id))?.is_some())
}
