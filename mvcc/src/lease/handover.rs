//! Carries the remaining time of leases from one leader to the next.
use std::time::Duration;

use parking_lot::MutexGuard;

use super::Lessor;

/// The remaining times of a lessor's leases when it stopped being primary; see [`Lessor::hand_over`].
#[derive(Debug, Default)]
pub struct LeaseHandover {
    restores: u64,
    /// ID, incarnation and remaining milliseconds.
    leases: Vec<(i64, u64, u64)>,
}

impl Lessor {
    /// Like [`demote`](Self::demote), and records how long each lease had left.
    pub fn hand_over(&self) -> LeaseHandover {
        let now = self.clock.now_ms();
        let mut state = self.state.lock();
        state.cleared.clear();
        let Some(term) = state.term.take() else {
            return LeaseHandover::default();
        };
        let leases = state.leases.iter().map(|(id, lease)| {
            (
                *id,
                lease.incarnation,
                term.expiry_ms(lease).saturating_sub(now),
            )
        });
        let handover = LeaseHandover {
            restores: state.restores,
            leases: leases.collect(),
        };
        // The term is freed after the lock is released.
        drop(state);
        handover
    }

    /// The recorded time of each lease that has not been revoked since, even if its ID was granted again.
    pub fn remaining(&self, handover: &LeaseHandover) -> Vec<(i64, Duration)> {
        let state = self.state.lock();
        let is_same = |id, incarnation| {
            state.restores == handover.restores
                && state
                    .leases
                    .get(&id)
                    .is_some_and(|lease| lease.incarnation == incarnation)
        };
        let live = handover
            .leases
            .iter()
            .filter(|(id, incarnation, _)| is_same(*id, *incarnation));
        live.map(|(id, _, ms)| (*id, Duration::from_millis(*ms)))
            .collect()
    }

    /// Shortens the leases that were neither granted nor renewed since the last [`promote`](Self::promote) to the times
    /// from [`remaining`](Self::remaining).
    ///
    /// The times must come from the immediately preceding primary, after it has applied everything that this store had
    /// applied at its promotion. Otherwise a lease could end early.
    pub fn adopt(&self, remaining: &[(i64, Duration)]) {
        let now = self.clock.now_ms();
        let mut state = self.state.lock();
        let promotion = state.terms;
        for (id, left) in remaining {
            MutexGuard::bump(&mut state);
            let Some((term, leases)) = state.timed().filter(|(term, _)| term.number == promotion)
            else {
                return;
            };
            if let Some(lease) = leases.by_id.get_mut(id) {
                term.shorten(
                    *id,
                    lease,
                    now.saturating_add(u64::try_from(left.as_millis()).unwrap_or(u64::MAX)),
                );
            }
        }
    }
}
