//! B+tree files that are reached through links.
#![cfg(unix)]

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use varve_backend::{Batch, Engine as _};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_mvcc::store::Store;
use varve_mvcc::{Db, schema};
use varve_vfs::RealFs;

#[track_caller]
fn assert_rejected(path: &Path, reason: &str) {
    let error = Db::open(path).unwrap_err().to_string();
    assert!(error.contains(reason), "{error}");
}

#[track_caller]
fn assert_engine_rejected(path: &Path, reason: &str) {
    let engine = || {
        let engine = BtreeEngine::open_unverified(RealFs::shared(), path, BtreeOptions::default());
        Arc::new(engine.unwrap())
    };
    for error in [
        Db::options().open_engine(engine()).unwrap_err(),
        Store::open_engine(engine()).unwrap_err(),
    ] {
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[test]
fn an_engine_finds_the_log_through_a_relative_symbolic_link() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name| dir.path().join(name);
    Db::open(path("data")).unwrap().put("k", "v").unwrap();
    std::fs::create_dir(path("data/db.wal")).unwrap();
    symlink("data/db", path("link")).unwrap();
    let working_dir = std::env::current_dir().unwrap();
    let root: PathBuf = working_dir.iter().skip(1).map(|_| "..").collect();
    let relative = root.join(path("link").strip_prefix("/").unwrap());
    assert_engine_rejected(&relative, "db.wal");
}

#[test]
fn a_hard_link_to_a_servers_file_opens() {
    for has_session in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let path = |name| dir.path().join(name);
        if has_session {
            Db::open(dir.path()).unwrap().put("k", "v").unwrap();
        }
        let open = |name| {
            BtreeEngine::open_with_checksums(RealFs::shared(), path(name), BtreeOptions::default())
        };
        let mut batch = Batch::new();
        batch.create_bucket(schema::META);
        let key = schema::META_CONSISTENT_INDEX.into();
        batch.put(schema::META, key, vec![1; 8].into());
        open("db").unwrap().commit(&batch).unwrap();

        std::fs::create_dir_all(path("member/snap")).unwrap();
        for name in ["backup", "member/snap/db"] {
            std::fs::hard_link(path("db"), path(name)).unwrap();
        }
        let backup = Db::options().read_only(true).open(path("backup"));
        assert_eq!(backup.map(drop).is_err(), has_session);
        Store::open_engine(Arc::new(open("member/snap/db").unwrap())).unwrap();
    }
}

#[test]
fn a_symbolic_link_shares_the_checksums_of_its_target() {
    let dir = tempfile::tempdir().unwrap();
    let (data, link) = (dir.path().join("data"), dir.path().join("db"));
    Db::open(&data).unwrap().put("account", "balance").unwrap();
    symlink(data.join("db"), &link).unwrap();
    let mut bytes = std::fs::read(&link).unwrap();
    while let Some(at) = bytes.windows(7).position(|text| text == b"balance") {
        bytes[at] ^= 1;
    }
    std::fs::write(&link, bytes).unwrap();
    for path in [link.as_path(), dir.path()] {
        let read = Db::open(path).and_then(|db| db.get("account"));
        assert!(read.unwrap_err().is_corruption());
    }
}

#[test]
fn one_name_owns_the_log_and_the_checksums() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name| dir.path().join(name);
    Db::open(path("data")).unwrap().put("k", "v").unwrap();
    symlink("data/db", path("db")).unwrap();
    symlink("data/db.sums", path("db.sums")).unwrap();
    std::fs::write(path("db.hint"), "").unwrap();
    assert_eq!(Db::beside_sidecars(&path("db")).unwrap(), path("data/db"));
    // A log that cannot be resolved is not a missing one.
    symlink("db.wal", path("db.wal")).unwrap();
    assert_rejected(dir.path(), "failed to resolve");
    std::fs::remove_file(path("db.wal")).unwrap();
    std::fs::create_dir(path("db.wal")).unwrap();
    assert_rejected(dir.path(), "are one file");
}

