//! Checksums, lost files, servers' directories, read-only opening, backups and disk space.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fastrand::Rng;
use varve_mvcc::{Db, EngineKind, Error, Result};
use varve_vfs::{CrashRule, Fs as _, OpenOptions, SimFs};

use super::support::{ENGINES, Fixture, PATH, texts};

fn files(disk: &SimFs, path: &Path) -> Vec<PathBuf> {
    match disk.read_dir(path) {
        Ok(names) => names
            .iter()
            .flat_map(|name| files(disk, &path.join(name)))
            .collect(),
        Err(_) => vec![path.to_owned()],
    }
}

fn image(fixture: &Fixture) -> Fixture {
    Fixture {
        disk: fixture.disk.crash_image(CrashRule::KeepAll, 0),
        ..Fixture::new(fixture.engine)
    }
}

fn fill(db: &Db) -> Vec<String> {
    for round in 0..3 {
        let write = |tx: &mut varve_mvcc::Transaction<'_>| {
            (0..100).try_for_each(|n| tx.put(format!("key/{n}"), format!("{round}/{n}").repeat(10)))
        };
        db.transaction(write).unwrap();
        db.flush().unwrap();
    }
    texts(db.range(..).unwrap())
}

#[test]
fn a_flipped_bit_never_gives_a_wrong_value() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        let expected = fill(&fixture.open());
        let (mut rng, mut detected) = (Rng::with_seed(1), 0);
        let paths = files(&fixture.disk, PATH.as_ref());
        for _ in 0..600 {
            let (copy, path) = (image(&fixture), &paths[rng.usize(..paths.len())]);
            let bytes = copy.disk.read(path).unwrap();
            let used: Vec<_> = (0..bytes.len()).filter(|at| bytes[*at] != 0).collect();
            // Half of the flips go to the beginning, which holds the headers and the meta pages.
            let reach = if rng.bool() {
                used.len()
            } else {
                used.len().min(80)
            };
            let Some(&at) = used.get(rng.usize(..reach.max(1))) else {
                continue;
            };
            let file = copy.disk.open(path, OpenOptions::read_write()).unwrap();
            file.write_all_at(&[bytes[at] ^ 1 << rng.u8(..8)], at as u64)
                .unwrap();
            let read = copy
                .options()
                .open(PATH)
                .and_then(|db| db.range(..)?.collect::<Result<Vec<_>>>());
            match read {
                Ok(pairs) => assert_eq!(
                    texts(pairs.into_iter().map(Ok)),
                    expected,
                    "{path:?} at {at}"
                ),
                Err(_) => detected += 1,
            }
        }
        assert!(detected > 20, "{engine}: {detected}");
    }
}

#[test]
fn verify_finds_corruption_in_history_that_no_read_touches() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        let db = fixture.open();
        db.put("old", "balance=1000".repeat(1000)).unwrap();
        db.put("old", "").unwrap();
        fill(&db);
        db.verify().unwrap();
        for path in files(&fixture.disk, PATH.as_ref()) {
            let bytes = fixture.disk.read(&path).unwrap();
            let places = (0..)
                .zip(bytes.windows(12))
                .filter(|(_, text)| *text == b"balance=1000");
            for (at, _) in places {
                fixture.disk.spoil(&path, at).unwrap();
            }
        }
        assert!(db.verify().unwrap_err().is_corruption(), "{engine}");
        assert!(db.put("new", "").is_err());
    }
}

#[test]
fn a_database_without_checksums_gets_them_when_it_is_opened() {
    let fixture = Fixture::new(EngineKind::Btree);
    let file = Path::new(PATH).join("db");
    fixture.disk.create_dir_all(PATH.as_ref(), 0o700).unwrap();
    let options = varve_backend_btree::BtreeOptions::default();
    let engine =
        varve_backend_btree::BtreeEngine::open_unverified(fixture.disk.shared(), &file, options);
    let old = Db::options().open_engine(std::sync::Arc::new(engine.unwrap()));
    old.unwrap().put("account", "balance=1000").unwrap();

    let _open = fixture.open();
    let copy = image(&fixture);
    let bytes = copy.disk.read(&file).unwrap();
    for (at, _) in (0..)
        .zip(bytes.windows(7))
        .filter(|(_, text)| *text == b"balance")
    {
        copy.disk.spoil(&file, at).unwrap();
    }
    let read = copy.options().open(PATH).and_then(|db| db.get("account"));
    assert!(read.unwrap_err().is_corruption());
}

#[test]
fn an_emptied_or_deleted_file_does_not_open_as_a_new_database() {
    let fixture = Fixture::new(EngineKind::Btree);
    let (db, file) = (fixture.open(), Path::new(PATH).join("db"));
    db.put("key", "value").unwrap();
    for delete in [false, true] {
        let copy = image(&fixture);
        copy.disk
            .open(&file, OpenOptions::create_truncate())
            .unwrap();
        if delete {
            copy.disk.remove_file(&file).unwrap();
        }
        let error = copy.options().open(PATH).unwrap_err().to_string();
        assert!(error.contains("empty or missing"), "{error}");
    }
}

