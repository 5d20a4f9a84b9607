//! Computes the write window from the latency of writes. It has no clock and no shared state. ADR 20 has the reasoning.
//!
//! The window shrinks after two rounds above a target latency, and grows below it.
//!
//! - **The target** is the baseline latency plus a margin, which is much smaller while a light client shares the member
//!   with a busy one.
//! - **The signal** is the lowest latency in a round of at least 50 ms, which bursts and short disk stalls do not
//!   raise.
//! - **An unused window** holds 40 MB/s for the target latency, so a burst on a long link needs no slow start.
//! - **The baseline** is measured while the member has little in flight. Under load it can only fall. A leader change
//!   doubles it, because a follower needs two round trips.
//! - **Each member keeps half of an equal share** of the bytes in flight, and at least one request.
//! - **A write that runs for over 10 ms** is more than the smallest window can absorb. If it waited behind other
//!   entries and more are queued, it keeps its permit while each other member runs one. Without this, the backlog
//!   outlasts short leases.
use std::time::Duration;

use super::baseline::Baseline;
use super::cost::WRITTEN_BYTE;

/// One put of 100 KB, or 150 small puts.
const MIN_WINDOW: u64 = 1_000_000;
/// The largest window that is granted before its effect has been seen: about 10 MB of values.
const MAX_INITIAL_WINDOW: u64 = 128_000_000;
/// The assumed speed of a cluster, about 40 MB/s.
const NANOS_PER_COST: u64 = 2;
/// The queuing delay that writes may cause while a light connection is active.
pub(super) const CONTENDED_DELAY: Duration = Duration::from_millis(10);
/// The same without one. It protects the clients of other members.
const UNCONTENDED_DELAY: Duration = Duration::from_millis(150);
/// Well below the request timeout, so that queued writes do not fail because of a pause.
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// What happened since the window last changed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Round {
    /// The lowest latency of the writes that were proposed in this round. It is high only if a queue lasted.
    pub(super) latency: Duration,
    /// The last write's latency without the time in the state machine.
    pub(super) commit_latency: Duration,
    /// The highest cost in flight.
    pub(super) peak: u64,
    pub(super) is_contended: bool,
    pub(super) length: Duration,
    pub(super) log: LogState,
}

/// What a member knows about the shared log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogState {
    pub(crate) leader: u64,
    pub(crate) members: u32,
    /// A running total over the writes of all members.
    pub(crate) appended_bytes: u64,
}

#[derive(Debug)]
pub(super) struct Policy {
    window: u64,
    baseline: Baseline,
    /// The latency of the last round.
    latency: Duration,
    /// Whether the last round used less than half of its window.
    is_idle: bool,
    /// The pause after an expensive write, as a multiple of its run time.
    pace: f64,
    /// How long the window must not grow, because latency is low only due to a pause.
    hold: Duration,
    /// The log at the end of the last round.
    log: LogState,
}

impl Policy {
    pub(super) fn new() -> Self {
        Self {
            window: initial_window(Baseline::default()),
            baseline: Baseline::default(),
            latency: Duration::ZERO,
            is_idle: true,
            pace: 0.0,
            hold: Duration::ZERO,
            log: LogState::default(),
        }
    }

    /// The cost of the writes that may be in flight.
    pub(super) fn window(&self) -> u64 {
        self.window
    }

