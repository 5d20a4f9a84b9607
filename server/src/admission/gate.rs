//! Bounds the work in flight, and queues the rest fairly: by identity, then by connection.
//!
//! # Invariants
//! 1. A request is admitted while the weight in flight is below the capacity, so any weight gets through eventually.
//! 2. Without a backlog, admission takes no lock.
//! 3. A caller that stops waiting leaves the queue at once and is not charged.
//! 4. A ticket counts against the capacity until it is released or the gate is [reset](Gate::reset).
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicU64, AtomicUsize};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::fair::{Fair, Queue};
use crate::observe::load::{ConnectionId, Principal};

/// The memory that a queued call occupies in addition to its message.
const CALL_BYTES: usize = 2048;
/// When the queue is full, only a connection that holds less than this fraction of it may still add to it.
const SMALL_SHARE: usize = 64;
/// The bits of a [`Lane`] that hold its weight.
const WEIGHT_MASK: u64 = (1 << 52) - 1;
/// Above every finite capacity, and low enough that the sum fits in [`WEIGHT_MASK`].
const MAX_WEIGHT: u64 = 1 << 36;

/// What a request needs from a gate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim {
    /// Its share of the capacity while it runs.
    pub(crate) weight: u64,
    /// What its flow is charged.
    pub(crate) cost: u64,
    /// The size of its message.
    pub(crate) bytes: usize,
}

#[derive(Debug)]
pub(crate) struct Gate {
    capacity: AtomicU64,
    express_capacity: u64,
    /// The largest weight that may use the express lane.
    light: u64,
    max_queued_bytes: usize,
    in_flight: Lane,
    /// The highest `in_flight` since [`take_peak`](Self::take_peak).
    peak: AtomicU64,
    /// The weight of light requests that bypassed the queue because their connection had nothing in it.
    express: Lane,
    waiting: AtomicUsize,
    backlog: Mutex<Backlog>,
}

#[derive(Debug, Default)]
struct Backlog {
    flows: Fair<Principal, Fair<ConnectionId, Fifo>>,
    arrivals: u64,
    bytes: usize,
}

#[derive(Debug, Default)]
struct Fifo {
    waiters: BTreeMap<u64, (Claim, oneshot::Sender<Permit>)>,
    bytes: usize,
}

impl Fifo {
    fn remove(&mut self, arrival: u64) -> Option<(Claim, oneshot::Sender<Permit>)> {
        let waiter = self.waiters.remove(&arrival)?;
        self.bytes -= waiter.0.bytes;
        Some(waiter)
    }
}

impl Queue for Fifo {
    fn head(&self) -> Option<(u64, u64)> {
        let (arrival, (claim, _)) = self.waiters.first_key_value()?;
        Some((claim.cost, *arrival))
    }
}

/// The right to run, for an owner that can reach the gate. It must be passed to [`Gate::release`].
#[derive(Debug)]
#[must_use]
pub(crate) struct Ticket {
    share: Share,
    is_express: bool,
}

/// A [`Ticket`] that releases itself when it is dropped.
#[derive(Debug)]
pub(crate) struct Permit {
    gate: Arc<Gate>,
    ticket: Option<Ticket>,
}

impl Permit {
    pub(crate) fn into_ticket(mut self) -> Option<Ticket> {
        self.ticket.take()
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket.take() {
            self.gate.release(ticket);
        }
    }
}

impl Gate {
    /// The express lane adds half of `capacity`, and keeps that size if the capacity changes.
    pub(crate) fn new(capacity: u64, light: u64, max_queued_bytes: usize) -> Self {
        Self {
            capacity: AtomicU64::new(capacity),
            express_capacity: capacity / 2,
            light,
            max_queued_bytes,
            in_flight: Lane::default(),
            peak: AtomicU64::new(0),
            express: Lane::default(),
            waiting: AtomicUsize::new(0),
            backlog: Mutex::default(),
        }
    }

    pub(super) fn set_capacity(self: &Arc<Self>, capacity: u64) {
        self.capacity.store(capacity, SeqCst);
        self.dispatch();
    }

    /// Returns the highest weight that was in flight since the last call, without the express lane.
    pub(super) fn take_peak(&self) -> u64 {
        self.peak.swap(self.in_flight.weight(), Relaxed)
    }

    /// Admits a request if nothing is queued and there is capacity.
    pub(crate) fn try_enter(&self, weight: u64) -> Option<Ticket> {
        if self.waiting.load(SeqCst) > 0 {
            return None;
        }
        let Some(share) = self.in_flight.try_add(weight, self.capacity.load(SeqCst)) else {
            return self.try_express(weight);
        };
        self.raise_peak(share.total());
        Some(Ticket {
            share,
            is_express: false,
        })
    }

    /// Like [`try_enter`](Self::try_enter), with a permit.
    pub(crate) fn try_acquire(self: &Arc<Self>, weight: u64) -> Option<Permit> {
        self.try_enter(weight).map(|ticket| self.permit(ticket))
    }

    /// Ends a request, and admits the next ones.
    pub(crate) fn release(self: &Arc<Self>, ticket: Ticket) {
        if ticket.is_express {
            self.express.remove(ticket.share);
            return;
        }
        self.in_flight.remove(ticket.share);
        if self.waiting.load(SeqCst) > 0 {
            self.dispatch();
        }
    }

    /// Stops counting the tickets that have been issued, and admits the next requests.
    pub(crate) fn reset(self: &Arc<Self>) {
        self.express.reset();
        self.in_flight.reset();
        self.dispatch();
    }

