use super::*;
use crate::{FileStat, durable};

fn scratch() -> tempfile::TempDir {
    tempfile::tempdir().unwrap()
}

type Open = fn(&Path, OpenOptions) -> io::Result<Box<dyn File>>;

/// Runs `test` on an unused path with this system's files, and with the portable fallback.
fn on_each_platform(test: impl Fn(Open, &Path)) {
    let dir = scratch();
    test(RealFile::<Native>::open, &dir.path().join("native"));
    #[cfg(unix)]
    test(
        RealFile::<portable::Portable>::open,
        &dir.path().join("portable"),
    );
}

fn would_block(locked: io::Result<()>) -> bool {
    locked.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
}

#[test]
fn positioned_writes_are_read_back_and_holes_are_zero() {
    on_each_platform(|open, path| {
        let file = open(path, OpenOptions::create_new()).unwrap();
        file.write_all_at(b"tail", 10).unwrap();
        file.sync_data().unwrap();
        file.write_all_at(b"head", 0).unwrap();
        file.sync_all().unwrap();
        let mut all = [9; 14];
        file.read_exact_at(&mut all, 0).unwrap();
        assert_eq!(&all, b"head\0\0\0\0\0\0tail");
        assert_eq!(file.read_at(&mut all, 14).unwrap(), 0);
        assert_eq!(file.read_at(&mut all, 1 << 40).unwrap(), 0);
        let past = file.read_exact_at(&mut all, 1).unwrap_err();
        assert_eq!(past.kind(), io::ErrorKind::UnexpectedEof);
        for negative in [u64::MAX, u64::MAX - 1] {
            assert!(file.read_at(&mut all, negative).is_err());
            assert!(file.write_at(b"x", negative).is_err());
        }
    });
}

#[test]
fn allocate_extends_with_zeros_and_never_shrinks() {
    on_each_platform(|open, path| {
        let file = open(path, OpenOptions::create_new()).unwrap();
        file.write_all_at(b"x", 0).unwrap();
        file.allocate(8192).unwrap();
        assert_eq!(file.len().unwrap(), 8192);
        file.allocate(100).unwrap();
        assert_eq!(file.len().unwrap(), 8192);
        file.set_len(1).unwrap();
        file.set_len(4).unwrap();
        assert_eq!(RealFs.read(path).unwrap(), b"x\0\0\0");
    });
}

#[test]
fn a_second_handle_cannot_take_a_held_lock_until_the_first_is_gone() {
    on_each_platform(|open, path| {
        let first = open(path, OpenOptions::create()).unwrap();
        let second = open(path, OpenOptions::read_write()).unwrap();
        first.write_all_at(b"readable", 0).unwrap();
        for kind in [LockKind::OpenFileDescription, LockKind::Flock] {
            first.try_lock(kind).unwrap();
            first.try_lock(kind).unwrap();
            assert!(would_block(second.try_lock(kind)), "{kind:?}");
        }
        // Closing an unrelated descriptor of the same file must not drop an OFD lock.
        assert_eq!(RealFs.read(path).unwrap(), b"readable");
        assert!(would_block(second.try_lock(LockKind::OpenFileDescription)));
        drop(first);
        second.try_lock(LockKind::OpenFileDescription).unwrap();
        second.try_lock(LockKind::Flock).unwrap();
    });
}

#[test]
fn shared_locks_exclude_only_an_exclusive_one() {
    on_each_platform(|open, path| {
        let writer = open(path, OpenOptions::create()).unwrap();
        let reader = || open(path, OpenOptions::read_only()).unwrap();
        let (first, second) = (reader(), reader());
        for file in [&first, &first, &second] {
            file.try_lock_shared().unwrap();
        }
        drop(first);
        assert!(would_block(writer.try_lock(LockKind::Flock)));
        drop(second);
        writer.try_lock(LockKind::Flock).unwrap();
        assert!(would_block(reader().try_lock_shared()));
    });
}

#[test]
fn an_inherited_descriptor_does_not_keep_a_lock() {
    on_each_platform(|open, path| {
        for kind in [LockKind::OpenFileDescription, LockKind::Flock] {
            let first = open(path, OpenOptions::create()).unwrap();
            first.try_lock(kind).unwrap();
            // A child process has such a duplicate between `fork` and `exec`.
            let _inherited = first.as_real().unwrap().try_clone().unwrap();
            drop(first);
            let second = open(path, OpenOptions::read_write()).unwrap();
            second.try_lock(kind).unwrap();
        }
    });
}

