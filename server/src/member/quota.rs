//! Checks writes against the backend quota before they are proposed.
//!
//! The NOSPACE alarm makes every member reject puts. That locks out Kubernetes' compactor, which must update
//! `compact_rev_key` before it compacts. If the store has that key, this member therefore rejects other writes slightly
//! below the quota and does not raise the alarm. Without the key, the behavior is etcd's.
//!
//! The database size only includes committed batches, so a burst of writes could jump over the reserve. Near the quota,
//! writes are counted as they are admitted, and wait for a backend commit when too many bytes are outstanding.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::Instant;
use varve_backend::Sizes;
use varve_machine::apply::quota::{counted_bytes, database_sizes, txn_cost};
use varve_machine::apply::txn::{FlatTxn, Op};
use varve_proto::etcdserverpb::AlarmRequest;
use varve_proto::etcdserverpb::PutRequest;
use varve_proto::rpc::{RpcError, Status};

use super::core::Core;
pub(crate) use super::quota_state::reserve_bytes;
use crate::admission::prefix_quota::{Reservation, growth};
use crate::config::EngineKind;
use crate::runtime::spawn_blocking;

/// The key through which Kubernetes' API servers coordinate compaction.
pub(crate) const COMPACTOR_KEY: &[u8] = b"compact_rev_key";
/// Its value is a revision in decimal.
const MAX_COMPACTOR_VALUE_BYTES: usize = 20;
/// Further from the reserve than this, uncommitted writes cannot reach it and are not counted.
const FAR_BYTES: u64 = 1 << 30;
/// How long writes wait for a commit. A slow disk must not stop a member that can serve from memory.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause after a failed compression. An attempt can fill the disk for a moment, so requests must not repeat it.
const COMPRESSION_RETRY: Duration = Duration::from_secs(5);

impl Core {
    /// The sizes for `Status` and the metrics, which clients compare with the quota.
    pub(crate) fn database_sizes(&self) -> Sizes {
        database_sizes(self.config().engine.unwrap_or_default(), self.store())
    }

    /// The database size that counts against the quota, as of the last backend commit.
    pub(crate) fn quota_used_bytes(&self) -> u64 {
        let engine = self.config().engine.unwrap_or_default();
        counted_bytes(engine, self.database_sizes())
    }

    /// On `lsm`, compresses the database, and returns the size of what was committed before, or of the key index if that is
    /// larger. Equal data then counts the same on every member, whether it came from clients, the log or a snapshot.
    /// `None` if it failed, now or just before.
    pub(crate) async fn compress_database(&self) -> Option<u64> {
        if self.config().engine != Some(EngineKind::Lsm) {
            return None;
        }
        // The work keeps the lock if its caller is canceled.
        let mut failed_at = Arc::clone(&self.quota().compressing).lock_owned().await;
        if failed_at.is_some_and(|time| time.elapsed() < COMPRESSION_RETRY) {
            return None;
        }
        let engine = self.store().backend().engine();
        let compressed = spawn_blocking(move || {
            let outcome = engine.compress();
            *failed_at = outcome.is_err().then(Instant::now);
            outcome
        });
        let warn = |error: &dyn std::error::Error| tracing::warn!(%error, "failed to compress the database");
        let outcome = compressed.await.inspect_err(|error| warn(error)).ok()?;
        let bytes = outcome.inspect_err(|error| warn(error)).ok()?;
        Some(bytes.max(self.store().index_size_bytes()))
    }

    /// Whether a write of `cost` bytes stays below `limit`, if necessary after compressing the database.
    ///
    /// # Errors
    /// The compression fails or takes too long, so it is not known whether the database is full.
    async fn fits_below(&self, limit: u64, cost: u64) -> Result<bool, Status> {
        let fits = |used: u64| used.saturating_add(cost) < limit;
        if fits(self.quota_used_bytes()) {
            return Ok(true);
        }
        let may_shrink =
            self.config().engine == Some(EngineKind::Lsm) && fits(self.store().index_size_bytes());
        if self.is_out_of_space() || !may_shrink {
            return Ok(false);
        }
        let used = tokio::time::timeout(self.config().request_timeout(), self.compress_database());
        Ok(fits(used.await.ok().flatten().ok_or(RpcError::NoSpace)?))
    }

    /// Rejects a write of `cost` bytes that would use the reserve, or that would exceed the quota. The latter raises
    /// the NOSPACE alarm.
    pub(crate) async fn check_quota(&self, cost: u64) -> Result<(), Status> {
        let Some(quota) = self.config().quota_bytes().filter(|_| cost > 0) else {
            return Ok(());
        };
        let used = self.quota_used_bytes();
        let left = (quota - reserve_bytes(quota)).saturating_sub(used.saturating_add(cost));
        if left > FAR_BYTES || left > 0 && self.quota().try_count(cost, quota - used) {
            return Ok(());
        }
        // Boxed, so that the future of every write stays small.
        Box::pin(self.check_near_quota(quota, cost)).await
    }

    /// Like [`check_quota`](Self::check_quota), but lets Kubernetes' compactor use the reserve.
    pub(crate) async fn check_txn_quota(&self, txn: &FlatTxn) -> Result<(), Status> {
        let cost = txn_cost(txn);
        match self.config().quota_bytes() {
            Some(quota) if cost > 0 && only_puts_compactor_key(txn) => {
                Box::pin(self.check_hard_limit(quota, cost)).await
            }
            _ => self.check_quota(cost).await,
        }
    }

