//! `--bootstrap-defrag-threshold-megabytes`: gives unused space of the database back before the member serves.

use varve_backend::Result;
use varve_mvcc::store::Store;

/// Gives back what the database does not use, if that is at least `threshold` bytes.
pub(super) fn give_back_unused(store: &Store, threshold: u64) -> Result<()> {
    let backend = store.backend();
    let unused_bytes = backend.engine().space_estimates().reclaimable_bytes;
    if unused_bytes < threshold {
        tracing::info!(
            unused_bytes,
            threshold_bytes = threshold,
            "skipping defragmentation"
        );
        return Ok(());
    }
    let reclaimed = match backend.reclaim() {
        Err(error) if backend.failure().is_none() => {
            tracing::warn!(%error, "failed to defragment");
            return Ok(());
        }
        reclaimed => reclaimed?,
    };
    tracing::info!(
        bytes_before = reclaimed.bytes_before,
        bytes_after = reclaimed.bytes_after,
        "finished defragmenting"
    );
    Ok(())
}
