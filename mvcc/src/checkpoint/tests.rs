//! An open with a checkpoint must find what the rows say, whatever happened since the checkpoint.

use std::collections::BTreeMap;

use bytes::Bytes;
use fastrand::Rng;
use varve_backend::{Backend, BackendOptions, Direction, Engine, KeyRange};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_vfs::{CrashRule, Fs as _, OpenOptions, SimFs};

use super::inspect::{IndexStatus, inspect_index};
use super::*;
use crate::restore::restore;
use crate::schema::KEY;
use crate::store::{RangeOptions, Store, StoreOptions};

const fn db(budget: usize) -> Role {
    Role::Db {
        budget,
        is_read_only: false,
    }
}

fn engine(disk: &SimFs) -> Arc<dyn Engine> {
    let options = BtreeOptions {
        sidecars: true,
        ..BtreeOptions::default()
    };
    Arc::new(BtreeEngine::open_with_checksums(disk.shared(), "/db", options).unwrap())
}

fn options() -> StoreOptions {
    StoreOptions {
        manual: true,
        compaction_hash: false,
        compaction_batch_limit: 40,
        ..StoreOptions::default()
    }
}

fn open(disk: &SimFs, role: Role) -> Store {
    let backend = Backend::open(engine(disk), BackendOptions::manual()).unwrap();
    Store::open_as(backend, options(), role).unwrap()
}

fn checkpoint(store: &Store) -> bool {
    save(store.core(), &mut store.core().checkpoints.current.lock()).is_ok()
}

fn has_checkpoint(store: &Store) -> bool {
    store.core().checkpoints.current.lock().is_some()
}

fn status(store: &Store) -> IndexStatus {
    store.backend().force_commit().unwrap();
    inspect_index(store.backend().engine()).unwrap().status
}

fn key(n: u16) -> Bytes {
    format!("{}/{n:04}", "k".repeat(usize::from(n % 3) + 1)).into()
}

fn put(store: &Store, key: Bytes) {
    store.write_with(|txn| txn.put(key, "".into(), 0)).unwrap();
}

fn write(store: &Store, rng: &mut Rng) {
    let (mut txn, mut written) = (store.write(), Vec::new());
    let count = if rng.u8(..6) == 0 { 150 } else { 3 };
    for _ in 0..count {
        // A few keys get histories of several segments.
        let keys = if rng.u8(..3) == 0 { 2 } else { 1500 };
        let (key, lease) = (key(rng.u16(..keys)), rng.i64(-8..4).max(0));
        if written.contains(&key) {
            continue;
        }
        written.push(key.clone());
        if store.core().checkpoints.role != Role::Store {
            let value = (rng.u8(..3) > 0).then(|| vec![7; rng.usize(..20)].into());
            let lease = lease * i64::from(value.is_some());
            let mut changes = Vec::new();
            txn.write_paged(key, value, lease, &mut changes).unwrap();
            txn.apply_leases(changes).unwrap();
            continue;
        }
        if rng.u8(..3) == 0 {
            txn.delete(key).unwrap();
            continue;
        }
        if lease > 0 && !store.lessor().lookup(lease) {
            txn.lease_grant(lease, 1000).unwrap();
        }
        txn.put(key, vec![7; rng.usize(..20)].into(), lease)
            .unwrap();
    }
    txn.end();
    match rng.u8(..30) {
        0 => drop(store.write_with(|txn| txn.lease_revoke(rng.i64(1..4)))),
        1 => drop(store.write_with(|txn| txn.delete_prefix(format!("kk/0{}", rng.u8(..10))))),
        _ => {}
    }
}

fn compact(store: &Store, at: i64) {
    // It may be compacted already.
    drop(store.write_with(|txn| txn.compact(at)));
    store.core().release_compaction();
    while store.step_compaction().unwrap() {}
}

