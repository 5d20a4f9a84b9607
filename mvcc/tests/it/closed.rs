//! A closed or failed store rejects writes instead of dropping them.
use std::sync::Arc;

use varve_backend::MemoryEngine;
use varve_mvcc::store::{Store, WatchError};
use varve_mvcc::{Durability, Error, WatchOptions, schema};

use crate::support::{all, open, pairs, put, stream};

#[test]
fn writes_are_rejected_after_close_or_failure() {
    let shutdowns: [fn(&Store); 3] = [
        |store| store.close().unwrap(),
        |store| store.backend().close().unwrap(),
        |store| store.backend().report_damage("injected"),
    ];
    for shut_down in shutdowns {
        let store = open();
        put(&store, "a", "1");
        store.write_with(|txn| txn.lease_grant(1, 60)).unwrap();
        shut_down(&store);
        let mut txn = store.write();
        for result in [
            txn.put("b".into(), "2".into(), 0).map(drop),
            txn.delete("a").map(drop),
            txn.delete_prefix("").map(drop),
            txn.lease_grant(2, 60).map(drop),
            txn.lease_revoke(1),
            txn.compact(2),
            txn.end_with(Durability::Batch).map(drop),
        ] {
            assert!(matches!(result, Err(Error::Backend(_))), "{result:?}");
        }
        assert_eq!(pairs(&store.read(), &all()), ["a=1"]);
        assert_eq!(store.lessor().leases(), [1]);
        assert_eq!((store.revision(), store.compact_revision()), (2, -1));
    }
}

#[test]
fn puts_that_race_with_close_are_durable_or_rejected() {
    for _ in 0..20 {
        let engine = Arc::new(MemoryEngine::new());
        let store = Store::open_engine(engine.clone()).unwrap();
        let mut accepted = 1;
        std::thread::scope(|scope| {
            scope.spawn(|| store.close().unwrap());
            while let Ok(revision) = store.write_with(|txn| txn.put("k".into(), "v".into(), 0)) {
                accepted = revision.main;
            }
        });
        assert_eq!(Store::open_engine(engine).unwrap().revision(), accepted);
    }
}

#[test]
fn second_close_reports_lost_raw_writes() {
    let store = open();
    store.close().unwrap();
    store.close().unwrap();
    let mut txn = store.write();
    txn.put_raw(schema::META, "k".into(), "v".into());
    txn.end();
    assert!(matches!(store.close(), Err(Error::Backend(e)) if e.is_closed()));
}

#[test]
fn watch_and_restore_are_rejected_after_close() {
    let store = open();
    store.backend().report_damage("injected");
    store.close().unwrap_err();
    assert_eq!(
        stream(&store).watch(WatchOptions::prefix("")),
        Err(WatchError::Closed)
    );
    let restored = store.restore(Arc::new(MemoryEngine::new()));
    assert!(matches!(restored, Err(Error::Backend(e)) if e.is_closed()));
}
