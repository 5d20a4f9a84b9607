//! Detects that a light connection shares the log with a busy one. Times are in microseconds.
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// The half-life of a connection's recent cost. Time advances in epochs of this length.
const HALF_LIFE: u64 = 500_000;
/// The epochs for which a light connection counts as active after a request.
const ACTIVE_EPOCHS: u64 = 5;
/// A connection is light if the busiest one's recent cost is more than this multiple of its own.
const LIGHT_RATIO: u64 = 16;

/// A race can lose an update, which only delays the detection.
#[derive(Debug, Default)]
pub(super) struct Contention {
    /// The recent cost of the busiest connection.
    busiest: AtomicU64,
    end_epoch: AtomicU64,
}

impl Contention {
    /// Adds `cost` to the connection's counter `recent`.
    pub(super) fn record(&self, now: u64, recent: &AtomicU64, cost: u64) {
        let epoch = now / HALF_LIFE;
        let own = decayed(recent.load(Relaxed), epoch).saturating_add(cost);
        if cost > 0 {
            recent.store(stamped(own, epoch), Relaxed);
        }
        let busiest = decayed(self.busiest.load(Relaxed), epoch);
        // The conditions keep most requests from writing to a cache line that all threads read.
        if own > busiest + busiest / 8 {
            self.busiest.store(stamped(own, epoch), Relaxed);
        } else if own < busiest / LIGHT_RATIO
            && self.end_epoch.load(Relaxed) < epoch + ACTIVE_EPOCHS
        {
            self.end_epoch.store(epoch + ACTIVE_EPOCHS, Relaxed);
        }
    }

    pub(super) fn is_active(&self, now: u64) -> bool {
        now / HALF_LIFE < self.end_epoch.load(Relaxed)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unequal_connections_contend() {
        let (contention, busy) = (Contention::default(), [0; 10].map(AtomicU64::new));
        let run = |millis: std::ops::Range<u64>| {
            for now in millis.clone() {
                for connection in &busy {
                    contention.record(now * 1000, connection, 6_000);
                }
            }
            contention.is_active(millis.end * 1000)
        };
        assert!(!run(0..3000));
        contention.record(3_000_000, &AtomicU64::new(0), 0);
        assert!(run(3000..5000));
        assert!(!run(5000..5500));
    }

    #[test]
    fn a_recent_cost_halves_across_the_wrap_of_its_epoch() {
        let stored = stamped(800, EPOCH_MASK);
        let epochs = [0, 1, 2, 4, 100].map(|age| EPOCH_MASK - 1 + age);
        assert_eq!(
            epochs.map(|epoch| decayed(stored, epoch)),
            [800, 800, 400, 100, 0]
        );
    }
}
