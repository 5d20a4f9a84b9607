use varve_backend::{Direction, KeyRange};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_vfs::{CrashRule, Fault, OpenOptions, SimFs};

use super::*;
use crate::recover::{self, Bump, ClusterId, NewCluster, Source};

/// A disk with a snapshot as `snapshot save` writes it, small and without a digest.
fn disk() -> SimFs {
    let fs = SimFs::new();
    let shared = fs.shared();
    let engine = BtreeEngine::open_unverified(shared, "/backup", BtreeOptions::default()).unwrap();
    let mut batch = Batch::new();
    for bucket in schema::ALL_BUCKETS {
        batch.create_bucket(bucket);
    }
    let row = RowKey::put(Revision::new(7, 0)).encode();
    batch.put(schema::KEY, row, "pair".into());
    batch.put(schema::MEMBERS, "abc".into(), "old".into());
    batch.put(schema::MEMBERS_REMOVED, "abd".into(), "removed".into());
    engine.commit(&batch).unwrap();
    engine.close().unwrap();
    fs.sync_everything();
    fs
}

fn identity() -> Identity {
    let cluster = InitialCluster::parse("a=http://10.0.0.1:2380,b=http://10.0.0.2:2380");
    Identity::new("a", &cluster.unwrap(), "token").unwrap()
}

/// Creates a member from the B+tree file that `fill` writes.
fn create(
    fs: &DynFs,
    place: &MemberPlace,
    fill: impl FnOnce(&Path) -> Result<(), StartError>,
) -> Result<(), StartError> {
    create_with(fs, place, |staged| {
        fill(&staged.db())?;
        let engine =
            BtreeEngine::open_unverified(fs.clone(), staged.db(), BtreeOptions::default())?;
        adopt(&engine, &identity(), Some(1007))?;
        drop(engine);
        write_log(fs, staged, &identity(), 1, V2Store::new())
    })
}

fn restore(fs: &SimFs, wal_dir: Option<&str>) -> Result<(), StartError> {
    let fs = fs.shared();
    let place = MemberPlace::new("/data".into(), wal_dir.map(Path::new));
    place.check_is_empty(&fs)?;
    create(&fs, &place, |to| {
        let copy = || {
            let database = fs.read("/backup".as_ref())?;
            let file = fs.open(to, OpenOptions::create_new())?;
            file.write_all_at(&database, 0)?;
            file.sync_data()
        };
        copy().map_err(unusable(to))
    })
}

/// Checks that a member can start from `/data`.
fn check_member(fs: &SimFs, wal_dir: &str, what: &str) {
    let options = WalOptions {
        inline_pipeline: true,
        ..WalOptions::default()
    };
    let snap = Path::new("/data/member/snap");
    let log = varve_raftnode::open(&fs.shared(), wal_dir.as_ref(), snap, options);
    let log = log.unwrap_or_else(|e| panic!("{what}: {e}"));
    let identity = identity();
    let found = (log.node_id, log.last_index(), log.snapshot_index);
    assert_eq!(found, (identity.own_id, 2, 2), "{what}");
    assert_eq!(log.conf_state, identity.conf_state(), "{what}");
    let database =
        BtreeEngine::open_unverified(fs.shared(), snap.join("db"), BtreeOptions::default());
    let database = database.unwrap_or_else(|e| panic!("{what}: {e}"));
    assert!(database.check().is_sound(), "{what}");
    let snapshot = database.snapshot().unwrap();
    let count = |bucket| {
        let mut pairs = snapshot
            .scan(bucket, &KeyRange::all(), Direction::Forward)
            .unwrap();
        std::iter::from_fn(|| pairs.next().unwrap()).count()
    };
    let counts = [schema::KEY, schema::MEMBERS, schema::MEMBERS_REMOVED].map(count);
    assert_eq!(counts, [2, 2, 0], "{what}");
}

