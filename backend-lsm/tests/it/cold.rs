//! What reads cost when the files are not in the page cache.
use std::path::Path;

use bytes::Bytes;
use varve_backend::{Batch, Direction, Engine, KeyRange};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_testkit::DiskReads;
use varve_vfs::{OpenOptions, drop_cached_pages};

use crate::common::{KEY, Numbers, open, real};

const ROWS: u64 = 20_000;
const PER_TRANSACTION: u64 = 4000;
const VALUE_BYTES: u64 = 800;
const PAGES: u64 = ROWS * VALUE_BYTES / 4096;

fn row(n: u64) -> Bytes {
    let (main, sub) = (n / PER_TRANSACTION, n % PER_TRANSACTION);
    [&main.to_be_bytes()[..], b"_", &sub.to_be_bytes()]
        .concat()
        .into()
}

fn options() -> LsmOptions {
    LsmOptions {
        segment_bytes: 8 << 20,
        background: false,
        ..LsmOptions::default()
    }
}

/// Opens the store with a cold cache, and returns the bytes that `work` reads, and its major faults.
fn measure(dir: &Path, work: impl FnOnce(&LsmEngine)) -> [u64; 2] {
    for name in real().read_dir(dir).unwrap() {
        drop_cached_pages(
            &*real()
                .open(&dir.join(name), OpenOptions::read_only())
                .unwrap(),
        );
    }
    let db = open(&real(), dir, options());
    let ((), reads) = DiskReads::measure(|| work(&db));
    assert!(reads.bytes > 0, "{} must be on a disk", dir.display());
    [reads.bytes, reads.major_faults]
}

fn assert_reads_are_cheap(dir: &Path) {
    let scattered = |n: u64| row(n * 7919 % ROWS);
    let [bytes, _] = measure(dir, |db| {
        let snapshot = db.snapshot().unwrap();
        for key in (0..50).map(scattered) {
            snapshot.get(KEY, &key).unwrap().unwrap();
        }
    });
    assert!(bytes / 50 < 16 << 10, "{} bytes per get", bytes / 50);

    let scan = |db: &LsmEngine, direction| {
        let snapshot = db.snapshot().unwrap();
        snapshot
            .visit(KEY, &KeyRange::all(), direction, &mut |_, _| true)
            .unwrap();
    };
    let batches = |db: &LsmEngine, keys: Vec<Bytes>| {
        for keys in keys.chunks(32) {
            let keys: Vec<_> = keys.iter().map(|key| &key[..]).collect();
            db.snapshot().unwrap().get_many(KEY, &keys).unwrap();
        }
    };
    let bulk_reads: [&dyn Fn(&LsmEngine); 5] = [
        &|db| scan(db, Direction::Forward),
        &|db| scan(db, Direction::Backward),
        &|db| {
            let mut export = db.export().unwrap();
            while export.read(&mut [0; 4096]).unwrap() > 0 {}
        },
        &|db| batches(db, (0..ROWS).rev().map(row).collect()),
        &|db| batches(db, (0..ROWS / 10).map(scattered).collect()),
    ];
    for (case, work) in bulk_reads.into_iter().enumerate() {
        let [_, faults] = measure(dir, work);
        assert!(faults < PAGES / 25, "case {case}: {faults} faults");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_get_reads_few_pages_and_bulk_reads_take_few_faults() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let (db, mut numbers) = (open(&real(), dir.path(), options()), Numbers(1));
    for first in (0..ROWS / PER_TRANSACTION).map(|n| n * PER_TRANSACTION) {
        let mut batch = Batch::new();
        for n in first..first + PER_TRANSACTION {
            let words = (0..VALUE_BYTES / 8).map(|_| numbers.below(1 << 40).to_le_bytes());
            batch.put(KEY, row(n), words.flatten().collect());
        }
        db.commit(&batch).unwrap();
    }
    // This seals the log, which the next open would otherwise read into the cache.
    db.checkpoint(&dir.path().join("copy")).unwrap();
    std::fs::remove_dir_all(dir.path().join("copy")).unwrap();
    drop(db);
    assert_reads_are_cheap(dir.path());

    let [_, faults] = measure(dir.path(), |db| _ = db.reclaim().unwrap());
    assert!(faults < PAGES / 25, "{faults} faults");
    assert_reads_are_cheap(dir.path());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_get_reads_one_cell_of_a_thinned_transaction() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let (db, mut numbers) = (open(&real(), dir.path(), options()), Numbers(1));
    let (mut puts, mut deletes, mut kept) = (Batch::new(), Batch::new(), Vec::new());
    for n in 0..ROWS {
        let words = (0..VALUE_BYTES / 8).map(|_| numbers.below(u64::MAX).to_le_bytes());
        puts.put(KEY, row(n), words.flatten().collect());
        // Uneven gaps defeat interpolation.
        if numbers.below(10) < [9, 1, 5, 2][usize::try_from(n / 300 % 4).unwrap()] {
            kept.push(row(n));
        } else {
            deletes.delete(KEY, row(n));
        }
    }
    db.commit(&puts).unwrap();
    db.commit(&deletes).unwrap();
    db.reclaim().unwrap();
    assert!(db.check().is_sound());
    drop(db);
    let [bytes, _] = measure(dir.path(), |db| {
        let snapshot = db.snapshot().unwrap();
        for n in 0..50 {
            let key = &kept[n * 7919 % kept.len()];
            snapshot.get(KEY, key).unwrap().unwrap();
        }
    });
    assert!(bytes / 50 < 13 << 10, "{} bytes per get", bytes / 50);
}
