//! Repacking with a crash at every operation, and on a full disk.
use varve_backend::{Batch, Engine, Result, ScrubPosition};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_vfs::{CrashRule, Fault, SimFs};

use crate::common::{Content, KEY, LEASE, META, content, crash_images, revisions, small_pages};
use crate::repack::{Rows, etcd_bytes, manual};

fn open(fs: &SimFs, options: BtreeOptions) -> Result<BtreeEngine> {
    BtreeEngine::open_standalone(fs.shared(), "/db", options)
}

/// A file with thin leaves, and a value at its end that fits into no hole.
fn sample(bytes: u64) -> (SimFs, Content) {
    let fs = SimFs::new();
    let db = open(&fs, manual(small_pages())).unwrap();
    let mut small = Rows::new(&db, KEY, 30..31, bytes);
    let mut mixed = Rows::new(&db, LEASE, 100..900, bytes / 2);
    db.commit(&revisions(1 << 20, (1 << 20) + 1, 10_000))
        .unwrap();
    small.thin_out(&db, 50);
    mixed.thin_out(&db, 50);
    let rows = content(&db.btree_snapshot()).unwrap();
    drop(db);
    (fs, rows)
}

fn copy(fs: &SimFs) -> SimFs {
    fs.crash_image(CrashRule::KeepAll, 0)
}

/// A copy on a disk with `spare` free bytes.
fn full_copy(fs: &SimFs, spare: u64) -> SimFs {
    let fs = copy(fs);
    fs.limit_space(Some(fs.used_bytes() + spare));
    fs
}

fn verify(fs: &SimFs, rows: &Content, what: &str) {
    let db = open(fs, small_pages()).unwrap_or_else(|error| panic!("{what}: {error}"));
    assert!(db.checksum_file_error().is_none(), "{what}");
    assert!(db.check().is_sound(), "{what}");
    assert!(content(&db.btree_snapshot()).unwrap() == *rows, "{what}");
}

fn crash_everywhere(
    prepare: impl Fn() -> SimFs,
    rows: &Content,
    work: impl Fn(&BtreeEngine) -> Result<()>,
) {
    let run = |fs: &SimFs| work(&open(fs, small_pages())?);
    let healthy = prepare();
    run(&healthy).unwrap();
    println!("{} operations", healthy.op_count());
    for op in 0..healthy.op_count() {
        let fs = prepare();
        fs.fail_at(op, Fault::Crash);
        drop(run(&fs));
        for (image, how) in crash_images(&fs, 1) {
            verify(&image, rows, &format!("operation {op}, {how}"));
        }
    }
}

#[test]
fn reclaim_survives_a_crash_at_every_operation() {
    let (fs, rows) = sample(24_000);
    let reclaim = |db: &BtreeEngine| {
        let after = db.reclaim()?.bytes_after;
        assert!(
            after <= etcd_bytes(&rows, 512) * 11 / 10 + 8 * 512,
            "{after}"
        );
        Ok(())
    };
    crash_everywhere(|| copy(&fs), &rows, reclaim);
    crash_everywhere(|| full_copy(&fs, 0), &rows, |db| db.reclaim().map(drop));
}

#[test]
fn a_sweep_survives_a_crash_at_every_operation() {
    let (fs, mut rows) = sample(24_000);
    let mut batch = Batch::new();
    batch.put(META, "k".into(), "v".into());
    let db = open(&fs, manual(small_pages())).unwrap();
    db.commit(&batch).unwrap();
    rows.extend(content(&db.btree_snapshot()).unwrap());
    let before = db.check().used_pages;
    drop(db);
    let commits = |db: &BtreeEngine| {
        (0..4).try_for_each(|_| db.commit(&batch))?;
        assert!(db.check().used_pages < before * 9 / 10);
        Ok(())
    };
    crash_everywhere(|| copy(&fs), &rows, commits);
}

#[test]
fn reclaim_frees_space_on_a_full_disk() {
    let (base, rows) = sample(200_000);
    for spare in [0, 100, 700, 5000] {
        let fs = full_copy(&base, spare);
        let db = open(&fs, small_pages()).unwrap();
        let done = db.reclaim().unwrap();
        let etcd = etcd_bytes(&rows, 512);
        assert!(done.bytes_after * 10 <= etcd * 11, "{done:?}, etcd {etcd}");
        drop(db);
        // The checksums are stored again: recomputed ones would accept the flipped byte.
        let image = copy(&fs);
        verify(&image, &rows, &format!("{spare} spare bytes"));
        (1024..done.bytes_after)
            .step_by(512)
            .for_each(|page| image.spoil("/db".as_ref(), page + 511).unwrap());
        let read = open(&image, small_pages()).and_then(|db| content(&db.btree_snapshot()));
        assert!(read.unwrap_err().is_corruption());
        let db = open(&fs, small_pages()).unwrap();
        db.commit(&revisions(1 << 21, (1 << 21) + 100, 100))
            .unwrap();
        db.scrub(ScrubPosition::default(), 1 << 20).unwrap();
    }
}

#[test]
fn a_failed_write_during_reclaim_loses_nothing() {
    let (base, rows) = sample(24_000);
    let healthy = copy(&base);
    open(&healthy, small_pages()).unwrap().reclaim().unwrap();
    for op in 0..healthy.op_count() {
        for fault in [Fault::Enospc, Fault::Eio] {
            let fs = copy(&base);
            fs.fail_at(op, fault);
            let db = open(&fs, small_pages()).unwrap();
            if db.reclaim().is_err() {
                // A standalone engine survives a full disk, unless the meta page was being written.
                match db.reclaim() {
                    Ok(_) => assert_eq!(fault, Fault::Enospc),
                    Err(error) => assert!(error.is_poisoned()),
                }
            }
            drop(db);
            let image = fs.crash_image(CrashRule::LoseUnsynced, 0);
            verify(&image, &rows, &format!("operation {op}, {fault:?}"));
        }
    }
}

#[test]
fn a_commit_skips_repacking_if_only_its_batch_fits() {
    let fs = SimFs::new();
    let db = BtreeEngine::open_unverified(fs.shared(), "/db", manual(small_pages())).unwrap();
    Rows::new(&db, KEY, 30..31, 24_000).thin_out(&db, 40);
    drop(db);
    let fs = full_copy(&fs, 0);
    let db = BtreeEngine::open_unverified(fs.shared(), "/db", small_pages()).unwrap();
    let mut batch = Batch::new();
    batch.put(META, "k".into(), "v".into());
    (0..3).for_each(|_| db.commit(&batch).unwrap());
    assert!(db.check().is_sound());
}
