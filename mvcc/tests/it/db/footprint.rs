//! A small database takes little disk space, and opening reads and writes little.

use std::path::Path;

use varve_mvcc::{EngineKind, WriteBatch};
use varve_vfs::Fs as _;

use super::support::{Fixture, PATH};

fn log_files(fixture: &Fixture) -> Vec<u64> {
    let dir = Path::new(PATH).join("db.wal");
    let len = |name| {
        fixture
            .disk
            .metadata(&dir.join(name))
            .map_or(0, |file| file.len_bytes)
    };
    fixture
        .disk
        .read_dir(&dir)
        .unwrap()
        .into_iter()
        .map(len)
        .collect()
}

#[test]
fn one_key_takes_under_256_kib_while_open() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    db.put("color", "red").unwrap();
    db.flush().unwrap();
    assert_eq!(log_files(&fixture), [32 << 10]);
    let used = fixture.disk.used_bytes();
    assert!(used < 256 << 10, "{used}");
}

#[test]
fn the_log_grows_with_use_and_loses_nothing() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    for n in 1..=12_u8 {
        db.put([n], vec![n; 1000 << (n / 2)]).unwrap();
        let crashed = fixture.crashed().open();
        assert_eq!(crashed.range(..).unwrap().count(), usize::from(n));
    }
    assert_eq!(log_files(&fixture), [256 << 10]);
    db.put("large", vec![7; 1_000_000]).unwrap();
    assert!(log_files(&fixture).contains(&(2 << 20)));
}

#[test]
fn a_session_without_writes_writes_nothing() {
    for keys in [1_u32, 3000] {
        let fixture = Fixture::new(EngineKind::Btree);
        let open = || fixture.options().retain_revisions(1).open(PATH).unwrap();
        let db = open();
        for _ in 0..3 {
            let mut batch = WriteBatch::new();
            (0..keys).for_each(|n| batch.put(n.to_be_bytes(), [7; 100]).unwrap());
            db.write(batch).unwrap();
        }
        db.close().unwrap();
        let (before, db) = (fixture.disk.counts(), open());
        assert!(db.get([0; 4]).unwrap().is_some());
        db.close().unwrap();
        let after = fixture.disk.counts();
        assert_eq!(
            (after.writes, after.file_syncs),
            (before.writes, before.file_syncs)
        );
    }
}

#[test]
fn a_large_transaction_with_unordered_keys_keeps_every_write() {
    let db = varve_mvcc::Db::in_memory().unwrap();
    let key = |n: u32| (n * 7919 % 3000).to_be_bytes();
    let mut batch = WriteBatch::new();
    for n in 0..3000 {
        batch.put(key(n), key(n).repeat(1000)).unwrap();
    }
    batch.delete(key(1));
    db.write(batch).unwrap();
    let pairs = db.range(..).unwrap().map(Result::unwrap);
    assert_eq!(
        pairs
            .filter(|(key, value)| *value == key.repeat(1000))
            .count(),
        2999
    );
}
