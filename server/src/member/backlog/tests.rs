use std::time::Duration;

use tokio::time::Instant;

use super::{Backlog, BacklogLimit, FREE_ENTRIES, MAX_LOG_BYTES};

/// Offers 10,000 entries of `entry_bytes` every 100 ms for a minute. `applies` returns how many can be applied in each
/// interval. Returns the intervals in which they were rejected, and the longest backlog.
fn run(entry_bytes: u64, applies: impl Fn(u32) -> u64) -> (Vec<u32>, u64) {
    let (limit, start) = (BacklogLimit::default(), Instant::now());
    let (mut commit, mut applied, mut longest) = (0, 0, 0);
    let mut rejected = Vec::new();
    for interval in 0..600 {
        let backlog = Backlog {
            commit,
            applied,
            log_bytes: (commit - applied) * entry_bytes,
        };
        let now = || start + Duration::from_millis(100) * interval;
        if limit.admits(backlog, FREE_ENTRIES, now) {
            commit += 10_000;
        } else {
            rejected.push(interval);
        }
        applied = commit.min(applied + applies(interval));
        longest = longest.max(commit - applied);
    }
    (rejected, longest)
}

#[test]
fn a_short_stall_rejects_nothing() {
    let (rejected, longest) = run(200, |at| if (10..30).contains(&at) { 0 } else { 15_000 });
    assert_eq!((rejected.len(), longest), (0, 200_000));
}

#[test]
fn a_steady_lag_rejects_nothing() {
    let (rejected, longest) = run(200, |at| if at < 5 { 0 } else { 10_000 });
    assert_eq!((rejected.len(), longest), (0, 50_000));
}

#[test]
fn a_long_stall_rejects_writes_until_applying_resumes() {
    let (rejected, _) = run(200, |at| if at < 100 { 0 } else { 50_000 });
    assert_eq!(rejected, (32..=100).collect::<Vec<u32>>());
}

#[test]
fn the_backlog_of_a_sustained_overload_is_bounded() {
    let (rejected, longest) = run(1, |_| 5000);
    assert!(!rejected.is_empty());
    assert!(longest <= 2 * 31 * 10_000, "{longest}");
}

#[test]
fn large_entries_are_limited_by_memory() {
    let (_, longest) = run(4000, |_| 0);
    assert!((longest - 10_000) * 4000 <= MAX_LOG_BYTES, "{longest}");
}
