//! The size of the index depends only on the store's contents, and a B+tree of them is larger.
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use fastrand::Rng;
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_mvcc::store::{Store, StoreOptions};
use varve_vfs::SimFs;

use crate::support::{self, compact_fully, delete, manual_options, open_on, put};

fn open(disk: &SimFs, has_index_file: bool) -> Store {
    let options = BtreeOptions {
        sidecars: has_index_file,
        ..BtreeOptions::default()
    };
    let engine = BtreeEngine::open_with_checksums(disk.shared(), "/db", options).unwrap();
    let options = StoreOptions {
        hint_from_keys: 0,
        ..manual_options()
    };
    open_on(Arc::new(engine), options)
}

fn size_of_rows(store: &Store) -> u64 {
    let (view, mut keys, mut writes) = (store.read(), BTreeSet::new(), 0);
    let compacted = store.compact_revision();
    view.visit_versions(b"", 0, &mut |version| {
        if version.revision > compacted || view.get_at(version.key, compacted).unwrap().is_some() {
            keys.insert(version.key.to_vec());
            writes += 1;
        }
        ControlFlow::Continue(())
    })
    .unwrap();
    keys.iter().map(|key| key.len() as u64).sum::<u64>() + 36 * writes
}

#[test]
fn the_size_follows_the_rows_through_compactions_and_restarts() {
    for seed in 0..10 {
        let (disk, mut rng) = (SimFs::new(), Rng::with_seed(seed));
        let mut store = open(&disk, true);
        for step in 0..200 {
            let key = format!("{}{}", rng.u8(..30), "k".repeat(rng.usize(..2) * 300));
            match rng.u8(..20) {
                0 if store.revision() > store.compact_revision().max(3) + 1 => {
                    compact_fully(&store, store.revision() - rng.i64(0..2));
                }
                1 => {
                    store.close().unwrap();
                    drop(store);
                    store = open(&disk, rng.u8(..3) > 0);
                }
                2 => {
                    _ = store
                        .write_with(|txn| txn.delete_prefix(key[..1].to_owned()))
                        .unwrap();
                }
                3..8 => _ = delete(&store, &key),
                _ => _ = put(&store, &key, ""),
            }
            assert_eq!(
                store.index_size_bytes(),
                size_of_rows(&store),
                "seed {seed}, step {step}"
            );
        }
        store.backend().force_commit().unwrap();
        let (size, joined) = (store.index_size_bytes(), support::open());
        assert!(size < store.backend().sizes().in_use_bytes);
        joined.restore(store.backend().engine()).unwrap();
        assert_eq!(joined.index_size_bytes(), size);
    }
}

#[test]
fn a_compaction_at_the_newest_deletion_frees_its_keys() {
    let store = support::open();
    put(&store, "a", "");
    put(&store, "long", "");
    assert_eq!(store.index_size_bytes(), 5 + 2 * 36);
    compact_fully(&store, delete(&store, "long"));
    assert_eq!(store.index_size_bytes(), 1 + 36);
}
