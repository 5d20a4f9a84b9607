//! The key index beyond its memory budget, and with a corrupt or foreign file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use fastrand::Rng;
use varve_mvcc::{Db, Durability, EngineKind, IndexStatus, Result, WriteBatch};
use varve_vfs::{CrashRule, Fs as _, OpenOptions, RealFs};

use super::any_index::{EXTENT, TOKEN, try_index};
use super::support::{ENGINES, Fixture, PATH};

const KEYS: u32 = 3000;

fn index_path(fixture: &Fixture) -> PathBuf {
    let is_btree = fixture.engine == EngineKind::Btree;
    Path::new(PATH).join(if is_btree { "db.index" } else { "index" })
}

fn index_len(fixture: &Fixture) -> u64 {
    let metadata = fixture.disk.metadata(&index_path(fixture));
    metadata.map_or(0, |metadata| metadata.len_bytes)
}

/// Key `n` of a sequence in no particular order.
fn key(n: u32) -> Bytes {
    n.wrapping_mul(0x9e37_79b9).to_be_bytes().to_vec().into()
}

fn put_all(db: &Db, numbers: std::ops::Range<u32>, value: &str) {
    for part in numbers.collect::<Vec<_>>().chunks(500) {
        let mut batch = WriteBatch::new();
        for n in part {
            batch.put(key(*n), value).unwrap();
        }
        db.write(batch).unwrap();
    }
}

fn assert_has(pairs: varve_mvcc::Iter, count: u32, value: &'static str) {
    let mut expected: Vec<_> = (0..count).map(|n| (key(n), Bytes::from(value))).collect();
    expected.sort();
    assert!(pairs.collect::<Result<Vec<_>>>().unwrap() == expected);
}

/// A closed database with a checkpoint of three levels.
fn filled(engine: EngineKind) -> Fixture {
    let fixture = Fixture::new(engine);
    put_all(&fixture.open(), 0..KEYS, "old");
    fixture.paging(true)
}

fn image(fixture: &Fixture) -> Fixture {
    Fixture {
        disk: fixture.disk.crash_image(CrashRule::KeepAll, 0),
        ..Fixture::new(fixture.engine).paging(fixture.is_paging)
    }
}

/// Flips a bit in the middle of the file, where a leaf is.
fn corrupt_a_leaf(fixture: &Fixture) {
    let middle = index_len(fixture).midpoint(8192);
    for offset in [middle, middle + 128] {
        flip(fixture, offset, 1);
    }
}

fn flip(fixture: &Fixture, offset: u64, bit: u8) {
    let file = fixture
        .disk
        .open(&index_path(fixture), OpenOptions::read_write());
    let (file, mut byte) = (file.unwrap(), [0]);
    file.read_exact_at(&mut byte, offset).unwrap();
    file.write_all_at(&[byte[0] ^ bit], offset).unwrap();
}

#[test]
fn a_small_database_has_no_index_file() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        put_all(&fixture.open(), 0..100, "");
        assert!(!fixture.disk.exists(&index_path(&fixture)).unwrap());
    }
}

#[test]
fn values_in_the_index_and_values_in_rows_are_read_alike() {
    let fixture = Fixture::new(EngineKind::Lsm).paging(true);
    let pair = |len: u8, byte| {
        (
            Bytes::from(vec![b'k', len]),
            Bytes::from(vec![byte; len.into()]),
        )
    };
    let write = |db: &Db, byte, step| {
        let mut pairs = (0..30).step_by(step).map(|len| pair(len, byte));
        db.transaction(|tx| pairs.try_for_each(|(key, value)| tx.put(key, value)))
            .unwrap();
    };
    write(&fixture.open(), 0xff, 1);
    let db = fixture.open();
    write(&db, 0, 3);
    for (revision, overwritten) in [(2, 0xff), (3, 0)] {
        let snapshot = db.snapshot_at(revision).unwrap();
        let byte = |len| if len % 3 == 0 { overwritten } else { 0xff };
        let expected: Vec<_> = (0..30).map(|len| pair(len, byte(len))).collect();
        assert_eq!(
            snapshot.range(..).collect::<Result<Vec<_>>>().unwrap(),
            expected
        );
        for limit in [0, 2, 20, usize::MAX] {
            let (mut pairs, mut visited) = (snapshot.range(..), Vec::new());
            // Both ends have buffered pairs.
            assert!(pairs.next().is_some() && pairs.next_back().is_some());
            let copy = |key: &[u8], value: &[u8]| {
                visited.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
                Result::<()>::Ok(())
            };
            pairs.visit(limit, copy).unwrap();
            assert_eq!(visited, expected[1..=limit.min(28)]);
        }
        for (key, value) in expected {
            assert_eq!(snapshot.get(&key).unwrap().unwrap(), value);
            assert_eq!(snapshot.get_pair(&key).unwrap().unwrap().value, value);
        }
    }
}

