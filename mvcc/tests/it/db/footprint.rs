//! A small database takes little disk space, and opening reads and writes little.

use std::path::Path;

use varve_mvcc::{EngineKind, WriteBatch};
use varve_vfs::Fs as _;

use super::support::{Fixture, PATH};

/// On a busy machine, the tree may commit a write before the log does, so the log can be smaller than usual.
fn log_bytes(fixture: &Fixture) -> u64 {
    let dir = Path::new(PATH).join("db.wal");
    let names = fixture.disk.read_dir(&dir).unwrap_or_default();
    let len = |name| fixture.disk.metadata(&dir.join(name)).unwrap().len_bytes;
    names.into_iter().map(len).sum()
}

#[test]
fn one_key_takes_under_256_kib_while_open() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    db.put("color", "red").unwrap();
    db.flush().unwrap();
    assert!(log_bytes(&fixture) <= 32 << 10);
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
    assert!(log_bytes(&fixture) <= 256 << 10);
    // These fill the first segment.
    for n in 20..23 {
        db.put([n], vec![n; 1_000_000]).unwrap();
    }
    assert_eq!(fixture.crashed().open().range(..).unwrap().count(), 15);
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
