//! Keeps a nearly full database writable.
//!
//! Every member warns from 80% of its quota, and reclaims free pages while the reserve (`member::quota`) rejects
//! writes. With `--nospace-auto-compact`, it also compacts old history and clears its own NOSPACE alarm. It only
//! proposes etcd's own requests, so the other members can be etcd members.
mod history;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use varve_proto::etcdserverpb::alarm_request::AlarmAction;
use varve_proto::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType, CompactionRequest};
use varve_proto::rpc::{Code, RpcError, Status};
use varve_syntax::format_duration;

use crate::config::EngineKind;
use crate::member::core::Core;
use crate::member::quota::reserve_bytes;
use crate::runtime::{spawn_blocking, unix_ms};
use history::History;

const TICK: Duration = Duration::from_millis(500);
/// How often a warning is repeated.
const LOG_INTERVAL: Duration = Duration::from_mins(5);
/// How long the search for the fastest-growing prefix may delay recovery.
const GROWTH_TIMEOUT: Duration = Duration::from_secs(30);
/// How often free pages are reclaimed without a new compaction. A reader can pin them during an earlier attempt.
const RECLAIM_INTERVAL: Duration = Duration::from_secs(5);
/// Bounds of the pause between compactions, which doubles while the database stays nearly full.
const MIN_COMPACTION_PAUSE: Duration = Duration::from_secs(1);
const MAX_COMPACTION_PAUSE: Duration = Duration::from_mins(1);
/// Minimum time between two clearings of the alarm.
const CLEAR_INTERVAL: Duration = Duration::from_secs(10);

/// The background task.
pub(crate) async fn run(core: Arc<Core>) {
    let config = core.config();
    // Without a quota, an alarm from an earlier run can still be cleared.
    let quota = config.quota_bytes().unwrap_or(u64::MAX);
    let mut task = Task {
        core: &core,
        quota,
        threshold: threshold(quota, config.max_request_bytes as u64),
        history: config.limits.nospace_auto_compact.map(History::new),
        reclaimed_after: 0,
        compaction_pause: MIN_COMPACTION_PAUSE,
        last: LastTimes::default(),
    };
    loop {
        tokio::time::sleep(TICK).await;
        if let Err(error) = task.step().await
            && task.last.failure.restart_after(LOG_INTERVAL)
        {
            tracing::warn!(%error, "failed to free database space; retrying");
        }
    }
}

/// The size from which history is compacted, and below which the alarm is cleared. It is 90% of the quota, or less if
/// that leaves no room for the reserve and one request.
fn threshold(quota: u64, max_request_bytes: u64) -> u64 {
    let needed = reserve_bytes(quota) + max_request_bytes.min(quota / 4);
    quota - needed.max(quota / 10)
}

/// The last time that something happened.
#[derive(Default)]
struct Timer(Option<Instant>);

impl Timer {
    /// Restarts the timer and returns true if `interval` has passed, or if it has never run.
    fn restart_after(&mut self, interval: Duration) -> bool {
        let is_due = self.0.is_none_or(|last| last.elapsed() >= interval);
        if is_due {
            self.0 = Some(Instant::now());
        }
        is_due
    }
}

#[derive(Default)]
struct LastTimes {
    warning: Timer,
    reserve_warning: Timer,
    failure: Timer,
    young_history: Timer,
    live_data: Timer,
    reclaim: Timer,
    compression: Timer,
    compaction: Timer,
    clearing: Timer,
}

struct Task<'a> {
    core: &'a Core,
    quota: u64,
    threshold: u64,
    /// Present with `--nospace-auto-compact`.
    history: Option<History>,
    /// The compact revision at the last reclaim.
    reclaimed_after: i64,
    compaction_pause: Duration,
    last: LastTimes,
}

