//! Opening does little work after a clean shutdown, and the shortcuts lose nothing in a crash.
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use varve_backend::{Batch, Engine};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_vfs::{CrashRule, Fault, File, Fs, FsHooks, Hooked, LockKind, OpenOptions, SimFs};

use crate::common::{KEY, META, files, open, revision, revisions, states};
use crate::crash::{self, DB};

/// Counts the bytes that are read.
#[derive(Debug)]
struct Counting(Arc<AtomicU64>);

#[derive(Debug)]
struct CountingFile(Box<dyn File>, Arc<AtomicU64>);

impl FsHooks for Counting {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        Ok(Box::new(CountingFile(
            fs.open(path, options)?,
            Arc::clone(&self.0),
        )))
    }
}

impl File for CountingFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.1.fetch_add(buf.len() as u64, Relaxed);
        self.0.read_at(buf, offset)
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        self.0.write_at(buf, offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.0.allocate(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.0.sync_all()
    }

    fn try_lock(&self, kind: LockKind) -> io::Result<()> {
        self.0.try_lock(kind)
    }
}

fn options() -> LsmOptions {
    LsmOptions {
        background: false,
        compression: 0,
        ..LsmOptions::default()
    }
}

/// The bytes that opening, `work` and closing read and write.
fn session(disk: &SimFs, work: impl FnOnce(&LsmEngine)) -> [u64; 2] {
    let (read, written) = (Arc::default(), disk.counts().written_bytes);
    let fs = Arc::new(Hooked::new(disk.shared(), Counting(Arc::clone(&read))));
    let db = LsmEngine::open(fs, DB, options()).unwrap();
    work(&db);
    db.close().unwrap();
    [read.load(Relaxed), disk.counts().written_bytes - written]
}

#[test]
fn a_session_after_a_clean_shutdown_reads_and_writes_little() {
    let disk = SimFs::new();
    let get = |db: &LsmEngine| {
        let found = db.snapshot().unwrap().get(KEY, &revision(1));
        assert!(found.unwrap().is_some());
    };
    // Their log is short, but replaying it would read every cell.
    let mut deletes = Batch::new();
    (0..60_000)
        .step_by(50)
        .for_each(|n| deletes.delete(KEY, revision(n)));
    for batch in [revisions(0, 60_000, 30), deletes] {
        session(&disk, |db| db.commit(&batch).unwrap());
        let before = disk.counts();
        let [read, written] = session(&disk, get);
        assert!(read < 64 << 10 && written == 0, "{read}, {written}");
        assert_eq!(disk.counts().file_syncs, before.file_syncs);
        assert_eq!(disk.counts().dir_syncs, before.dir_syncs);
    }
    // The deletion bitmaps are not written again.
    let put = |n| session(&disk, |db| db.commit(&revisions(n, n + 1, 30)).unwrap())[1];
    assert!(put(60_000) < 1024 && put(60_001) < 1024);
    assert_eq!(files(&disk).len(), 3, "a short session starts no log");
}

#[test]
fn a_checkpoint_whose_name_was_not_synced_keeps_its_commits() {
    let copy = Path::new("/copy");
    let interrupt = |failure| {
        let disk = SimFs::new();
        let db = open(&disk.shared(), DB.as_ref(), options());
        disk.fail_at(disk.op_count() + failure, Fault::Eio);
        let has_failed = db.checkpoint(copy).is_err();
        disk.heal();
        (has_failed && disk.exists(copy).unwrap()).then_some(disk)
    };
    let disk = (0..100).find_map(interrupt).unwrap();
    let db = open(&disk.shared(), copy, options());
    db.commit(&revisions(0, 1, 30)).unwrap();
    let image = disk.crash_image(CrashRule::LoseUnsynced, 0);
    let db = open(&image.shared(), copy, options());
    let found = db.snapshot().unwrap().get(KEY, &revision(0));
    assert!(found.unwrap().is_some());
}

