//! No file beside the database fails a commit, and stale checksums never look like corruption.
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Arc, Mutex};

use varve_backend::{Engine, IndexAccess, Result, ScrubPosition, Stamp};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_vfs::{CrashRule, Fault, File, FileHooks, Fs, FsHooks, Hooked, OpenOptions, SimFs};

use crate::common::{KEY, revision, revisions, small_pages};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Trouble {
    NoBlocks,
    NoInodes,
    FailedSync,
    /// Existing files cannot be opened.
    OtherOwner,
}

/// Applies to every file but the database.
#[derive(Clone, Debug, Default)]
struct Sidecars(Arc<Mutex<Option<Trouble>>>);

impl Sidecars {
    fn set(&self, trouble: Option<Trouble>) {
        *self.0.lock().unwrap() = trouble;
    }

    fn fail(&self, trouble: Trouble, kind: ErrorKind) -> io::Result<()> {
        if *self.0.lock().unwrap() == Some(trouble) {
            return Err(kind.into());
        }
        Ok(())
    }

    fn engine(&self, disk: &SimFs) -> Result<BtreeEngine> {
        let fs = Arc::new(Hooked::new(disk.shared(), self.clone()));
        let options = BtreeOptions {
            sidecars: true,
            ..small_pages()
        };
        BtreeEngine::open_with_checksums(fs, "/db", options)
    }
}

impl FsHooks for Sidecars {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        if path.extension().is_none() {
            return fs.open(path, options);
        }
        if fs.exists(path)? {
            self.fail(Trouble::OtherOwner, ErrorKind::PermissionDenied)?;
        } else if options.create {
            self.fail(Trouble::NoInodes, ErrorKind::StorageFull)?;
        }
        Ok(Box::new(Hooked::new(fs.open(path, options)?, self.clone())))
    }
}

impl FileHooks for Sidecars {
    fn write_at(&self, file: &dyn File, buf: &[u8], offset: u64) -> io::Result<usize> {
        self.fail(Trouble::NoBlocks, ErrorKind::StorageFull)?;
        file.write_at(buf, offset)
    }

    fn sync_data(&self, file: &dyn File) -> io::Result<()> {
        self.fail(Trouble::FailedSync, ErrorKind::Other)?;
        file.sync_data()
    }
}

/// Overwrites the same rows, so that pages are reused.
fn commit(db: &BtreeEngine, round: u8) -> Result<()> {
    let mut batch = revisions(0, 20, 50 + usize::from(round));
    batch.set_stamp(Stamp::from_array([round]));
    db.commit(&batch)
}

/// Returns the last round, and whether its stamp was stored.
fn verify(disk: &SimFs) -> (u8, bool) {
    let db = Sidecars::default().engine(disk).unwrap();
    assert!(db.check().is_sound());
    db.scrub(ScrubPosition::default(), u64::MAX).unwrap();
    let snapshot = db.snapshot().unwrap();
    let value = snapshot.get(KEY, &revision(0)).unwrap().unwrap();
    let (round, stamp) = (u8::try_from(value.len() - 50).unwrap(), snapshot.stamp());
    assert!(stamp.is_none_or(|stamp| stamp.as_bytes() == [round]));
    (round, stamp.is_some())
}

#[test]
fn commits_continue_and_the_checksums_return() {
    let recoveries: [fn(&BtreeEngine); 3] = [
        |db| (0..64).for_each(|_| commit(db, 9).unwrap()),
        |db| _ = db.scrub(ScrubPosition::default(), 1).unwrap(),
        |db| db.close().unwrap(),
    ];
    for trouble in [Trouble::NoBlocks, Trouble::NoInodes, Trouble::FailedSync] {
        for recover in recoveries {
            let (disk, sidecars) = (SimFs::new(), Sidecars::default());
            sidecars.set(Some(trouble));
            let db = sidecars.engine(&disk).unwrap();
            commit(&db, 0).unwrap();
            db.reclaim().unwrap();
            db.close().unwrap();
            drop(db);

            let db = sidecars.engine(&disk).unwrap();
            (1..10).for_each(|round| commit(&db, round).unwrap());
            assert!(db.checksum_write_error().unwrap().is_io());
            assert_eq!(verify(&disk.crash_image(CrashRule::KeepAll, 0)), (9, false));
            sidecars.set(None);
            recover(&db);
            assert!(db.checksum_write_error().is_none());
            assert_eq!(verify(&disk.crash_image(CrashRule::KeepAll, 0)), (9, true));
        }
    }
}

#[test]
fn a_crash_around_a_suspension_leaves_no_stale_checksums() {
    for trouble in [Trouble::NoBlocks, Trouble::FailedSync] {
        for operation in 0.. {
            let (disk, sidecars) = (SimFs::new(), Sidecars::default());
            let db = sidecars.engine(&disk).unwrap();
            commit(&db, 0).unwrap();
            disk.fail_at(disk.op_count() + operation, Fault::Crash);
            let committed = (1..8).take_while(|round| {
                sidecars.set((2..5).contains(round).then_some(trouble));
                commit(&db, *round).is_ok()
            });
            let last = committed.last().unwrap_or(0);
            for rule in CrashRule::ALL {
                let (round, _) = verify(&disk.crash_image(rule, operation));
                assert!((last..=last + 1).contains(&round), "{operation} {rule:?}");
            }
            if !disk.is_crashed() {
                assert_eq!(last, 7);
                break;
            }
        }
    }
}

#[test]
fn another_users_files_are_replaced() {
    let (disk, sidecars) = (SimFs::new(), Sidecars::default());
    commit(&sidecars.engine(&disk).unwrap(), 0).unwrap();
    for name in ["/db.sums.new", "/db.index"] {
        disk.open(name.as_ref(), OpenOptions::create()).unwrap();
    }
    sidecars.set(Some(Trouble::OtherOwner));
    let db = sidecars.engine(&disk).unwrap();
    (1..3).for_each(|round| commit(&db, round).unwrap());
    db.open_index(IndexAccess::Empty).unwrap();
    drop(db);
    assert_eq!(verify(&disk), (2, true));
}

#[test]
fn a_replaced_database_leaves_its_successors_checksums_alone() {
    let (disk, sidecars) = (SimFs::new(), Sidecars::default());
    let old = sidecars.engine(&disk).unwrap();
    sidecars.set(Some(Trouble::NoBlocks));
    old.commit(&revisions(0, 2000, 100)).unwrap();
    sidecars.set(None);
    disk.remove_file("/db".as_ref()).unwrap();
    commit(&sidecars.engine(&disk).unwrap(), 1).unwrap();
    drop(old);
    assert_eq!(verify(&disk), (1, true));
}
