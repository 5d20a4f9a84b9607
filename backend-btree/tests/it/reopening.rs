//! A handle that opens a file without a reboot reads what an earlier one failed to sync.
use std::io;
use std::path::Path;
use std::sync::Arc;

use varve_backend::{Batch, Engine, Result};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_vfs::{CrashRule, DynFs, Fault, Fs, FsHooks, Hooked, SimFs};

use crate::common::{KEY, content, revision, revisions, small_pages};

type Open = fn(DynFs, &'static str, BtreeOptions) -> Result<BtreeEngine>;

const MODES: [Open; 3] = [
    BtreeEngine::open,
    BtreeEngine::open_with_checksums,
    BtreeEngine::open_standalone,
];

/// Creates, fills and shrinks a file. `acknowledged` gets the number of rows that every later state has.
fn work(open: Open, fs: &SimFs, acknowledged: &mut usize) -> Result<()> {
    let db = open(fs.shared(), "/db", small_pages())?;
    db.commit(&revisions(0, 60, 200))?;
    *acknowledged = 3;
    let mut thin = Batch::new();
    (3..60).for_each(|n| thin.delete(KEY, revision(n)));
    db.commit(&thin)?;
    db.reclaim().map(drop)
}

fn rows(open: Open, fs: &SimFs) -> usize {
    let db = open(fs.shared(), "/db", small_pages()).unwrap();
    assert!(db.check().is_sound());
    let buckets = content(&*db.snapshot().unwrap()).unwrap();
    buckets.values().map(std::collections::BTreeMap::len).sum()
}

/// Fails each operation of `work`, reopens the file, and loses power at each operation of `resume`.
fn fail_and_resume(open: Open, resume: fn(&BtreeEngine, &mut usize)) {
    let healthy = SimFs::new();
    work(open, &healthy, &mut 0).unwrap();
    for failure in 0..healthy.op_count() {
        for crash in 0.. {
            let (fs, mut acknowledged) = (SimFs::new(), 0);
            fs.fail_at(failure, Fault::Eio);
            drop(work(open, &fs, &mut acknowledged));
            fs.heal();
            let db = open(fs.shared(), "/db", small_pages()).unwrap();
            fs.fail_at(fs.op_count() + crash, Fault::Crash);
            resume(&db, &mut acknowledged);
            let subsets = (0..3).map(|n| (CrashRule::Subset, 3 * (failure + crash) + n));
            for (rule, seed) in subsets.chain([(CrashRule::LoseUnsynced, 0)]) {
                let found = rows(open, &fs.crash_image(rule, seed));
                assert!(found >= acknowledged, "{failure}, {crash}, {rule:?}");
            }
            if !fs.is_crashed() {
                break;
            }
        }
    }
}

#[test]
fn a_commit_after_a_failed_sync_keeps_the_durable_tree() {
    for open in MODES {
        fail_and_resume(open, |db, acknowledged| {
            *acknowledged += 20 * usize::from(db.commit(&revisions(100, 120, 200)).is_ok());
        });
    }
}

#[test]
fn a_truncation_after_a_failed_sync_keeps_the_durable_tree() {
    for open in MODES {
        fail_and_resume(open, |db, _| _ = db.trim());
    }
}

#[derive(Debug)]
struct FailingDirectorySync;

impl FsHooks for FailingDirectorySync {
    fn sync_dir(&self, fs: &dyn Fs, path: &Path) -> io::Result<()> {
        let is_rewritten = fs.metadata("/db.sums".as_ref())?.len_bytes < 32 << 10;
        if is_rewritten {
            return Err(io::Error::other("the directory was not synced"));
        }
        fs.sync_dir(path)
    }
}

#[test]
fn a_rewritten_checksum_file_gets_a_durable_name_before_the_next_commit() {
    let fs = SimFs::new();
    let open = |fs| BtreeEngine::open_standalone(fs, "/db", small_pages()).unwrap();
    let batch = revisions(0, 60, 200);
    let db = open(fs.shared());
    while fs.read("/db.sums".as_ref()).unwrap_or_default().len() < 32 << 10 {
        db.commit(&batch).unwrap();
    }
    drop(db);
    let db = open(Arc::new(Hooked::new(fs.shared(), FailingDirectorySync)));
    let error = (0..1000).find_map(|_| db.commit(&batch).err()).unwrap();
    assert!(error.to_string().contains("rewrite"), "{error}");
    drop(db);

    let db = open(fs.shared());
    db.commit(&revisions(60, 61, 1)).unwrap();
    let db = open(fs.crash_image(CrashRule::LoseUnsynced, 0).shared());
    assert!(db.checksum_file_error().is_none());
}
