//! The state machine's notifications to its owner.
use std::time::Duration;

use varve_proto::raftpb::ConfState;
use varve_raftnode::membership::Cluster;

/// Receives notifications on the apply thread. `()` ignores them.
pub trait ApplyObserver: Send + Sync {
    /// A request of type `op` was applied.
    fn applied(&self, _op: &'static str, _success: bool, _took: Duration) {}

    /// The entry at `index` was applied, and no later one has begun.
    fn reached(&self, _index: u64) {}

    /// Whether [`reached`](Self::reached) must be called for each of the next entries, instead of once per group.
    fn wants_each_entry(&self) -> bool {
        false
    }

    /// The installation of a received snapshot has started or ended.
    fn restoring(&self, _in_progress: bool) {}

    /// The membership was loaded or has changed.
    fn membership_changed(&self, _cluster: &Cluster) {}

    /// Whether an operator has kept a state that the log does not produce.
    fn departs_from_log(&self) -> bool {
        false
    }

    /// Raft has reported its configuration at the entry that is being applied.
    fn raft_configured(&self, _state: &ConfState) {}
}

impl ApplyObserver for () {}
