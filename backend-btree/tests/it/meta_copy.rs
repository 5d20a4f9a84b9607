//! A standalone file survives the loss of either meta page, also after a crash.
use varve_backend::{Engine, Result, Stamp};
use varve_backend_btree::BtreeEngine;
use varve_vfs::{CrashRule, Fault, Fs as _, OpenOptions, SimFs};

use crate::common::{KEY, content, revisions, small_pages};

fn open(fs: &SimFs) -> Result<BtreeEngine> {
    BtreeEngine::open_standalone(fs.shared(), "/db", small_pages())
}

fn rows(fs: &SimFs) -> usize {
    let db = open(fs).unwrap();
    assert!(db.check().is_sound());
    content(&*db.snapshot().unwrap()).unwrap()[KEY.as_bytes()].len()
}

fn without_meta(fs: &SimFs, slot: u64) -> SimFs {
    let fs = fs.crash_image(CrashRule::LoseUnsynced, 0);
    let file = fs.open("/db".as_ref(), OpenOptions::read_write()).unwrap();
    file.write_all_at(&[0; 512], slot * 512).unwrap();
    file.sync_data().unwrap();
    fs
}

/// Two commits of ten rows.
fn sample() -> SimFs {
    let fs = SimFs::new();
    let db = open(&fs).unwrap();
    db.commit(&revisions(0, 10, 60)).unwrap();
    db.commit(&revisions(10, 20, 60)).unwrap();
    fs
}

/// Crashes at each operation of an opening and a commit. `check` gets the disk and the number of acknowledged rows.
fn each_crash(base: &SimFs, check: impl Fn(&SimFs, usize)) {
    for op in 0.. {
        let fs = base.crash_image(CrashRule::KeepAll, 0);
        fs.fail_at(op, Fault::Crash);
        if open(&fs)
            .and_then(|db| db.commit(&revisions(20, 30, 60)))
            .is_ok()
        {
            return check(&fs, 30);
        }
        check(&fs, 20);
    }
}

#[test]
fn a_crash_and_a_lost_meta_page_lose_no_commit() {
    each_crash(&sample(), |fs, acknowledged| {
        for slot in 0..2 {
            assert!([acknowledged, 30].contains(&rows(&without_meta(fs, slot))));
        }
    });
}

#[test]
fn a_crash_during_the_repair_loses_no_commit() {
    for slot in 0..2 {
        each_crash(&without_meta(&sample(), slot), |fs, acknowledged| {
            for (rule, seed) in CrashRule::ALL.into_iter().cycle().zip(0..16) {
                assert!([acknowledged, 30].contains(&rows(&fs.crash_image(rule, seed))));
            }
        });
    }
}

#[test]
fn a_lost_meta_page_and_a_corrupt_copy_are_reported() {
    let base = sample();
    let start = base.read("/db.sums".as_ref()).unwrap().len();
    let db = open(&base).unwrap();
    db.commit(&revisions(20, 30, 60)).unwrap();
    let slot = db.btree_snapshot().txid() % 2;
    let log = base.read("/db.sums".as_ref()).unwrap();
    for at in (start + 1..log.len()).step_by(13) {
        let mut flipped = log.clone();
        flipped[at] ^= 1;
        for corrupt in [&flipped[..], &log[..at]] {
            let fs = without_meta(&base, slot);
            let file = fs.open("/db.sums".as_ref(), OpenOptions::create_truncate());
            file.unwrap().write_all_at(corrupt, 0).unwrap();
            let error = open(&fs).unwrap_err();
            assert!(
                error.is_corruption() && error.to_string().contains("may be lost"),
                "{error}"
            );
            fs.remove_file("/db.sums".as_ref()).unwrap();
            assert_eq!(rows(&fs), 20);
        }
    }
}

#[test]
fn a_torn_record_is_dropped_after_an_opening_has_repaired_either_meta_page() {
    for slot in 0..2 {
        let fs = without_meta(&sample(), slot);
        assert_eq!(rows(&fs), 20);
        let file = fs.open("/db.sums".as_ref(), OpenOptions::read_write());
        let file = file.unwrap();
        file.write_all_at(&[1; 40], file.len().unwrap()).unwrap();
        assert_eq!(rows(&fs), 20);
    }
}

#[test]
fn a_commit_that_an_opening_has_dropped_does_not_return() {
    each_crash(&sample(), |fs, _| {
        let fs = fs.crash_image(CrashRule::LoseUnsynced, 0);
        let seen = rows(&fs);
        for slot in 0..2 {
            assert_eq!(rows(&without_meta(&fs, slot)), seen);
        }
    });
}

#[test]
fn the_copy_survives_a_rewrite_of_the_checksum_file() {
    let fs = sample();
    let db = open(&fs).unwrap();
    let len = || fs.metadata("/db.sums".as_ref()).unwrap().len_bytes;
    let (mut longest, mut count) = (0, 20);
    while len() > longest {
        longest = len();
        db.commit(&revisions(count, count + 1, 60)).unwrap();
        count += 1;
    }
    for slot in 0..2 {
        assert_eq!(rows(&without_meta(&fs, slot)) as u64, count);
    }
}

