//! After `compact`, and `erase` or `reclaim`, no file has a deleted key or value.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use varve_backend::{Batch, Engine, Export, Reclaimed, Result, Sizes, Snapshot};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_mvcc::{Db, EngineKind, Error};
use varve_vfs::{CrashRule, Fault, Fs as _, OpenOptions, SimFs, durable};

use super::support::{ENGINES, Fixture, PATH};

const MARK: &str = "SECRET";

fn files_with_mark(disk: &SimFs, path: &Path) -> Vec<PathBuf> {
    if let Ok(names) = disk.read_dir(path) {
        let search = |name| files_with_mark(disk, &path.join(name));
        return names.iter().flat_map(search).collect();
    }
    let bytes = disk.read(path).unwrap();
    let has_mark = bytes.windows(MARK.len()).any(|w| w == MARK.as_bytes());
    Vec::from_iter(has_mark.then(|| path.to_owned()))
}

/// Searches what is durable and what is not, while the database is open.
#[track_caller]
fn assert_erased(fixture: &Fixture) {
    for rule in [CrashRule::KeepAll, CrashRule::LoseUnsynced] {
        let found = files_with_mark(&fixture.disk.crash_image(rule, 0), PATH.as_ref());
        assert!(found.is_empty(), "{rule:?}: {found:?}");
    }
}

/// Every `step`th user is marked. A user's keys differ only after the mark, so that separators have it too.
fn rows(users: usize, step: usize) -> impl Iterator<Item = (String, String)> {
    (0..users).flat_map(move |user| {
        let mark = if user % step == 0 { MARK } else { "public" };
        // The index has a copy of the first value, and the last one can take several pages.
        // Leaves must split within a user, so the count does not divide their size.
        let repeats = [1, 3, 40, 90, if user % 50 == 0 { 2000 } else { 50 }];
        repeats.map(|n| (format!("{user:04}/{mark}/{n}"), mark.repeat(n)))
    })
}

fn load(db: &Db, users: usize, step: usize) {
    db.transaction(|tx| rows(users, step).try_for_each(|(key, value)| tx.put(key, value)))
        .unwrap();
}

fn delete_marked(db: &Db, users: usize, step: usize) {
    let mut marked = rows(users, step).filter(|(key, _)| key.contains(MARK));
    db.transaction(|tx| marked.try_for_each(|(key, _)| tx.delete(key).map(drop)))
        .unwrap();
}

fn assert_others_remain(db: &Db, users: usize, step: usize) {
    for (key, value) in rows(users, step) {
        let expected = (!key.contains(MARK)).then(|| value.into());
        assert_eq!(db.get(key).unwrap(), expected);
    }
    db.verify().unwrap();
}

#[test]
fn no_file_keeps_a_compacted_key_or_value() {
    use EngineKind::{Btree, Lsm};
    for (engine, compression) in [(Btree, 0), (Lsm, 0), (Lsm, 1)] {
        for (users, step) in [(2, 2), (500, 1), (500, 2), (500, 499)] {
            for is_paging in [false, true] {
                let fixture = Fixture::new(engine).paging(is_paging);
                let open = || fixture.options().compression(compression).open(PATH);
                let db = open().unwrap();
                load(&db, users, step);
                db.put_with_ttl(MARK, MARK, Duration::from_secs(9)).unwrap();
                // This trains the dictionary.
                db.reclaim().unwrap();
                db.close().unwrap();
                assert!(!files_with_mark(&fixture.disk, PATH.as_ref()).is_empty());

                let db = open().unwrap();
                db.put("erased", MARK).unwrap();
                db.put("erased", "").unwrap();
                db.delete(MARK).unwrap();
                delete_marked(&db, users, step);
                db.erase_history().unwrap();
                assert_erased(&fixture);
                assert_others_remain(&db, users, step);
                assert_others_remain(&fixture.crashed().open(), users, step);
                db.close().unwrap();
                assert_erased(&fixture);
            }
        }
    }
}

