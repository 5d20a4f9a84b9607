//! The time and author of a revision, and the revision at a time, as far as this member can confirm them.
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use varve_archive::format_time;
use varve_diagnosis::reports::{Change, Changes};

use super::core::Core;
use super::times::{Sample, Unknown};
use crate::observe::audit;
use crate::runtime::unix_ms;

/// How long the lookup of a recent time waits for the next sample.
const SAMPLE_TIMEOUT: Duration = Duration::from_millis(1500);
const SAMPLE_POLL: Duration = Duration::from_millis(50);

impl Core {
    /// The cluster's revision at a Unix time, or the reason why this member does not know it.
    pub(crate) async fn revision_at(&self, time_ms: u64) -> Result<Sample, String> {
        if time_ms > unix_ms() {
            return Err(format!("{} is in the future", format_time(time_ms)));
        }
        let deadline = Instant::now() + SAMPLE_TIMEOUT;
        loop {
            match self.times().at(time_ms) {
                Err(Unknown::Unconfirmed) if Instant::now() < deadline => sleep(SAMPLE_POLL).await,
                found => return found.map_err(explain),
            }
        }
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
            if revision <= newest
                && let Some(written) = self.times().written(revision, now)
            {
                change.time_ms = (!written.follows_gap).then_some(written.time_ms);
                // The audit log outlives a restore, which reuses revisions. A record from before this data directory
                // reached the revision describes another write.
                if let Some((time_ms, author)) = authors.remove(&revision)
                    && time_ms >= written.after_ms
                {
                    (change.time_ms, change.author) = (Some(time_ms), Some(author));
                }
            }
            changes.changes.push(change);
        }
        Ok(changes)
    }
}

fn explain(unknown: Unknown) -> String {
    match unknown {
        Unknown::Earlier { first_ms } => format!(
            "this member's revision timestamps start at {}; for earlier times, restore from an archive with \
             varveutl restore --to-time",
            format_time(first_ms)
        ),
        Unknown::Gap { before, next } => format!(
            "this member was down, partitioned or lagging between {} (revision {before}) and {} (revision {})",
            format_time(next.after_ms),
            format_time(next.time_ms),
            next.revision
        ),
        Unknown::Unconfirmed => {
            "this member has been lagging or without a quorum since before that time".to_owned()
        }
    }
}
