//! Leader notifications.
use tokio::sync::watch;

use super::block_on::block_on;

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
pub struct LeaderWatcher(watch::Receiver<Option<Leadership>>);

impl LeaderWatcher {
    pub(super) fn new(mut receiver: watch::Receiver<Option<Leadership>>) -> Self {
        receiver.mark_changed();
        Self(receiver)
    }

    /// Like [`next`](Iterator::next), without blocking. Dropping the future loses no change.
    pub async fn next_async(&mut self) -> Option<Leadership> {
        self.0.changed().await.ok()?;
        let current = *self.0.borrow_and_update();
        if current.is_none() {
            // No change will follow, so later calls must not wait for one.
            self.0.mark_changed();
        }
        current
    }
}

impl Iterator for LeaderWatcher {
    type Item = Leadership;

    fn next(&mut self) -> Option<Leadership> {
        block_on(self.next_async())
    }
}
