//! A `WriteTxn` that is dropped stores none of its changes, and no reader sees them.
use std::panic::{self, AssertUnwindSafe};
use std::sync::Arc;

use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_mvcc::store::{Publish, Store, StoreOptions, WriteTxn};
use varve_mvcc::{Error, schema};
use varve_vfs::{CrashRule, SimFs};

use crate::support::{all, manual_options, open_on, pairs, put};

fn open(disk: &SimFs, publish: Publish) -> Store {
    let options = BtreeOptions {
        sidecars: true,
        ..BtreeOptions::default()
    };
    let engine = BtreeEngine::open(disk.shared(), "/db", options).unwrap();
    let options = StoreOptions {
        publish,
        hint_from_keys: 0,
        ..manual_options()
    };
    open_on(Arc::new(engine), options)
}

#[track_caller]
fn assert_unchanged(store: &Store, revision: i64) {
    let view = store.read();
    assert_eq!(pairs(&view, &all()), ["from=100", "to=0"]);
    assert_eq!(view.range(&all()).unwrap().count, 2);
    assert_eq!((store.revision(), store.compact_revision()), (revision, -1));
}

#[test]
fn a_dropped_change_fails_the_store_and_is_not_stored() {
    let changes: [fn(&mut WriteTxn<'_>); 6] = [
        |txn| _ = txn.put("from".into(), "90".into(), 0).unwrap(),
        |txn| _ = txn.put("new".into(), "".into(), 0).unwrap(),
        |txn| _ = txn.delete_prefix("").unwrap(),
        |txn| _ = txn.lease_grant(7, 60).unwrap(),
        |txn| txn.compact(3).unwrap(),
        |txn| txn.set_applied(9, 1),
    ];
    let endings = [(Publish::Always, false), (Publish::WhenRead, true)];
    for (change, (publish, panics)) in changes.iter().flat_map(|it| endings.map(|end| (it, end))) {
        let disk = SimFs::new();
        let store = open(&disk, publish);
        put(&store, "from", "100");
        let revision = put(&store, "to", "0");
        store.backend().force_commit().unwrap();

        let outcome = panic::catch_unwind(AssertUnwindSafe(|| {
            store.write_with(|txn| {
                change(txn);
                if panics {
                    panic::resume_unwind(Box::new(()));
                }
                txn.put("to".into(), "10".into(), 42)
            })
        }));
        assert!(matches!(outcome, Err(_) | Ok(Err(Error::LeaseNotFound))));
        let failure = store.failure().unwrap();
        assert!(failure.to_string().contains("was dropped") && !failure.is_corruption());
        assert!(store.write_with(|txn| txn.delete("to")).is_err());
        assert!(store.export().is_err());
        // This may try to save the index.
        drop(store.step_compaction());
        assert_unchanged(&store, revision);
        assert!(store.close().is_err());
        drop(store);

        let store = open(&disk.crash_image(CrashRule::KeepAll, 0), publish);
        assert_unchanged(&store, revision);
        assert!(store.lessor().leases().is_empty());
        assert_ne!(
            schema::consistent_index(&store.backend().view()).unwrap(),
            Some(9)
        );
        assert_eq!(put(&store, "to", "1"), revision + 1);
    }
}

#[test]
fn a_transaction_without_a_change_can_be_dropped() {
    let store = open(&SimFs::new(), Publish::Always);
    put(&store, "from", "100");
    let rejected = store.write_with(|txn| {
        txn.get("from")?;
        txn.delete("absent")?;
        txn.put("to".into(), "10".into(), 42)
    });
    assert!(matches!(rejected, Err(Error::LeaseNotFound)));
    assert_unchanged(&store, put(&store, "to", "0"));
    store.close().unwrap();
}
