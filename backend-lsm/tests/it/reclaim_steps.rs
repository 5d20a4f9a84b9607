//! A reclaim releases the keeper and refreshes the caller's snapshot after every few files.
use std::time::Duration;

use varve_backend::{Batch, Engine};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_vfs::SimFs;

use crate::common::{KEY, open, revision, revisions};

const ROWS: u64 = 6000;

/// About 40 files, each half dead.
fn half_dead(disk: &SimFs) -> LsmEngine {
    let options = LsmOptions {
        segment_bytes: 64 << 10,
        compression: 0,
        background: false,
        ..LsmOptions::default()
    };
    let db = open(&disk.shared(), "/db".as_ref(), options);
    for first in (0..ROWS).step_by(20) {
        db.commit(&revisions(first, first + 20, 400)).unwrap();
    }
    let mut batch = Batch::new();
    (0..ROWS / 2).for_each(|n| batch.delete(KEY, revision(2 * n)));
    db.commit(&batch).unwrap();
    db
}

#[test]
fn the_callers_snapshot_pins_no_second_copy() {
    for is_full in [false, true] {
        let disk = SimFs::new();
        let db = half_dead(&disk);
        let before = disk.used_bytes();
        disk.limit_space(is_full.then_some(before));
        let (mut snapshot, mut peak) = (db.snapshot().unwrap(), 0);
        let done = db.reclaim_with(Duration::ZERO, &mut || {
            peak = peak.max(disk.used_bytes());
            snapshot = db.snapshot()?;
            Ok(())
        });
        let done = done.unwrap();
        assert!(done.bytes_after < done.bytes_before * 7 / 10, "{done:?}");
        assert!(peak < before * 6 / 5, "{before} bytes grew to {peak}");
        let report = db.check();
        assert!(report.is_sound() && report.pairs == ROWS / 2, "{report:?}");
    }
}

/// Without a background thread, each commit takes the keeper, and may leave a job for files that the reclaim has picked.
#[test]
fn commits_and_maintenance_run_between_the_steps() {
    for is_full in [false, true] {
        let disk = SimFs::new();
        let db = half_dead(&disk);
        disk.limit_space(is_full.then(|| disk.used_bytes()));
        let mut steps = 0;
        let done = db.reclaim_with(Duration::ZERO, &mut || {
            let mut batch = Batch::new();
            batch.delete(KEY, revision(2 * steps + 1));
            // A full disk may reject it.
            steps += u64::from(db.commit(&batch).is_ok());
            Ok(())
        });
        done.unwrap();
        assert!(steps > 5, "{steps} steps (full disk: {is_full})");
        drop(db);
        disk.limit_space(None);
        let report = open(&disk.shared(), "/db".as_ref(), LsmOptions::default()).check();
        assert!(
            report.is_sound() && report.pairs == ROWS / 2 - steps,
            "{report:?}"
        );
    }
}
