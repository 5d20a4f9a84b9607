//! A log is applied only to the tree that it continues.

use std::path::Path;
use std::sync::Arc;

use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_mvcc::store::Store;
use varve_mvcc::{Db, EngineKind};
use varve_vfs::{Fs as _, OpenOptions, durable};

use super::support::{Fixture, PATH};

/// Adds the log that `source` has now to a copy of `target`.
fn with_log_of(source: &Fixture, target: &Fixture) -> Fixture {
    let (source, target) = (source.crashed(), target.crashed());
    let log = Path::new(PATH).join("db.wal");
    durable::create_dir_all(&target.disk, &log, 0o700).unwrap();
    for name in source.disk.read_dir(&log).unwrap() {
        let path = log.join(name);
        let file = target.disk.open(&path, OpenOptions::create_new()).unwrap();
        file.write_all_at(&source.disk.read(&path).unwrap(), 0)
            .unwrap();
    }
    target
}

/// Writes until the log exists, because the tree can commit a write first.
fn write_to_log(fixture: &Fixture, db: &Db) {
    while !fixture
        .disk
        .exists(&Path::new(PATH).join("db.wal"))
        .unwrap()
    {
        db.put("logged", "").unwrap();
    }
}

fn assert_rejected(fixture: &Fixture) {
    for read_only in [true, false] {
        let error = fixture
            .options()
            .read_only(read_only)
            .open(PATH)
            .unwrap_err();
        assert!(error.is_corruption(), "{error}");
    }
    assert!(
        fixture
            .disk
            .exists(&Path::new(PATH).join("db.wal"))
            .unwrap()
    );
}

#[test]
fn a_log_is_rejected_beside_another_database() {
    for revisions in [0, 1] {
        let [ours, theirs] = [(); 2].map(|()| Fixture::new(EngineKind::Btree));
        for fixture in [&ours, &theirs] {
            let db = fixture.open();
            (0..revisions).for_each(|_| _ = db.put("same", "").unwrap());
        }
        let db = ours.open();
        write_to_log(&ours, &db);
        assert_rejected(&with_log_of(&ours, &theirs));

        // Its tree is ahead of the log, and has no history to compare.
        let other = theirs.open();
        (0..50).for_each(|_| _ = other.put("other", "").unwrap());
        other.compact(other.revision()).unwrap();
        drop(other);
        assert_rejected(&with_log_of(&ours, &theirs));
    }
}

#[test]
fn a_log_is_applied_to_a_copy_only_until_that_changes() {
    let ours = Fixture::new(EngineKind::Btree);
    ours.open().put("shared", "").unwrap();
    let copy = ours.crashed();
    let db = ours.open();
    write_to_log(&ours, &db);
    assert!(
        with_log_of(&ours, &copy)
            .open()
            .contains_key("logged")
            .unwrap()
    );

    drop(db);
    // The same write gives the copy the same revision, through a name that has no log.
    let copy = ours.crashed();
    ours.open().put("next", "").unwrap();
    copy.options()
        .open(format!("{PATH}/db"))
        .unwrap()
        .put("next", "")
        .unwrap();
    let db = ours.open();
    write_to_log(&ours, &db);
    assert_rejected(&with_log_of(&ours, &copy));
}

#[test]
fn a_tree_without_an_id_gets_one_before_its_first_log() {
    let fixture = Fixture::new(EngineKind::Btree);
    durable::create_dir_all(&fixture.disk, PATH.as_ref(), 0o700).unwrap();
    let engine = BtreeEngine::open_unverified(
        fixture.disk.shared(),
        format!("{PATH}/db"),
        BtreeOptions::default(),
    );
    let old = Db::options().open_engine(Arc::new(engine.unwrap()));
    old.unwrap().put("old", "").unwrap();
    let db = fixture.open();
    for n in 0..3 {
        let revision = db.put([n], "").unwrap();
        assert_eq!(fixture.crashed().open().revision(), revision);
    }
}

#[test]
fn an_engine_does_not_open_without_its_log() {
    let source = Fixture::new(EngineKind::Btree);
    let db = source.open();
    write_to_log(&source, &db);
    let fixture = source.crashed();
    let engine = || {
        let (path, options) = (format!("{PATH}/db"), BtreeOptions::default());
        Arc::new(BtreeEngine::open_standalone(fixture.disk.shared(), path, options).unwrap())
    };
    let open_engine = |read_only| Db::options().read_only(read_only).open_engine(engine());
    let running = Store::open_engine(Arc::new(varve_backend::MemoryEngine::new())).unwrap();
    for error in [
        open_engine(true).unwrap_err(),
        open_engine(false).unwrap_err(),
        Store::open_engine(engine()).unwrap_err(),
        running.restore(engine()).unwrap_err(),
    ] {
        assert!(error.to_string().contains("db.wal"), "{error}");
    }
    fixture.open().close().unwrap();
    assert!(open_engine(false).unwrap().contains_key("logged").unwrap());
}