/// Compares the store with one that has read all rows.
fn assert_matches_rows(store: &Store) {
    let rebuilt = restore(store.backend(), Role::Store, false, &options()).unwrap();
    let (view, expected) = (store.read(), rebuilt.writer.index.view());
    assert_eq!(view.revision(), rebuilt.writer.revision);
    let (compacted, all) = (view.compact_revision(), crate::index::Bounds::ALL);
    let index = &view.published.index;
    for key in (0..1500).map(key) {
        let writes = |index: &crate::index::IndexView| {
            let writes = index.writes(&key, compacted, i64::MAX).unwrap()?;
            let entries: Vec<_> = writes
                .positions
                .clone()
                .map(|i| writes.entry(i).unwrap())
                .collect();
            (!entries.is_empty()).then_some((entries, writes.weight))
        };
        let ((entries, weight), (wanted, wanted_weight)) = (
            writes(index).unwrap_or_default(),
            writes(&expected).unwrap_or_default(),
        );
        assert_eq!(
            (entries.len(), weight),
            (wanted.len(), wanted_weight),
            "{key:?}"
        );
        assert!(
            entries.iter().zip(wanted).all(|(a, b)| a.is_same_write(b)),
            "{key:?}"
        );
        if store.core().checkpoints.role == Role::Store {
            assert_eq!(store.lessor().lease_of(&key), rebuilt.lessor.lease_of(&key));
        } else if let Some(pair) = view.get(&key).unwrap().filter(|pair| pair.lease != 0) {
            assert_eq!(
                index.attached_put(pair.lease, &key),
                Ok(entries.last().map(|put| put.revision))
            );
        }
    }
    assert_eq!(index.size(all), expected.size(all));
    let past = compacted.max(1).midpoint(view.revision());
    assert_eq!(index.count_at(all, past), expected.count_at(all, past));
}

fn row_count(store: &Store) -> usize {
    let mut count = 0;
    let mut visit = |_: &[u8], _: &[u8]| {
        count += 1;
        true
    };
    let view = store.backend().view();
    view.visit(KEY, &KeyRange::all(), Direction::Forward, &mut visit)
        .unwrap();
    count
}

/// Returns how many opens used a checkpoint, and how many of those had a journal or dead rows.
fn run(role: Role, seed: u64) -> [usize; 3] {
    let (rng, mut disk) = (&mut Rng::with_seed(seed), SimFs::for_seed(seed));
    let (mut store, mut used) = (open(&disk, role), [0; 3]);
    let mut must_have_checkpoint = false;
    for _ in 0..160 {
        match rng.u8(..32) {
            0..16 => write(&store, rng),
            16 if role != Role::Store => {
                drop(store.write_with(|txn| txn.compact_lazily(store.revision())));
            }
            16..19 => drop(store.write_with(|txn| txn.compact(store.revision() - rng.i64(0..8)))),
            19..25 => (0..rng.u8(..6)).for_each(|_| _ = store.step_compaction().unwrap()),
            25..27 => must_have_checkpoint |= checkpoint(&store) && role != Role::Store,
            27..29 => store.backend().force_commit().unwrap(),
            _ => {
                if rng.u8(..4) == 0 {
                    store.close().unwrap();
                }
                disk = disk.crash_image(*rng.choice(&CrashRule::ALL).unwrap(), seed);
                store = open(&disk, role);
                assert!(
                    has_checkpoint(&store) || !must_have_checkpoint,
                    "seed {seed}"
                );
                if let Some(Current { manifest, .. }) = &*store.core().checkpoints.current.lock() {
                    used[0] += 1;
                    used[1] += usize::from(!manifest.journal.is_empty());
                    used[2] += usize::from(!manifest.dead.is_empty());
                }
                assert_matches_rows(&store);
            }
        }
    }
    write(&store, rng);
    compact(&store, store.revision());
    // No compaction has left a row behind.
    let writes = store.read().published.index.count_writes(-1, i64::MAX);
    assert_eq!(writes, Ok(row_count(&store)), "seed {seed}");
    assert!(checkpoint(&store));
    assert_eq!(status(&store), IndexStatus::Valid);
    used
}

#[test]
fn an_open_with_a_checkpoint_finds_what_the_rows_say() {
    let seeds: u64 = std::env::var("VARVE_DB_SEEDS").map_or(3, |text| text.parse().unwrap());
    for role in [Role::Store, db(0), db(40 << 10), db(usize::MAX)] {
        let runs: Vec<_> = (0..seeds).map(|seed| run(role, seed)).collect();
        let [opens, journals, dead] =
            [0, 1, 2].map(|i| runs.iter().map(|run| run[i]).sum::<usize>());
        assert!(opens > 0, "{role:?}");
        assert_eq!(dead > 0, role != Role::Store, "{role:?}");
        // With a small budget, a whole checkpoint is usually due instead.
        assert!(journals > 0 || role != db(usize::MAX));
    }
}

fn filled(role: Role, seed: u64) -> (SimFs, Store) {
    let (disk, rng) = (SimFs::new(), &mut Rng::with_seed(seed));
    let store = open(&disk, role);
    (0..30).for_each(|_| write(&store, rng));
    assert!(checkpoint(&store));
    (disk, store)
}