    /// Whether writes are being rejected to protect the reserve.
    pub(crate) fn is_reserve_active(&self) -> bool {
        let Some(quota) = self.config().quota_bytes() else {
            return false;
        };
        let (reserve, rejected) = (reserve_bytes(quota), &self.quota().rejected_bytes);
        // A single oversized write does not mean that the database is full.
        let cost = rejected.load(Ordering::Relaxed).min(reserve);
        let is_active = self.quota_used_bytes().saturating_add(cost) >= quota - reserve
            && self.has_compactor_key();
        if !is_active {
            rejected.store(0, Ordering::Relaxed);
        }
        is_active
    }

    /// Reserves what the puts add under each prefix that has a quota.
    pub(crate) async fn reserve_prefixes(
        &self,
        covered: Vec<PutRequest>,
    ) -> Result<Vec<Reservation>, Status> {
        if covered.is_empty() {
            return Ok(Vec::new());
        }
        let growth = self
            .disk()
            .read(move |store| covered.iter().map(|put| growth(store, put)).collect());
        let growth: Vec<_> = growth.await?;
        self.admission().prefixes.reserve(self.store(), &growth)
    }

    /// Logs etcd's message for a write that exceeds the quota.
    pub(crate) fn log_quota_exceeded(&self) {
        let quota = self.config().quota_bytes().unwrap_or(0);
        tracing::warn!(
            quota_size_bytes = quota,
            quota_size = varve_syntax::human_bytes(quota),
            error = "etcdserver: no space",
            "message exceeded backend quota; raising alarm"
        );
    }

    fn has_compactor_key(&self) -> bool {
        self.store().read().range_size(COMPACTOR_KEY, b"").keys > 0
    }

    async fn check_near_quota(&self, quota: u64, cost: u64) -> Result<(), Status> {
        let state = self.quota();
        if !self.has_compactor_key() {
            state.uncommitted_bytes.store(0, Ordering::Relaxed);
            return self.check_hard_limit(quota, cost).await;
        }
        let _queued = state.committing.lock().await;
        if !state.try_count(cost, self.free_above_reserve(quota, cost).await?) {
            self.commit_admitted_writes().await;
            self.free_above_reserve(quota, cost).await?;
            state.uncommitted_bytes.fetch_add(cost, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns the unused part of the quota, or rejects a write that would use the reserve.
    async fn free_above_reserve(&self, quota: u64, cost: u64) -> Result<u64, Status> {
        if self.fits_below(quota - reserve_bytes(quota), cost).await? {
            return Ok(quota.saturating_sub(self.quota_used_bytes()));
        }
        self.quota().rejected_bytes.store(cost, Ordering::Relaxed);
        Err(RpcError::NoSpace.into())
    }

    /// Waits until the database size includes the writes that were proposed so far.
    async fn commit_admitted_writes(&self) {
        let uncommitted = &self.quota().uncommitted_bytes;
        let counted = uncommitted.load(Ordering::Relaxed);
        if counted == 0 {
            return;
        }
        let commit = async {
            // Listing the alarms changes nothing, and is applied after this member's earlier proposals.
            let barrier = AlarmRequest::default();
            self.process(&barrier).await?;
            self.commit_backend().await
        };
        // If the cluster or the disk has failed, the write itself reports it.
        drop(tokio::time::timeout(COMMIT_TIMEOUT, commit).await);
        let _always_ok = uncommitted.try_update(Ordering::Relaxed, Ordering::Relaxed, |bytes| {
            Some(bytes.saturating_sub(counted))
        });
    }

    /// Commits everything that is applied, so that the database size includes it.
    pub(crate) async fn commit_backend(&self) -> Result<(), Status> {
        let store = self.store().clone();
        let committed = spawn_blocking(move || store.backend().force_commit()).await;
        Ok(committed.map_err(|_| RpcError::Stopped)??)
    }

    /// etcd's check.
    async fn check_hard_limit(&self, quota: u64, cost: u64) -> Result<(), Status> {
        if self.fits_below(quota, cost).await? {
            return Ok(());
        }
        // One request raises the alarm. Requests that are rejected meanwhile do not wait for it.
        let raising = &self.quota().raising;
        if !self.is_passive_learner() && !raising.swap(true, Ordering::SeqCst) {
            let _reset = ResetOnDrop(raising);
            if !self.is_out_of_space() {
                self.log_quota_exceeded();
            }
            self.raise_no_space().await?;
        }
        Err(RpcError::NoSpace.into())
    }
}

/// Whether every put in `txn` is an update of the compactor's key.
fn only_puts_compactor_key(txn: &FlatTxn) -> bool {
    txn.all_operations().all(|op| match op {
        Op::Put(put) => put.key == COMPACTOR_KEY && put.value.len() <= MAX_COMPACTOR_VALUE_BYTES,
        _ => true,
    })
}

/// Clears a flag even if the request is canceled.
struct ResetOnDrop<'a>(&'a AtomicBool);

impl Drop for ResetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::SeqCst);
    }
}