#[test]
fn a_crash_at_any_operation_leaves_a_member_or_none() {
    let healthy = disk();
    let before = healthy.op_count();
    restore(&healthy, None).unwrap();
    check_member(&healthy, "/data/member/wal", "no crash");
    let operations = healthy.op_count() - before;
    let (mut whole, mut none) = (0, 0);
    for op in 0..operations {
        let fs = disk();
        fs.fail_at(fs.op_count() + op, Fault::Crash);
        let _cut_off = restore(&fs, None);
        for rule in CrashRule::ALL {
            let what = format!("operation {op} of {operations}, {rule:?}");
            let image = fs.crash_image(rule, op);
            if image.shared().exists("/data/member".as_ref()).unwrap() {
                whole += 1;
            } else {
                none += 1;
                restore(&image, None).unwrap_or_else(|e| panic!("{what}, again: {e:#}"));
            }
            check_member(&image, "/data/member/wal", &what);
        }
    }
    assert!(whole > 0 && none > 20, "{whole} {none}");
}

#[test]
fn a_log_elsewhere_is_never_there_without_its_database() {
    let healthy = disk();
    let before = healthy.op_count();
    restore(&healthy, Some("/log/wal")).unwrap();
    check_member(&healthy, "/log/wal", "no crash");
    let operations = healthy.op_count() - before;
    for op in 0..operations {
        let fs = disk();
        fs.fail_at(fs.op_count() + op, Fault::Crash);
        let _cut_off = restore(&fs, Some("/log/wal"));
        let image = fs.crash_image(CrashRule::Subset, op);
        if image.shared().exists("/log/wal".as_ref()).unwrap() {
            check_member(&image, "/log/wal", &format!("operation {op}"));
        }
    }
}

#[test]
fn an_interrupted_restore_can_be_repeated_with_a_wal_anywhere_in_the_data_directory() {
    for wal in [
        "/data/member/log",
        "/data/member/a/b",
        "/data/wal",
        "/data/a/b",
    ] {
        let healthy = disk();
        let before = healthy.op_count();
        restore(&healthy, Some(wal)).unwrap();
        check_member(&healthy, wal, wal);
        for op in 0..healthy.op_count() - before {
            let (fs, what) = (disk(), format!("{wal}, operation {op}"));
            fs.fail_at(fs.op_count() + op, Fault::Crash);
            let _cut_off = restore(&fs, Some(wal));
            let image = fs.crash_image(CrashRule::Subset, op);
            if !image.shared().exists("/data/member".as_ref()).unwrap() {
                restore(&image, Some(wal)).unwrap_or_else(|e| panic!("{what}: {e}"));
                check_member(&image, wal, &what);
            }
        }
    }
}

#[test]
#[cfg(unix)]
fn a_wal_inside_the_data_directory_is_recognized_under_another_path() {
    let (dir, fs) = (tempfile::tempdir().unwrap(), varve_vfs::RealFs::shared());
    let link = dir.path().join("link");
    std::os::unix::fs::symlink(dir.path(), &link).unwrap();
    let inner = |data: PathBuf, wal: PathBuf| MemberPlace::new(data, Some(&wal)).inner_wal(&fs);
    let default = Some(PathBuf::from("member/wal"));
    let cwd = std::env::current_dir().unwrap();
    assert_eq!(inner("new".into(), cwd.join("new/member/wal")), default);
    assert_eq!(inner("./new".into(), "new/member/wal/".into()), default);
    assert_eq!(
        inner(link.join("new"), dir.path().join("new/member/wal")),
        default
    );
    assert_eq!(
        inner("new".into(), "x/../new/member/../member/wal".into()),
        default
    );
    assert_eq!(inner("new".into(), "newer/member/wal".into()), None);
    assert_eq!(inner("new".into(), "new/member/../../wal".into()), None);
}

#[test]
fn a_restore_keeps_a_wal_that_was_moved_aside() {
    let (fs, kept) = (disk(), Path::new("/log/tmp.wal/mine"));
    fs.shared().create_dir_all(kept, 0o700).unwrap();
    restore(&fs, Some("/log/wal")).unwrap();
    assert!(fs.shared().exists(kept).unwrap());
}

#[test]
fn a_failed_restore_can_be_repeated_with_a_nested_wal() {
    let (fs, wal) = (disk(), "/data/a/b/c");
    let rename = |from: &str, to: &str| fs.shared().rename(from.as_ref(), to.as_ref()).unwrap();
    rename("/backup", "/elsewhere");
    restore(&fs, Some(wal)).unwrap_err();
    rename("/elsewhere", "/backup");
    restore(&fs, Some(wal)).unwrap();
    check_member(&fs, wal, wal);
}

