use std::sync::Arc;

use proptest::prelude::*;
use varve_backend::{Backend, BackendOptions, Engine, MemoryEngine};

use super::*;
use crate::restore::{Restored, restore};
use crate::revision::RowKey;
use crate::{Store, StoreOptions};

#[derive(Clone, Debug)]
enum Step {
    Put(u8, i64),
    Delete(u8),
    Revoke(i64),
    Compact {
        back: i64,
        finish: bool,
    },
    Reopen,
    /// A hint while the store goes on.
    Hint,
    /// An end without one.
    Crash,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => (0u8..20, 0i64..4).prop_map(|(key, lease)| Step::Put(key, lease)),
        5 => (0u8..20).prop_map(Step::Delete),
        1 => (1i64..4).prop_map(Step::Revoke),
        2 => (0i64..9, any::<bool>()).prop_map(|(back, finish)| Step::Compact { back, finish }),
        1 => Just(Step::Reopen),
        2 => Just(Step::Hint),
        1 => Just(Step::Crash),
    ]
}

fn options() -> StoreOptions {
    StoreOptions {
        manual: true,
        ..StoreOptions::default()
    }
}

fn open(engine: &Arc<MemoryEngine>) -> Store {
    let backend = Backend::open(Arc::clone(engine) as _, BackendOptions::manual()).unwrap();
    Store::open(backend, options()).unwrap()
}

fn restored(engine: &Arc<MemoryEngine>, hint: Option<Hint>) -> Restored {
    let backend = Backend::open(Arc::clone(engine) as _, BackendOptions::manual()).unwrap();
    restore(&backend, hint, &options()).unwrap()
}

fn key(n: u8) -> Vec<u8> {
    // Some are the beginning of others.
    vec![b'k'; usize::from(n % 5) + 1]
        .into_iter()
        .chain([n])
        .collect()
}

fn apply(store: &Store, step: &Step) {
    let mut txn = store.write();
    match step {
        Step::Put(n, lease) => {
            if *lease > 0 && !store.lessor().lookup(*lease) {
                txn.lease_grant(*lease, 1000).unwrap();
            }
            txn.put(key(*n).into(), vec![*n; usize::from(*n)].into(), *lease)
                .unwrap();
        }
        Step::Delete(n) => {
            txn.delete_range(&key(*n).into(), &Bytes::new()).unwrap();
        }
        Step::Revoke(lease) => drop(txn.lease_revoke(*lease)),
        // It may be compacted already.
        Step::Compact { back, .. } => drop(txn.compact((store.revision() - back).max(1))),
        Step::Reopen | Step::Hint | Step::Crash => {}
    }
    txn.end();
    if matches!(step, Step::Compact { finish: true, .. }) {
        while store.step_compaction().unwrap() {}
    }
}

/// Key, writes, weight of the newest, lease.
type Known = (Vec<u8>, Vec<Entry>, u32, Option<i64>);

/// What others see of an index and its leases.
fn histories(of: &Restored) -> Vec<Known> {
    let mut all = Vec::new();
    let index = of.writer.index.view();
    index.visit_histories(b"", &mut |history| {
        let key = history.key.to_vec();
        let lease = of.lessor.lease_of(&key);
        // A saved index has only the lease of each key's newest version.
        let entries = history
            .entries
            .iter()
            .map(|entry| entry.with_unleased(false));
        all.push((key, entries.collect(), history.weight, lease));
        ControlFlow::Continue(())
    });
    all
}