#[test]
#[cfg(unix)]
fn a_members_files_open_only_for_reading() {
    let dir = tempfile::tempdir().unwrap();
    let (snap, link) = (dir.path().join("node/member/snap"), dir.path().join("link"));
    Db::open(dir.path().join("plain"))
        .unwrap()
        .put("key", "value")
        .unwrap();
    std::fs::create_dir_all(snap.parent().unwrap()).unwrap();
    std::fs::rename(dir.path().join("plain"), &snap).unwrap();
    std::os::unix::fs::symlink(snap.join("db"), &link).unwrap();
    let paths = [
        "node",
        "node/member",
        "node/member/snap",
        "node/member/snap/db",
        "node/member/wal",
        "link",
    ];
    for path in paths {
        let error = Db::open(dir.path().join(path)).unwrap_err().to_string();
        assert!(error.contains("etcd or Varve server"), "{path}: {error}");
    }
    let db = Db::options().read_only(true).open(&snap).unwrap();
    assert_eq!(db.get("key").unwrap().unwrap(), "value");
}

#[test]
fn a_read_only_database_has_every_durable_write_and_changes_no_file() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        assert!(fixture.options().read_only(true).open(PATH).is_err());
        assert!(!fixture.disk.exists(PATH.as_ref()).unwrap());
        let source = fixture.open();
        fill(&source);
        source.compact(source.revision()).unwrap();
        source
            .put_with_ttl("session", "", Duration::from_secs(1))
            .unwrap();
        source.put("last", "").unwrap();

        let crashed = image(&fixture);
        crashed.clock.advance_ms(1000);
        let db = crashed.options().read_only(true).open(PATH).unwrap();
        assert_eq!((db.len().unwrap(), db.revision()), (101, source.revision()));
        assert_eq!(db.get("session").unwrap(), None);
        db.verify().unwrap();
        let refused = [
            db.put("a", "").map(drop),
            db.compact(2),
            db.reclaim().map(drop),
            db.run_maintenance(),
        ];
        assert!(
            refused
                .iter()
                .all(|result| matches!(result, Err(Error::ReadOnly)))
        );
        db.close().unwrap();
        assert_eq!(crashed.disk.op_count(), 0, "{engine}");
    }
}

#[test]
fn a_backup_under_load_has_whole_transactions_and_all_earlier_ones() {
    for engine in ENGINES {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::options()
            .engine(engine)
            .open(dir.path().join("data"))
            .unwrap();
        let stop = AtomicBool::new(false);
        let write = |n: u64| {
            db.transaction(|tx| (0..20).try_for_each(|key| tx.put([key], n.to_be_bytes())))
                .unwrap();
        };
        write(0);
        let copies: Vec<_> = std::thread::scope(|scope| {
            scope.spawn(|| {
                (1..u64::MAX)
                    .take_while(|_| !stop.load(Ordering::Relaxed))
                    .for_each(write);
            });
            let backup = |n: u8| {
                let (before, path) = (db.revision(), dir.path().join(n.to_string()));
                (before, db.backup(&path).map(|()| path))
            };
            let copies = (0..5).map(backup).collect();
            stop.store(true, Ordering::Relaxed);
            copies
        });
        for (before, path) in copies {
            let path = path.unwrap();
            assert!(db.backup(&path).is_err(), "it exists");
            let copy = Db::options().engine(engine).open(path).unwrap();
            copy.verify().unwrap();
            let written = (copy.revision() - 2).to_be_bytes();
            assert!(copy.revision() >= before && copy.len().unwrap() == 20);
            assert!(
                copy.range(..)
                    .unwrap()
                    .all(|pair| pair.unwrap().1 == written[..])
            );
        }
    }
}

#[test]
fn a_backup_is_complete_or_absent_after_a_crash() {
    for engine in ENGINES {
        for operation in 0.. {
            let fixture = Fixture::new(engine);
            let db = fixture.open();
            db.put("key", "value").unwrap();
            db.flush().unwrap();
            fixture
                .disk
                .fail_at(fixture.disk.op_count() + operation, varve_vfs::Fault::Crash);
            let is_done = db.backup("/data/copy").is_ok();
            let disk = fixture.disk.crash_image(CrashRule::Subset, operation);
            if is_done || disk.exists("/data/copy".as_ref()).unwrap() {
                let copy = Db::options().file_system(disk.shared()).open("/data/copy");
                assert_eq!(copy.unwrap().get("key").unwrap().unwrap(), "value");
            }
            if is_done {
                break;
            }
        }
    }
}

fn fill_and_discard(db: &Db) -> u64 {
    let mut rng = Rng::with_seed(0);
    let mut value = [0; 1000];
    db.transaction(|tx| {
        (0..8000_u32).try_for_each(|n| {
            rng.fill(&mut value);
            tx.put(n.to_be_bytes(), value)
        })
    })
    .unwrap();
    let full = db.size_on_disk().unwrap();
    db.delete_prefix("").unwrap();
    db.compact(db.put("last", "").unwrap()).unwrap();
    full
}

