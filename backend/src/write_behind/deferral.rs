//! Keeps writes in memory during a shortage, for a caller whose own log can replay them.
//!
//! etcd serves on a full disk until its preallocated WAL is used up, because its database never gives up free pages. Our
//! engines return space or append, so they cannot count on any.
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::owner::OwnedExport;
use super::{Backend, Frozen, Layer, Published, Shared, View};
use crate::{Batch, Error, Export, ImageExport, Op, Result, Run};

const MIN_PAUSE: Duration = Duration::from_millis(500);
/// An attempt costs as much as all deferred writes, so the pause after it is this many times its duration.
const PAUSE_FACTOR: u32 = 10;

impl Backend {
    /// Accepts writes during a [shortage](Error::is_shortage), and retries their commit in the background. The backend
    /// fails once they exceed the backpressure limit in bytes. [`force_commit`](Self::force_commit) returns the shortage.
    #[doc(hidden)]
    pub fn defer_commits_on_shortage(&self) {
        self.shared().defers.store(true, Ordering::Relaxed);
    }

    /// The shortage for which commits are currently deferred.
    #[doc(hidden)]
    pub fn deferred_by(&self) -> Option<Error> {
        let queue = self.shared().queue.lock();
        let (_, error) = queue.attempts.stall.as_ref()?;
        (self.shared().defers(error) && queue.failure.is_none()).then(|| error.clone())
    }

    /// [`force_commit`](Self::force_commit) for a caller that does not rely on durability. Returns whether it committed.
    #[doc(hidden)]
    pub fn commit_or_defer(&self) -> Result<bool> {
        if self.deferred_by().is_some() {
            return Ok(false);
        }
        match self.force_commit() {
            Err(error) if self.shared().defers(&error) && self.failure().is_none() => Ok(false),
            result => result.map(|()| true),
        }
    }

    /// Exports all writes whose guards have ended, including deferred ones.
    #[doc(hidden)]
    pub fn export_all(&self) -> Result<Box<dyn Export>> {
        if self.commit_or_defer()? {
            return self.export();
        }
        self.shared().freeze_now();
        let current = Arc::clone(&self.shared().published.read().0);
        let owner = current.owner.clone();
        // The open layer is left out, because `put_latest` changes it for existing views.
        let frozen = Arc::new(Published {
            layers: current.layers[1..].to_vec(),
            snapshot: Arc::clone(&current.snapshot),
            owner: owner.clone(),
        });
        let snapshot = Arc::new(View::new(frozen, u64::MAX));
        let image = Box::new(owner.heard(ImageExport::new(snapshot))?);
        Ok(Box::new(OwnedExport { image, owner }))
    }
}

impl Shared {
    pub(super) fn defers(&self, error: &Error) -> bool {
        error.is_shortage() && self.defers.load(Ordering::Relaxed)
    }

    /// Replaces the oldest frozen batches, `work`, by their net effect. That frees the values which were deleted since,
    /// and keeps each retry from adding a layer that reads must search. Call this under the commit lock.
    pub(super) fn merge_frozen(&self, work: &[Frozen], batch: &Batch) {
        let [_, .., newest] = work else { return };
        let (layer, mut packed) = (Arc::new(Layer::default()), 0);
        for bucket in batch.buckets() {
            if batch.creates(bucket) {
                layer.create_bucket(bucket, 0);
            }
            // A merge must not enlarge the backlog, so a compaction's deletions stay packed. Single keys take precedence
            // over a run, and may lie within its range if they are written after it.
            let mut deleted = Run::default();
            for (key, _) in batch.ops(bucket).filter(|(_, op)| matches!(op, Op::Delete)) {
                deleted.push(key, &[]);
            }
            for run in deleted.pack(true) {
                let rows = run.len();
                packed += rows * usize::from(layer.write_run(bucket, Arc::new(run), 0));
            }
            for (key, op) in batch.ops(bucket).filter(|(_, op)| matches!(op, Op::Put(_))) {
                layer.write(bucket, key.clone(), op.clone(), 0);
            }
        }
        let mut queue = self.queue.lock();
        let merged = Frozen {
            layer: Arc::clone(&layer),
            ops: batch.len(),
            packed,
            bytes: batch.bytes(),
            // A guard may have raised it meanwhile.
            tag: queue.frozen[work.len() - 1].tag,
            stamp: work.iter().rev().find_map(|frozen| frozen.stamp.clone()),
            trailer: work.iter().rev().find_map(|frozen| frozen.trailer),
            generation: newest.generation,
        };
        queue.frozen.splice(..work.len(), [merged]);
        let (published, _) = &mut *self.published.write();
        let mut layers = published.layers.clone();
        layers.splice(layers.len() - work.len().., [layer]);
        *published = Arc::new(Published {
            layers,
            snapshot: Arc::clone(&published.snapshot),
            owner: published.owner.clone(),
        });
    }
}

pub(super) fn pause_after(attempt: Duration) -> Duration {
    MIN_PAUSE.max(attempt * PAUSE_FACTOR)
}
