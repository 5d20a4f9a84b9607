//! Leader notifications.
use std::sync::Arc;

use super::watched::{Watched, block_on};

/// The leader as one member knows it.
///
/// A leader that is cut off or paused learns late that it has been replaced, so two members can both report
/// `is_leader`, though never for the same term. Use `term` as a fencing token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Leadership {
    /// The leader's ID, or `None` if this member knows no leader.
    pub leader: Option<u64>,
    /// The Raft term in which this member observed the change.
    pub term: u64,
    /// Whether this member is the leader.
    pub is_leader: bool,
}

/// Reports the current [`Leadership`] and then its changes; see [`Replica::watch_leader`](crate::Replica::watch_leader).
///
/// A slow reader skips to the newest state. The watcher ends when the replica stops, fails or is removed, and a
/// member that was the leader must then stop acting as one.
#[derive(Debug)]
pub struct LeaderWatcher {
    /// `None` once the replica has ended.
    current: Arc<Watched<Option<Leadership>>>,
    reported: Option<Leadership>,
}

impl LeaderWatcher {
    pub(super) fn new(current: Arc<Watched<Option<Leadership>>>) -> Self {
        Self {
            current,
            reported: None,
        }
    }

    /// Like [`next`](Iterator::next), without blocking. Dropping the future loses no change.
    pub async fn next_async(&mut self) -> Option<Leadership> {
        let reported = self.reported;
        let changed = self
            .current
            .wait_for(|current| (current.is_none() || *current != reported).then_some(*current));
        self.reported = changed.await;
        self.reported
    }
}

impl Iterator for LeaderWatcher {
    type Item = Leadership;

    fn next(&mut self) -> Option<Leadership> {
        block_on(self.next_async())
    }
}
