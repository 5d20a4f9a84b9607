//! Keeps the database usable while it lacks disk space or file descriptors.
//!
//! | What fails | Result |
//! |---|---|
//! | A claim on the [`Reserve`] | The write is rejected, and has no effect |
//! | The log | It is closed, and commits go straight to the engine until a new one can be created |
//! | A commit of the engine | It is retried with the reserve's space. If that fails too, the database is *stalled*. |
//!
//! A stalled database keeps its uncommitted writes in memory. Each new write retries them first, and is rejected if that
//! fails. The maintenance thread retries them too.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use varve_backend::{Batch, Direction, Engine, ErrorKind, KeyRange, OnCommit, OnShortage};

use super::log::Log;
use super::reserve::Reserve;
use crate::schema::{KEY, META, META_SCHEDULED_COMPACT};
use crate::signal::Signal;

/// Durable commits between two attempts to replace a closed log.
const COMMITS_PER_LOG_RETRY: u32 = 64;
/// Maintenance ticks after the last change of the engine's size during which the reserve follows it. An idle LSM engine
/// compresses its files meanwhile.
const TRIM_TICKS: u32 = 5;

/// The state that the backend's callbacks share with the database.
pub(super) struct Shortages {
    /// Weak, because a closed database must not stay locked.
    engine: Weak<dyn Engine>,
    log: Option<Arc<dyn Log>>,
    pub reserve: Reserve,
    maintenance: Arc<Signal>,
    /// The engine has met a shortage since a writer last checked.
    pub has_occurred: AtomicBool,
    /// The database has stalled since the maintenance thread last checked.
    pub has_stalled: AtomicBool,
    /// The reserve has lacked space since the shrinker last checked.
    pub needs_space: AtomicBool,
    /// What the previous session left may not be durable, and its log may have unacknowledged records for the next revisions.
    pub is_recovering: AtomicBool,
    commits_without_log: AtomicU32,
    /// The remaining [`TRIM_TICKS`], and the engine's size at the last tick.
    trim_ticks: AtomicU32,
    seen_bytes: AtomicU64,
}

impl Shortages {
    pub(super) fn new(
        engine: &Arc<dyn Engine>,
        log: Option<Arc<dyn Log>>,
        reserve: Reserve,
        maintenance: Arc<Signal>,
    ) -> Arc<Self> {
        Arc::new(Self {
            engine: Arc::downgrade(engine),
            is_recovering: AtomicBool::new(true),
            log,
            reserve,
            maintenance,
            has_occurred: AtomicBool::new(false),
            has_stalled: AtomicBool::new(false),
            needs_space: AtomicBool::new(false),
            commits_without_log: AtomicU32::new(0),
            trim_ticks: AtomicU32::new(TRIM_TICKS),
            seen_bytes: AtomicU64::new(0),
        })
    }

    pub(super) fn on_commit(self: &Arc<Self>) -> OnCommit {
        let this = Arc::clone(self);
        Arc::new(move |stats| {
            this.settle(stats.durable_tag);
            if this.trim_ticks.swap(TRIM_TICKS, Ordering::Relaxed) == 0 {
                this.maintenance.notify();
            }
        })
    }

    pub(super) fn needs_ticks(&self) -> bool {
        self.trim_ticks.load(Ordering::Relaxed) > 0
    }

    /// Shrinks the reserve if nothing was committed since the last tick.
    pub(super) fn tick(&self, engine: &dyn Engine) {
        let count_down = |ticks: u32| ticks.checked_sub(1);
        let ticks = self
            .trim_ticks
            .try_update(Ordering::Relaxed, Ordering::Relaxed, count_down);
        if ticks.is_ok_and(|ticks| ticks < TRIM_TICKS) {
            self.reserve.settle(0, engine);
            self.reserve.trim();
        }
        let bytes = engine.sizes().total_bytes;
        if self.seen_bytes.swap(bytes, Ordering::Relaxed) != bytes {
            self.trim_ticks.fetch_max(TRIM_TICKS - 1, Ordering::Relaxed);
        }
    }

    pub(super) fn on_shortage(self: &Arc<Self>) -> OnShortage {
        let this = Arc::clone(self);
        Arc::new(move |error, batch| this.relieve(error, batch))
    }

