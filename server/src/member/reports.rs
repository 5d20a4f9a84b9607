//! The reports that need the store or the revision times.
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinError;
use tokio::time::Instant;
use varve_diagnosis::reports::{LimitUse, Space, Watchers};

use super::core::Core;
use crate::observe::metrics::LimitUsage;
use crate::observe::space::Scan;
use crate::peers::client::scan_allowance;
use crate::runtime::{spawn_blocking, unix_ms};

const GROWTH_WINDOW_MS: u64 = 5 * 60 * 1000;

/// Runs `scan` on a worker thread. Its argument returns false once this future is dropped.
pub(crate) async fn spawn_cancellable<T: Send + 'static>(
    scan: impl FnOnce(&dyn Fn() -> bool) -> T + Send + 'static,
) -> Result<T, JoinError> {
    let caller = Arc::new(());
    let waits = Arc::downgrade(&caller);
    spawn_blocking(move || scan(&|| waits.strong_count() > 0)).await
}

impl Core {
    /// The [`scan_allowance`] of a peer with the same data as this member.
    pub(crate) fn scan_allowance(&self) -> Duration {
        scan_allowance(self.store().backend().sizes().total_bytes)
    }

    /// Scans the versions under a prefix. Dropping the future ends the scan.
    pub(crate) async fn space(&self, prefix: Vec<u8>, only_recent: bool) -> Result<Space, String> {
        let (view, now) = (self.store().read(), unix_ms());
        let baseline = self.times().baseline(now.saturating_sub(GROWTH_WINDOW_MS));
        let (since_ms, revision) = baseline.unwrap_or((now, view.revision()));
        let scan = Scan {
            prefix,
            recent: revision + 1,
            window: Duration::from_millis(now.saturating_sub(since_ms)),
            only_recent,
        };
        let scanned = spawn_cancellable(move |is_wanted| scan.run(&view, is_wanted)).await;
        let mut space = scanned
            .map_err(|error| error.to_string())?
            .map_err(|error| error.to_string())?;
        (space.database_bytes, space.quota_bytes) =
            (self.quota_used_bytes(), self.config().quota_bytes());
        let limit_use = |usage: LimitUsage| {
            let mut entry = LimitUse::default();
            (entry.name, entry.used, entry.limit) = (usage.name, usage.used, usage.limit);
            entry
        };
        let quotas = self.admission().prefixes.usage(self.store());
        space.prefix_quotas = quotas.into_iter().map(limit_use).collect();
        let rates = self.admission().rates.usage(Instant::now());
        space.rate_limits = rates.into_iter().map(limit_use).collect();
        Ok(space)
    }

    /// The prefix that grew the most in the last minutes, and its bytes per second.
    pub(crate) async fn fastest_growing_prefix(&self) -> Option<(String, f64)> {
        let prefixes = self.space(Vec::new(), true).await.ok()?.prefixes;
        let rates = prefixes
            .into_iter()
            .map(|entry| (entry.prefix, entry.growth_bytes_per_second));
        rates.max_by(|a, b| a.1.total_cmp(&b.1))
    }

    pub(crate) fn lagging_watchers(&self) -> Watchers {
        let now = unix_ms();
        let age = |revision| Some(now.saturating_sub(self.times().written(revision, now)?.time_ms));
        self.watches().report(self.store().revision(), age)
    }
}
