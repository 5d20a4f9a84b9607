//! Sizes the write gate, so that a busy connection cannot keep a long queue in Raft ahead of a light one.
//!
//! The gate orders only the requests that it holds back. Those that it has admitted run in log order, so a light
//! request waits for all of them. While a light connection is active, the window therefore follows the latency of the
//! busy connections' writes. Otherwise it follows their demand. ADR 20 has the reasoning.
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::cost::{MAX_WRITE_WINDOW, MIN_WRITE_WINDOW};
use super::gate::Gate;
use crate::observe::metrics::micros;

/// The time between two adjustments. All times here are in microseconds.
const INTERVAL: u64 = 100_000;
/// The queuing delay that busy connections may cause.
const TARGET_DELAY: u64 = 10_000;
/// How long a light connection or another member counts as active after a request.
const ACTIVE: u64 = 2_000_000;
/// The half-life of a connection's recent cost.
const HALF_LIFE: u64 = 500_000;
/// A connection is light if the busiest one's recent cost is more than this multiple of its own.
const LIGHT_RATIO: u64 = 16;
/// A minimum latency is forgotten after one or two periods of this many intervals with a nearly empty pipeline.
const BASELINE_INTERVALS: u32 = 100;
const NO_SAMPLE: u64 = u64::MAX;

/// The controller of one gate's capacity.
///
/// Requests update the counters without read-modify-write operations. A race can lose an update, which only delays
/// an adjustment.
#[derive(Debug)]
pub(crate) struct Window {
    gate: Arc<Gate>,
    began: Instant,
    interval_end: AtomicU64,
    contended_until: AtomicU64,
    /// Until when other members count as writing.
    shared_until: AtomicU64,
    /// Until when an expensive write continues a series.
    series_until: AtomicU64,
    /// The recent cost of the busiest connection.
    busiest: AtomicU64,
    /// The lowest latency of a busy connection's write in this interval.
    latency: AtomicU64,
    controller: Mutex<Controller>,
}

impl Window {
    pub(super) fn new(gate: Arc<Gate>, now: Instant) -> Self {
        gate.set_capacity(MIN_WRITE_WINDOW);
        Self {
            gate,
            began: now,
            interval_end: AtomicU64::new(0),
            contended_until: AtomicU64::new(0),
            shared_until: AtomicU64::new(0),
            series_until: AtomicU64::new(0),
            busiest: AtomicU64::new(0),
            latency: AtomicU64::new(NO_SAMPLE),
            controller: Mutex::new(Controller::new()),
        }
    }

    /// Whether a light connection has recently shared the log with a busy one.
    pub(crate) fn is_contended(&self) -> bool {
        self.interval_end.load(Relaxed) < self.contended_until.load(Relaxed)
    }

    /// Whether no light connection and no other member has recently used the log.
    pub(crate) fn is_exclusive(&self) -> bool {
        !self.is_contended() && self.interval_end.load(Relaxed) >= self.shared_until.load(Relaxed)
    }

    /// Whether an expensive write must wait for this member's turn.
    ///
    /// The first of a series always does, because other members may be starting theirs at the same moment.
    pub(crate) fn needs_turn(&self, now: Instant) -> bool {
        let now = micros(now.duration_since(self.began));
        let is_first = self.series_until.swap(now + ACTIVE, Relaxed) <= now;
        is_first || !self.is_exclusive()
    }

    /// Records a request that depended on the log. A read has a `cost` of 0.
    ///
    /// `recent` is the connection's counter, and `latency` is the time from the proposal to the end of the apply.
    /// `foreign_writes` returns a count of the applied writes that came from other members.
    pub(crate) fn record(
        &self,
        now: Instant,
        recent: &AtomicU64,
        cost: u64,
        latency: Option<Duration>,
        foreign_writes: impl FnOnce() -> u64,
    ) {
        let now = micros(now.duration_since(self.began));
        if now >= self.interval_end.load(Relaxed) {
            self.adjust(now, foreign_writes());
        }
        let clock = self.interval_end.load(Relaxed);
        let epoch = clock / HALF_LIFE;
        let own = decayed(recent.load(Relaxed), epoch).saturating_add(cost);
        if cost > 0 {
            recent.store(stamped(own, epoch), Relaxed);
        }
        let busiest = decayed(self.busiest.load(Relaxed), epoch);
        if own < busiest / LIGHT_RATIO {
            if self.contended_until.load(Relaxed) < clock + ACTIVE {
                self.contended_until.store(clock + ACTIVE, Relaxed);
            }
            return;
        }
        // The margin keeps most requests from writing to a cache line that all threads read.
        if own > busiest + busiest / 8 {
            self.busiest.store(stamped(own, epoch), Relaxed);
        }
        let latency = latency.map_or(NO_SAMPLE, micros);
        if latency < self.latency.load(Relaxed) {
            self.latency.store(latency, Relaxed);
        }
    }

