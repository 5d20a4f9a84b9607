//! The response to a slow or hung disk (`docs/adr/0019-fault-tolerance.md`).
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{Driver, Work};
use crate::state_machine::{DiskState, Mitigation};

/// The memory bound for unsynced entries. Beyond it, the member stops applying them and requests no more.
const MAX_UNSYNCED_BYTES: usize = 64 << 20;
/// A follower sends receipts while a write is older than this. On a healthy disk they would only add messages.
const RECEIPTS_AFTER: Duration = Duration::from_millis(20);
/// Election timeouts that a stuck member must keep up before it accepts clients again.
const RECOVERY_TIMEOUTS: u64 = 2;

#[derive(Debug, Default)]
pub(super) struct DiskResponse {
    state: DiskState,
    /// The highest index that a read has had to wait for.
    read_index: u64,
    /// The index that had to be applied as of some tick, and that tick.
    apply_goal: (u64, u64),
    apply_lags: bool,
    stuck_until: u64,
    next_warning: u64,
    next_transfer: u64,
}

impl DiskResponse {
    /// Whether this member syncs and applies entries as fast as the cluster commits them.
    pub(super) fn keeps_up(&self) -> bool {
        self.state == DiskState::Healthy && !self.apply_lags
    }

    pub(super) fn read_needs(&mut self, index: u64) {
        self.read_index = self.read_index.max(index);
    }
}

impl Driver {
    fn has_room_for_unsynced(&self) -> bool {
        self.durable.allows_unsynced() && self.stall.unsynced_bytes() < MAX_UNSYNCED_BYTES
    }

    /// Called at the start of each turn.
    pub(crate) fn adapt_to_disk(&mut self) {
        let is_late = self
            .stall
            .age(self.now)
            .is_some_and(|age| age > RECEIPTS_AFTER);
        self.raw
            .set_send_receipts(is_late && self.has_room_for_unsynced());
    }

    /// Publishes the durable index and returns whether the core has work to hand out.
    pub(super) fn has_ready(&mut self, work: &mut Work) -> bool {
        if let Some(index) = self.raw.durable_commit() {
            self.durable.advance(index);
            debug_assert!(
                self.durable.allows_unsynced() || self.applying <= self.durable.get(),
                "a state machine without a commit limit got entries that are not durable"
            );
        }
        // An export persists the state, so it has to run at a durable index.
        if self.applying <= self.durable.get() {
            work.applies.append(&mut self.exports);
        }
        self.raw
            .set_apply_unsynced(self.exports.is_empty() && self.has_room_for_unsynced());
        self.raw.has_ready()
    }

    /// Called on each tick.
    pub(super) fn watch_disk(&mut self) {
        let election_ticks = self.limits.election_ticks;
        let is_slow = self.stall.tick(self.now);
        let apply_lags = self.apply_lags();
        self.disk.apply_lags = apply_lags;
        let age = self.stall.age(self.now).unwrap_or_default();
        let is_stalled = age
            > self
                .limits
                .tick
                .saturating_mul(u32::try_from(election_ticks).unwrap_or(u32::MAX));
        let falls_behind =
            is_stalled && (apply_lags || !self.raw.leader_has_extensions() && self.has_leader());
        if is_slow && (falls_behind || self.stall.unsynced_bytes() >= MAX_UNSYNCED_BYTES) {
            self.disk.stuck_until = self.ticks + RECOVERY_TIMEOUTS * election_ticks;
        }
        if is_stalled && self.ticks >= self.disk.next_warning {
            self.disk.next_warning = self.ticks + 10 * election_ticks;
            tracing::warn!(
                node = self.id,
                ?age,
                "a WAL write has been stalled for longer than the election timeout"
            );
        }

        let state = if self.ticks < self.disk.stuck_until {
            DiskState::Stuck
        } else if self.stall.slow_ticks() > election_ticks {
            DiskState::Slow
        } else {
            DiskState::Healthy
        };
        if std::mem::replace(&mut self.disk.state, state) != state {
            self.observer.disk_changed(state);
        }
        let tolerated = u64::from(self.limits.stalled_sync_timeouts) * election_ticks;
        if is_slow
            && tolerated > 0
            && (self.stall.slow_ticks() > tolerated || state == DiskState::Stuck)
        {
            self.transfer_off_slow_disk();
        }
    }

    /// Whether an entry that is known to be committed has waited an election timeout to be applied.
    fn apply_lags(&mut self) -> bool {
        if self.published.applied.get() >= self.disk.apply_goal.0 {
            let commit = self.published.commit.load(Ordering::Relaxed);
            self.disk.apply_goal = (commit.max(self.disk.read_index), self.ticks);
        }
        self.ticks >= self.disk.apply_goal.1 + self.limits.election_ticks
    }

    fn transfer_off_slow_disk(&mut self) {
        if !self.leads() || self.ticks < self.disk.next_transfer {
            return;
        }
        let Some(successor) = self.best_successor() else {
            return;
        };
        // A transfer that fails blocks proposals for an election timeout, so attempts are spaced out.
        self.disk.next_transfer = self.ticks
            + (u64::from(self.limits.stalled_sync_timeouts) + 1) * self.limits.election_ticks;
        tracing::warn!(
            node = self.id,
            successor = %format_args!("{successor:x}"),
            "transferring leadership because this member's disk is slower than its peers'"
        );
        self.observer.mitigated(Mitigation::LeadershipTransfer);
        self.begin_transfer(successor, true);
    }
}