#[test]
fn erase_succeeds_only_once_the_history_has_no_obsolete_data() {
    let removals: [fn(&Db, &Fixture); 5] = [
        |db, _| _ = db.put("plain", MARK).and(db.put("plain", "")).unwrap(),
        |db, _| _ = db.put(MARK, MARK).and(db.delete(MARK)).unwrap(),
        |db, _| {
            _ = db
                .keyspace(MARK)
                .put("k", MARK)
                .and(db.drop_keyspace(MARK))
                .unwrap();
        },
        |db, fixture| {
            db.put_with_ttl(MARK, MARK, Duration::from_secs(1)).unwrap();
            fixture.clock.advance_ms(1000);
        },
        |db, _| {
            db.put(MARK, "").and(db.delete(MARK)).unwrap();
            db.compact(db.revision()).and(db.put("later", "")).unwrap();
        },
    ];
    for (remove, engine) in removals
        .iter()
        .flat_map(|it| ENGINES.map(|engine| (it, engine)))
    {
        for is_paging in [false, true] {
            let fixture = Fixture::new(engine).paging(is_paging);
            let db = fixture.open();
            db.put("kept", "1").unwrap();
            db.erase().unwrap();
            remove(&db, &fixture);
            let oldest = db.oldest_revision().unwrap();
            assert!(matches!(db.erase(), Err(Error::HistoryKept)));
            assert_eq!(db.oldest_revision().unwrap(), oldest);

            let mut watcher = db.watch_prefix("").unwrap();
            db.compact(db.revision()).unwrap();
            db.erase().unwrap();
            assert_erased(&fixture);
            assert!(db.keyspaces().unwrap().is_empty());
            let revision = db.put("new", "").unwrap();
            assert_eq!(watcher.next().unwrap().unwrap().revision(), revision);
            db.erase().unwrap();
            let db = fixture.crashed().open();
            assert_eq!(
                (db.revision(), db.get("kept").unwrap()),
                (revision, Some("1".into()))
            );
        }
    }
}

#[test]
fn erase_removes_the_compacted_data_even_if_history_is_kept() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    db.put("key", MARK).unwrap();
    let kept = db.put("key", "old").unwrap();
    db.put("key", "new").unwrap();
    db.compact(kept).unwrap();
    assert!(matches!(db.erase(), Err(Error::HistoryKept)));
    assert_erased(&fixture);
    assert_eq!(
        db.snapshot_at(kept).unwrap().get("key").unwrap().unwrap(),
        "old"
    );
}

#[test]
fn a_snapshot_keeps_its_data_until_a_later_reclaim() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine).paging(true);
        let db = fixture.open();
        let _idle = db.watch_prefix("").unwrap();
        load(&db, 100, 2);
        db.flush().unwrap();
        let snapshot = db.snapshot().unwrap();
        delete_marked(&db, 100, 2);
        assert!(matches!(db.erase_history(), Err(Error::ErasureBlocked)));
        db.reclaim().unwrap();
        for (key, value) in rows(100, 2) {
            assert_eq!(snapshot.get(key).unwrap().unwrap(), value);
        }
        drop(snapshot);
        db.reclaim().unwrap();
        assert_erased(&fixture);
    }
}

#[test]
fn unused_indexes_and_hints_are_erased() {
    for (engine, prefix) in [(EngineKind::Btree, "db."), (EngineKind::Lsm, "")] {
        let fixture = Fixture::new(engine);
        fixture.open().close().unwrap();
        for name in ["index", "hint", "hint.new"] {
            let path = Path::new(PATH).join(format!("{prefix}{name}"));
            durable::write_file(&fixture.disk, &path, MARK.as_bytes(), 0o600).unwrap();
        }
        let db = fixture.open();
        db.erase_history().unwrap();
        assert_erased(&fixture);
    }
}

#[test]
fn an_index_that_the_engine_does_not_open_is_erased() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    load(&db, 3000, 1);
    drop(db);
    let (fs, path) = (fixture.disk.shared(), Path::new(PATH).join("db"));
    let engine = BtreeEngine::open_with_checksums(fs, path, BtreeOptions::default()).unwrap();
    let db = Db::options().open_engine(Arc::new(engine)).unwrap();
    delete_marked(&db, 3000, 1);
    db.erase_history().unwrap();
    assert_erased(&fixture);
}

#[test]
fn a_small_database_waits_for_its_readers_too() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    db.put("key", MARK).unwrap();
    db.flush().unwrap();
    let snapshot = db.snapshot().unwrap();
    db.delete("key").unwrap();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            std::thread::sleep(Duration::from_millis(200));
            drop(snapshot);
        });
        db.erase_history().unwrap();
    });
    assert_erased(&fixture);
}

#[test]
fn erasing_loses_no_concurrent_write() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine).paging(true);
        let db = fixture.open();
        load(&db, 200, 2);
        delete_marked(&db, 200, 2);
        let keys = (0..200).map(|user| format!("{user:04}/new"));
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| keys.clone().try_for_each(|k| db.put(k, "1").map(drop)));
            for _ in 0..10 {
                db.erase_history().unwrap();
            }
            writer.join().unwrap().unwrap();
        });
        let after = fixture.crashed().open();
        assert_others_remain(&after, 200, 2);
        assert!(keys.clone().all(|key| after.get(key).unwrap().is_some()));
    }
}