/// Opens a copy of `disk` with another index file.
fn with_index(disk: &SimFs, index: &[u8], role: Role) -> Store {
    let disk = disk.crash_image(CrashRule::KeepAll, 0);
    let file = disk.open("/db.index".as_ref(), OpenOptions::create_truncate());
    file.unwrap().write_all_at(index, 0).unwrap();
    let store = open(&disk, role);
    assert_matches_rows(&store);
    store
}

fn index_of(disk: &SimFs) -> Vec<u8> {
    disk.read("/db.index".as_ref()).unwrap()
}

#[test]
fn a_checkpoint_is_used_only_for_its_own_history() {
    for role in [Role::Store, db(0)] {
        let (disk, store) = filled(role, 1);
        let (index, earlier) = (index_of(&disk), disk.crash_image(CrashRule::KeepAll, 0));
        assert!(has_checkpoint(&with_index(&disk, &index, role)));
        assert!(!has_checkpoint(&with_index(
            &filled(role, 2).0,
            &index,
            role
        )));

        // A database that was rolled back, and a copy that has diverged since.
        (0..5).for_each(|seed| write(&store, &mut Rng::with_seed(seed)));
        assert!(checkpoint(&store));
        let mut newer = index_of(&disk);
        // This destroys the previous checkpoint's slot.
        newer[0] ^= 1;
        assert!(!has_checkpoint(&with_index(&earlier, &newer, role)));
        let copy = open(&earlier, role);
        (5..12).for_each(|seed| write(&copy, &mut Rng::with_seed(seed)));
        copy.backend().force_commit().unwrap();
        assert!(!has_checkpoint(&with_index(&earlier, &newer, role)));
    }
}

#[test]
fn a_checkpoint_is_not_used_for_a_copy_that_differs_in_one_key() {
    for role in [Role::Store, db(0)] {
        let (original, _store) = filled(role, 1);
        let [first, second] = ["kk/0700a", "kk/0700b"].map(|name| {
            let disk = original.crash_image(CrashRule::KeepAll, 0);
            let store = open(&disk, role);
            for name in [name, "z"] {
                put(&store, name.into());
            }
            assert!(checkpoint(&store));
            disk
        });
        assert!(has_checkpoint(&with_index(&first, &index_of(&first), role)));
        assert!(!has_checkpoint(&with_index(
            &first,
            &index_of(&second),
            role
        )));
    }
}

#[test]
fn a_store_uses_checkpoints_on_an_engine_without_stamps() {
    let disk = SimFs::new();
    let open = || {
        let btree = BtreeOptions {
            sidecars: true,
            ..BtreeOptions::default()
        };
        let engine = Arc::new(BtreeEngine::open_unverified(disk.shared(), "/db", btree).unwrap());
        let backend = Backend::open(engine, BackendOptions::manual()).unwrap();
        Store::open_as(backend, options(), Role::Store).unwrap()
    };
    let store = open();
    write(&store, &mut Rng::with_seed(1));
    store.close().unwrap();
    drop(store);
    let store = open();
    assert_eq!(store.backend().engine().snapshot().unwrap().stamp(), None);
    assert!(has_checkpoint(&store));
    assert_matches_rows(&store);
}

#[test]
fn an_old_file_is_not_used_after_a_compaction_that_did_not_know_it() {
    for (role, other) in [
        (Role::Store, Role::Store),
        (db(0), db(usize::MAX)),
        (db(0), Role::Store),
    ] {
        let (disk, store) = filled(role, 1);
        let index = index_of(&disk);
        drop(store);
        disk.remove_file("/db.index".as_ref()).unwrap();
        let store = open(&disk, other);
        store.core().checkpoints.give_up();
        store.write_with(|txn| txn.delete_prefix("kk/")).unwrap();
        put(&store, "z".into());
        compact(&store, store.revision());
        assert!(!has_checkpoint(&with_index(&disk, &index, role)));
    }
}

/// Opens a store that is large enough for checkpoints.
fn open_large(disk: &SimFs, manual: bool) -> Store {
    let options = StoreOptions {
        hint_from_keys: 100,
        manual,
        ..options()
    };
    Store::open(
        Backend::open(engine(disk), BackendOptions::manual()).unwrap(),
        options,
    )
    .unwrap()
}

/// Deletes keys that the checkpoint has, and accepts a compaction that removes their tombstones.
fn accept_compaction(store: &Store, prefix: &'static str) -> i64 {
    store.write_with(|txn| txn.delete_prefix(prefix)).unwrap();
    put(store, "z".into());
    let at = store.revision();
    store.write_with(|txn| txn.compact(at)).unwrap();
    at
}

