use varve_backend::Batch;
use varve_vfs::{SimFs, durable};

use super::super::EngineOptions;
use super::*;

fn database(fs: &SimFs, kind: EngineKind) -> Database {
    let mut options = EngineOptions::default();
    options.lsm.background = false;
    fs.shared().create_dir_all("/snap".as_ref(), 0o700).unwrap();
    Database {
        fs: fs.shared(),
        dir: "/snap".into(),
        kind,
        options,
    }
}

fn write(engine: &dyn Engine, index: u64, value: &'static str) {
    let mut batch = Batch::new();
    batch.put(
        schema::META,
        "consistent_index".into(),
        index.to_be_bytes().to_vec().into(),
    );
    batch.put(schema::KEY, "key".into(), value.into());
    engine.commit(&batch).unwrap();
}

/// An LSM database at index 50.
fn lsm(fs: &SimFs) -> Database {
    let lsm = database(fs, EngineKind::Lsm);
    write(&*lsm.open().unwrap(), 50, "same");
    lsm
}

fn etcd_file(database: &Database) -> varve_backend_btree::BtreeEngine {
    database.open_file("/snap/db".as_ref()).unwrap()
}

fn create_file(fs: &SimFs, path: &str) {
    let path = Path::new(path);
    fs.shared()
        .create_dir_all(path.parent().unwrap(), 0o700)
        .unwrap();
    durable::write_file(fs, path, b"data", 0o600).unwrap();
}

fn has(fs: &SimFs, path: &str) -> bool {
    fs.shared().exists(path.as_ref()).unwrap()
}

/// Asserts that converting in either direction fails and leaves `db` unchanged.
fn assert_kept(lsm: &Database, message: &str) {
    let read = || lsm.fs.read("/snap/db".as_ref()).unwrap();
    let before = read();
    let to_btree = lsm.convert(EngineKind::Btree, &mut |_| ()).unwrap_err();
    let to_lsm = lsm.remove_leftovers(&*lsm.open().unwrap()).unwrap_err();
    for error in [to_btree, to_lsm] {
        assert!(error.to_string().contains(message), "{error}");
    }
    assert!(read() == before);
}

#[test]
fn convert_keeps_a_different_database() {
    for (index, value, advice) in [
        (100, "newer", "move /snap/lsm out"),
        (100, "same", "move /snap/lsm out"),
        (50, "other", "move /snap/db out"),
        (20, "older", "move /snap/db out"),
        (0, "backup", "move /snap/db out"),
    ] {
        let lsm = lsm(&SimFs::new());
        write(&etcd_file(&lsm), index, value);
        assert_kept(&lsm, advice);
    }
}

#[test]
fn convert_keeps_a_locked_or_unreadable_file() {
    let fs = SimFs::new();
    let lsm = lsm(&fs);
    let running = etcd_file(&lsm);
    assert_kept(&lsm, "locked");
    drop(running);
    create_file(&fs, "/snap/db");
    assert_kept(&lsm, "failed to check");
}

#[test]
fn convert_keeps_a_file_created_during_the_copy() {
    let lsm = lsm(&SimFs::new());
    let mut run_etcd = |_| write(&etcd_file(&lsm), 100, "newer");
    lsm.convert(EngineKind::Btree, &mut run_etcd).unwrap_err();
    assert_eq!(consistent_index(&etcd_file(&lsm)).unwrap(), 100);
}

#[test]
fn empty_or_identical_file_is_removed() {
    let fs = SimFs::new();
    let lsm = lsm(&fs);
    drop(etcd_file(&lsm));
    assert!(lsm.remove_leftovers(&*lsm.open().unwrap()).unwrap());
    write(&etcd_file(&lsm), 50, "same");
    assert!(lsm.remove_leftovers(&*lsm.open().unwrap()).unwrap());
    assert!(!has(&fs, "/snap/db"));
}

#[test]
fn startup_rejects_a_newer_file_unless_the_wal_covers_it() {
    let lsm = lsm(&SimFs::new());
    write(&etcd_file(&lsm), 100, "newer");
    let active = lsm.open().unwrap();
    lsm.check_unused_file(&*active, 100).unwrap();
    let error = lsm.check_unused_file(&*active, 99).unwrap_err();
    assert!(error.to_string().contains("two databases"), "{error}");
}

#[test]
fn backups_in_the_data_directory_are_kept() {
    let fs = SimFs::new();
    let lsm = lsm(&fs);
    let backups = ["/snap/lsm/backup/manifest", "/snap/tmp-backup/db"];
    for path in backups {
        create_file(&fs, path);
    }
    lsm.open_and_clean().unwrap();
    let error = lsm.convert(EngineKind::Btree, &mut |_| ()).unwrap_err();
    assert!(error.to_string().contains("/snap/lsm/backup"), "{error}");
    assert!(backups.iter().all(|path| has(&fs, path)));
}

#[test]
fn empty_database_does_not_replace_an_older_one() {
    let fs = SimFs::new();
    let lsm = lsm(&fs);
    lsm.fs
        .create_dir_all("/snap/lsm/0000000000000002".as_ref(), 0o700)
        .unwrap();
    assert!(lsm.open().is_err());
    lsm.fs
        .rename("/snap/lsm".as_ref(), "/snap/tmp-lsm".as_ref())
        .unwrap();
    database(&fs, EngineKind::Btree).open_and_clean().unwrap();
    assert!(has(&fs, "/snap/tmp-lsm/0000000000000001/manifest"));
}

#[test]
fn temporary_files_are_removed_only_under_the_lock() {
    let fs = SimFs::new();
    let lsm = lsm(&fs);
    let running = lsm.open().unwrap();
    create_file(&fs, "/snap/tmp123");
    assert!(lsm.open_and_clean().is_err());
    assert!(has(&fs, "/snap/tmp123"));
    drop(running);
    lsm.open_and_clean().unwrap();
    assert!(!has(&fs, "/snap/tmp123"));
}

#[test]
fn temporary_files_that_fill_the_disk_do_not_prevent_startup() {
    let fs = SimFs::new();
    let lsm = lsm(&fs);
    durable::write_file(&fs, "/snap/tmp123".as_ref(), &vec![1; 1 << 20], 0o600).unwrap();
    fs.limit_space(Some(fs.used_bytes()));
    assert_eq!(
        consistent_index(&*lsm.open_and_clean().unwrap()).unwrap(),
        50
    );
}

#[test]
fn file_converted_while_waiting_for_its_lock_is_not_used() {
    let stale = database(&SimFs::new(), EngineKind::Btree);
    stale.convert(EngineKind::Lsm, &mut |_| ()).unwrap();
    assert!(matches!(stale.open(), Err(StartError::OtherEngine { .. })));
}