#[test]
fn an_interrupted_erasure_loses_nothing_and_can_be_repeated() {
    for engine in ENGINES {
        let base = Fixture::new(engine).paging(true);
        let db = base.open();
        load(&db, 40, 2);
        delete_marked(&db, 40, 2);
        db.close().unwrap();
        for op in 0.. {
            let run = base.crashed();
            let db = run.open();
            run.disk.fail_at(run.disk.op_count() + op, Fault::Crash);
            if db.erase_history().is_ok() {
                break;
            }
            assert!(run.disk.is_crashed());
            let after = Fixture {
                disk: run.disk.crash_image(CrashRule::Subset, op),
                ..Fixture::new(engine)
            };
            let db = after.open();
            assert_others_remain(&db, 40, 2);
            db.erase_history().unwrap();
            assert_erased(&after);
        }
    }
}

#[test]
fn a_corrupt_index_is_rebuilt_and_erased() {
    let fixture = Fixture::new(EngineKind::Btree).paging(true);
    let db = fixture.open();
    load(&db, 100, 2);
    delete_marked(&db, 100, 2);
    db.erase_history().unwrap();
    let path = Path::new(PATH).join("db.index");
    let file = fixture.disk.open(&path, OpenOptions::read_write()).unwrap();
    file.write_all_at(MARK.repeat(20_000).as_bytes(), 0)
        .unwrap();
    db.reclaim().unwrap();
    assert_erased(&fixture);
    assert_others_remain(&db, 100, 2);
}

#[test]
fn a_stale_attachment_and_a_short_read_prevent_no_erasure() {
    let fixture = Fixture::new(EngineKind::Lsm);
    let db = fixture.open();
    load(&db, 300, 2);
    db.put_with_ttl(MARK, "", Duration::from_secs(9)).unwrap();
    drop(db);
    // The next open replays this deletion, and keeps the key's attachment.
    fixture.open().delete(MARK).unwrap();
    let db = fixture.open();
    delete_marked(&db, 300, 2);
    let index = || fixture.disk.read(&Path::new(PATH).join("index")).unwrap();
    let (snapshot, slots) = (db.snapshot().unwrap(), index()[..8192].to_vec());
    std::thread::scope(|scope| {
        db.compact(db.put("erased", "").unwrap()).unwrap();
        scope.spawn(|| db.reclaim().unwrap());
        varve_testkit::wait_for("a checkpoint", || (index()[..8192] != slots).then_some(()));
        drop(snapshot);
    });
    db.close().unwrap();
    assert!(files_with_mark(&fixture.disk, &Path::new(PATH).join("index")).is_empty());
}

/// It has only the required methods, and `inner` if the flag is set.
#[derive(Debug)]
struct Wrapper(Arc<dyn Engine>, bool);

impl Engine for Wrapper {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>> {
        self.0.snapshot()
    }

    fn commit(&self, batch: &Batch) -> Result<()> {
        self.0.commit(batch)
    }

    fn sizes(&self) -> Sizes {
        self.0.sizes()
    }

    fn export(&self) -> Result<Box<dyn Export>> {
        self.0.export()
    }

    fn reclaim(&self) -> Result<Reclaimed> {
        self.0.reclaim()
    }

    fn inner(&self) -> Option<&dyn Engine> {
        self.1.then_some(&*self.0)
    }
}

#[test]
fn a_wrapped_engine_erases_or_says_that_it_cannot() {
    for (kind, has_inner) in ENGINES.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let fixture = Fixture::new(kind).paging(true);
        let (fs, path) = (fixture.disk.shared(), Path::new(PATH).join("db"));
        durable::create_dir_all(&*fs, PATH.as_ref(), 0o700).unwrap();
        let engine: Arc<dyn Engine> = match kind {
            EngineKind::Btree => {
                Arc::new(BtreeEngine::open_unverified(fs, path, BtreeOptions::default()).unwrap())
            }
            _ => Arc::new(LsmEngine::open(fs, path, LsmOptions::default()).unwrap()),
        };
        let db = fixture
            .options()
            .open_engine(Arc::new(Wrapper(engine, has_inner)))
            .unwrap();
        load(&db, 300, 2);
        delete_marked(&db, 300, 2);
        if has_inner {
            db.erase_history().unwrap();
            assert_erased(&fixture);
        } else {
            let error = db.erase_history().unwrap_err().to_string();
            assert_eq!(error, "not supported by this engine: erasing deleted data");
            db.reclaim().unwrap();
        }
        assert_others_remain(&db, 300, 2);
    }
}
