//! Moving frozen batches into the engine.
//!
//! Runs on the thread "backend-commit", or on the caller's thread of a manual backend. An idle backend
//! does not wake it: it parks until the first operation of a batch sets a deadline, and frees at most once
//! what views still read when it parked.
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::MutexGuard;

use super::deferral::pause_after;
use super::{BACKPRESSURE_FACTOR, CommitStats, Frozen, Layer, Published, Queue, Shared, Writer};
use crate::run::BYTES_PER_PACKED_ROW;
use crate::stamp::DeferredStamp;
use crate::{Batch, Error, ErrorKind, Result, Stamp};

/// Approximate memory that an operation uses in addition to its key and value.
const BYTES_PER_OP: usize = 128;

/// Full batches that are frozen when the backend counts as congested.
const CONGESTION_FACTOR: usize = 2;

/// The pause between two calls of [`Engine::trim`](crate::Engine::trim), which leaves the disk to the WAL.
const TRIM_PAUSE: Duration = Duration::from_millis(30);

pub(super) fn spawn(shared: Arc<Shared>) -> Result<JoinHandle<()>> {
    std::thread::Builder::new()
        .name("backend-commit".into())
        .spawn(move || {
            let guard = PanicGuard(shared);
            guard.0.run();
        })
        .map_err(|source| Error::io("start thread", "backend-commit", source))
}

/// A callback or engine that panics on the committer must not leave its waiters asleep.
struct PanicGuard(Arc<Shared>);

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let error = ErrorKind::Engine("the committer thread panicked".into()).into();
            if self.0.keep_failure(None, &error) {
                self.0.report_failure(&error);
            }
        }
    }
}

impl Shared {
    fn run(&self) {
        let mut queue = self.queue.lock();
        let mut trim = None;
        while !queue.stop {
            if queue.failure.is_some() || queue.attempts.is_paused() {
                match queue.attempts.retry_at.filter(|_| queue.failure.is_none()) {
                    None => self.wake.wait(&mut queue),
                    Some(due) if Instant::now() < due && !self.exceeds_memory(&queue) => {
                        self.wake.wait_until(&mut queue, due);
                    }
                    Some(_) => {
                        // Later deletions can make the batch fit.
                        MutexGuard::unlocked(&mut queue, || self.freeze_now());
                        queue.attempts.request();
                    }
                }
                continue;
            }
            if self.committable(&queue) > 0 {
                // Its error is kept in the queue, where all who wait for it look.
                trim = MutexGuard::unlocked(&mut queue, || {
                    self.commit_frozen().ok()?;
                    trim.or_else(|| self.trim())
                });
                continue;
            }
            // While a batch waits for the limit, freezing more of them would only slow down reads.
            let batch = queue.deadline.filter(|_| queue.frozen.is_empty());
            let retired = self.retired.lock().due();
            let Some(next) = batch.into_iter().chain(retired).chain(trim).min() else {
                self.wake.wait(&mut queue);
                continue;
            };
            let now = Instant::now();
            if now < next {
                self.wake.wait_until(&mut queue, next);
            } else if batch.is_some_and(|due| due <= now) {
                MutexGuard::unlocked(&mut queue, || self.freeze_now());
            } else if trim.is_some_and(|due| due <= now) {
                trim = MutexGuard::unlocked(&mut queue, || self.trim());
            } else {
                MutexGuard::unlocked(&mut queue, || self.free_retired());
            }
        }
        drop(queue);
        let left = std::mem::take(&mut *self.retired.lock());
        drop(left);
    }

    /// Trims the engine's files by one step, and returns when the next one is due.
    fn trim(&self) -> Option<Instant> {
        let _commit = self.commit.lock();
        let engine = Arc::clone(&self.engine.read());
        engine.trim().then(|| Instant::now() + TRIM_PAUSE)
    }

    /// Frees committed batches that no view reads any more.
    fn free_retired(&self) {
        let gone = self.retired.lock().sweep(Instant::now(), &self.options);
        drop(gone);
    }