#[test]
fn loading_rebuilding_reading_and_compacting_stay_within_the_budget() {
    const BUDGET: usize = 256 << 10;
    let fixture = Fixture::new(EngineKind::Btree);
    let open = || {
        let options = fixture.options().index_memory(BUDGET);
        options.durability(Durability::Batch).open(PATH).unwrap()
    };
    let assert_fits = |db: &Db| assert!(db.index_memory_bytes().unwrap() <= BUDGET + (16 << 10));
    let db = open();
    for value in ["old", "new"] {
        put_all(&db, 0..20_000, value);
        assert_fits(&db);
    }
    drop(db);
    fixture.disk.remove_file(&index_path(&fixture)).unwrap();
    let db = open();
    assert_fits(&db);
    let (snapshot, revision) = (db.snapshot().unwrap(), db.revision());
    db.compact(revision).unwrap();
    db.reclaim().unwrap();
    assert_has(db.range(..).unwrap(), 20_000, "new");
    assert_fits(&db);
    assert_eq!(
        (
            db.history(key(7)).unwrap().len(),
            snapshot.history(key(7)).len()
        ),
        (1, 2)
    );
    assert_has(snapshot.range(..), 20_000, "new");
    drop((snapshot, db));

    // Opening loads only what is read, and a put does not touch the file.
    let before = fixture.disk.read(&index_path(&fixture)).unwrap();
    let db = fixture.open();
    assert_eq!(db.get(key(9)).unwrap().unwrap(), "new");
    assert!(db.index_memory_bytes().unwrap() < 32 << 10);
    db.put(key(9), "").unwrap();
    drop(db);
    assert!(fixture.disk.read(&index_path(&fixture)).unwrap() == before);
}

#[test]
fn the_file_follows_the_live_keys() {
    let fixture = Fixture::new(EngineKind::Btree);
    let open = || fixture.options().retain_revisions(0).open(PATH).unwrap();
    let long = |n: u32| [&key(n)[..], &[b'.'; 300]].concat();
    let mut lens = Vec::new();
    for _ in 0..5 {
        let write =
            |tx: &mut varve_mvcc::Transaction<'_>| (0..4000).try_for_each(|n| tx.put(long(n), ""));
        open().transaction(write).unwrap();
        lens.push(index_len(&fixture));
    }
    assert!(lens[4] <= 3 * lens[0], "{lens:?}");
    let db = open();
    db.delete_range(&[1][..]..).unwrap();
    db.put("last", "").unwrap();
    drop(db);
    assert!(index_len(&fixture) < lens[0] / 4, "{lens:?}");
}

#[test]
fn evictions_make_a_checkpoint_due_which_frees_what_they_replace() {
    let fixture = Fixture::new(EngineKind::Btree);
    let open = || fixture.options().index_memory(4 << 20).open(PATH).unwrap();
    let mut keys: Vec<_> = (0..60_000)
        .map(|n| [&key(n)[..], &[b'.'; 300]].concat())
        .collect();
    keys.sort();
    let write = |db: &Db, step| {
        let mut batch = WriteBatch::new();
        (keys.iter().step_by(step)).for_each(|key| batch.put(key, "").unwrap());
        db.write(batch).unwrap();
    };
    write(&open(), 1);
    let slots = || fixture.disk.read(&index_path(&fixture)).unwrap()[..8192].to_vec();
    let (db, before) = (open(), slots());
    // The second change loads each leaf. These rows alone are too few for a checkpoint.
    for _ in 0..2 {
        write(&db, 80);
    }
    varve_testkit::wait_for("a checkpoint", || (slots() != before).then_some(()));
}