impl Task<'_> {
    async fn step(&mut self) -> Result<(), Status> {
        let core = self.core;
        // Compressing early keeps writes from waiting for it at the quota.
        if self.is_above_warning() && self.last.compression.restart_after(RECLAIM_INTERVAL) {
            core.compress_database().await;
        }
        let reserve_active = self.report().await;
        let Some(history) = &mut self.history else {
            if reserve_active {
                self.reclaim().await?;
            }
            return Ok(());
        };
        history.observe_clocks(Instant::now(), unix_ms());
        let has_alarm = self.has_own_alarm();
        if !has_alarm && !self.is_nearly_full() {
            self.compaction_pause = MIN_COMPACTION_PAUSE;
            return Ok(());
        }
        // Decide on current data: this member may be catching up, and the size lags behind applied writes.
        core.linearizable_read().await?;
        core.commit_backend().await?;
        // Reclaiming comes first, because it loses no history.
        if self.is_nearly_full() && !self.reclaim().await? {
            return Ok(());
        }
        if self.is_nearly_full() {
            self.compact().await
        } else if has_alarm {
            self.clear_alarm().await
        } else {
            Ok(())
        }
    }

    fn is_above_warning(&self) -> bool {
        self.core.quota_used_bytes() >= self.quota / 5 * 4
    }

    fn is_nearly_full(&self) -> bool {
        self.core.quota_used_bytes() >= self.threshold || self.core.is_reserve_active()
    }

    fn has_own_alarm(&self) -> bool {
        self.core.alarms().contains(&AlarmMember {
            member_id: self.core.member_id(),
            alarm: AlarmType::Nospace.into(),
        })
    }

    /// Logs the warnings. Returns whether the reserve is active.
    async fn report(&mut self) -> bool {
        let core = self.core;
        let (used, reserve_active) = (core.quota_used_bytes(), core.is_reserve_active());
        if self.is_above_warning() && self.last.warning.restart_after(LOG_INTERVAL) {
            let growth = tokio::time::timeout(GROWTH_TIMEOUT, core.fastest_growing_prefix()).await;
            let growth = growth.ok().flatten().filter(|(_, rate)| *rate > 0.0);
            tracing::warn!(
                current_db_size_bytes = used,
                quota_size_bytes = self.quota,
                fastest_growing_prefix = growth.as_ref().map(|(prefix, _)| prefix.as_str()),
                growth_bytes_per_second = growth.as_ref().map(|(_, rate)| rate.round()),
                "database size is approaching the backend quota"
            );
        }
        if reserve_active && self.last.reserve_warning.restart_after(LOG_INTERVAL) {
            tracing::warn!(
                current_db_size_bytes = used,
                quota_size_bytes = self.quota,
                reserve_bytes = reserve_bytes(self.quota),
                "rejecting writes to keep the rest of the backend quota for Kubernetes' compactor"
            );
        }
        reserve_active
    }

    /// Compresses an LSM store, or shrinks a B+tree file, whose free and thin pages count against the quota. The engines do
    /// this during commits, but there are none while writes are rejected. Returns false if a compaction has to finish first.
    async fn reclaim(&mut self) -> Result<bool, Status> {
        let store = self.core.store().clone();
        let compacted = store.compact_revision();
        if compacted > 0 && !store.compaction_done(compacted) {
            return Ok(false);
        }
        let interval = if compacted == std::mem::replace(&mut self.reclaimed_after, compacted) {
            RECLAIM_INTERVAL
        } else {
            Duration::ZERO
        };
        if !self.last.reclaim.restart_after(interval) {
            return Ok(true);
        }
        if self.core.config().engine.unwrap_or_default() != EngineKind::Btree {
            self.core.compress_database().await;
            return Ok(true);
        }
        let bytes_before = self.core.quota_used_bytes();
        let min_bytes = self.quota.min(bytes_before) / 1000;
        // Repeated attempts for little space must not interrupt every backup.
        let min_excluding_bytes = if interval.is_zero() {
            min_bytes
        } else {
            self.quota / 100
        };
        let readers = Arc::clone(self.core.readers());
        let reclaimed = spawn_blocking(move || {
            let backend = store.backend();
            let bytes = backend.engine().space_estimates().reclaimable_bytes;
            let _exclusion = (bytes > min_excluding_bytes).then(|| readers.exclude());
            let is_worthwhile = bytes > min_bytes;
            is_worthwhile.then(|| backend.reclaim()).transpose()
        });
        let reclaimed = reclaimed.await.map_err(|_| RpcError::Stopped)?;
        reclaimed.map_err(|error| Status::unknown(error.to_string()))?;
        let bytes_after = self.core.quota_used_bytes();
        if bytes_before.saturating_sub(bytes_after) > self.quota / 100 {
            tracing::info!(bytes_before, bytes_after, "reclaimed free database pages");
        }
        Ok(true)
    }

    /// Compacts the history that is old enough, or logs why there is none. A serving learner leaves this to the voters.
    async fn compact(&mut self) -> Result<(), Status> {
        let (core, Some(history)) = (self.core, &mut self.history) else {
            return Ok(());
        };
        if core.is_passive_learner() {
            return Ok(());
        }
        let now_ms = unix_ms();
        history.observe_clocks(Instant::now(), now_ms);
        let min_age = format_duration(history.min_age());
        // Revision 1 is the empty store.
        let compacted = core.store().compact_revision().max(1);
        let old_enough = history.newest_old_revision(core.times(), now_ms);
        let Some(revision) = old_enough.filter(|revision| *revision > compacted) else {
            self.explain(compacted, &min_age);
            return Ok(());
        };
        if !self.last.compaction.restart_after(self.compaction_pause) {
            return Ok(());
        }
        let request = CompactionRequest {
            revision,
            physical: false,
        };
        match core.process_for(&core.itself(), &request).await {
            Ok(_) => {
                self.compaction_pause = (2 * self.compaction_pause).min(MAX_COMPACTION_PAUSE);
                core.metrics().quota().auto_compactions.inc();
                tracing::warn!(
                    revision,
                    min_age,
                    "compacted history because the database is nearly full"
                );
                Ok(())
            }
            // Another member or a client was faster.
            Err(error) if error.code() == Code::OutOfRange => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn explain(&mut self, compacted: i64, min_age: &str) {
        let used = self.core.quota_used_bytes();
        if compacted < self.core.store().revision() {
            if self.last.young_history.restart_after(LOG_INTERVAL) {
                tracing::warn!(
                    current_db_size_bytes = used,
                    min_age,
                    "cannot free space yet: no history is known to be older than --nospace-auto-compact"
                );
            }
        } else if compacted <= self.reclaimed_after.max(1)
            && self.last.live_data.restart_after(LOG_INTERVAL)
        {
            tracing::warn!(
                current_db_size_bytes = used,
                threshold_bytes = self.threshold,
                "cannot free space: all history is compacted; delete keys or raise --quota-backend-bytes"
            );
        }
    }

    async fn clear_alarm(&mut self) -> Result<(), Status> {
        let core = self.core;
        if !self.has_own_alarm() || !self.last.clearing.restart_after(CLEAR_INTERVAL) {
            return Ok(());
        }
        let request = AlarmRequest {
            action: AlarmAction::Deactivate.into(),
            member_id: core.member_id(),
            alarm: AlarmType::Nospace.into(),
        };
        core.process_for(&core.itself(), &request).await?;
        core.metrics().quota().alarms_cleared.inc();
        tracing::info!(
            current_db_size_bytes = core.quota_used_bytes(),
            "cleared this member's NOSPACE alarm"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_threshold_leaves_room_for_the_reserve_and_a_request() {
        const REQUEST: u64 = 3 << 19;
        assert_eq!(threshold(2_000_000_000, REQUEST), 1_800_000_000);
        for quota in [8 << 20, 64 << 20, 100 << 30, u64::MAX] {
            assert!(threshold(quota, REQUEST) + REQUEST <= quota - reserve_bytes(quota));
        }
        assert_eq!(threshold(1000, REQUEST), 500);
    }
}