#[test]
fn a_file_keeps_its_identity_under_another_name() {
    let dir = scratch();
    let [one, link, other] = ["one", "link", "other"].map(|name| dir.path().join(name));
    let file = RealFs.open(&one, OpenOptions::create()).unwrap();
    RealFs.open(&other, OpenOptions::create()).unwrap();
    RealFs.hard_link(&one, &link).unwrap();
    let found = FileStat::of(&*file).unwrap().unwrap();
    assert_eq!(found, FileStat::at(&link).unwrap());
    assert_eq!(found.links, 2);
    let modified = one.metadata().unwrap().modified().unwrap();
    let modified = modified.duration_since(std::time::UNIX_EPOCH).unwrap();
    assert_eq!(Ok(found.modified_ns), modified.as_nanos().try_into());
    for path in [&other, dir.path()] {
        assert_ne!(found.inode, FileStat::at(path).unwrap().inode);
    }
    assert!(crate::available_bytes(&*file).unwrap() > Some(1 << 20));
}

#[test]
fn a_missing_directory_cannot_be_synced() {
    let error = RealFs.sync_dir(&scratch().path().join("none")).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::NotFound);
}

#[test]
fn only_the_systems_own_codes_mean_too_many_open_files() {
    // On Windows, 23 and 24 report a bad sector and a bad length.
    for (code, is_unix) in [(23, true), (24, true), (4, false)] {
        let error = io::Error::from_raw_os_error(code);
        assert_eq!(is_out_of_descriptors(&error), is_unix == cfg!(unix));
    }
}

/// Wine does not enforce locks on reads, so this checks the range instead.
#[test]
#[cfg(windows)]
fn a_lock_covers_none_of_the_contents_and_nothing_is_mapped() {
    on_each_platform(|open, path| {
        let file = open(path, OpenOptions::create()).unwrap();
        file.try_lock(LockKind::Flock).unwrap();
        // This locks every byte but the last possible one.
        fs::File::open(path).unwrap().try_lock().unwrap();
        assert!(file.as_mappable().is_none());
    });
}

#[test]
#[cfg(windows)]
fn a_sharing_violation_is_retried_for_a_limited_time() {
    use std::os::windows::fs::OpenOptionsExt as _;

    let dir = scratch();
    let path = dir.path().join("scanned");
    fs::write(&path, "").unwrap();
    let scanner = fs::File::options().read(true).share_mode(0).open(&path);
    let mut scanner = Some(scanner.unwrap());
    assert!(RealFs.remove_file(&path).is_err());
    let mut attempts = 0;
    let removed = os::change_name(|| {
        attempts += 1;
        scanner.take_if(|_| attempts == 3);
        fs::remove_file(&path)
    });
    removed.unwrap();
    assert_eq!(attempts, 3);
}

#[test]
fn create_new_refuses_an_existing_name_and_truncate_empties_it() {
    let dir = scratch();
    let path = dir.path().join("f");
    RealFs
        .open(&path, OpenOptions::create_new())
        .unwrap()
        .write_all_at(b"abc", 0)
        .unwrap();
    let again = RealFs.open(&path, OpenOptions::create_new()).unwrap_err();
    assert_eq!(again.kind(), io::ErrorKind::AlreadyExists);
    RealFs.open(&path, OpenOptions::create_truncate()).unwrap();
    assert_eq!(RealFs.metadata(&path).unwrap().len_bytes, 0);
}

#[test]
fn names_are_listed_in_byte_order_and_carry_their_mode() {
    let dir = scratch();
    let sub = dir.path().join("a/b");
    RealFs.create_dir_all(&sub, 0o700).unwrap();
    #[cfg(unix)]
    assert_eq!(RealFs.metadata(&sub).unwrap().mode, 0o700);
    for name in ["b", "a", "C"] {
        RealFs
            .open(&sub.join(name), OpenOptions::create_new())
            .unwrap();
    }
    assert_eq!(RealFs.read_dir(&sub).unwrap(), ["C", "a", "b"]);
    RealFs.rename(&sub.join("a"), &sub.join("z")).unwrap();
    RealFs.remove_file(&sub.join("b")).unwrap();
    RealFs.sync_dir(&sub).unwrap();
    assert_eq!(RealFs.read_dir(&sub).unwrap(), ["C", "z"]);
    assert!(!RealFs.exists(&sub.join("a")).unwrap());
    RealFs.remove_dir_all(&dir.path().join("a")).unwrap();
    assert!(!RealFs.exists(&sub).unwrap());
}

#[test]
fn a_durable_write_replaces_the_file_and_leaves_no_temporary() {
    let dir = scratch();
    let path = dir.path().join("state");
    for text in [&b"first"[..], b"second, longer", b"3"] {
        durable::write_file(&RealFs, &path, text, 0o640).unwrap();
        assert_eq!(RealFs.read(&path).unwrap(), text);
    }
    assert_eq!(RealFs.read_dir(dir.path()).unwrap(), ["state"]);
    #[cfg(unix)]
    assert_eq!(RealFs.metadata(&path).unwrap().mode, 0o640);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_directory_without_fsync_syncs_only_on_a_read_only_mount() {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
    let proc = mounts.lines().rfind(|line| line.contains(" /proc proc "));
    let is_read_only = proc.unwrap().contains(" proc ro");
    assert_eq!(RealFs.sync_dir("/proc".as_ref()).is_ok(), is_read_only);
}