    pub(super) fn end_round(&mut self, round: Round) {
        let before = std::mem::replace(&mut self.log, round.log);
        let was_idle = std::mem::replace(&mut self.is_idle, round.peak < self.window / 2);
        if before.leader != round.log.leader {
            // Unless the member was idle, the write may have waited for the election.
            let is_clean =
                self.baseline.mean.is_zero() || was_idle && round.length > 2 * round.latency;
            let measured = round.commit_latency * u32::from(is_clean);
            // A former leader now needs two round trips. Later rounds correct an estimate that is too high.
            self.baseline.mean = measured.max(2 * self.baseline.mean.min(round.latency));
            self.window = initial_window(self.baseline);
            return;
        }
        let used = self.window.min(round.peak);
        // Members have different targets. Half of an equal share keeps the one with the lowest from starving.
        let appended = round
            .log
            .appended_bytes
            .saturating_sub(before.appended_bytes);
        let shared = scale(appended * WRITTEN_BYTE, round.latency, round.length);
        let share = shared / u64::from(2 * round.log.members.max(1));
        if used <= (share + share / 4).max(4 * MIN_WINDOW) && shared <= MAX_INITIAL_WINDOW {
            // Even a member that the others hold at its share must learn of a slower network.
            // One stall must not count for much.
            let cap = 4 * target(self.baseline, true);
            self.baseline.add_quiet(
                round.latency.min(round.commit_latency).min(cap),
                Duration::from_nanos(shared * NANOS_PER_COST),
            );
        } else {
            self.baseline.add_loaded(round.latency);
        }
        let target = target(self.baseline, round.is_contended);
        self.hold = self.hold.saturating_sub(round.length);
        // A single slow round is more often a slow sync than a queue.
        let lasting = round
            .latency
            .min(std::mem::replace(&mut self.latency, round.latency));
        let wanted = if lasting > target {
            // This empties the queue, which also exposes a baseline that is too high.
            scale(used, target, lasting) / 2
        } else if !self.hold.is_zero() {
            self.window
        } else {
            let at_target = scale(used, target, round.latency);
            // Latency reacts a round late, so a full step would overshoot. The constant lets the members converge.
            let grown = used.midpoint(at_target).min(2 * used) + MIN_WINDOW / 2;
            if self.is_idle {
                initial_window(self.baseline).max(2 * used)
            } else {
                grown.max(self.window)
            }
        };
        self.window = wanted.max(share.min(2 * used)).max(MIN_WINDOW);
    }

    /// How long a write that blocked the state machine keeps its permit. No window is smaller than one write.
    ///
    /// If it `waited` behind others, each other member gets time for one, with a margin for the slowest to keep up.
    pub(super) fn pause(&mut self, waited: Duration, ran: Duration) -> Duration {
        self.pace = if waited > ran / 4 {
            f64::from(self.log.members.saturating_sub(1)) * 1.5
        } else {
            self.pace * 0.98
        };
        // The next write needs the baseline to reach the state machine.
        let pause = ran
            .mul_f64(self.pace)
            .saturating_sub(self.baseline.mean)
            .min(MAX_PAUSE);
        self.hold = self.hold.max(2 * pause);
        pause
    }
}

fn scale(cost: u64, numerator: Duration, denominator: Duration) -> u64 {
    let scaled = u128::from(cost) * numerator.as_nanos() / denominator.as_nanos().max(1);
    u64::try_from(scaled).unwrap_or(u64::MAX)
}

fn target(baseline: Baseline, is_contended: bool) -> Duration {
    let delay = if is_contended {
        CONTENDED_DELAY
    } else {
        UNCONTENDED_DELAY
    };
    baseline.limit() + delay
}

/// What a cluster handles within the target, so that a burst on a long link needs no slow start.
fn initial_window(baseline: Baseline) -> u64 {
    let cost = u64::try_from(target(baseline, true).as_nanos() / u128::from(NANOS_PER_COST));
    cost.unwrap_or(u64::MAX).min(MAX_INITIAL_WINDOW)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_leader_at_every_write_does_not_compound() {
        let (mut policy, latency) = (Policy::new(), Duration::from_millis(2));
        for leader in 1..100 {
            policy.end_round(Round {
                latency,
                commit_latency: latency,
                peak: 1,
                is_contended: false,
                length: Duration::from_secs(1),
                log: LogState {
                    leader,
                    ..LogState::default()
                },
            });
            assert!(policy.baseline.mean <= 2 * latency);
        }
    }
}