#[test]
fn a_pause_in_the_commits_shortens_the_recovery() {
    let disk = SimFs::new();
    let db = open(&disk.shared(), DB.as_ref(), options());
    db.commit(&revisions(0, 150, 60_000)).unwrap();
    db.maintain().unwrap();
    let [read, _] = session(&disk.crash_image(CrashRule::LoseUnsynced, 0), |_| {});
    assert!(read < 64 << 10, "{read}");
}

/// Sealing early leaves tiny files, which look emptier than any other.
#[test]
fn a_tiny_file_is_not_rewritten_forever_instead_of_a_large_one() {
    let disk = SimFs::new();
    let db = open(&disk.shared(), DB.as_ref(), options());
    for (batch, copy) in [
        (revisions(0, 1, 10), "/a"),
        (revisions(1, 100, 60_000), "/b"),
    ] {
        db.commit(&batch).unwrap();
        db.checkpoint(copy.as_ref()).unwrap();
    }
    let mut deletes = Batch::new();
    (1..30).for_each(|n| deletes.delete(KEY, revision(n)));
    db.commit(&deletes).unwrap();
    // This ends an endless loop.
    disk.fail_at(disk.op_count() + 1000, Fault::Crash);
    db.maintain().unwrap();
    assert!(db.sizes().total_bytes < 75 * 60_000, "{:?}", db.segments());
}

/// If the sync of the closing edit failed, the kernel may evict its pages while the next session runs.
#[test]
fn a_closing_edit_that_disappears_after_the_next_open_is_not_corruption() {
    let (disk, path) = (SimFs::new(), Path::new(DB).join("manifest"));
    let len = || disk.read(&path).unwrap().len();
    let mut start = 0;
    session(&disk, |db| {
        db.commit(&revisions(0, 3, 10)).unwrap();
        start = len();
    });
    session(&disk, |db| {
        let file = disk.open(&path, OpenOptions::read_write()).unwrap();
        let zeros = vec![0; len() - start];
        file.write_all_at(&zeros, start as u64).unwrap();
        db.commit(&revisions(3, 4, 10)).unwrap();
    });
    session(&disk, |db| assert_eq!(db.check().pairs, 4));
}

/// Each session is followed by a clean shutdown. The second one seals its log.
fn sessions() -> Vec<Batch> {
    let mut long = revisions(3, 8, 55_000);
    long.put(META, "index".into(), "1".into());
    let mut delete = revisions(8, 9, 10);
    delete.delete(KEY, revision(1));
    vec![revisions(0, 3, 10), long, delete, revisions(9, 10, 10)]
}

/// Runs the sessions from number `done` on, until one fails or `limit` is reached. Returns the acknowledged commits.
fn run(disk: &SimFs, mut done: usize, limit: usize) -> usize {
    for batch in sessions().iter().take(limit).skip(done) {
        let Ok(db) = LsmEngine::open(disk.shared(), DB, options()) else {
            break;
        };
        done += usize::from(db.commit(batch).is_ok());
        if db.commit(&Batch::new()).is_err() || db.close().is_err() {
            break;
        }
    }
    done
}

/// A failed sync leaves data only in the page cache, where the next session finds it.
#[test]
fn a_crash_or_a_failed_sync_around_a_clean_shutdown_loses_nothing() {
    let (states, healthy) = (states(sessions()), SimFs::new());
    assert_eq!(run(&healthy, 0, 4), 4);
    for op in 0..healthy.op_count() {
        for fault in [Fault::Crash, Fault::Eio] {
            let disk = SimFs::new();
            disk.fail_at(op, fault);
            let mut done = run(&disk, 0, 4);
            if fault == Fault::Eio {
                disk.heal();
                done = run(&disk, done, done + 1);
            }
            for rule in [CrashRule::LoseUnsynced, CrashRule::Subset] {
                let what = format!("{fault:?} at {op}, {rule:?}");
                crash::verify(
                    &disk.crash_image(rule, op),
                    &options(),
                    &states,
                    done,
                    &what,
                )
                .unwrap();
            }
        }
    }
}