    /// Waits for admission. Returns `None` if the queue is full.
    pub(crate) async fn acquire(
        self: &Arc<Self>,
        principal: &Principal,
        connection: ConnectionId,
        mut claim: Claim,
    ) -> Option<Permit> {
        claim.bytes += CALL_BYTES;
        let (sender, receiver) = oneshot::channel();
        let arrival = {
            let backlog = &mut *self.backlog.lock();
            let own = backlog
                .flows
                .get(principal)
                .and_then(|flows| flows.get(&connection));
            let own_bytes = own.map_or(0, |fifo| fifo.bytes);
            if own.is_none()
                && let Some(ticket) = self.try_express(claim.weight)
            {
                return Some(self.permit(ticket));
            }
            let limit = self.max_queued_bytes;
            if backlog.bytes > limit
                && (own_bytes > limit / SMALL_SHARE || backlog.bytes / 2 > limit)
            {
                return None;
            }
            backlog.arrivals += 1;
            backlog.bytes += claim.bytes;
            let arrival = backlog.arrivals;
            backlog.flows.update(principal, |flows| {
                flows.update(&connection, |fifo| {
                    fifo.bytes += claim.bytes;
                    fifo.waiters.insert(arrival, (claim, sender));
                });
            });
            self.waiting.fetch_add(1, SeqCst);
            arrival
        };
        let mut queued = Queued {
            gate: self,
            principal,
            connection,
            arrival: Some(arrival),
        };
        // A permit may have been released before `waiting` was raised.
        self.dispatch();
        let permit = receiver.await.ok();
        queued.arrival = None;
        permit
    }

    fn dispatch(self: &Arc<Self>) {
        while self.has_capacity() {
            let (share, sender) = {
                let backlog = &mut *self.backlog.lock();
                // Another thread may have used the capacity while this one waited for the lock.
                if !self.has_capacity() {
                    return;
                }
                let next = backlog
                    .flows
                    .serve(|flows| flows.serve(|fifo| fifo.remove(fifo.head()?.1)));
                let Some((claim, sender)) = next else { return };
                backlog.bytes -= claim.bytes;
                let share = self.in_flight.add(claim.weight);
                self.raise_peak(share.total());
                self.waiting.fetch_sub(1, SeqCst);
                (share, sender)
            };
            // Outside the lock, because a permit that cannot be delivered releases itself.
            drop(sender.send(self.permit(Ticket {
                share,
                is_express: false,
            })));
        }
    }

    pub(crate) fn permit(self: &Arc<Self>, ticket: Ticket) -> Permit {
        Permit {
            gate: Arc::clone(self),
            ticket: Some(ticket),
        }
    }

    fn try_express(&self, weight: u64) -> Option<Ticket> {
        if weight > self.light {
            return None;
        }
        self.express
            .try_add(weight, self.express_capacity)
            .map(|share| Ticket {
                share,
                is_express: true,
            })
    }

    pub(super) fn has_backlog(&self) -> bool {
        self.waiting.load(SeqCst) > 0
    }

    fn has_capacity(&self) -> bool {
        self.in_flight.weight() < self.capacity.load(SeqCst)
    }

    fn raise_peak(&self, in_flight: u64) {
        if in_flight > self.peak.load(Relaxed) {
            self.peak.store(in_flight, Relaxed);
        }
    }
}

/// The total weight of some tickets in the low bits, and the number of resets in the high bits.
#[derive(Debug, Default)]
struct Lane(AtomicU64);

/// One ticket's part of a [`Lane`].
#[derive(Clone, Copy, Debug)]
struct Share {
    weight: u64,
    /// The lane's value before this share was added.
    before: u64,
}

impl Share {
    fn total(self) -> u64 {
        (self.before & WEIGHT_MASK) + self.weight
    }
}

impl Lane {
    fn weight(&self) -> u64 {
        self.0.load(SeqCst) & WEIGHT_MASK
    }

    fn add(&self, weight: u64) -> Share {
        let weight = weight.min(MAX_WEIGHT);
        let before = self.0.fetch_add(weight, SeqCst);
        Share { weight, before }
    }

    /// Adds `weight` if the total is below `capacity`.
    fn try_add(&self, weight: u64, capacity: u64) -> Option<Share> {
        let weight = weight.min(MAX_WEIGHT);
        let add = |lane: u64| ((lane & WEIGHT_MASK) < capacity).then(|| lane.wrapping_add(weight));
        let before = self.0.try_update(SeqCst, SeqCst, add).ok()?;
        Some(Share { weight, before })
    }

    /// Removes a share, unless the lane was reset after it was added.
    fn remove(&self, share: Share) {
        _ = self.0.try_update(SeqCst, SeqCst, |lane| {
            ((lane ^ share.before) <= WEIGHT_MASK).then(|| lane.wrapping_sub(share.weight))
        });
    }

    fn reset(&self) {
        let next = |lane: u64| Some((lane | WEIGHT_MASK).wrapping_add(1));
        _ = self.0.try_update(SeqCst, SeqCst, next);
    }
}

/// Removes a request from the queue if its caller stops waiting.
struct Queued<'a> {
    gate: &'a Gate,
    principal: &'a Principal,
    connection: ConnectionId,
    arrival: Option<u64>,
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        let Some(arrival) = self.arrival else { return };
        let backlog = &mut *self.gate.backlog.lock();
        let removed = backlog.flows.update(self.principal, |flows| {
            flows.update(&self.connection, |fifo| fifo.remove(arrival))
        });
        if let Some((claim, _)) = removed {
            backlog.bytes -= claim.bytes;
            self.gate.waiting.fetch_sub(1, SeqCst);
        }
    }
}

#[cfg(test)]
mod tests;