#[test]
fn reclaim_returns_the_space_of_compacted_history() {
    for engine in ENGINES {
        let db = Fixture::new(engine).open();
        let full = fill_and_discard(&db);
        db.reclaim().unwrap();
        assert!(db.size_on_disk().unwrap() < full / 4, "{engine}");
    }
}

#[test]
fn an_idle_database_shrinks() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    let full = fill_and_discard(&db);
    let len = || {
        fixture
            .disk
            .metadata(&Path::new(PATH).join("db"))
            .unwrap()
            .len_bytes
    };
    varve_testkit::wait_for("the file to shrink", || (len() < full / 4).then_some(()));
}

/// Runs in a process of its own, because the working directory is shared by all tests.
#[test]
fn a_relative_path_survives_a_change_of_directory() {
    const CHILD: &str = "VARVE_TEST_CHANGES_DIRECTORY";
    if std::env::var_os(CHILD).is_none() {
        let dir = tempfile::tempdir().unwrap();
        let mut child = std::process::Command::new(std::env::current_exe().unwrap());
        child
            .arg("a_relative_path_survives")
            .env(CHILD, "1")
            .current_dir(&dir);
        assert!(child.status().unwrap().success());
        assert!(dir.path().join("other/lsm-copy").exists());
    } else {
        let home = std::env::current_dir().unwrap();
        for engine in ENGINES {
            let (name, open) = (engine.to_string(), |path: &str| {
                Db::options().engine(engine).open(path).unwrap()
            });
            open(&format!("other/{name}")).put("theirs", "").unwrap();
            let db = open(&name);
            std::env::set_current_dir("other").unwrap();
            let expected = fill(&db);
            db.backup(format!("{name}-copy")).unwrap();
            db.close().unwrap();
            std::env::set_current_dir(&home).unwrap();
            assert_eq!(texts(open(&name).range(..).unwrap()), expected);
            assert_eq!(
                texts(open(&format!("other/{name}")).range(..).unwrap()),
                ["theirs="]
            );
        }

        // Links are checked even without a working directory.
        #[cfg(unix)]
        {
            std::os::unix::fs::symlink("missing", "link").unwrap();
            std::fs::create_dir("deleted").unwrap();
            std::env::set_current_dir("deleted").unwrap();
            std::fs::remove_dir(home.join("deleted")).unwrap();
            let error = Db::open(home.join("link")).unwrap_err();
            assert!(error.to_string().contains("it links to"), "{error}");
        }
    }
}

#[test]
fn corrupt_checksums_are_not_replaced_unnoticed() {
    let fixture = Fixture::new(EngineKind::Btree);
    let (db, sums) = (fixture.open(), Path::new(PATH).join("db.sums"));
    let expected = fill(&db);
    // The second record is the checkpoint's copy of the first, and the one that opening reads.
    let log = fixture.disk.read(&sums).unwrap();
    let second = 8 + u64::from(u32::from_le_bytes(*log.first_chunk().unwrap()));
    fixture.disk.spoil(&sums, second + 20).unwrap();
    let copy = image(&fixture);
    copy.disk.spoil(&sums, second + 20).unwrap();
    assert!(db.verify().unwrap_err().is_corruption());
    for read_only in [false, true, false] {
        let error = copy.options().read_only(read_only).open(PATH).unwrap_err();
        assert!(error.is_corruption() && error.to_string().contains("db.sums"));
    }
    copy.disk.remove_file(&sums).unwrap();
    assert_eq!(texts(copy.open().range(..).unwrap()), expected);
}

#[test]
fn a_backup_does_not_disturb_a_running_one_to_the_same_path() {
    for engine in ENGINES {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::options()
            .engine(engine)
            .open(dir.path().join("tmp.copy"));
        let (db, copy) = (db.unwrap(), dir.path().join("copy"));
        let running = varve_vfs::durable::StagedDir::create(&varve_vfs::RealFs, &copy, 0o700);
        let error = db.backup(&copy).unwrap_err();
        assert!(error.to_string().contains("another attempt"), "{error}");
        assert!(running.unwrap().path().exists());
        db.backup(&copy).unwrap();
        assert!(dir.path().join("tmp.copy").exists());
    }
}

#[test]
fn a_crash_while_checksums_are_recomputed_is_not_corruption() {
    let fixture = Fixture::new(EngineKind::Btree);
    let expected = fill(&fixture.open());
    let sums = Path::new(PATH).join("db.sums");
    fixture.disk.remove_file(&sums).unwrap();
    for operation in 0.. {
        let copy = image(&fixture);
        copy.disk
            .fail_at(copy.disk.op_count() + operation, varve_vfs::Fault::Crash);
        let is_done = copy.options().open(PATH).is_ok();
        assert_eq!(texts(image(&copy).open().range(..).unwrap()), expected);
        if is_done {
            break;
        }
    }
}