#[test]
fn an_inner_wal_takes_neither_a_users_files_nor_the_databases_place() {
    for (existing, wal, error) in [
        ("/data/tmp.wal/mine", "/data/wal", "not empty"),
        ("/data/wals/mine", "/data/wals/a", "not empty"),
        ("/data", "/data/member", "would contain the database"),
        ("/data", "/data/member/snap", "would contain the database"),
    ] {
        let fs = disk();
        fs.shared()
            .create_dir_all(existing.as_ref(), 0o700)
            .unwrap();
        let refused = restore(&fs, Some(wal)).unwrap_err().to_string();
        assert!(refused.contains(error), "{wal}: {refused}");
        assert!(fs.shared().exists(existing.as_ref()).unwrap());
    }
}

#[test]
fn a_full_disk_gets_its_space_back() {
    let fs = disk();
    let used = fs.used_bytes();
    fs.limit_space(Some(used + 20_000));
    let error = restore(&fs, None).unwrap_err();
    assert!(format!("{error:#}").contains("space"), "{error:#}");
    assert_eq!(fs.used_bytes(), used);
    fs.limit_space(None);
    restore(&fs, None).unwrap();
    check_member(&fs, "/data/member/wal", "with room");
}

#[test]
fn what_is_there_stays_as_it_is() {
    let fs = disk();
    restore(&fs, None).unwrap();
    let again = restore(&fs, None).unwrap_err().to_string();
    assert_eq!(again, "data-dir \"/data\" not empty or could not be read");
    let fs = disk();
    fs.shared()
        .create_dir_all("/log/wal".as_ref(), 0o700)
        .unwrap();
    let refused = restore(&fs, Some("/log/wal")).unwrap_err().to_string();
    assert_eq!(refused, "wal-dir \"/log/wal\" exists");
}

#[test]
fn a_concurrent_restore_fails_without_disturbing_the_first() {
    let (dir, fs) = (tempfile::tempdir().unwrap(), varve_vfs::RealFs::shared());
    let place = MemberPlace::new(dir.path().join("data"), None);
    let backup = disk().shared().read("/backup".as_ref()).unwrap();
    let fill = |to: &Path| std::fs::write(to, &backup).map_err(unusable(to));
    create(&fs, &place, |to| {
        let second = create(&fs, &place, fill);
        assert!(second.unwrap_err().to_string().contains("in progress"));
        fill(to)
    })
    .unwrap();
}

#[test]
fn a_restore_defragments_a_thin_snapshot() {
    let fs = disk();
    let options = BtreeOptions {
        move_pages_per_commit: 0,
        ..BtreeOptions::default()
    };
    let backup = BtreeEngine::open_unverified(fs.shared(), "/backup", options).unwrap();
    let row = |main| RowKey::put(Revision::new(main, 0)).encode();
    let (mut puts, mut deletes) = (Batch::new(), Batch::new());
    for main in 10..2010 {
        puts.put(schema::KEY, row(main), vec![1; 500].into());
        if main % 2 == 0 {
            deletes.delete(schema::KEY, row(main));
        }
    }
    backup.commit(&puts).unwrap();
    backup.commit(&deletes).unwrap();
    drop(backup);
    restore(&fs, None).unwrap();

    let fs = fs.crash_image(CrashRule::LoseUnsynced, 0);
    let restored =
        BtreeEngine::open_unverified(fs.shared(), "/data/member/snap/db", BtreeOptions::default());
    let restored = restored.unwrap();
    assert!(restored.check().is_sound());
    let snapshot = restored.snapshot().unwrap();
    for main in 10..2010 {
        let value = snapshot.get(schema::KEY, &row(main)).unwrap();
        assert_eq!(value.is_some(), main % 2 == 1);
    }
    // Seven rows fill a page.
    let bytes = restored.sizes().total_bytes;
    assert!(bytes < 1000 / 7 * 4096 * 11 / 10, "{bytes}");
}