#[test]
fn an_old_snapshot_outlives_the_replacement_of_a_mapped_file() {
    for engine in ENGINES {
        let dir = tempfile::tempdir().unwrap();
        let options = Db::options().engine(engine).index_memory(32 << 10);
        put_all(&options.clone().open(dir.path()).unwrap(), 0..KEYS, "old");
        let db = options.open(dir.path()).unwrap();
        let snapshot = db.snapshot().unwrap();
        assert_has(snapshot.range(..), KEYS, "old");
        let is_btree = engine == EngineKind::Btree;
        let path = dir.path().join(if is_btree { "db.index" } else { "index" });
        let file = RealFs.open(&path, OpenOptions::read_write()).unwrap();
        // The new file is shorter, so the snapshot's references are beyond its end.
        db.delete_range(&[8][..]..).unwrap();
        db.compact(db.revision()).unwrap();
        let zeros = vec![0; file.len().unwrap().try_into().unwrap()];
        file.write_all_at(&zeros, 0).unwrap();
        db.put(key(0), "new").unwrap();
        assert_has(snapshot.range(..), KEYS, "old");
        assert_eq!(db.get(key(0)).unwrap().unwrap(), "new");
    }
}

#[test]
fn a_flipped_bit_or_a_cut_in_the_index_file_changes_no_result() {
    let rng = &mut Rng::with_seed(1);
    for engine in ENGINES {
        let fixture = filled(engine);
        let len = index_len(&fixture);
        for round in 0..24 {
            let copy = image(&fixture).paging(round % 2 == 0);
            // The slot, the manifest at the end, or a node.
            let offset = [rng.u64(..64), len - rng.u64(1..400), rng.u64(8192..len)][round % 3];
            if round % 4 == 3 {
                let file = copy
                    .disk
                    .open(&index_path(&copy), OpenOptions::read_write());
                file.unwrap().set_len(offset).unwrap();
            } else {
                flip(&copy, offset, 1 << rng.u8(..8));
            }
            let db = copy.options().read_only(round % 5 == 0).open(PATH).unwrap();
            assert_eq!(db.range(..).unwrap().keys().fold(0, |n, _| n + 1), KEYS);
            assert_has(db.range(..).unwrap(), KEYS, "old");
            db.verify().unwrap();
        }
    }
}

#[test]
fn a_write_that_meets_a_corrupt_node_is_complete() {
    type Change = fn(&Db) -> u32;
    let overwrite: Change = |db| {
        db.transaction(|tx| (0..KEYS).try_for_each(|n| tx.put(key(n), "new")))
            .unwrap();
        KEYS
    };
    let delete: Change = |db| {
        assert_eq!(db.delete_prefix("").unwrap(), KEYS as usize);
        0
    };
    for engine in ENGINES {
        let fixture = filled(engine);
        for change in [overwrite, delete] {
            let copy = image(&fixture);
            let db = copy.open();
            let (before, revision) = (db.snapshot().unwrap(), db.revision());
            corrupt_a_leaf(&copy);
            let left = change(&db);
            assert_eq!(db.revision(), revision + 1);
            // The compaction meets one too, and deletes rows that the snapshot still needs for its own rebuild.
            corrupt_a_leaf(&copy);
            db.compact(db.revision()).unwrap();
            db.reclaim().unwrap();
            assert_has(db.range(..).unwrap(), left, "new");
            assert_has(before.range(..), KEYS, "old");
            drop((before, db));
            assert_has(copy.open().range(..).unwrap(), left, "new");
        }
    }
}

#[test]
fn unreadable_rows_beside_a_corrupt_node_give_an_error_and_change_nothing() {
    let fixture = filled(EngineKind::Btree);
    let db = fixture.open();
    corrupt_a_leaf(&fixture);
    let rows = Path::new(PATH).join("db");
    for page in 2..fixture.disk.metadata(&rows).unwrap().len_bytes / 4096 {
        fixture.disk.spoil(&rows, page * 4096 + 20).unwrap();
    }
    let mut keys = db.range(..).unwrap().keys();
    let error =
        std::iter::repeat_with(|| keys.try_next().map(Option::unwrap)).find_map(Result::err);
    assert!(error.unwrap().is_corruption());
    assert!(db.delete_prefix("").is_err());
    drop((keys, db));
    fixture.disk.repair();
    assert_has(fixture.open().range(..).unwrap(), KEYS, "old");
}