#[test]
fn the_first_commit_after_lost_checksums_has_a_copy() {
    let fs = sample();
    open(&fs).unwrap().mirror_meta().unwrap();
    fs.remove_file("/db.sums".as_ref()).unwrap();
    let db = open(&fs).unwrap();
    db.mirror_meta().unwrap();
    db.commit(&revisions(20, 30, 60)).unwrap();
    for slot in 0..2 {
        assert_eq!(rows(&without_meta(&fs, slot)), 30);
    }
}

#[test]
fn a_copy_from_a_newer_version_of_the_file_is_not_written() {
    let fs = sample();
    let mut old = fs.read("/db".as_ref()).unwrap();
    let db = open(&fs).unwrap();
    db.commit(&revisions(20, 30, 60)).unwrap();
    let slot = db.btree_snapshot().txid() % 2;
    drop(db);
    old.resize(fs.read("/db".as_ref()).unwrap().len(), 0);
    let file = fs.open("/db".as_ref(), OpenOptions::read_write()).unwrap();
    file.write_all_at(&old, 0).unwrap();
    file.sync_data().unwrap();

    let fs = without_meta(&fs, slot);
    assert!(open(&fs).unwrap_err().is_corruption());
    fs.remove_file("/db.sums".as_ref()).unwrap();
    assert_eq!(rows(&fs), 20);
}

#[test]
fn the_first_commit_to_a_file_without_tokens_has_a_copy() {
    let fs = SimFs::new();
    let plain = BtreeEngine::open_unverified(fs.shared(), "/db", small_pages()).unwrap();
    plain.commit(&revisions(0, 10, 60)).unwrap();
    drop(plain);
    let db = open(&fs).unwrap();
    db.commit(&revisions(10, 20, 60)).unwrap();
    for slot in 0..2 {
        assert_eq!(rows(&without_meta(&fs, slot)), 20);
    }
}

#[test]
fn the_first_commit_to_a_stamped_checkpoint_has_a_copy() {
    // One of these has an odd transaction ID.
    for commits in 1..3 {
        let fs = SimFs::new();
        let source = BtreeEngine::open_standalone(fs.shared(), "/db", small_pages()).unwrap();
        for _ in 0..commits {
            let mut batch = revisions(0, 10, 60);
            batch.set_stamp(Stamp::from_array([1]));
            source.commit(&batch).unwrap();
        }
        source.checkpoint("/copy".as_ref()).unwrap();
        drop(source);
        for (from, to) in [("/copy/db", "/db"), ("/copy/db.sums", "/db.sums")] {
            fs.rename(from.as_ref(), to.as_ref()).unwrap();
        }
        fs.sync_everything();
        let db = open(&fs).unwrap();
        db.commit(&revisions(10, 20, 60)).unwrap();
        for slot in 0..2 {
            assert_eq!(rows(&without_meta(&fs, slot)), 20);
        }
    }
}

#[test]
fn a_failed_commit_after_opening_keeps_the_pages_of_the_older_meta_page() {
    let fs = SimFs::new();
    let db = open(&fs).unwrap();
    db.commit(&revisions(0, 10, 60)).unwrap();
    db.commit(&revisions(10, 11, 20_000)).unwrap();
    // Stop at the first commit that lowers the high-water mark.
    loop {
        let before = db.sizes().total_bytes;
        db.commit(&revisions(10, 11, 60)).unwrap();
        if db.sizes().total_bytes < before {
            break;
        }
    }
    let fs = fs.crash_image(CrashRule::KeepAll, 0);
    let db = open(&fs).unwrap();
    fs.limit_space(Some(fs.used_bytes()));
    let error = db.commit(&revisions(11, 12, 200_000)).unwrap_err();
    assert!(error.is_shortage(), "{error}");
    fs.sync_everything();
    for slot in 0..2 {
        assert_eq!(rows(&without_meta(&fs, slot)), 11);
    }
}

#[test]
fn a_commit_whose_sync_failed_is_made_durable_before_its_predecessor_is_overwritten() {
    let mut failed_syncs = 0;
    for failure in 0..12 {
        for crash in 0..12 {
            let fs = sample();
            let db = open(&fs).unwrap();
            (61..64).for_each(|len| db.commit(&revisions(0, 20, len)).unwrap());
            fs.fail_at(fs.op_count() + failure, Fault::Enospc);
            let outcome = db.commit(&revisions(0, 20, 64));
            fs.heal();
            drop(db);
            if !outcome.is_err_and(|error| error.to_string().contains("sync the meta")) {
                break;
            }
            failed_syncs += 1;
            let db = open(&fs).unwrap();
            fs.fail_at(fs.op_count() + crash, Fault::Crash);
            drop(db.commit(&revisions(0, 20, 65)));
            assert_eq!(rows(&fs.crash_image(CrashRule::Subset, crash)), 20);
            assert_eq!(rows(&fs.crash_image(CrashRule::LoseUnsynced, 0)), 20);
        }
    }
    assert!(failed_syncs > 0);
}