    /// Closes the open batch and puts an empty one in its place, unless it is empty.
    pub(super) fn freeze(&self, writer: &mut Writer) {
        if writer.ops == 0 && writer.tag <= writer.frozen_tag {
            return;
        }
        #[cfg(feature = "failpoints")]
        fail::fail_point!("beforeStartDBTxn");
        writer.generation += 1;
        let mut queue = self.queue.lock();
        queue.deadline = None;
        let mut published = self.published.write();
        let layer = Arc::clone(&published.0.layers[0]);
        let mut layers = Vec::with_capacity(published.0.layers.len() + 1);
        layers.push(Arc::new(Layer::default()));
        layers.extend(published.0.layers.iter().cloned());
        let snapshot = Arc::clone(&published.0.snapshot);
        let owner = published.0.owner.clone();
        published.0 = Arc::new(Published {
            layers,
            snapshot,
            owner,
        });
        drop(published);
        queue.frozen.push(Frozen {
            layer,
            ops: writer.ops,
            packed: writer.packed,
            bytes: writer.bytes,
            tag: writer.tag,
            stamp: writer.stamp.take(),
            trailer: writer.trailer.take(),
            generation: writer.generation,
        });
        writer.frozen_tag = writer.tag;
        writer.ops = 0;
        writer.packed = 0;
        writer.bytes = 0;
        #[cfg(feature = "failpoints")]
        fail::fail_point!("afterStartDBTxn");
    }

    /// Freezes as soon as no guard is open; returns the generation that contains everything ended so
    /// far.
    pub(super) fn freeze_now(&self) -> u64 {
        let mut writer = self.writer.lock();
        self.freeze(&mut writer);
        writer.generation
    }

    pub(super) fn force_commit(&self) -> Result<()> {
        let wanted = self.freeze_now();
        if self.options.manual {
            self.commit_frozen()?;
        }
        let mut queue = self.queue.lock();
        let attempt = queue.attempts.request();
        self.wake.notify_one();
        loop {
            if let Some(error) = &queue.failure {
                return Err(error.clone());
            }
            if queue.committed >= wanted {
                let dropped = queue.dropped.contains(&wanted);
                return if dropped {
                    Err(ErrorKind::Superseded.into())
                } else {
                    Ok(())
                };
            }
            if let Some(error) = queue.attempts.error_since(attempt) {
                return Err(error.clone());
            }
            if queue.stop {
                return Err(ErrorKind::Closed.into());
            }
            if self.is_blocked_for_good(&queue) {
                return Err(ErrorKind::AboveCommitLimit.into());
            }
            self.done.wait(&mut queue);
        }
    }

    /// Whether less than the backpressure limit is frozen.
    pub(super) fn has_room(&self) -> bool {
        !self.is_full(&self.queue.lock())
    }

    pub(super) fn is_congested(&self) -> bool {
        let queue = self.queue.lock();
        if self.options.manual
            || queue.failure.is_some()
            || queue.attempts.stall.is_some()
            || queue.stop
            || self.is_blocked_for_good(&queue)
        {
            return false;
        }
        let (ops, bytes) = self.backlog(&queue);
        ops / CONGESTION_FACTOR >= self.options.batch_limit.max(1)
            || bytes / CONGESTION_FACTOR >= self.options.batch_bytes.max(1)
    }

    /// The frozen operations and bytes that count towards backpressure.
    fn backlog(&self, queue: &Queue) -> (usize, usize) {
        // Without a committer thread, there is no commit to overlap with.
        let max_packed = if self.options.manual {
            usize::MAX
        } else {
            self.options.batch_limit
        };
        queue.frozen.iter().fold((0, 0), |(ops, bytes), f| {
            (
                ops + (f.ops - f.packed) + f.packed.min(max_packed),
                bytes + f.bytes + f.packed * BYTES_PER_PACKED_ROW,
            )
        })
    }

    fn is_full(&self, queue: &Queue) -> bool {
        if self.committable(queue) < queue.frozen.len() {
            return self.exceeds_memory(queue);
        }
        let (ops, bytes) = self.backlog(queue);
        ops > self.options.batch_limit.saturating_mul(BACKPRESSURE_FACTOR)
            || bytes > self.max_bytes()
    }

    /// The only limit on batches that cannot be committed yet.
    fn exceeds_memory(&self, queue: &Queue) -> bool {
        let (ops, bytes) = self.backlog(queue);
        bytes.saturating_add(ops.saturating_mul(BYTES_PER_OP)) > self.max_bytes()
    }

    fn max_bytes(&self) -> usize {
        self.options.batch_bytes.saturating_mul(BACKPRESSURE_FACTOR)
    }

    /// Waits until less than the backpressure limit is frozen.
    pub(super) fn wait_for_room(&self) {
        let mut queue = self.queue.lock();
        while queue.failure.is_none()
            && queue.attempts.stall.is_none()
            && !queue.stop
            && self.is_full(&queue)
            && !self.is_blocked_for_good(&queue)
        {
            if self.options.manual {
                // There is no thread to wait for; its error is kept in the queue.
                drop(MutexGuard::unlocked(&mut queue, || self.commit_frozen()));
            } else {
                self.done.wait(&mut queue);
            }
        }
    }

