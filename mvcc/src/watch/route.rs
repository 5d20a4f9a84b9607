//! Chooses how an unsynced watcher finds its rows: through the key index, or by scanning all rows.
//!
//! The index is tried first, with a budget that is a fraction of the scan that it would save. Watchers that would
//! share that scan also share the budget. If the lookup succeeds, the watcher keeps the list of rows until it has read
//! them. If it fails, the watcher scans until that has cost more than the lookup, and only then tries again. Failed
//! lookups therefore add a small, constant share to the cost of a scan.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::intervals::End;
use super::matcher::Target;
use crate::index::{Bounds, IndexView};
use crate::read::ReadView;
use crate::revision::RowKey;

/// Scanned rows that pay for visiting one key or version in the index.
const ROWS_PER_VISIT: usize = 2;
/// Scanned rows that cost as much as reading one listed row.
const ROWS_PER_READ: usize = 4;
/// Recent changes in memory that cost as much as one scanned row.
const CHANGES_PER_ROW: usize = 8;
/// The bounds of one step's index budget.
const MIN_STEP_VISITS: usize = 1 << 10;
const MAX_STEP_VISITS: usize = 1 << 19;
/// What each key or range may use, however many share the budget.
const MIN_TARGET_VISITS: usize = 32;
const MIN_TARGET_ROWS: usize = 8;
/// Rows in all lists together (24 bytes each), beyond which a list has at most [`MIN_TARGET_ROWS`].
const MAX_LISTED_ROWS: usize = 1 << 20;

/// How one watcher finds its rows.
#[derive(Debug, Default)]
pub(super) struct Route {
    /// Without a list, the watcher scans.
    pub list: Option<Arc<RowList>>,
    /// Rows to scan before the next index lookup.
    retry_after: usize,
    /// Rows per revision in the last scan.
    density: usize,
}

impl Route {
    /// Records a scan of `rows` rows in `revisions` revisions.
    pub(super) fn scanned(&mut self, rows: usize, revisions: usize) {
        self.retry_after = self.retry_after.saturating_sub(rows);
        self.density = rows / revisions.max(1);
    }
}

/// All rows of one key or range, from its watchers' next revision to `last`.
#[derive(Debug)]
pub(super) struct RowList {
    pub rows: Vec<RowKey>,
    pub last: i64,
    total: Arc<AtomicUsize>,
}

impl Drop for RowList {
    fn drop(&mut self) {
        self.total.fetch_sub(self.rows.len(), Ordering::Relaxed);
    }
}

/// A watcher of one catch-up step.
pub(super) struct Candidate<'a> {
    pub target: &'a Target,
    pub next: i64,
    pub route: &'a mut Route,
}

#[derive(Debug, Default)]
pub(super) struct Planner {
    /// The rows in all lists.
    listed: Arc<AtomicUsize>,
}

impl Planner {
    /// Gives a row list to each candidate that the index serves better than a scan. `in_memory` is whether that scan
    /// would read recent changes instead of the backend.
    pub(super) fn plan(
        &self,
        mut candidates: Vec<Candidate<'_>>,
        view: &ReadView,
        in_memory: bool,
    ) {
        candidates.retain(|one| one.route.list.is_none());
        if candidates.iter().all(|one| one.route.retry_after > 0) {
            return;
        }
        let last = view.revision();
        let density = candidates.iter().map(|one| one.route.density).max();
        let mut scan_rows =
            span(first(&candidates), last).saturating_mul(density.unwrap_or(0).max(1));
        if in_memory {
            scan_rows /= CHANGES_PER_ROW;
        }
        candidates.sort_by_key(|one| one.target);
        let groups: Vec<_> = candidates
            .chunk_by_mut(|a, b| a.target == b.target)
            .collect();
        let affordable_rows = scan_rows / ROWS_PER_READ / groups.len();
        if affordable_rows == 0 {
            return;
        }
        let visits = (scan_rows / ROWS_PER_VISIT).clamp(MIN_STEP_VISITS, MAX_STEP_VISITS);
        let visits = (visits / groups.len()).max(MIN_TARGET_VISITS);
        let mut failed = Vec::new();
        for group in groups {
            // Watchers of the same keys would repeat a lookup that has just failed.
            let retry_after = group.iter().map(|one| one.route.retry_after).max();
            if let Some(rows @ 1..) = retry_after {
                postpone(group, rows);
                continue;
            }
            let room = MAX_LISTED_ROWS.saturating_sub(self.listed.load(Ordering::Relaxed));
            let budget = Budget {
                visits,
                rows: affordable_rows.min(visits).min(room).max(MIN_TARGET_ROWS),
            };
            let index = &view.published.index;
            let Some(rows) = look_up(index, group[0].target, first(group), last, budget) else {
                failed.push(group);
                continue;
            };
            let list = self.list(rows, last);
            for one in group {
                one.route.list = Some(Arc::clone(&list));
            }
        }
        let wasted = visits * failed.len();
        for group in failed {
            postpone(group, wasted * ROWS_PER_VISIT);
        }
    }

    fn list(&self, mut rows: Vec<RowKey>, last: i64) -> Arc<RowList> {
        rows.shrink_to_fit();
        self.listed.fetch_add(rows.len(), Ordering::Relaxed);
        let total = Arc::clone(&self.listed);
        Arc::new(RowList { rows, last, total })
    }
}

/// The number of revisions in `first..=last`.
pub(super) fn span(first: i64, last: i64) -> usize {
    let revisions = last.saturating_sub(first).saturating_add(1).max(0);
    usize::try_from(revisions).unwrap_or(usize::MAX)
}

fn first(candidates: &[Candidate<'_>]) -> i64 {
    let first = candidates.iter().map(|one| one.next).min();
    first.unwrap_or(i64::MAX)
}

fn postpone(group: &mut [Candidate<'_>], rows: usize) {
    for one in group {
        one.route.retry_after = rows;
    }
}

/// The limits of one index lookup.
#[derive(Clone, Copy)]
struct Budget {
    visits: usize,
    rows: usize,
}

/// `None` if the lookup exceeds the budget or meets an unreadable node. The watchers then scan the rows.
fn look_up(
    index: &IndexView,
    target: &Target,
    first: i64,
    last: i64,
    budget: Budget,
) -> Option<Vec<RowKey>> {
    let rows = match target {
        Target::Key(key) => index.next_changes(key, first, last, budget.rows + 1).ok()?,
        Target::Range(start, end) => {
            let end = match end {
                End::Before(end) => Some(&end[..]),
                End::Open => None,
            };
            index
                .changes(Bounds { start, end }, first, last, budget.visits)
                .ok()??
        }
    };
    (rows.len() <= budget.rows).then_some(rows)
}
