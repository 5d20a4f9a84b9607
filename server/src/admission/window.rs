//! Collects the events of concurrent requests into rounds, and sizes the write gate as the policy says.
//!
//! The gate orders only the requests that it holds back. Those that it has admitted run in log order, so a light
//! request waits for all of them.
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::contention::Contention;
use super::gate::Gate;
use super::policy::{CONTENDED_DELAY, LogState, Policy, Round};
use crate::observe::metrics::micros;

/// A round lasts at least this long, and until a write that was proposed in it has ended.
const MIN_ROUND_MICROS: u64 = 50_000;

/// The steps of one write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteTimes {
    pub(crate) proposed: Instant,
    /// An estimate that errs on the early side.
    pub(crate) committed: Instant,
    pub(crate) applied: Instant,
}

/// Times are stored as microseconds since `began`. A race can lose a sample, which only delays an adjustment.
#[derive(Debug)]
pub(crate) struct Window {
    gate: Arc<Gate>,
    began: Instant,
    contention: Contention,
    round_began: AtomicU64,
    /// The lowest latency in this round.
    latency: AtomicU64,
    policy: Mutex<Policy>,
}

impl Window {
    pub(super) fn new(gate: Arc<Gate>, now: Instant) -> Self {
        let policy = Policy::new();
        gate.set_capacity(policy.window());
        Self {
            gate,
            began: now,
            contention: Contention::default(),
            round_began: AtomicU64::new(0),
            latency: AtomicU64::new(u64::MAX),
            policy: Mutex::new(policy),
        }
    }

    /// Records the arrival of a write, or of a linearizable read with a `cost` of 0. `recent` is the connection's counter.
    pub(crate) fn arrived(&self, now: Instant, recent: &AtomicU64, cost: u64) {
        self.contention.record(self.clock(now), recent, cost);
    }

    /// Records a write that was applied or has timed out.
    pub(crate) fn ended(&self, times: WriteTimes, log: impl FnOnce() -> LogState) {
        let (proposed, now) = (self.clock(times.proposed), self.clock(times.applied));
        let round_began = self.round_began.load(Relaxed);
        // Its latency reflects an earlier window.
        if proposed < round_began {
            return;
        }
        let latency = now.saturating_sub(proposed);
        if latency < self.latency.load(Relaxed) {
            self.latency.store(latency, Relaxed);
        }
        if now < round_began + MIN_ROUND_MICROS {
            return;
        }
        let mut policy = self.policy.lock();
        if self.round_began.load(Relaxed) == round_began {
            self.round_began.store(now, Relaxed);
            policy.end_round(Round {
                latency: Duration::from_micros(self.latency.swap(u64::MAX, Relaxed).min(latency)),
                commit_latency: times.committed.duration_since(times.proposed),
                peak: self.gate.take_peak(),
                is_contended: self.contention.is_active(now),
                length: Duration::from_micros(now - round_began),
                log: log(),
            });
            self.gate.set_capacity(policy.window());
        }
    }

    /// How long a write should keep its permit after it `ran` in the state machine.
    pub(crate) fn pause(&self, waited: Duration, ran: Duration) -> Option<Duration> {
        let pause = (ran > CONTENDED_DELAY && self.gate.has_backlog())
            .then(|| self.policy.lock().pause(waited, ran));
        pause.filter(|pause| !pause.is_zero())
    }

    fn clock(&self, at: Instant) -> u64 {
        micros(at.duration_since(self.began))
    }
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
