//! Each rule of the simulated disk's Windows mode, and that the Unix mode lacks it.
use std::io::{self, ErrorKind};
use std::path::Path;

use varve_vfs::{CrashRule, Fault, File, Fs, LockKind, OpenOptions, SimFs, durable};

fn at(path: &str) -> &Path {
    Path::new(path)
}

fn create(fs: &SimFs, path: &str) -> Box<dyn File> {
    let parent = at(path).parent().unwrap();
    fs.create_dir_all(parent, 0o700).unwrap();
    let file = fs.open(at(path), OpenOptions::create()).unwrap();
    file.write_all_at(path.as_bytes(), 0).unwrap();
    fs.sync_everything();
    file
}

fn kind<T>(result: io::Result<T>) -> Option<ErrorKind> {
    result.err().map(|error| error.kind())
}

#[track_caller]
fn only_windows_denies(scenario: impl Fn(&SimFs) -> io::Result<()>) {
    assert_eq!(kind(scenario(&SimFs::for_seed(0))), None);
    let windows = SimFs::for_seed(1);
    for fs in [windows.crash_image(CrashRule::KeepAll, 0), windows] {
        assert_eq!(kind(scenario(&fs)), Some(ErrorKind::PermissionDenied));
    }
}

#[test]
fn an_open_file_can_be_renamed_but_not_replaced() {
    only_windows_denies(|fs| {
        let (_new, _old) = (create(fs, "/new"), create(fs, "/old"));
        fs.rename(at("/old"), at("/target")).unwrap();
        fs.rename(at("/new"), at("/target"))
    });
    let fs = SimFs::windows();
    drop(create(&fs, "/target"));
    let _new = create(&fs, "/new");
    fs.rename(at("/new"), at("/target")).unwrap();
    assert_eq!(fs.read(at("/target")).unwrap(), b"/new");
}

#[test]
fn a_deleted_name_is_unusable_until_the_last_handle_is_closed() {
    let fs = SimFs::windows();
    let first = create(&fs, "/old");
    fs.rename(at("/old"), at("/file")).unwrap();
    let second = create(&fs, "/file");
    drop(create(&fs, "/other"));
    fs.remove_file(at("/file")).unwrap();
    drop(second);
    assert_eq!(fs.read_dir(at("/")).unwrap(), ["file", "other"]);
    for result in [
        fs.open(at("/file"), OpenOptions::read_only()).map(drop),
        fs.open(at("/file"), OpenOptions::create_new()).map(drop),
        fs.remove_file(at("/file")),
        fs.rename(at("/file"), at("/moved")),
        fs.rename(at("/other"), at("/file")),
        fs.hard_link(at("/file"), at("/link")),
    ] {
        assert_eq!(kind(result), Some(ErrorKind::PermissionDenied));
    }
    assert_eq!(first.len().unwrap(), 5);
    drop(first);
    assert_eq!(fs.read_dir(at("/")).unwrap(), ["other"]);
    fs.open(at("/file"), OpenOptions::create_new()).unwrap();
}

#[test]
fn a_deletion_is_durable_only_after_a_sync_that_follows_the_close() {
    let fs = SimFs::windows();
    let survives = |rule| fs.crash_image(rule, 0).exists(at("/file")).unwrap();
    let file = create(&fs, "/file");
    fs.remove_file(at("/file")).unwrap();
    fs.sync_dir(at("/")).unwrap();
    drop(file);
    assert!(survives(CrashRule::LoseUnsynced));
    fs.sync_dir(at("/")).unwrap();
    assert!(!survives(CrashRule::LoseUnsynced));

    let file = create(&fs, "/file");
    fs.fail_at(fs.op_count(), Fault::Crash);
    assert!(fs.remove_file(at("/file")).is_err());
    drop(file);
    assert!(survives(CrashRule::KeepAll));
}

