//! Each test stops the applier's steps where a comparison could once see half of an entry.
use std::pin::pin;

use futures_util::FutureExt as _;
use varve_backend::MemoryEngine;

use super::*;

/// A member that has completed entry 1.
fn member() -> Arc<Pins> {
    let store = Store::open_engine(Arc::new(MemoryEngine::new())).unwrap();
    let pins = Pins::new(store, EngineKind::Btree, None);
    put(&pins, 1);
    pins.set_members(&Cluster::new(1, 1));
    pins
}

fn put(pins: &Pins, index: u64) {
    let mut txn = pins.store.write();
    txn.put("key".into(), "value".into(), 0).unwrap();
    txn.set_applied(index, 1);
    txn.end();
}

#[tokio::test(start_paused = true)]
async fn an_entry_is_not_pinned_before_its_revision_is_published() {
    let (busy, idle) = (member(), member());
    put(&idle, 2);
    idle.reached(2);

    let mut txn = busy.store.write();
    txn.put("key".into(), "value".into(), 0).unwrap();
    txn.set_applied(2, 1);
    let mut pinning = pin!(busy.pin(2));
    let mut current = pin!(busy.pin_from(0));
    assert!(pinning.as_mut().now_or_never().is_none());
    let early = current.as_mut().now_or_never();
    txn.end();
    busy.reached(2);

    let expected = idle.pin(2).await.unwrap().digest().unwrap();
    assert_eq!(pinning.await.unwrap().digest(), Ok(expected));
    let current = early.or_else(|| current.now_or_never()).flatten().unwrap();
    assert_eq!(
        current.digest().unwrap().revision,
        current.index.cast_signed() + 1
    );
}

#[tokio::test(start_paused = true)]
async fn a_visible_index_is_not_pinned_before_its_entry_is_complete() {
    let pins = member();
    // A transaction ends in the backend first, and then publishes its revision.
    let mut txn = pins.store.write();
    txn.set_applied(2, 1);
    txn.end();
    let (mut earlier, mut pinning) = (pin!(pins.pin(1)), pin!(pins.pin(2)));
    assert!(earlier.as_mut().now_or_never().is_none());
    assert!(pinning.as_mut().now_or_never().is_none());
    put(&pins, 2);
    pins.reached(2);
    put(&pins, 3);
    pins.reached(3);
    assert!(matches!(earlier.await, Err(Missed::Passed(2))));
    assert_eq!(pinning.await.unwrap().digest().unwrap().revision, 3);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_pinned_during_a_conf_change_or_a_snapshot_installation() {
    let conf_change = |pins: &Pins| pins.set_conf_state(&ConfState::default());
    for begin in [conf_change, Pins::suspend] {
        let pins = member();
        begin(&pins);
        let mut pinning = pin!(pins.pin_from(0));
        assert!(pinning.as_mut().now_or_never().is_none());
        put(&pins, 2);
        pins.set_members(&Cluster::new(1, 1));
        assert_eq!(pinning.await.unwrap().index, 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_revoked_pin_has_no_digest_and_is_replaced() {
    let pins = member();
    let pinned = pins.pin(1).await.unwrap();
    let exclusion = pins.readers.exclude();
    assert!(pinned.digest().unwrap_err().contains("defragmentation"));
    assert!(matches!(pins.pin(1).await, Err(Missed::NotReached)));
    drop(exclusion);
    assert_eq!(pins.pin(1).await.unwrap().digest().unwrap().revision, 2);
}

#[tokio::test(start_paused = true)]
async fn a_scan_ends_when_its_last_waiter_leaves() {
    for (leaving, finishes) in [(1, true), (2, false)] {
        let pins = member();
        put(&pins, 2);
        pins.reached(2);
        let pinned = pins.pin(2).await.unwrap();
        let waiters = Mutex::new(vec![pinned.waiter(), pinned.waiter()]);
        // They leave after the scan has begun.
        let digest = pinned.digest_with(&|| waiters.lock().truncate(2 - leaving));
        assert_eq!(digest.is_ok(), finishes, "{digest:?}");
        drop(waiters);
        // A later caller gets the finished digest, or a new pin.
        let later = pins.pin(2).await.unwrap();
        assert_eq!(Arc::ptr_eq(&later, &pinned), finishes);
        assert_eq!(later.digest().unwrap().revision, 3);
    }
}
