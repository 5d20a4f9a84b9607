//! A compaction's commits keep a B+tree near its defragmented size.
use std::sync::Arc;

use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_mvcc::store::{Store, StoreOptions};
use varve_vfs::SimFs;

use crate::support::{compact, compact_fully, open_on, put};

fn open() -> Store {
    let engine =
        BtreeEngine::open_unverified(SimFs::new().shared(), "/db", BtreeOptions::default());
    let options = StoreOptions {
        manual: true,
        ..StoreOptions::default()
    };
    open_on(Arc::new(engine.unwrap()), options)
}

/// Puts and commits the keys, and returns the revision.
fn put_all(store: &Store, keys: impl Iterator<Item = u64>, len: usize) -> i64 {
    let value = "v".repeat(len);
    let revisions = keys.map(|n| put(store, &format!("/o/{n:08}"), &value));
    let revision = revisions.fold(0, i64::max);
    store.backend().force_commit().unwrap();
    revision
}

#[test]
fn scattered_overwrites_keep_the_size_within_one_and_a_half_times() {
    for (keys, len, per_round, rounds) in [
        (20_000, 8, 1000, 5),
        (4000, 100, 40, 100),
        (1400, 1000, 70, 20),
        (700, 2000, 20, 40),
    ] {
        let (store, mut rng, mut peak) = (open(), fastrand::Rng::with_seed(1), 0);
        put_all(&store, 0..keys, len);
        for _ in 0..rounds {
            let revision = put_all(&store, (0..per_round).map(|_| rng.u64(..keys)), len);
            compact_fully(&store, revision);
            peak = peak.max(store.backend().sizes().total_bytes);
        }
        let dense = store.backend().reclaim().unwrap().bytes_after;
        assert!(peak * 2 <= dense * 3, "values of {len}: {peak} for {dense}");
    }
}

#[test]
fn adjacent_deletions_need_one_commit() {
    let store = open();
    put_all(&store, 0..3000, 300);
    let revision = put_all(&store, 0..3000, 300);
    let before = store.backend().commit_stats().commits;
    compact_fully(&store, revision);
    assert_eq!(store.backend().commit_stats().commits, before + 1);
}

#[test]
fn small_deletions_among_large_values_are_spread_too() {
    let (store, large) = (open(), "v".repeat(4096));
    for n in 0..800 {
        let value = if n % 8 == 0 { "v" } else { large.as_str() };
        put(&store, &format!("/o/{n:08}"), value);
    }
    let revision = put_all(&store, (0..800).step_by(8), 1);
    let before = store.backend().commit_stats().commits;
    compact_fully(&store, revision);
    let commits = store.backend().commit_stats().commits - before;
    assert!((10..=30).contains(&commits), "{commits} commits");
}

#[test]
fn a_compaction_that_delays_the_next_one_needs_one_commit() {
    let store = open();
    put_all(&store, 0..1400, 1000);
    let first = put_all(&store, (0..1400).step_by(5), 1000);
    compact(&store, first);
    compact(&store, put_all(&store, 0..1, 1000));
    let before = store.backend().commit_stats().commits;
    while !store.compaction_done(first) {
        store.step_compaction().unwrap();
    }
    assert_eq!(store.backend().commit_stats().commits, before + 1);
}