#[test]
fn a_crash_at_any_point_of_a_compaction_leaves_a_usable_checkpoint() {
    let original = filled(Role::Store, 1).0;
    for op in 0.. {
        let disk = original.crash_image(CrashRule::KeepAll, 0);
        let store = open_large(&disk, true);
        disk.fail_at(disk.op_count() + op, varve_vfs::Fault::Crash);
        // The second is accepted while the first is running.
        for (prefix, steps) in [("kk/0", 25), ("k/1", usize::MAX)] {
            if store.backend().force_commit().is_ok() {
                accept_compaction(&store, prefix);
            }
            let step = |_: &usize| {
                store.backend().force_commit().is_ok() && store.step_compaction().unwrap_or(false)
            };
            (0..steps).take_while(step).count();
        }
        let rule = CrashRule::ALL[usize::try_from(op).unwrap() % CrashRule::ALL.len()];
        let recovered = open_large(&disk.crash_image(rule, op), true);
        assert!(has_checkpoint(&recovered), "operation {op}, {rule:?}");
        while recovered.step_compaction().unwrap() {}
        assert_matches_rows(&recovered);
        if !disk.is_crashed() {
            return assert!(op > 20 && store.compaction_done(store.revision()));
        }
    }
}

#[test]
fn a_store_that_is_mostly_history_keeps_its_checkpoint_during_a_compaction() {
    let disk = SimFs::new();
    let store = open_large(&disk, true);
    for _ in 0..200 {
        store
            .write_with(|txn| txn.put("kk/".into(), vec![7; 1000].into(), 0))
            .unwrap();
    }
    assert!(checkpoint(&store));
    accept_compaction(&store, "kk/");
    while store.core().compacted_rows() == 0 {
        assert!(store.step_compaction().unwrap());
    }
    store.backend().force_commit().unwrap();
    assert!(has_checkpoint(&with_index(
        &disk,
        &index_of(&disk),
        Role::Store
    )));
}

#[test]
fn a_compaction_that_starts_without_a_checkpoint_invalidates_the_old_one() {
    for (role, hides_index) in [(Role::Store, false), (Role::Store, true), (db(0), true)] {
        let (disk, store) = filled(Role::Store, 1);
        let index = index_of(&disk);
        accept_compaction(&store, "kk/");
        store.backend().force_commit().unwrap();
        assert!(has_checkpoint(&with_index(&disk, &index, Role::Store)));
        drop(store);
        if hides_index {
            disk.remove_file("/db.index".as_ref()).unwrap();
        }
        let store = open(&disk, role);
        store.core().checkpoints.give_up();
        while store.core().compacted_rows() == 0 {
            assert!(store.step_compaction().unwrap());
        }
        store.backend().force_commit().unwrap();
        assert!(!has_checkpoint(&with_index(&disk, &index, Role::Store)));
    }
}

#[test]
fn the_background_thread_resumes_a_compaction_after_its_checkpoint_succeeds_or_fails() {
    for fails in [false, true] {
        let disk = filled(Role::Store, 1).0;
        let store = open_large(&disk, false);
        if fails {
            let file = disk.open("/db.index".as_ref(), OpenOptions::read_write());
            file.unwrap().set_len(0).unwrap();
        }
        let at = accept_compaction(&store, "kk/");
        varve_testkit::wait_for("the compaction", || store.compaction_done(at).then_some(()));
        assert!(fails || store.index_write_error().is_none());
        let recovered = open_large(&disk.crash_image(CrashRule::KeepAll, 0), true);
        assert!(fails || has_checkpoint(&recovered));
        assert_matches_rows(&recovered);
    }
}

#[test]
fn writers_continue_while_checkpoints_are_written() {
    for role in [Role::Store, db(60 << 10)] {
        let (disk, store) = filled(role, 3);
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                let rng = &mut Rng::with_seed(4);
                (0..300).for_each(|_| write(&store, rng));
            });
            while !writer.is_finished() {
                assert!(checkpoint(&store));
            }
        });
        assert_eq!(status(&store), IndexStatus::Valid);
        assert_matches_rows(&store);
        assert!(has_checkpoint(&with_index(&disk, &index_of(&disk), role)));
    }
}

#[test]
fn a_checkpoint_writes_only_what_has_changed() {
    let (disk, store) = filled(Role::Store, 1);
    let whole = index_of(&disk).len() as u64 - (8 << 10);
    put(&store, key(5));
    let written = save(store.core(), &mut store.core().checkpoints.current.lock());
    assert!(written.unwrap() < whole / 2, "{whole}");
}

