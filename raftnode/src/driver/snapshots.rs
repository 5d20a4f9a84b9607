//! Saved and sent snapshots, and the log compaction that follows them.
use std::sync::atomic::Ordering;

use varve_proto::raftpb::{Message, MessageType, Snapshot};
use varve_raft::{SnapshotStatus, Storage};

use super::{Driver, Work};
use crate::progress::ClusterProgress;

/// Bytes of applied entries that a single voter keeps in memory. It has no followers that could need them.
const SOLE_VOTER_LOG_BYTES: usize = 1 << 20;

/// The memory for entries that wait to be applied.
const MAX_UNAPPLIED_BYTES: usize = 128 << 20;

impl Driver {
    /// Whether a follower that applies slowly has to drop this append. The leader sends it again after a heartbeat.
    pub(super) fn is_backlogged(&self, message: &Message) -> bool {
        // Uncommitted entries alone never block an append, because it may be the one that commits them.
        let applied = self.published.applied.get();
        message.r#type() == MessageType::MsgApp
            && !message.entries.is_empty()
            && self.published.commit.load(Ordering::Relaxed) > applied
            && (self.unapplied_bytes() > self.install_backlog + MAX_UNAPPLIED_BYTES
                || self.is_wal_full(applied))
    }

    /// Whether the unapplied entries fill the WAL. A learner's do not stay in memory, so nothing else limits them.
    fn is_wal_full(&self, applied: u64) -> bool {
        !self.is_installing(applied) && self.log.is_full_after(applied, MAX_UNAPPLIED_BYTES as u64)
    }

    fn is_installing(&self, applied: u64) -> bool {
        self.log.first_index().is_ok_and(|it| it - 1 > applied)
    }

    /// The memory that the log uses beyond the limit for applied entries.
    fn unapplied_bytes(&self) -> usize {
        self.log.bytes().saturating_sub(self.limits.log_bytes)
    }

    pub(super) fn snapshot_saved(&mut self, snapshot: Snapshot, work: &mut Work) {
        let index = snapshot.metadata.index;
        self.log.set_snapshot(snapshot);
        if self.outgoing.hold(self.ticks) {
            tracing::info!(
                index,
                "skipped Raft log compaction: a snapshot transfer is in progress"
            );
        }
        self.unreleased = Some(index);
        self.release_log(work);
        self.observer.snapshot_saved(index);
    }

    pub(super) fn release_log(&mut self, work: &mut Work) {
        self.release_to_snapshot(work);
        self.release_excess(work);
    }

    /// Enforces the WAL's limit in bytes, which overrides every reason to keep entries before the snapshot.
    fn release_excess(&self, work: &mut Work) {
        let Some(excess) = self.log.excess(self.published.applied.get()) else {
            return;
        };
        let progress = ClusterProgress::of(&self.raw);
        let catching_up =
            (progress.members.iter()).filter(|it| it.is_replicating || it.recent_active);
        let needed = if self.outgoing.hold(self.ticks) {
            0
        } else {
            let limit = self.retention.limit(&progress);
            catching_up.map(|it| it.matched).fold(limit, u64::min)
        };
        let index = excess.index.min(needed).max(excess.forced_index);
        let index = index.min(self.raw.basic_status().applied);
        if index > excess.released_index {
            work.release = Some(self.log.release_to(index));
        }
    }

    /// Compacts the log up to the last saved snapshot, except for the entries kept for followers, unless it is still needed.
    fn release_to_snapshot(&mut self, work: &mut Work) {
        let Some(saved) = self.unreleased.filter(|_| !self.outgoing.hold(self.ticks)) else {
            return;
        };
        // A snapshot can overtake the apply thread's report, and a campaign reads the entries that seem unapplied.
        let wanted = saved.saturating_sub(self.limits.catch_up_entries);
        let index = wanted.min(self.raw.basic_status().applied);
        self.unreleased.take_if(|_| index == wanted);
        let limit = self.retention.limit(&ClusterProgress::of(&self.raw));
        work.release = Some(self.log.release_to(index.min(limit)));
    }

    pub(super) fn review_retention(&mut self) {
        let last_index = self.log.last_index().unwrap_or_default();
        self.retention
            .tick(self.ticks, last_index, || ClusterProgress::of(&self.raw));
    }

    pub(super) fn snapshot_sent(&mut self, id: u64, ok: bool) {
        if !ok {
            self.outgoing.failed(id, self.ticks);
            self.report_failed_snapshots();
        } else if self.outgoing.delivered(id, self.ticks) {
            self.retention.snapshot_delivered(id, self.ticks);
            self.raw.report_snapshot(id, SnapshotStatus::Finish);
        }
    }

    pub(super) fn report_failed_snapshots(&mut self) {
        for id in self.outgoing.due_failures(self.ticks) {
            self.raw.report_snapshot(id, SnapshotStatus::Failure);
        }
    }

    /// Stops serving the entries that the state machine withholds.
    pub(super) fn withhold_log(&self) {
        let withheld = self.published.withheld.load(Ordering::Relaxed);
        if withheld > 0 && self.log.first_index().is_ok_and(|first| first <= withheld) {
            // The core still reads the entries that it does not know to be applied.
            let applied = self.raw.basic_status().applied;
            self.log
                .withhold_to(withheld.min(applied).min(self.durable.get()));
        }
    }

    /// Keeps the log in memory within its bounds, and publishes the log's sizes.
    pub(super) fn trim_log(&mut self) {
        let bytes = if self.is_sole_voter() {
            SOLE_VOTER_LOG_BYTES
        } else {
            self.limits.log_bytes
        };
        // Past the durable index, the store can still hold entries that the applied ones are about to replace.
        let (applied, durable) = (self.published.applied.get(), self.durable.get());
        self.log.trim(applied.min(durable), bytes);
        let published = &self.published;
        // A learner reads its backlog back from the WAL. A voter would have to read all of it before each campaign.
        if published.is_learner.load(Ordering::Relaxed) {
            self.log
                .trim(durable, bytes.saturating_add(MAX_UNAPPLIED_BYTES / 2));
        }
        // No leader keeps its log for a long install, so dropping appends would lead to one snapshot after another.
        if self.is_installing(applied) || self.unapplied_bytes() < self.install_backlog {
            self.install_backlog = self.unapplied_bytes();
        }
        published
            .log_bytes
            .store(self.log.bytes() as u64, Ordering::Relaxed);
        published
            .appended_bytes
            .store(self.log.appended_bytes(), Ordering::Relaxed);
    }
}
