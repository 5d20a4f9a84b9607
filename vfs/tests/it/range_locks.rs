//! Locks on byte ranges, on the real and the simulated disk.
use std::io::ErrorKind;

use varve_vfs::RangeLock::{Exclusive, Shared, Unlocked};
use varve_vfs::{LockKind, OpenOptions, RealFs, SimFs};

const FAR: u64 = 1 << 62;

#[test]
fn range_locks_conflict_between_handles_and_not_with_flock() {
    let dir = tempfile::tempdir().unwrap();
    for fs in [RealFs::shared(), SimFs::new().shared()] {
        fs.create_dir_all(dir.path(), 0o700).unwrap();
        let open = |options| fs.open(&dir.path().join("file"), options).unwrap();
        let (writer, reader) = (open(OpenOptions::create()), open(OpenOptions::read_only()));
        writer.try_lock(LockKind::Flock).unwrap();
        reader.try_lock_range(FAR..FAR + 3, Shared).unwrap();
        reader.try_lock_range(FAR..FAR + 1, Unlocked).unwrap();

        let all = 0..FAR + 9;
        let found = |lock| writer.find_lock(all.clone(), lock).unwrap();
        assert_eq!(found(Exclusive), Some(FAR + 1..FAR + 3));
        assert_eq!(found(Shared), None);
        assert_eq!(reader.find_lock(all.clone(), Exclusive).unwrap(), None);
        let refused = writer.try_lock_range(FAR..FAR + 2, Exclusive).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::WouldBlock);
        writer.try_lock_range(FAR..FAR + 1, Exclusive).unwrap();
        assert!(reader.try_lock_range(0..1, Exclusive).is_err());
        drop(reader);
        assert_eq!(found(Exclusive), None);
    }
}