#[test]
fn an_interrupted_restore_never_leaves_a_former_member_empty() {
    let dir = DataDir::new("/data".as_ref(), None);
    let former_member = || {
        let fs = disk();
        durable::create_dir_all(&*fs.shared(), &dir.member(), DIR_MODE).unwrap();
        durable::write_file(&*fs.shared(), &dir.repair_journal(), b"peers", 0o600).unwrap();
        fs
    };
    let fs = former_member();
    fs.limit_space(Some(fs.used_bytes() + 20_000));
    restore(&fs, None).unwrap_err();
    assert_eq!(fs.shared().read(&dir.repair_journal()).unwrap(), b"peers");

    let healthy = former_member();
    let first = healthy.op_count();
    restore(&healthy, None).unwrap();
    for op in first..healthy.op_count() {
        for fault in [Fault::Crash, Fault::Enospc] {
            let (fs, what) = (former_member(), format!("{fault:?} at operation {op}"));
            fs.fail_at(op, fault);
            drop(restore(&fs, None));
            let image = fs.crash_image(CrashRule::Subset, op);
            let exists = |path: &Path| image.shared().exists(path).unwrap();
            if !exists(&dir.wal) {
                assert!(
                    exists(&dir.repair_journal()) || exists(&dir.staged()),
                    "{what}"
                );
                restore(&image, None).expect(&what);
            }
            check_member(&image, "/data/member/wal", &what);
        }
    }
}

#[test]
fn data_that_arrives_during_a_restore_is_kept() {
    let (fs, dir) = (disk().shared(), DataDir::new("/data".as_ref(), None));
    fs.create_dir_all(&dir.member(), DIR_MODE).unwrap();
    durable::write_file(&*fs, &dir.repair_journal(), b"peers", 0o600).unwrap();
    let place = MemberPlace::new("/data".into(), None);
    let received = dir.member().join("received");
    let fill = |to: &Path| {
        durable::write_file(&*fs, &received, b"data", 0o600).unwrap();
        fs.rename("/backup".as_ref(), to).map_err(unusable(to))
    };
    create(&fs, &place, fill).unwrap_err();
    assert_eq!(fs.read(&received).unwrap(), b"data");
}

#[test]
fn a_failed_retry_keeps_the_mark_of_an_interrupted_restore() {
    let (fs, dir) = (disk(), DataDir::new("/data".as_ref(), None));
    durable::create_dir_all(&*fs.shared(), &dir.staged(), DIR_MODE).unwrap();
    fs.limit_space(Some(fs.used_bytes() + 20_000));
    restore(&fs, None).unwrap_err();
    assert!(fs.shared().exists(&dir.staged()).unwrap());
}

#[test]
#[cfg(unix)]
fn a_linked_member_directory_is_not_replaced() {
    let [data, volume] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let dir = DataDir::new(data.path(), None);
    std::os::unix::fs::symlink(volume.path(), dir.member()).unwrap();
    std::fs::write(dir.repair_journal(), "peers").unwrap();
    let place = MemberPlace::new(data.path().into(), None);
    assert!(place.check_is_empty(&varve_vfs::RealFs::shared()).is_err());
}

#[test]
fn a_restore_exceeds_or_reports_a_replaced_member_whose_database_is_unreadable() {
    let (dir, fs) = (tempfile::tempdir().unwrap(), varve_vfs::RealFs::shared());
    let restore = |name: &str, bump: u64| {
        let backup = disk().shared().read("/backup".as_ref()).unwrap();
        let copy = move |to: &Path| Ok(std::fs::write(to, &backup)?);
        let new = NewCluster {
            bump: Bump::from(Some(bump)),
            ..NewCluster::new(identity(), ClusterId::Derived, std::time::UNIX_EPOCH)
        };
        let source = Source::snapshot("backup".to_owned(), copy, None);
        let place = MemberPlace::new(dir.path().join(name), None);
        let built = recover::restore(&fs, source, &place, &new, &mut |_| ()).unwrap();
        built.data.warnings.join("\n")
    };
    assert!(restore("a", 1000).contains("failed to read the old members"));
    let unread = "failed to read the database in";
    let old = DataDir::new(&dir.path().join("a"), None);
    std::fs::write(old.db(), [1; 8192]).unwrap();
    // The record has revision 1007, and the WAL two entries.
    let warnings = restore("a.first", 1);
    assert!(
        warnings.contains("has reached 1009") && !warnings.contains(unread),
        "{warnings}"
    );
    std::fs::remove_file(old.provenance()).unwrap();
    let warnings = restore("a.second", 1);
    assert!(warnings.contains(unread), "{warnings}");
}
