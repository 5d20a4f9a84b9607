//! A full disk, and temporary shortages of space and descriptors.
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use varve_backend::{Batch, Engine};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_vfs::{
    CrashRule, DynFs, Fault, File, FileHooks, Fs, FsHooks, Hooked, OpenOptions, SimFs,
};

use crate::common::{KEY, content, open, revision, revisions};
use crate::crash::{self, DB, Step};

const EMFILE: i32 = if cfg!(windows) { 4 } else { 24 };

/// Fails a range of the calls that need space, or of those that need a descriptor.
#[derive(Clone, Debug)]
struct Shortage {
    of_space: bool,
    calls: Arc<AtomicU64>,
    failing: Range<u64>,
}

impl Shortage {
    fn strikes(&self, needs_space: bool) -> bool {
        self.of_space == needs_space
            && self
                .failing
                .contains(&self.calls.fetch_add(1, Ordering::Relaxed))
    }

    fn take_descriptor(&self) -> io::Result<()> {
        if self.strikes(false) {
            return Err(io::Error::from_raw_os_error(EMFILE));
        }
        Ok(())
    }

    fn wrap(&self, disk: &SimFs) -> DynFs {
        Arc::new(Hooked::new(disk.shared(), self.clone()))
    }
}

impl FsHooks for Shortage {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        self.take_descriptor()?;
        Ok(Box::new(Hooked::new(fs.open(path, options)?, self.clone())))
    }

    fn sync_dir(&self, fs: &dyn Fs, path: &Path) -> io::Result<()> {
        self.take_descriptor()?;
        fs.sync_dir(path)
    }
}

impl FileHooks for Shortage {
    /// A failing write lacks only its last byte, which is often padding.
    fn write_at(&self, file: &dyn File, buf: &[u8], offset: u64) -> io::Result<usize> {
        if self.strikes(true) {
            file.write_all_at(&buf[..buf.len() - 1], offset)?;
            return Err(io::ErrorKind::StorageFull.into());
        }
        file.write_at(buf, offset)
    }
}

/// Runs the crash workload, and repeats each step that the shortage fails.
fn work_through(shortage: &Shortage) {
    let (disk, options, states) = (SimFs::new(), crash::options(), crash::expected());
    let what = format!("{shortage:?}");
    let attempts = || shortage.failing.start..=shortage.failing.end;
    let opened =
        attempts().find_map(|_| LsmEngine::open(shortage.wrap(&disk), DB, options.clone()).ok());
    let (db, mut commits) = (opened.unwrap(), 0);
    for step in crash::steps() {
        let calls = shortage.calls.load(Ordering::Relaxed);
        let is_done = attempts().any(|_| {
            let result = match &step {
                Step::Commit(batch) => db.commit(batch).map(|()| commits += 1),
                Step::Reclaim => db.reclaim().map(drop),
                Step::Prepare => {
                    db.prepare_reopening();
                    Ok(())
                }
            };
            if calls < shortage.failing.end
                && shortage.calls.load(Ordering::Relaxed) > shortage.failing.start
            {
                assert!(
                    content(&*db.snapshot().unwrap()).unwrap() == states[commits],
                    "{what}"
                );
                for rule in [CrashRule::KeepAll, CrashRule::Subset] {
                    // A failed commit must not appear either.
                    let (image, states) = (disk.crash_image(rule, calls), &states[..=commits]);
                    crash::verify(&image, &options, states, commits, &what).unwrap();
                }
            }
            result.is_ok()
        });
        assert!(is_done, "{what}");
    }
    assert!(attempts().any(|_| db.maintain().is_ok()), "{what}");
    assert!(db.check().is_sound(), "{what}: {:?}", db.check());
    let files = disk
        .read_dir(DB.as_ref())
        .unwrap()
        .into_iter()
        .filter(|name| name != "lock");
    let len = |name| disk.metadata(&Path::new(DB).join(name)).unwrap().len_bytes;
    assert_eq!(
        db.sizes().total_bytes,
        files.map(len).sum::<u64>(),
        "{what}"
    );
    let image = disk.crash_image(CrashRule::LoseUnsynced, 0);
    crash::verify(&image, &options, &states, commits, &what).unwrap();
}

#[test]
fn the_engine_continues_after_a_shortage_at_any_call() {
    for (of_space, calls) in [(true, 3), (false, 2)] {
        for start in 0.. {
            let shortage = Shortage {
                of_space,
                calls: Arc::default(),
                failing: start..start + calls,
            };
            work_through(&shortage);
            if shortage.calls.load(Ordering::Relaxed) <= start {
                assert!(start > 20, "{shortage:?}");
                break;
            }
        }
    }
}