#[test]
fn a_hard_link_does_not_bypass_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name| dir.path().join(name);
    Db::open(path("data")).unwrap().put("k", "v").unwrap();
    std::fs::create_dir(path("linked")).unwrap();
    std::fs::hard_link(path("data/db"), path("linked/db")).unwrap();
    for name in ["linked", "linked/db"] {
        assert_rejected(&path(name), "other hard links");
        assert!(Db::options().read_only(true).open(path(name)).is_err());
    }
    assert_engine_rejected(&path("linked/db"), "other hard links");

    // A linked directory has the checksums, but would lack a later log.
    std::fs::hard_link(path("data/db.sums"), path("linked/db.sums")).unwrap();
    let db = Db::open(path("data")).unwrap();
    db.put("k", "newer").unwrap();
    assert!(!path("data/db.wal").exists());
    db.close().unwrap();
    std::fs::copy(path("data/db"), path("copy")).unwrap();
    for name in ["linked", "copy"] {
        let db = Db::open(path(name)).unwrap();
        assert_eq!(db.get("k").unwrap().unwrap(), "newer");
    }
}

#[test]
fn a_dangling_link_is_not_a_missing_file() {
    for name in ["db", "db.wal", "db.sums"] {
        let dir = tempfile::tempdir().unwrap();
        symlink("unmounted", dir.path().join(name)).unwrap();
        assert_rejected(dir.path(), "it links to unmounted");
    }
}

#[test]
fn a_link_does_not_hide_a_server() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name| dir.path().join(name);
    Db::open(path("node/other/snap")).unwrap().close().unwrap();
    std::fs::rename(path("node/other"), path("node/member")).unwrap();
    symlink("node/member/snap/db", path("db")).unwrap();
    assert_rejected(dir.path(), "belongs to an etcd or Varve server");
}

#[test]
fn an_open_database_never_writes_to_its_replacement() {
    for engine in super::support::ENGINES {
        for is_renamed in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let path = |name: &str| dir.path().join(name);
            let open = |name: &str| Db::options().engine(engine).open(path(name)).unwrap();
            for name in ["old", "new"] {
                open(name).put("name", name).unwrap();
            }
            symlink("old", path("current")).unwrap();
            let db = open("current");
            if is_renamed {
                std::fs::rename(path("old"), path("moved")).unwrap();
                std::fs::rename(path("new"), path("old")).unwrap();
            } else {
                std::fs::rename(path("current"), path("moved")).unwrap();
                symlink("new", path("current")).unwrap();
            }
            let is_written = db.put("later", "").is_ok();
            assert!(!path("current/db.wal").exists());
            let is_reclaimed = db
                .put("large", vec![0; 5 << 20])
                .and_then(|_| db.reclaim())
                .is_ok();
            assert!(is_renamed || is_written && is_reclaimed);
            if !is_renamed {
                db.backup(path("current/backups/first")).unwrap();
                assert!(path("new/backups/first").exists());
            }
            drop(db);
            assert_eq!(
                super::support::texts(open("current").range(..).unwrap()),
                ["name=new"]
            );
            assert!(open("moved").contains_key("later").unwrap() || !is_written);
        }
    }
}

#[test]
fn a_linked_manifest_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let options = Db::options().engine(varve_mvcc::EngineKind::Lsm);
    drop(options.open(dir.path().join("data")).unwrap());
    symlink("data/manifest", dir.path().join("manifest")).unwrap();
    assert_rejected(dir.path(), "link the whole directory");
}

#[test]
fn a_handle_leaves_a_new_database_in_its_emptied_directory_alone() {
    let dir = tempfile::tempdir().unwrap();
    let old = Db::open(dir.path()).unwrap();
    old.put("k", "old").unwrap();
    std::fs::remove_dir_all(dir.path().join("db.wal")).unwrap();
    for entry in dir.path().read_dir().unwrap() {
        std::fs::remove_file(entry.unwrap().path()).unwrap();
    }
    let new = Db::open(dir.path()).unwrap();
    new.put("k", "new").unwrap();
    assert!(old.close().is_err());
    assert!(dir.path().join("db.wal").exists());
}