    /// Adjusts the reserve to an engine that has all revisions up to `in_engine`.
    pub(super) fn settle(&self, in_engine: u64) {
        if let Some(engine) = self.engine.upgrade() {
            self.reserve.settle(in_engine, &*engine);
        }
    }

    /// Counts a durable commit. Returns whether it should first try to replace a closed log.
    pub(super) fn is_log_retry_due(&self) -> bool {
        let is_closed = |log: &Arc<dyn Log>| log.is_enabled() && !log.accepts_records();
        self.log.as_ref().is_some_and(is_closed) && {
            let commits = self.commits_without_log.fetch_add(1, Ordering::Relaxed);
            commits % COMMITS_PER_LOG_RETRY == COMMITS_PER_LOG_RETRY - 1
        }
    }

    /// Repeats `operation` with the reserve's space if the disk is full. A copy-on-write file system needs space to overwrite.
    pub(super) fn retry(
        &self,
        operation: impl Fn() -> varve_backend::Result<()>,
    ) -> varve_backend::Result<()> {
        match operation() {
            Err(error) if lacks_space(&error) && self.reserve.release() => operation(),
            result => result,
        }
    }

    /// Returns whether the failed operation is worth repeating.
    fn relieve(&self, error: &varve_backend::Error, batch: Option<&Batch>) -> bool {
        advise(error);
        self.has_occurred.store(true, Ordering::Release);
        // This comes first, or the log's next segment could take the reserve's space.
        let mut is_relieved = self.log.as_ref().is_some_and(|log| log.close());
        if lacks_space(error) {
            is_relieved |= self.reserve.release();
            if !is_relieved && let Some((engine, batch)) = self.engine.upgrade().zip(batch) {
                // Any other failure is reported by the next attempt.
                is_relieved = commit_first_deletions(&*engine, batch).unwrap_or(false);
            }
        }
        if !is_relieved && batch.is_some() {
            self.has_stalled.store(true, Ordering::Release);
            self.maintenance.notify();
        }
        is_relieved
    }
}

/// Names the remedy in the error of a full disk. The database does not apply it, because the application has chosen how
/// much history to keep, and the disk may be full only for a moment.
pub(super) fn advise(error: &varve_backend::Error) {
    if lacks_space(error) {
        error.advise(
            "deleted, expired and overwritten values stay in the history, which `db.compact(db.revision())` \
             followed by `db.reclaim()` frees (a full disk can need several rounds)",
        );
    }
}

fn lacks_space(error: &varve_backend::Error) -> bool {
    use std::io::ErrorKind::{QuotaExceeded, StorageFull};
    matches!(error.kind(), ErrorKind::Io { source, .. } if matches!(source.kind(), StorageFull | QuotaExceeded))
}

/// Commits as many of a batch's row deletions as fit, and returns whether there were any. A copy-on-write engine needs
/// space for every page that they change, and frees the old pages only afterwards.
///
/// Only compactions delete rows. Once a compaction is scheduled, any ascending prefix of its deletions is a state that a
/// crash could leave too.
fn commit_first_deletions(engine: &dyn Engine, batch: &Batch) -> varve_backend::Result<bool> {
    let snapshot = engine.snapshot()?;
    let is_schedule = |(key, _): &(&[u8], _)| *key == META_SCHEDULED_COMPACT.as_bytes();
    let schedule = batch.rows(META).find(is_schedule);
    if let Some((_, Some(target))) = schedule {
        let newest = snapshot
            .scan(KEY, &KeyRange::all(), Direction::Backward)?
            .next()?;
        // Both are row keys.
        if newest.is_none_or(|(row, _)| row[..] < *target) {
            return Ok(false);
        }
    }
    let mut rows = Vec::new();
    for (row, value) in batch.rows(KEY) {
        if value.is_none() && snapshot.get_with(KEY, row, &mut |_| ())? {
            rows.push(row);
        }
    }
    drop(snapshot);
    while !rows.is_empty() {
        let mut part = Batch::new();
        if let Some((key, Some(target))) = schedule {
            part.put(
                META,
                Bytes::copy_from_slice(key),
                Bytes::copy_from_slice(target),
            );
        }
        for row in &rows[..rows.len().div_ceil(2)] {
            part.delete(KEY, Bytes::copy_from_slice(row));
        }
        match engine.commit(&part) {
            Err(error) if error.is_shortage() => rows.truncate(rows.len() / 2),
            committed => return committed.map(|()| true),
        }
    }
    Ok(false)
}