fn compacted(of: &mut Restored, at: i64) -> Vec<RowKey> {
    let mut dead = Vec::new();
    while !of.writer.index.compact_some(at, 3, &mut dead) {}
    dead.sort_unstable();
    dead
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]
    #[test]
    fn an_opening_with_a_hint_finds_what_the_rows_say(
        steps in proptest::collection::vec(step(), 0..120),
    ) {
        let engine = Arc::new(MemoryEngine::new());
        let mut store = open(&engine);
        for step in &steps {
            apply(&store, step);
            match step {
                Step::Hint => keeper::keep(store.core(), || true),
                Step::Reopen | Step::Crash => {
                    // What was not committed is lost, and something else comes in its place.
                    if matches!(step, Step::Reopen) {
                        store.close().unwrap();
                    }
                    drop(store);
                    store = open(&engine);
                }
                _ => {}
            }
        }
        store.backend().force_commit().unwrap();
        drop(store);

        let mut hinted = restored(&engine, engine.hint());
        let mut read = restored(&engine, None);
        prop_assert_eq!(hinted.writer.revision, read.writer.revision);
        prop_assert_eq!(hinted.writer.compacted, read.writer.compacted);
        prop_assert_eq!(hinted.finished, read.finished);
        let first = read.writer.compacted.max(1);
        if read.resume.is_some() {
            // The hint still has what this compaction has deleted already, and lets go of it now.
            let (of_hint, of_rows) = (compacted(&mut hinted, first), compacted(&mut read, first));
            prop_assert!(of_rows.iter().all(|row| of_hint.contains(row)));
        }
        prop_assert_eq!(histories(&hinted), histories(&read));
        for at in (first..=read.writer.revision).step_by(3) {
            prop_assert_eq!(compacted(&mut hinted, at), compacted(&mut read, at), "at {}", at);
            prop_assert_eq!(histories(&hinted), histories(&read));
        }
    }
}

/// A store with some writes, of which one value tells it from others.
fn written(store: &Store, value: u8) {
    for n in 0..60u8 {
        apply(store, &Step::Put(n % 23, i64::from(n % 3)));
        apply(store, &Step::Delete(n % 7));
    }
    let mut txn = store.write();
    txn.put("a".into(), vec![value].into(), 0).unwrap();
    txn.end();
}

/// What a hint says, and the store that it is of.
fn sample(value: u8) -> (Vec<Vec<u8>>, Store) {
    let engine = Arc::new(MemoryEngine::new());
    let store = open(&engine);
    written(&store, value);
    keeper::keep(store.core(), || true);
    let blocks = engine.hint().unwrap().map(Result::unwrap);
    (blocks.collect(), store)
}

fn read_blocks(blocks: &[Vec<u8>], store: &Store, compacted: i64) -> Option<i64> {
    let blocks: Vec<Vec<u8>> = blocks.to_vec();
    let hinted = read(
        Box::new(blocks.into_iter().map(Ok)),
        &store.backend().view(),
        compacted,
    )?;
    Some(hinted.indexed.newest)
}

#[test]
fn a_hint_of_any_bytes_is_read_or_refused() {
    let (good, store) = sample(1);
    assert_eq!(read_blocks(&good, &store, -1), Some(store.revision()));
    for (number, block) in good.iter().enumerate() {
        for at in 0..block.len() {
            for flip in [1, 0x80, 0xff] {
                let mut bad = good.clone();
                bad[number][at] ^= flip;
                read_blocks(&bad, &store, -1);
            }
            let mut cut = good.clone();
            cut[number].truncate(at);
            let found = read_blocks(&cut, &store, -1);
            assert_eq!(found, None, "block {number}, {at} bytes");
        }
    }
    assert_eq!(read_blocks(&good[..good.len() - 1], &store, -1), None);
}

#[test]
fn a_hint_that_breaks_off_is_not_used() {
    let (good, store) = sample(1);
    let broken = std::io::Error::other("the rest is missing");
    let blocks = good.into_iter().map(Ok).chain([Err(broken)]);
    assert!(read(Box::new(blocks), &store.backend().view(), -1).is_none());
}

#[test]
fn a_hint_is_worth_nothing_beside_another_database_or_behind_a_later_compaction() {
    let (hint, store) = sample(1);
    let revision = store.revision();
    assert_eq!(read_blocks(&hint, &store, revision), Some(revision));
    assert_eq!(read_blocks(&hint, &store, revision + 1), None);
    // One that went another way at some time, and an older one of the same history.
    let (_, other) = sample(2);
    assert_eq!(read_blocks(&hint, &other, -1), None);
    let older = open(&Arc::new(MemoryEngine::new()));
    apply(&older, &Step::Put(0, 0));
    assert_eq!(read_blocks(&hint, &older, -1), None);
    // One that went on.
    written(&store, 3);
    assert_eq!(read_blocks(&hint, &store, -1), Some(revision));
}