#[test]
fn the_index_is_rebuilt_after_another_program_has_written() {
    use varve_mvcc::backend::{Backend, BackendOptions};
    use varve_mvcc::backend_btree::{BtreeEngine, BtreeOptions};

    let fixture = filled(EngineKind::Btree);
    // Like etcd, this knows neither the stamp nor the index.
    let engine = BtreeEngine::open_unverified(
        fixture.disk.shared(),
        "/data/app/db",
        BtreeOptions::default(),
    );
    let backend = Backend::open(Arc::new(engine.unwrap()), BackendOptions::default());
    let store = varve_mvcc::store::Store::open(
        backend.unwrap(),
        varve_mvcc::store::StoreOptions::default(),
    )
    .unwrap();
    store.write_with(|txn| txn.delete(key(KEYS - 1))).unwrap();
    store
        .write_with(|txn| txn.put(key(0), "old".into(), 0))
        .unwrap();
    store
        .write_with(|txn| txn.compact(store.revision()))
        .unwrap();
    while !store.compaction_done(store.revision()) {
        store.step_compaction().unwrap();
    }
    store.close().unwrap();
    drop(store);
    assert_has(fixture.open().range(..).unwrap(), KEYS - 1, "old");
}

#[test]
fn a_read_only_database_pages_without_changing_a_file() {
    for engine in ENGINES {
        let fixture = filled(engine);
        let before = fixture.disk.op_count();
        let db = fixture.options().read_only(true).open(PATH).unwrap();
        assert_has(db.range(..).unwrap(), KEYS, "old");
        assert!(db.index_memory_bytes().unwrap() < 32 << 10);
        drop(db);
        assert_eq!(fixture.disk.op_count(), before);
    }
}

/// Two leaves, their parent, the space record and the manifest, written by hand from the format's description.
///
/// In version 2, the second leaf has a buffer that replaces its entry.
fn valid_records(is_version_2: bool) -> Vec<u8> {
    let leaf = |key: u8, main: u8| {
        vec![
            1,
            1,
            0,
            key,
            18,
            1,
            2 * main,
            0,
            13,
            b'v',
            b'a',
            b'l',
            b'u',
            b'e',
        ]
    };
    let page = |record, height: u8, keys: u8, oldest: u8, newest: u8| {
        let revisions = [2 * oldest, 2 * newest, 2 * newest, 1];
        [
            &[EXTENT, record, 0xff, 0x0f, 36 * keys][..],
            &revisions,
            &[2 * keys, 2 * keys, 2, 2, 2, 2 * height],
        ]
        .concat()
    };
    let inner = [
        vec![1, 1, 0, b'b'],
        page(0, 0, 1, 2, 2),
        // Three revisions are greater by one.
        if is_version_2 {
            [
                &[EXTENT, 1, 0x8e, 0x10, 2, 2, 2, 13, 1, b'b', 10],
                &leaf(b'b', 3)[4..],
            ]
            .concat()
        } else {
            vec![EXTENT, 1, 0b1110, 2, 2, 2]
        },
    ]
    .concat();
    let manifest = [
        &[6, 6, 1, 1, 6, 0, 11][..],
        TOKEN,
        &[1],
        &page(2, 1, 2, 2, 3),
        &[EXTENT, 3, 0xc0, 65, 0, 0, 0],
        if is_version_2 { &[0, 0] } else { &[] },
    ];
    let records = [
        leaf(b'a', 2),
        leaf(b'b', 3 - u8::from(is_version_2)),
        inner,
        vec![0x83, 1],
        manifest.concat(),
    ];
    let framed = records.map(|record| [vec![u8::try_from(record.len()).unwrap()], record].concat());
    framed.concat()
}

#[test]
fn forged_records_cause_no_panic() {
    assert_eq!(try_index(&valid_records(false)), Some(IndexStatus::Valid));
    let (valid, rng) = (valid_records(true), &mut Rng::with_seed(1));
    assert_eq!(try_index(&valid), Some(IndexStatus::Valid));
    let statuses: Vec<_> = (0..valid.len())
        .map(|at| {
            let mut forged = valid.clone();
            forged[at] = [forged[at] ^ 1, forged[at] ^ 2, rng.u8(..)][rng.usize(..3)];
            try_index(&forged)
        })
        .collect();
    assert!(statuses.contains(&Some(IndexStatus::Corrupt)));
    assert!(
        statuses
            .iter()
            .any(|s| matches!(s, Some(IndexStatus::Inconsistent(_))))
    );
}
