//! Batches of entries, whose events are delivered later and load their previous values later still.
use std::sync::Arc;

use varve_backend::MemoryEngine;
use varve_mvcc::store::{Store, StoreOptions, WatchItem, WatchStream};
use varve_mvcc::{WatchOptions, schema};

use crate::support::{compact_fully, event, manual_options, open, open_on, put, stream};

/// Enough to be left to the delivery stage.
const ENTRIES: i64 = 20;

/// Sets the key to each new revision's number.
fn apply_batch(store: &Store) -> i64 {
    let mut txn = store.write();
    for _ in 0..ENTRIES {
        let revision = txn.revision() + 1;
        txn.put("k".into(), revision.to_string().into(), 0).unwrap();
        txn.end_entry(revision.cast_unsigned(), 1);
    }
    txn.end()
}

fn watch(store: &Store) -> WatchStream {
    let stream = stream(store);
    stream
        .watch(WatchOptions {
            prev_kv: true,
            ..WatchOptions::prefix("k")
        })
        .unwrap();
    stream
}

/// The revisions of the queued events, and the negated ones of progress notifications.
fn received(stream: &WatchStream) -> Vec<i64> {
    let revision = |bytes| {
        let event = event(&bytes);
        let revision = event.kv.unwrap().mod_revision;
        assert_eq!(event.prev_kv.unwrap().value, (revision - 1).to_string());
        revision
    };
    let revisions = |item| match item {
        WatchItem::Events { events, .. } => events.into_iter().map(revision).collect(),
        WatchItem::Progress { revision, .. } => vec![-revision],
        other => panic!("{other:?}"),
    };
    stream
        .drain(usize::MAX)
        .into_iter()
        .flat_map(revisions)
        .collect()
}

/// A store whose batch is published, but not delivered.
fn undelivered() -> (Store, WatchStream, Vec<i64>) {
    let store = open();
    put(&store, "k", "2");
    let stream = watch(&store);
    let last = apply_batch(&store);
    assert_eq!((store.revision(), received(&stream)), (2 + ENTRIES, vec![]));
    (store, stream, (3..=last).collect())
}

#[test]
fn progress_follows_undelivered_events() {
    let (store, stream, mut expected) = undelivered();
    assert!(stream.request_progress());
    expected.push(-store.revision());
    assert_eq!(received(&stream), expected);
}

#[test]
fn a_watcher_created_between_the_stages_gets_only_later_events() {
    let (store, first, mut expected) = undelivered();
    let second = watch(&store);
    expected.push(put(&store, "k", "last"));
    assert_eq!(received(&first), expected);
    assert_eq!(received(&second), [store.revision()]);
}

#[test]
fn previous_values_survive_a_compaction_and_a_restore() {
    let (store, stream, expected) = undelivered();
    compact_fully(&store, store.revision());
    assert_eq!(received(&stream), expected);

    let (store, stream, expected) = undelivered();
    store.restore(Arc::new(MemoryEngine::new())).unwrap();
    assert_eq!(received(&stream), expected);
}

#[test]
fn the_writer_delivers_when_too_much_is_pending() {
    let (store, stream, _) = undelivered();
    let mut txn = store.write();
    txn.put("other".into(), vec![0; 2 << 20].into(), 0).unwrap();
    txn.end_entry(100, 1);
    txn.end();
    assert_eq!(received(&stream).last(), Some(&(2 + ENTRIES)));
}

#[test]
fn a_slow_entry_publishes_the_earlier_ones_with_their_index() {
    let store = open();
    apply_batch(&store);
    let mut txn = store.write();
    txn.put("a".into(), "1".into(), 0).unwrap();
    txn.end_entry(100, 1);
    txn.unblock_readers();
    txn.put("b".into(), "1".into(), 0).unwrap();
    let view = store.read();
    assert!(view.get("a").unwrap().is_some() && view.get("b").unwrap().is_none());
    assert_eq!(
        schema::consistent_index(view.backend_view()).unwrap(),
        Some(100)
    );
}

#[test]
fn a_key_written_twice_in_one_revision_has_one_previous_value() {
    let store = open();
    put(&store, "k", "2");
    let stream = watch(&store);
    let mut txn = store.write();
    txn.put("k".into(), "x".into(), 0).unwrap();
    txn.put("k".into(), "y".into(), 0).unwrap();
    txn.delete_prefix("k").unwrap();
    txn.end();
    assert_eq!(received(&stream), [3; 3]);
}

#[test]
fn the_thread_delivers_each_event_once_beside_compactions() {
    let store = open_on(
        Arc::new(MemoryEngine::new()),
        StoreOptions {
            manual: false,
            ..manual_options()
        },
    );
    put(&store, "k", "2");
    let (stream, mut seen) = (watch(&store), Vec::new());
    let expected: Vec<_> = (3..3 + 50 * ENTRIES).collect();
    std::thread::scope(|threads| {
        threads.spawn(|| {
            for _ in 0..50 {
                crate::support::compact(&store, store.revision());
                apply_batch(&store);
            }
        });
        while seen.len() < expected.len() {
            seen.extend(received(&stream));
            std::thread::yield_now();
        }
    });
    assert_eq!(seen, expected);
}

/// Without a memory map, every committed row counts as cold.
fn cold_store() -> Store {
    let (fs, options) = (
        varve_vfs::SimFs::new().shared(),
        varve_backend_btree::BtreeOptions::default(),
    );
    let engine = varve_backend_btree::BtreeEngine::open_unverified(fs, "/db", options).unwrap();
    open_on(Arc::new(engine), manual_options())
}

#[test]
fn streams_divide_their_loads_and_finish_those_of_a_closed_one() {
    let store = cold_store();
    put(&store, "k", "2");
    let (closing, staying) = (watch(&store), watch(&store));
    for _ in 0..16 {
        apply_batch(&store);
    }
    store.backend().force_commit().unwrap();
    store.step_watchers();
    let mut loads = closing.load_cached(usize::MAX).unwrap();
    let abandoned = loads.next().unwrap();
    loads.next().unwrap()();
    drop((abandoned, loads, closing));

    let mut loads = staying.load_cached(usize::MAX).unwrap();
    loads.next().unwrap()();
    assert!(staying.drain_loaded(usize::MAX).is_empty());
    assert_eq!(loads.map(|load| load()).count(), 8);
    assert!(staying.load_cached(usize::MAX).is_none());
    let expected: Vec<_> = (3..=store.revision()).collect();
    assert_eq!(received(&staying), expected);
}

#[test]
fn a_load_that_outlives_its_stream_reports_no_corruption() {
    let store = cold_store();
    let stream = watch(&store);
    apply_batch(&store);
    store.backend().force_commit().unwrap();
    store.step_watchers();
    let load = stream.load_cached(usize::MAX).unwrap().next().unwrap();
    drop(stream);
    compact_fully(&store, store.revision());
    load();
    assert!(store.failure().is_none());
}
