//! Opening and closing: engine detection, locks and background threads.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use varve_backend::MemoryEngine;
use varve_backend_btree::BtreeEngine;
use varve_mvcc::store::Store;
use varve_mvcc::{Db, Durability, EngineKind, Error};

use super::support::{ENGINES, Fixture, PATH, texts};

#[test]
fn the_engine_is_detected_and_the_other_one_is_rejected() {
    for [engine, other] in [ENGINES, [EngineKind::Lsm, EngineKind::Btree]] {
        let fixture = Fixture::new(engine);
        fixture.open().put("a", "1").unwrap();
        let operations = fixture.disk.op_count();
        let error = fixture.options().engine(other).open(PATH).unwrap_err();
        assert_eq!(
            error.to_string(),
            format!(
                "failed to open {PATH}: the database uses the {engine} engine, but {other} was requested"
            )
        );
        assert_eq!(fixture.disk.op_count(), operations);
        let db = Db::options().file_system(fixture.disk.shared()).open(PATH);
        assert_eq!(texts(db.unwrap().range(..).unwrap()), ["a=1"]);
    }
}

#[test]
fn only_handles_and_snapshots_keep_the_database_locked() {
    for engine in ENGINES {
        let dir = tempfile::tempdir().unwrap();
        let open = || Db::options().engine(engine).open(dir.path());
        let db = open().unwrap();
        db.put("large", vec![7; 100_000]).unwrap();
        assert!(matches!(open(), Err(Error::Locked { .. })));

        let _clone = db.clone();
        let _watcher = db.watch("large").unwrap();
        let value = db.get("large").unwrap().unwrap();
        let _pair = db.range(..).unwrap().next();
        let _version = db.history("large").unwrap().next();
        let snapshot = db.snapshot().unwrap();
        db.close().unwrap();
        assert!(matches!(open(), Err(Error::Locked { .. })));
        assert_eq!(snapshot.get("large").unwrap().unwrap(), value);
        drop(snapshot);
        assert_eq!(open().unwrap().get("large").unwrap().unwrap(), value);
    }
}

#[test]
fn an_existing_bbolt_file_opens_in_place() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("snapshot.db");
    let store = Store::open_engine(Arc::new(BtreeEngine::open_file(&path).unwrap())).unwrap();
    crate::support::put(&store, "a", "1");
    drop(store);
    let as_lsm = Db::options().engine(EngineKind::Lsm).open(&path);
    assert!(matches!(as_lsm, Err(Error::WrongEngine { .. })));
    assert_eq!(texts(Db::open(&path).unwrap().range(..).unwrap()), ["a=1"]);
}

#[test]
fn unsuitable_paths_are_rejected_and_left_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let error = |path: &std::path::Path| Db::open(path).unwrap_err().to_string();
    assert!(error("".as_ref()).ends_with("the path is empty"));

    let notes = dir.path().join("notes.txt");
    std::fs::write(&notes, "not a database").unwrap();
    assert!(error(&notes).contains("notes.txt"));
    // Windows reports a path below a file as missing.
    let verb = if cfg!(windows) { "create" } else { "stat" };
    let below = error(&notes.join("below"));
    assert!(below.starts_with(&format!("failed to {verb}")), "{below}");
    assert_eq!(std::fs::read(&notes).unwrap(), b"not a database");

    std::fs::create_dir(dir.path().join("member")).unwrap();
    assert!(error(dir.path()).contains("etcd or Varve server"));
    assert!(!dir.path().join("db").exists());

    for name in ["db", "manifest"] {
        std::fs::write(dir.path().join(name), "").unwrap();
    }
    assert!(error(dir.path()).contains("both a btree database"));
}

#[test]
fn dropping_the_last_clone_commits_and_stops_the_threads() {
    let engine = Arc::new(MemoryEngine::new());
    let clock = Arc::new(varve_mvcc::ManualClock::new());
    let options = Db::options()
        .durability(Durability::Batch)
        .retain_revisions(5);
    let db = options
        .clock(clock.clone())
        .open_engine(engine.clone())
        .unwrap();
    db.put_with_ttl("a", "1", Duration::from_mins(10)).unwrap();
    let _watcher = db.watch("a").unwrap();
    drop(db);
    // The store's threads own the engine, and the maintenance thread owns the clock.
    assert_eq!(
        (Arc::strong_count(&engine), Arc::strong_count(&clock)),
        (1, 1)
    );
    let db = Db::options().clock(clock).open_engine(engine).unwrap();
    assert_eq!(texts(db.range(..).unwrap()), ["a=1"]);
}

#[test]
fn closing_fails_an_open_transaction_and_all_later_operations() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    db.put_with_ttl("session", "", Duration::from_millis(1))
        .unwrap();
    let mut tx = db.begin().unwrap();
    tx.put("a", "1").unwrap();
    // Gives the maintenance thread a chance to wait for the write lock, which must not block `close`.
    fixture.clock.advance_ms(1);
    thread::sleep(Duration::from_millis(20));
    db.close().unwrap();
    for result in [
        tx.commit().map(drop),
        db.begin().map(drop),
        db.put("a", "1").map(drop),
        db.get("a").map(drop),
        db.range(..).map(drop),
        db.watch("a").map(drop),
        db.compact(1),
        db.flush(),
    ] {
        assert!(matches!(result, Err(Error::Closed)), "{result:?}");
    }
    db.close().unwrap();
    assert_eq!(fixture.open().range(..).unwrap().count(), 0);
}

#[test]
fn closing_under_load_keeps_exactly_the_acknowledged_writes() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        let db = fixture.open();
        let watcher = db.watch_prefix("").unwrap();
        let acknowledged: usize = thread::scope(|scope| {
            let write = |name: char| {
                let db = &db;
                let put = move |n: &u32| db.put(format!("{name}{n}"), "").is_ok();
                scope.spawn(move || (0..u32::MAX).take_while(put).count())
            };
            let writers = ['a', 'b', 'c'].map(write);
            assert_eq!(watcher.take(50).count(), 50);
            db.close().unwrap();
            writers.into_iter().map(|w| w.join().unwrap()).sum()
        });
        assert_eq!(fixture.open().range(..).unwrap().count(), acknowledged);
    }
}

#[test]
fn handles_can_move_between_threads() {
    fn sendable<T: Send + Sync + 'static>(value: T) -> T {
        thread::spawn(move || value).join().unwrap()
    }
    let db = sendable(Db::in_memory().unwrap());
    let mut watcher = sendable(db.watch("a").unwrap());
    let _stream = sendable(db.watch("a").unwrap().into_stream());
    db.put("a", "1").unwrap();
    assert!(watcher.next().is_some());
    assert_eq!(sendable(db.snapshot().unwrap()).revision(), 2);
    assert_eq!(sendable(db.range(..).unwrap()).count(), 1);
    assert_eq!(sendable(db.history("a").unwrap()).count(), 1);
}
