//! What the quota checks remember between requests.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Uncommitted writes may amount to one part in this many of the free space. The rest allows for page overhead and for
/// writes through other members.
const UNCOMMITTED_SHARE: u64 = 8;

/// The last part of the quota, which only Kubernetes' compactor and deletes may use: 5%, within limits.
pub(crate) fn reserve_bytes(quota: u64) -> u64 {
    (quota / 20).clamp(256 << 10, 512 << 20).min(quota / 4)
}

/// The state of the quota checks.
#[derive(Debug, Default)]
pub(crate) struct Quota {
    /// Whether a request is proposing the alarm.
    pub(super) raising: AtomicBool,
    /// Cost of the admitted writes that the database size may not include yet.
    pub(super) uncommitted_bytes: AtomicU64,
    /// Held by the write that waits for a commit. Other writes queue here.
    pub(super) committing: tokio::sync::Mutex<()>,
    /// Held while the database is being compressed. It has the time of the last failure.
    pub(super) compressing: Arc<tokio::sync::Mutex<Option<tokio::time::Instant>>>,
    /// Cost of the last write that was rejected to protect the reserve.
    pub(super) rejected_bytes: AtomicU64,
}

impl Quota {
    /// Counts a write, unless the uncommitted bytes would then exceed their share of `free_bytes`.
    pub(super) fn try_count(&self, cost: u64, free_bytes: u64) -> bool {
        let add = |bytes: u64| {
            Some(bytes.saturating_add(cost)).filter(|sum| *sum <= free_bytes / UNCOMMITTED_SHARE)
        };
        self.uncommitted_bytes
            .try_update(Ordering::Relaxed, Ordering::Relaxed, add)
            .is_ok()
    }
}
