//! The reports that need the store or the revision times.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use varve_archive::unix_ms;
use varve_diagnosis::reports::{Change, Changes, Space, Watchers};

use super::core::Core;
use crate::observe::audit;
use crate::observe::space::Scan;

const GROWTH_WINDOW_MS: u64 = 5 * 60 * 1000;
/// How much older than the previous time sample a valid audit record can seem.
const CLOCK_SLACK_MS: u64 = 2000;

impl Core {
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
        let caller = Arc::new(());
        let waits = Arc::downgrade(&caller);
        let scanned = spawn_blocking(move || scan.run(&view, || waits.strong_count() > 0)).await;
        let mut space = scanned
            .map_err(|error| error.to_string())?
            .map_err(|error| error.to_string())?;
        (space.database_bytes, space.quota_bytes) =
            (self.quota_used_bytes(), self.config().quota_bytes());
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
        let age = |revision| Some(now.saturating_sub(self.times().written(revision, now)?.1));
        self.watches().report(self.store().revision(), age)
    }

    /// Looks up the times of revisions, and optionally their authors. This reads files.
    pub(crate) fn changes(
        &self,
        revisions: &BTreeSet<i64>,
        with_authors: bool,
    ) -> std::io::Result<Changes> {
        let mut authors = match &self.config().limits.audit_log {
            Some(path) if with_authors => audit::search(path, revisions)?,
            _ => BTreeMap::new(),
        };
        let (newest, now) = (self.store().revision(), unix_ms());
        let mut changes = Changes::default();
        for &revision in revisions {
            let mut change = Change::default();
            change.revision = revision;
            if revision <= newest {
                let written = self.times().written(revision, now);
                change.time_ms = written.map(|(_, latest)| latest);
                // A restore reuses revisions, so an older record can describe another write.
                if let Some((time_ms, author)) = authors.remove(&revision)
                    && written.is_none_or(|(earliest, _)| time_ms + CLOCK_SLACK_MS >= earliest)
                {
                    (change.time_ms, change.author) = (Some(time_ms), Some(author));
                }
            }
            changes.changes.push(change);
        }
        Ok(changes)
    }
}