    #[cold]
    fn adjust(&self, now: u64, foreign_writes: u64) {
        let mut controller = self.controller.lock();
        if now < self.interval_end.load(Relaxed) {
            return;
        }
        self.interval_end.store(now + INTERVAL, Relaxed);
        if std::mem::replace(&mut controller.foreign_writes, foreign_writes) != foreign_writes {
            self.shared_until.store(now + INTERVAL + ACTIVE, Relaxed);
        }
        let latency = Some(self.latency.swap(NO_SAMPLE, Relaxed)).filter(|min| *min != NO_SAMPLE);
        let window = controller.next(self.gate.take_peak(), latency, self.is_contended());
        self.gate.set_capacity(window);
    }
}

/// A recent cost shares its word with the number of the half-life in which it was stored.
const EPOCH_BITS: u32 = 24;
const EPOCH_MASK: u64 = (1 << EPOCH_BITS) - 1;

fn stamped(cost: u64, epoch: u64) -> u64 {
    (cost.min(u64::MAX >> EPOCH_BITS) << EPOCH_BITS) | (epoch & EPOCH_MASK)
}

fn decayed(stamped: u64, epoch: u64) -> u64 {
    match epoch.wrapping_sub(stamped) & EPOCH_MASK {
        // Another thread has already entered the next epoch.
        EPOCH_MASK => stamped >> EPOCH_BITS,
        age => (stamped >> EPOCH_BITS) >> age.min(63),
    }
}

#[derive(Debug)]
struct Controller {
    window: u64,
    /// The lowest latency in the current and in the previous period. It estimates the latency without a queue.
    baseline: [u64; 2],
    quiet_intervals: u32,
    /// The count of other members' writes at the last adjustment.
    foreign_writes: u64,
}

impl Controller {
    fn new() -> Self {
        Self {
            window: MIN_WRITE_WINDOW,
            baseline: [NO_SAMPLE; 2],
            quiet_intervals: 0,
            foreign_writes: 0,
        }
    }

    /// Returns the next window, given an interval's peak weight in flight and its lowest latency.
    ///
    /// The lowest latency is high only if a queue lasted for the whole interval, so bursts and short disk stalls do
    /// not shrink the window.
    fn next(&mut self, peak: u64, latency: Option<u64>, is_contended: bool) -> u64 {
        let used = self.window.min(peak);
        let overload = latency.and_then(|latency| {
            let baseline = self.baseline(latency, used);
            let target = baseline + baseline / 4 + TARGET_DELAY;
            (latency > target).then_some((latency, target))
        });
        let wanted = match overload {
            _ if !is_contended => MAX_WRITE_WINDOW,
            Some((latency, target)) => (used.saturating_mul(target) / latency).max(used / 4),
            None => self.window + self.window / 4,
        };
        // An unused window shrinks, so that a sudden flood starts slowly.
        self.window = wanted
            .min(peak.saturating_mul(4))
            .clamp(MIN_WRITE_WINDOW, MAX_WRITE_WINDOW);
        self.window
    }

    /// The estimate can rise only while this member adds no queue, so it does not drift up under lasting load.
    fn baseline(&mut self, latency: u64, used: u64) -> u64 {
        self.quiet_intervals += u32::from(used <= MIN_WRITE_WINDOW);
        if self.quiet_intervals == BASELINE_INTERVALS {
            (self.baseline, self.quiet_intervals) = ([latency, self.baseline[0]], 0);
        }
        self.baseline[0] = self.baseline[0].min(latency);
        self.baseline[0].min(self.baseline[1])
    }
}

#[cfg(test)]
mod tests;
