//! Estimates what `reclaim` can return, without waiting for the writer.
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use varve_backend::SpaceEstimates;

use super::{BtreeEngine, Writer};
use crate::out::grown_len;

/// Copies of the writer's counts. A reader during a commit may see counts of two commits.
#[derive(Debug, Default)]
pub(super) struct Estimates {
    live_pages: AtomicU64,
    removable_slack_bytes: AtomicU64,
    /// What open snapshots kept the last `reclaim` from returning.
    pub(super) pinned_bytes: AtomicU64,
}

impl Estimates {
    /// Call this after changing the writer's live pages or its slack.
    pub(super) fn update(&self, writer: &Writer) {
        let live_pages = writer.live_pages();
        self.live_pages.store(live_pages, Relaxed);
        let removable = writer.density.slack.removable(live_pages);
        self.removable_slack_bytes.store(removable, Relaxed);
    }
}

pub(super) fn of(engine: &BtreeEngine) -> SpaceEstimates {
    let estimates = &engine.estimates;
    let total = engine.registry.newest().meta.high_water * engine.page_size;
    // The next commit would restore the room to grow.
    let room = grown_len(total, engine.options.grow_bytes) - total;
    let len = total.max(engine.file_len.load(Relaxed).saturating_sub(room));
    let live_bytes = (2 + estimates.live_pages.load(Relaxed)) * engine.page_size;
    let slack_bytes = estimates.removable_slack_bytes.load(Relaxed);
    SpaceEstimates {
        reclaimable_bytes: len.saturating_sub(live_bytes).saturating_add(slack_bytes),
        pinned_bytes: estimates.pinned_bytes.load(Relaxed),
        // `reclaim` moves nodes into free pages of the same file.
        relocation_bytes: 0,
        reserve_percent: 0,
    }
}

#[cfg(test)]
mod tests {
    use varve_backend::{Batch, Bucket, Engine as _};
    use varve_vfs::SimFs;

    use super::*;
    use crate::options::BtreeOptions;

    #[test]
    fn the_last_commit_is_estimated_while_the_writer_is_busy() {
        const ROWS: Bucket = Bucket::new("rows");
        const VALUE_BYTES: usize = 1 << 20;
        let fs = SimFs::new().shared();
        let engine = BtreeEngine::open(fs, "/db", BtreeOptions::default()).unwrap();
        let (mut put, mut delete) = (Batch::new(), Batch::new());
        put.put(ROWS, "key".into(), vec![1; VALUE_BYTES].into());
        delete.delete(ROWS, "key".into());
        engine.commit(&put).unwrap();
        // This keeps the next commit from trimming the file.
        let _snapshot = engine.snapshot().unwrap();
        let before = engine.space_estimates().reclaimable_bytes;
        engine.commit(&delete).unwrap();

        let _next_commit = engine.writer.lock();
        let after = engine.space_estimates().reclaimable_bytes;
        assert!(before < VALUE_BYTES as u64 / 2, "{before}");
        assert!(after >= VALUE_BYTES as u64, "{after}");
    }
}