#[test]
fn a_directory_with_an_open_file_cannot_be_renamed() {
    only_windows_denies(|fs| {
        let _open = create(fs, "/dir/inner/file");
        fs.rename(at("/dir"), at("/moved"))
    });
    let fs = SimFs::windows();
    let _open_by_another_name = create(&fs, "/file");
    drop(create(&fs, "/dir/closed"));
    fs.hard_link(at("/file"), at("/dir/link")).unwrap();
    fs.rename(at("/dir"), at("/moved")).unwrap();
}

#[test]
fn a_directory_with_an_open_file_cannot_be_deleted() {
    let fs = SimFs::windows();
    let open = create(&fs, "/dir/inner/open");
    drop(create(&fs, "/dir/closed"));
    let removed = fs.remove_dir_all(at("/dir"));
    assert_eq!(kind(removed), Some(ErrorKind::DirectoryNotEmpty));
    assert_eq!(fs.read_dir(at("/dir")).unwrap(), ["inner"]);
    drop(open);
    fs.remove_dir_all(at("/dir")).unwrap();
}

#[test]
fn a_directory_cannot_be_replaced() {
    only_windows_denies(|fs| {
        fs.create_dir_all(at("/from"), 0o700).unwrap();
        fs.create_dir_all(at("/to"), 0o700).unwrap();
        fs.rename(at("/from"), at("/to"))
    });
}

#[test]
fn a_directory_can_be_synced_but_not_opened() {
    let fs = SimFs::windows();
    fs.create_dir_all(at("/dir"), 0o700).unwrap();
    fs.sync_dir(at("/dir")).unwrap();
    let opened = fs.open(at("/dir"), OpenOptions::read_only());
    assert_eq!(kind(opened), Some(ErrorKind::PermissionDenied));
}

#[test]
fn a_read_only_handle_cannot_be_synced() {
    let reader = |fs: &SimFs| {
        drop(create(fs, "/file"));
        fs.open(at("/file"), OpenOptions::read_only()).unwrap()
    };
    only_windows_denies(|fs| reader(fs).sync_data());
    only_windows_denies(|fs| reader(fs).sync_all());
}

#[test]
fn a_locked_file_stays_readable_and_is_never_mapped() {
    let fs = SimFs::windows();
    let (first, second) = (create(&fs, "/file"), create(&fs, "/file"));
    first.try_lock(LockKind::OpenFileDescription).unwrap();
    let locked = second.try_lock(LockKind::Flock);
    assert_eq!(kind(locked), Some(ErrorKind::WouldBlock));
    assert_eq!(fs.read(at("/file")).unwrap(), b"/file");
    assert!(first.as_mappable().is_none());
}

#[test]
fn shared_locks_exclude_only_an_exclusive_one() {
    for fs in [SimFs::new(), SimFs::windows()] {
        let writer = create(&fs, "/file");
        let reader = || fs.open(at("/file"), OpenOptions::read_only()).unwrap();
        let (first, second) = (reader(), reader());
        first.try_lock_shared().unwrap();
        second.try_lock_shared().unwrap();
        drop(first);
        let locked = writer.try_lock(LockKind::Flock);
        assert_eq!(kind(locked), Some(ErrorKind::WouldBlock));
        drop(second);
        writer.try_lock(LockKind::Flock).unwrap();
        let locked = reader().try_lock_shared();
        assert_eq!(kind(locked), Some(ErrorKind::WouldBlock));
    }
}

#[test]
fn a_staged_directory_is_locked_through_a_file_next_to_it() {
    let fs = SimFs::windows();
    let first = durable::StagedDir::create(&fs, at("/copy"), 0o700).unwrap();
    let second = durable::StagedDir::create(&fs, at("/copy"), 0o700);
    assert_eq!(kind(second), Some(ErrorKind::AlreadyExists));
    let interrupted = fs.crash_image(CrashRule::KeepAll, 0);
    let again = durable::StagedDir::create(&interrupted, at("/copy"), 0o700).unwrap();
    for (staged, fs) in [(first, &fs), (again, &interrupted)] {
        staged.place().unwrap();
        assert_eq!(fs.read_dir(at("/")).unwrap(), ["copy"]);
    }
}
