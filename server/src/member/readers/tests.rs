use varve_backend::{BackendOptions, Bucket, MemoryEngine};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_vfs::SimFs;

use super::*;

const ROWS: u8 = 200;

fn write(backend: &Backend, row: u8) {
    let mut guard = backend.begin();
    guard.put(
        Bucket::new("rows"),
        vec![row].into(),
        vec![row; 40_000].into(),
    );
    guard.end();
    backend.force_commit().unwrap();
}

/// A database that takes `percent` of its quota.
fn filled(percent: u64) -> Arc<Readers> {
    let engine =
        BtreeEngine::open_unverified(SimFs::new().shared(), "/db", BtreeOptions::default());
    let backend = Backend::open(Arc::new(engine.unwrap()), BackendOptions::manual()).unwrap();
    (0..ROWS).for_each(|row| write(&backend, row));
    let quota = backend.sizes().total_bytes * 100 / percent;
    Readers::new(&backend, EngineKind::Btree, Some(quota))
}

#[test]
fn a_stalled_reader_never_fills_the_quota_however_often_it_retries() {
    let readers = filled(70);
    let (backend, mut rows) = (&readers.backend, (0..ROWS).cycle());
    for _ in 0..8 {
        let held = readers.hold("test", backend.view()).unwrap();
        for row in rows.by_ref().take(50) {
            write(backend, row);
            assert!(backend.sizes().total_bytes < readers.quota / 10 * 9);
        }
        assert_eq!(held.check(), Err(Yielded::Quota));
        assert_eq!(backend.sizes().open_readers, 1);
    }
}

#[test]
fn a_reader_that_costs_little_continues_near_and_above_the_quota() {
    for percent in [90, 96, 110] {
        let readers = filled(percent);
        let held = readers.hold("test", readers.backend.view()).unwrap();
        write(&readers.backend, 0);
        assert_eq!(held.check(), Ok(()), "{percent}%");
    }
}

#[test]
fn an_archive_gets_the_hash_of_0_4_at_a_revision_that_recreates_every_key() {
    let store = Store::open_engine(Arc::new(MemoryEngine::new())).unwrap();
    store
        .write_with(|txn| txn.put("a".into(), "v".into(), 0))
        .unwrap();
    store.write_with(|txn| txn.compact(2)).unwrap();
    let mut txn = store.write();
    txn.delete_range(&"a".into(), &"z".into()).unwrap();
    txn.put("a".into(), "v".into(), 0).unwrap();
    txn.end();
    let readers = Readers::new(store.backend(), EngineKind::Btree, None);
    assert_eq!(readers.hash_kv(&store, 3).unwrap().hash, 299_175_983);
}

#[test]
fn a_revocation_ends_a_running_hash() {
    let store = Store::open_engine(Arc::new(MemoryEngine::new())).unwrap();
    store
        .write_with(|txn| txn.put("key".into(), "value".into(), 0))
        .unwrap();
    let readers = Readers::new(store.backend(), EngineKind::Btree, None);
    let hashed = readers
        .hold("test", store.read())
        .unwrap()
        .scan(|view, proceed| {
            drop(readers.exclude());
            view.hash_kv_while(0, proceed)
        });
    assert_eq!(hashed, Err(Yielded::Defragmentation.to_string()));
    assert_eq!(readers.hash_kv(&store, 0), Ok(store.hash_kv(0).unwrap()));
}

#[test]
fn a_stalled_reader_yields_before_it_fills_the_disk() {
    let readers = filled(1);
    let backend = readers.backend.clone();
    let capacity = backend.sizes().total_bytes + (2 << 20);
    readers.watch_disk(move || capacity.checked_sub(backend.sizes().total_bytes));
    let held = readers.hold("test", readers.backend.view()).unwrap();
    write(&readers.backend, 0);
    assert_eq!(held.check(), Ok(()));
    for row in 0..ROWS {
        write(&readers.backend, row);
        assert!(readers.backend.sizes().total_bytes <= capacity);
    }
    assert_eq!(held.check(), Err(Yielded::Disk));
}