#[test]
fn a_resident_index_replaces_a_file_that_was_corrupted_under_it() {
    let (disk, store) = filled(Role::Store, 1);
    let file = disk.open("/db.index".as_ref(), OpenOptions::read_write());
    file.unwrap().set_len(0).unwrap();
    write(&store, &mut Rng::with_seed(2));
    assert!(!checkpoint(&store) && checkpoint(&store));
    assert_eq!(
        (status(&store), store.failure().is_none()),
        (IndexStatus::Valid, true)
    );
}

#[test]
fn closing_replaces_a_file_that_was_found_corrupt() {
    for (role, is_found_by_reader) in [(db(0), true), (db(1 << 20), false), (Role::Store, false)] {
        let disk = filled(role, 1).0.crash_image(CrashRule::KeepAll, 0);
        let store = open(&disk, role);
        let current = store.core().checkpoints.current.lock();
        let tree = current.as_ref().unwrap().manifest.tree.clone();
        drop(current);
        let file = disk.open("/db.index".as_ref(), OpenOptions::read_write());
        let file = file.unwrap();
        if is_found_by_reader {
            file.set_len(0).unwrap();
            store.read().range(&RangeOptions::prefix("")).unwrap();
        } else {
            // Only a checkpoint reads this record.
            file.write_all_at(&[0xff], tree.space.start * 64).unwrap();
            for _ in 0..64 {
                put(&store, key(1));
            }
        }
        store.close().unwrap();
        let store = open(&disk.crash_image(CrashRule::LoseUnsynced, 0), role);
        assert_eq!(status(&store), IndexStatus::Valid, "{role:?}");
        assert_matches_rows(&store);
    }
}

#[test]
fn a_range_deletion_continues_after_an_unreadable_leaf() {
    let disk = SimFs::new();
    let store = open(&disk, db(0));
    let mut txn = store.write();
    for n in 0..1500 {
        txn.put(key(n), "".into(), 0).unwrap();
    }
    txn.end();
    let middle = index_of(&disk).len().midpoint(8 << 10);
    disk.spoil("/db.index".as_ref(), middle as u64 / 64 * 64)
        .unwrap();
    let pager = Arc::clone(store.core().writer.lock().index.pager());
    assert_eq!(
        store.write_with(|txn| txn.delete_prefix("k")).unwrap(),
        1500
    );
    assert!(pager.is_broken());
    assert_eq!(row_count(&store), 3000);
    assert_matches_rows(&store);
}

#[test]
fn a_received_snapshot_gets_a_new_file() {
    let ((_, store), (disk, other)) = (filled(Role::Store, 1), filled(Role::Store, 2));
    let count = |store: &Store| {
        let found = store.read().range(&RangeOptions::prefix("")).unwrap();
        let pairs = found.pairs().unwrap().into_iter();
        pairs
            .map(|pair| (pair.key, pair.mod_revision))
            .collect::<BTreeMap<_, _>>()
    };
    let expected = count(&other);
    drop(other);
    store.restore(engine(&disk)).unwrap();
    assert!(checkpoint(&store));
    assert_eq!(
        count(&with_index(&disk, &index_of(&disk), Role::Store)),
        expected
    );
}

#[test]
fn a_key_whose_lease_is_missing_keeps_its_lease_id_after_a_restart() {
    let disk = SimFs::new();
    let store = open(&disk, Role::Store);
    store.write_with(|txn| txn.lease_grant(3, 1000)).unwrap();
    store
        .write_with(|txn| txn.put(key(1), "".into(), 3))
        .unwrap();
    let mut txn = store.write();
    txn.delete_raw(crate::schema::LEASE, crate::schema::lease_key(3));
    txn.end();
    store.close().unwrap();
    drop(store);

    let store = open(&disk, Role::Store);
    assert!(has_checkpoint(&store));
    let keys_only = RangeOptions {
        keys_only: true,
        ..RangeOptions::key(key(1))
    };
    let found = store.read().range(&keys_only).unwrap();
    assert_eq!(found.pairs().unwrap()[0].lease, 3);
    assert_eq!(store.lessor().lease_of(&key(1)), None);
}

#[test]
fn a_failed_checkpoint_is_reported_until_one_succeeds() {
    let (disk, store) = filled(Role::Store, 1);
    let attempt = || {
        keeper::attempt(store.core(), &mut store.core().checkpoints.current.lock());
        store.index_write_error()
    };
    put(&store, key(5));
    store.backend().force_commit().unwrap();
    disk.fail_at(disk.op_count(), varve_vfs::Fault::Enospc);
    assert!(attempt().is_some() && store.failure().is_none());
    assert_eq!(attempt(), None);
}
