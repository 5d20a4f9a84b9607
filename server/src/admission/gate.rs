//! Bounds the work in flight, and queues the rest fairly: by identity, then by connection.
//!
//! # Invariants
//! 1. A request is admitted while the weight in flight is below the capacity, so any weight gets through eventually.
//! 2. Without a backlog, admission takes no lock.
//! 3. A caller that stops waiting leaves the queue at once and is not charged.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::fair::{Fair, Queue};
use crate::observe::load::{ConnectionId, Principal};

/// The memory that a queued call occupies in addition to its message.
const CALL_BYTES: usize = 2048;
/// When the queue is full, only a connection that holds less than this fraction of it may still add to it.
const SMALL_SHARE: usize = 64;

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
    capacity: u64,
    /// The largest weight that may use the express lane.
    light: u64,
    max_queued_bytes: usize,
    in_flight: AtomicU64,
    /// The weight of light requests that bypassed the queue because their connection had nothing in it.
    express: AtomicU64,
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

/// The right to run. Dropping it admits the next requests.
#[derive(Debug)]
pub(crate) struct Permit {
    gate: Arc<Gate>,
    weight: u64,
    is_express: bool,
}

impl Drop for Permit {
    fn drop(&mut self) {
        if self.is_express {
            self.gate.express.fetch_sub(self.weight, SeqCst);
            return;
        }
        self.gate.in_flight.fetch_sub(self.weight, SeqCst);
        if self.gate.waiting.load(SeqCst) > 0 {
            self.gate.dispatch();
        }
    }
}

impl Gate {
    pub(crate) fn new(capacity: u64, light: u64, max_queued_bytes: usize) -> Self {
        Self {
            capacity,
            light,
            max_queued_bytes,
            in_flight: AtomicU64::new(0),
            express: AtomicU64::new(0),
            waiting: AtomicUsize::new(0),
            backlog: Mutex::default(),
        }
    }

    /// Admits a request if nothing is queued and there is capacity.
    pub(crate) fn try_acquire(self: &Arc<Self>, weight: u64) -> Option<Permit> {
        (self.waiting.load(SeqCst) == 0 && take(&self.in_flight, weight, self.capacity))
            .then(|| self.permit(weight, false))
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
                && claim.weight <= self.light
                && take(&self.express, claim.weight, self.capacity / 2)
            {
                return Some(self.permit(claim.weight, true));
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
        while self.in_flight.load(SeqCst) < self.capacity {
            let (claim, sender) = {
                let backlog = &mut *self.backlog.lock();
                // Another thread may have used the capacity while this one waited for the lock.
                if self.in_flight.load(SeqCst) >= self.capacity {
                    return;
                }
                let next = backlog
                    .flows
                    .serve(|flows| flows.serve(|fifo| fifo.remove(fifo.head()?.1)));
                let Some((claim, sender)) = next else { return };
                backlog.bytes -= claim.bytes;
                self.in_flight.fetch_add(claim.weight, SeqCst);
                self.waiting.fetch_sub(1, SeqCst);
                (claim, sender)
            };
            // Outside the lock, because a permit that cannot be delivered releases itself.
            drop(sender.send(self.permit(claim.weight, false)));
        }
    }

    fn permit(self: &Arc<Self>, weight: u64, is_express: bool) -> Permit {
        Permit {
            gate: Arc::clone(self),
            weight,
            is_express,
        }
    }
}

fn take(used: &AtomicU64, weight: u64, capacity: u64) -> bool {
    used.fetch_update(SeqCst, SeqCst, |used| {
        (used < capacity).then(|| used + weight)
    })
    .is_ok()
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