/// Writers go on while a hint is written, and may lose their last transactions in a crash.
#[test]
fn a_hint_that_has_seen_more_than_the_database_kept_is_not_used() {
    let (engine, lost) = (Arc::new(MemoryEngine::new()), Arc::new(MemoryEngine::new()));
    let store = open(&engine);
    written(&store, 1);
    store.backend().force_commit().unwrap();
    let mut blocks = 0;
    keeper::keep(store.core(), || {
        blocks += 1;
        apply(&store, &Step::Put(blocks, 2));
        true
    });
    let hint: Vec<Vec<u8>> = engine.hint().unwrap().map(Result::unwrap).collect();
    assert!(blocks > 1);
    assert!(read_blocks(&hint, &store, -1).is_some());
    let survived = open(&lost);
    written(&survived, 1);
    assert_eq!(read_blocks(&hint, &survived, -1), None);
}

#[test]
fn a_compaction_meanwhile_ends_a_hint() {
    let engine = Arc::new(MemoryEngine::new());
    let store = open(&engine);
    written(&store, 1);
    keeper::keep(store.core(), || {
        apply(
            &store,
            &Step::Compact {
                back: 3,
                finish: false,
            },
        );
        true
    });
    assert!(engine.hint().is_none());
}

#[test]
fn a_growing_history_is_saved_at_a_constant_cost_per_write() {
    const WRITES: i64 = 6_000_000;
    assert_eq!(keeper::interval(100_000, 0), 100_000);
    let (mut history, mut saved) = (0, 0);
    while history < WRITES {
        saved += history;
        history += keeper::interval(100_000, history);
    }
    assert!(saved <= 6 * WRITES, "{saved}");
}

#[test]
fn a_key_whose_lease_is_missing_keeps_its_lease_id_after_a_restart() {
    let engine = Arc::new(MemoryEngine::new());
    let store = open(&engine);
    apply(&store, &Step::Put(1, 3));
    let mut guard = store.backend().begin();
    guard.delete(crate::schema::LEASE, crate::schema::lease_key(3));
    guard.end();
    store.backend().force_commit().unwrap();
    drop(store);

    let store = open(&engine);
    assert_eq!(store.lessor().lease_of(&key(1)), None);
    keeper::keep(store.core(), || true);
    drop(store);
    assert!(engine.hint().is_some());

    let store = open(&engine);
    let keys_only = crate::RangeOptions {
        key: key(1).into(),
        keys_only: true,
        ..crate::RangeOptions::default()
    };
    let found = store.read().range(&keys_only).unwrap();
    assert_eq!(crate::Pair::decode(&found.kvs[0]).unwrap().lease, 3);
    assert_eq!(store.lessor().lease_of(&key(1)), None);
}

#[test]
fn a_hint_of_many_blocks_matches_the_rows_unless_a_block_is_wrong() {
    let engine = Arc::new(MemoryEngine::new());
    let store = open(&engine);
    written(&store, 1);
    for step in [1, 7, 11] {
        let mut txn = store.write();
        for n in (0..20_000).step_by(step) {
            txn.put(format!("{n:.<100}").into(), Bytes::new(), 0)
                .unwrap();
        }
        txn.end();
    }
    keeper::keep(store.core(), || true);
    let [mut hinted, mut scanned] = [engine.hint(), None].map(|hint| restored(&engine, hint));
    assert_eq!(hinted.hinted, Some(store.revision()));
    assert!(histories(&hinted) == histories(&scanned));
    let at = store.revision() - 1;
    assert!(compacted(&mut hinted, at) == compacted(&mut scanned, at));

    let good: Vec<_> = engine.hint().unwrap().map(Result::unwrap).collect();
    let (mut swapped, mut cut) = (good.clone(), good.clone());
    swapped.swap(24, 25);
    cut[25].pop();
    assert_eq!(read_blocks(&swapped, &store, -1), None);
    assert_eq!(read_blocks(&cut, &store, -1), None);
    let broken = good
        .into_iter()
        .take(25)
        .map(Ok)
        .chain([Err(std::io::Error::other("unreadable"))]);
    assert!(read(Box::new(broken), &store.backend().view(), -1).is_none());
}