    /// Commits the frozen batches up to the limit as one. Returns whether there were any.
    pub(super) fn commit_frozen(&self) -> Result<bool> {
        let commit = self.commit.lock();
        let (attempt, work): (_, Vec<Frozen>) = {
            let mut queue = self.queue.lock();
            if let Some(error) = &queue.failure {
                return Err(error.clone());
            }
            let work = queue.frozen[..self.committable(&queue)].to_vec();
            (queue.attempts.start(), work)
        };
        let Some(generation) = work.last().map(|newest| newest.generation) else {
            return Ok(false);
        };
        let (attempted_at, mut batch) = (Instant::now(), Batch::new());
        for frozen in &work {
            frozen.layer.append_to(&mut batch);
        }
        let stamp = work.iter().rev().find_map(|frozen| frozen.stamp.as_ref());
        let trailer = work.iter().rev().find_map(|frozen| frozen.trailer);
        if stamp.is_some() || trailer.is_some() {
            let previous = self.published.read().0.snapshot.stamp();
            let stamp = stamp.map(DeferredStamp::compute);
            batch.set_stamp(Stamp::updated(previous, stamp, trailer));
        }
        let engine = Arc::clone(&self.engine.read());
        let began = Instant::now();
        #[cfg(feature = "failpoints")]
        fail::fail_point!("beforeCommit");
        let outcome = if batch.is_empty() {
            Ok(())
        } else {
            self.commit_with_retries(&*engine, &batch)
        };
        #[cfg(feature = "failpoints")]
        fail::fail_point!("afterCommit");
        let duration = began.elapsed();
        if outcome.as_ref().is_err_and(|error| self.defers(error)) {
            self.merge_frozen(&work, &batch);
        }
        let may_defer =
            |error: &Error| self.defers(error) && !self.exceeds_memory(&self.queue.lock());
        let snapshot = match outcome.and_then(|()| engine.snapshot()) {
            Ok(snapshot) => snapshot,
            Err(error) if self.tolerates(&error) || may_defer(&error) => {
                let retry_at = Instant::now() + pause_after(attempted_at.elapsed());
                let attempts = &mut self.queue.lock().attempts;
                attempts.stall = Some((attempt, error.clone()));
                attempts.retry_at = self.defers(&error).then_some(retry_at);
                self.done.notify_all();
                return Err(error);
            }
            Err(error) => {
                let first = self.keep_failure(None, &error);
                drop(commit);
                if first {
                    self.report_failure(&error);
                }
                return Err(error);
            }
        };
        let (tag, old) = {
            let mut queue = self.queue.lock();
            let old = self.publish(snapshot, work.len());
            // The guard may have raised the tag of the newest batch meanwhile.
            let tag = queue.frozen[work.len() - 1].tag;
            queue.frozen.drain(..work.len());
            queue.committed = generation;
            queue.attempts.stall = None;
            queue.counts.commits += 1;
            queue.counts.ops += batch.len() as u64;
            queue.counts.bytes += batch.bytes() as u64;
            self.durable_tag.fetch_max(tag, Ordering::AcqRel);
            (tag, old)
        };
        self.done.notify_all();
        drop(commit);
        drop(old);
        self.report(&CommitStats {
            ops: batch.len(),
            bytes: batch.bytes(),
            duration,
            durable_tag: tag,
        });
        drop(batch);
        if !self.options.manual {
            self.retired.lock().add(work, Instant::now());
            self.free_retired();
        }
        Ok(true)
    }

    /// Views from here on read the engine's newest snapshot; it holds exactly the batches that were
    /// committed, because no commit runs meanwhile.
    pub(super) fn refresh_snapshot(&self) -> Result<()> {
        let commit = self.commit.lock();
        let snapshot = self.engine.read().snapshot()?;
        let old = self.publish(snapshot, 0);
        drop(commit);
        drop(old);
        Ok(())
    }

    /// The oldest `count` layers are in this snapshot.
    #[must_use = "it may be the last to hold a snapshot: it goes when no lock is held"]
    pub(super) fn publish(
        &self,
        snapshot: Arc<dyn crate::Snapshot>,
        count: usize,
    ) -> Arc<Published> {
        let mut published = self.published.write();
        let mut layers = published.0.layers.clone();
        layers.truncate(layers.len() - count);
        let owner = published.0.owner.clone();
        let fresh = Arc::new(Published {
            layers,
            snapshot,
            owner,
        });
        std::mem::replace(&mut published.0, fresh)
    }

    fn report(&self, stats: &CommitStats) {
        let callbacks = self.on_durable.lock().clone();
        for callback in callbacks {
            callback(stats.durable_tag);
        }
        if let Some(callback) = &self.options.on_commit {
            callback(*stats);
        }
    }
}
