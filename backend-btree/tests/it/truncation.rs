//! Commits wait while the file is truncated, so a reclaim does that in steps.
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use varve_backend::{Batch, Engine};
use varve_backend_btree::BtreeOptions;
use varve_vfs::{DynFs, File, FileHooks, Fs, FsHooks, Hooked, OpenOptions, SimFs};

use crate::common::{KEY, open, revision, revisions};

const MIB: u64 = 1 << 20;
const ROWS: u64 = 64;

/// The most bytes that one call has removed.
#[derive(Clone, Debug, Default)]
struct LargestCut(Arc<AtomicU64>);

impl FsHooks for LargestCut {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        Ok(Box::new(Hooked::new(fs.open(path, options)?, self.clone())))
    }
}

impl FileHooks for LargestCut {
    fn set_len(&self, file: &dyn File, len: u64) -> io::Result<()> {
        self.0.fetch_max(file.len()?.saturating_sub(len), SeqCst);
        file.set_len(len)
    }
}

#[test]
fn a_reclaim_truncates_in_steps_and_keeps_a_commit_between_them() {
    let largest = LargestCut::default();
    let fs: DynFs = Arc::new(Hooked::new(SimFs::new().shared(), largest.clone()));
    let options = BtreeOptions {
        grow_bytes: 1 << 16,
        ..BtreeOptions::default()
    };
    let db = open(&fs, "/db".as_ref(), options.clone());
    db.commit(&revisions(0, ROWS, 1 << 20)).unwrap();
    let mut batch = Batch::new();
    (0..ROWS).for_each(|n| batch.delete(KEY, revision(n)));
    db.commit(&batch).unwrap();

    largest.0.store(0, SeqCst);
    let mut has_committed = false;
    let done = db.reclaim_with(Duration::ZERO, &mut || {
        if largest.0.load(SeqCst) > 0 && !std::mem::replace(&mut has_committed, true) {
            // This raises the high-water mark above the one at which the truncation began.
            db.commit(&revisions(ROWS, ROWS + 1, 1 << 20))?;
        }
        Ok(())
    });
    assert!(done.unwrap().bytes_after < 2 * MIB);
    assert_eq!(largest.0.load(SeqCst), 16 * MIB);
    assert!(has_committed);

    drop(db);
    let db = open(&fs, "/db".as_ref(), options);
    assert!(db.check().is_sound());
    let row = db.snapshot().unwrap().get(KEY, &revision(ROWS)).unwrap();
    assert_eq!(row.unwrap().len(), 1 << 20);
}