#[test]
fn a_log_outgrows_its_capacity_while_no_file_can_be_opened() {
    let shortage = Shortage {
        of_space: false,
        calls: Arc::default(),
        failing: 1000..u64::MAX,
    };
    let db = open(&shortage.wrap(&SimFs::new()), DB.as_ref(), options());
    shortage.calls.store(1000, Ordering::Relaxed);
    let commits = (0..).take_while(|n| db.commit(&revisions(*n, n + 1, 10_000)).is_ok());
    assert_eq!(commits.count(), 13);
    shortage.calls.store(0, Ordering::Relaxed);
    db.commit(&revisions(13, 14, 10_000)).unwrap();
}

fn options() -> LsmOptions {
    LsmOptions {
        segment_bytes: 64 << 10,
        compression: 0,
        background: false,
        ..LsmOptions::default()
    }
}

/// Commits rows until the disk is full, and returns their number.
fn fill(disk: &SimFs) -> u64 {
    disk.limit_space(Some(1 << 20));
    let db = open(&disk.shared(), DB.as_ref(), options());
    let commits = (0..).take_while(|n| db.commit(&revisions(n * 20, n * 20 + 20, 400)).is_ok());
    let rows = commits.count() as u64 * 20;
    // Another program takes the rest.
    disk.limit_space(Some(disk.used_bytes()));
    rows
}

fn every_other_row(rows: u64) -> Batch {
    let mut batch = Batch::new();
    (0..rows)
        .step_by(2)
        .for_each(|n| batch.delete(KEY, revision(n)));
    batch
}

#[test]
fn a_store_on_a_full_disk_opens_exports_deletes_and_reclaims() {
    let disk = SimFs::new();
    let rows = fill(&disk);
    let db = open(&disk.shared(), DB.as_ref(), options());
    assert_eq!(db.check().pairs, rows);
    let mut export = db.export().unwrap();
    while export.read(&mut [0; 4096]).unwrap() > 0 {}
    let more = revisions(rows, rows + 100, 400);
    assert!(db.commit(&more).unwrap_err().is_io());

    let before = db.sizes().total_bytes;
    db.commit(&every_other_row(rows)).unwrap();
    assert!(db.reclaim().unwrap().bytes_after < before * 6 / 10);
    db.commit(&more).unwrap();
    db.close().unwrap();
    drop(db);
    let report = open(&disk.shared(), DB.as_ref(), options()).check();
    assert!(
        report.is_sound() && report.pairs == rows / 2 + 100,
        "{report:?}"
    );
}

#[test]
fn a_store_without_a_reserve_opens_on_a_full_disk() {
    let disk = SimFs::new();
    let rows = fill(&disk);
    disk.remove_file(&Path::new(DB).join("lock")).unwrap();
    disk.limit_space(Some(disk.used_bytes()));
    let db = open(&disk.shared(), DB.as_ref(), options());
    assert_eq!(db.check().pairs, rows);
    disk.limit_space(None);
    db.commit(&every_other_row(rows)).unwrap();
    db.reclaim().unwrap();
    let image = disk.crash_image(CrashRule::LoseUnsynced, 0);
    assert_eq!(
        open(&image.shared(), DB.as_ref(), options()).check().pairs,
        rows / 2
    );
}

#[test]
fn a_crash_while_reclaiming_on_a_full_disk_loses_nothing() {
    let full = SimFs::new();
    let rows = fill(&full);
    // The operations up to the second file that is rewritten.
    for op in 0..70 {
        let disk = full.crash_image(CrashRule::KeepAll, 0);
        let db = open(&disk.shared(), DB.as_ref(), options());
        disk.limit_space(Some(disk.used_bytes()));
        disk.fail_at(disk.op_count() + op, Fault::Crash);
        let is_deleted = db.commit(&every_other_row(rows)).is_ok();
        drop(db.reclaim());
        assert!(disk.is_crashed());
        let image = disk.crash_image(CrashRule::Subset, op);
        let report = open(&image.shared(), DB.as_ref(), options()).check();
        let is_whole = report.pairs == rows / 2 || (report.pairs == rows && !is_deleted);
        assert!(report.is_sound() && is_whole, "operation {op}: {report:?}");
    }
}

/// Reading a hole through a map allocates a page on tmpfs, which raises SIGBUS if there is none.
#[cfg(unix)]
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn opening_allocates_no_space_on_tmpfs() {
    use std::os::unix::fs::MetadataExt as _;

    let dir = tempfile::tempdir_in("/dev/shm").unwrap();
    let db = LsmEngine::open_dir(dir.path()).unwrap();
    (0..20).for_each(|n| db.commit(&revisions(n, n + 1, 100)).unwrap());
    drop(db);
    let log = || dir.path().join("0000000000000001.log").metadata().unwrap();
    let blocks = log().blocks();
    assert!(blocks * 512 < log().len(), "the log ends with a hole");
    assert_eq!(LsmEngine::open_dir(dir.path()).unwrap().check().pairs, 20);
    assert_eq!(log().blocks(), blocks);
}
