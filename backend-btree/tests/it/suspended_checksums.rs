//! Reclaiming a full disk commits without stored checksums.
use std::time::Duration;

use varve_backend::{Batch, Engine};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_vfs::{CrashRule, Fault, Fs as _, SimFs};

use crate::common::KEY;

const ROWS: u32 = 2758;

fn open(fs: &SimFs) -> BtreeEngine {
    let options = BtreeOptions {
        initial_map_bytes: 0,
        grow_bytes: 4096,
        ..BtreeOptions::default()
    };
    BtreeEngine::open_standalone(fs.shared(), "/db", options).unwrap()
}

fn batch(rows: impl IntoIterator<Item = u32>, value: Option<&[u8]>) -> Batch {
    let mut batch = Batch::new();
    for row in rows {
        let key = row.to_be_bytes().to_vec().into();
        match value {
            Some(value) => batch.put(KEY, key, value.to_vec().into()),
            None => batch.delete(KEY, key),
        }
    }
    batch
}

/// Whether a meta page has no checksum token.
fn is_suspended(fs: &SimFs) -> bool {
    let file = fs.read("/db".as_ref()).unwrap();
    [80, 4096 + 80].iter().any(|&at| file[at..at + 8] == [0; 8])
}

#[test]
fn a_commit_that_fails_during_a_reclaim_leaves_no_stale_checksums() {
    let base = SimFs::new();
    let db = open(&base);
    db.commit(&batch(0..ROWS, Some(&[7; 900]))).unwrap();
    db.commit(&batch((0..ROWS).step_by(2), None)).unwrap();
    db.mirror_meta().unwrap();
    db.close().unwrap();
    drop(db);
    base.sync_everything();

    // Fails each operation of the commit in turn, until it succeeds.
    for operation in 0.. {
        let fs = base.crash_image(CrashRule::KeepAll, 0);
        let (db, mut outcome) = (open(&fs), None);
        fs.limit_space(Some(0));
        let reclaimed = db.reclaim_with(Duration::ZERO, &mut || {
            if outcome.is_none() && is_suspended(&fs) {
                fs.limit_space(None);
                fs.fail_at(fs.op_count() + operation, Fault::Enospc);
                let before = fs.op_count();
                outcome = Some((db.commit(&batch([1], None)), fs.op_count() - before));
                fs.heal();
            }
            Ok(())
        });
        // A failed sync stops the engine.
        if reclaimed.is_ok() {
            db.commit(&batch([ROWS], Some(b"v"))).unwrap();
            db.close().unwrap();
        }
        drop(db);
        let report = open(&fs).check();
        assert!(report.is_sound(), "{operation}: {:?}", report.errors);
        let (committed, operations) = outcome.unwrap();
        if operation >= operations {
            committed.unwrap();
            break;
        }
    }
}
