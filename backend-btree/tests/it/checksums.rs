//! The checksums in `db.sums`: no flipped bit is served, and no intact file is reported as corrupt.
use std::path::Path;

use varve_backend::{Batch, Bucket, Engine, Result, ScrubPosition};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_vfs::{CrashRule, Fault, Fs as _, OpenOptions, RealFs, SimFs};

use crate::common::{KEY, Numbers, content, revision, revisions, small_pages};

const DB: &str = "/db";
const SUMS: &str = "/db.sums";

fn open(fs: &SimFs) -> Result<BtreeEngine> {
    BtreeEngine::open_with_checksums(fs.shared(), DB, small_pages())
}

/// A tree of three levels with free pages and a value that spans several pages.
fn sample() -> SimFs {
    let fs = SimFs::new();
    let db = open(&fs).unwrap();
    (0..5).for_each(|n| db.commit(&revisions(n * 40, n * 40 + 40, 60)).unwrap());
    db.commit(&revisions(200, 201, 3000)).unwrap();
    fs
}

fn scrub(db: &BtreeEngine) -> Result<()> {
    let mut position = Some(ScrubPosition::default());
    while let Some(from) = position {
        position = db.scrub(from, 2048)?;
    }
    Ok(())
}

#[test]
fn the_default_constructors_serve_no_flipped_bit() {
    let constructors: [fn(&Path) -> Result<BtreeEngine>; 3] = [
        |path| BtreeEngine::open_file(path),
        |path| BtreeEngine::open(RealFs::shared(), path, small_pages()),
        |path| BtreeEngine::builder().open(RealFs::shared(), path),
    ];
    for (open, has_old_file) in constructors.iter().flat_map(|it| [(it, false), (it, true)]) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("db");
        let mut batch = Batch::new();
        batch.put(KEY, "ada".into(), "balance=1000".into());
        if has_old_file {
            let old = BtreeEngine::open_unverified(RealFs::shared(), &path, small_pages());
            old.unwrap().commit(&batch).unwrap();
            let options = BtreeOptions {
                read_only: true,
                ..small_pages()
            };
            let reader = BtreeEngine::open(RealFs::shared(), &path, options).unwrap();
            assert!(
                reader
                    .snapshot()
                    .unwrap()
                    .get(KEY, b"ada")
                    .unwrap()
                    .is_some()
            );
            drop(reader);
            assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
            batch = Batch::new();
            batch.put(Bucket::new("other"), "k".into(), "v".into());
        }
        open(&path).unwrap().commit(&batch).unwrap();

        let mut bytes = std::fs::read(&path).unwrap();
        while let Some(at) = bytes.windows(12).position(|it| it == b"balance=1000") {
            bytes[at + 8] ^= 8;
        }
        std::fs::write(&path, bytes).unwrap();
        let read = open(&path).and_then(|db| db.snapshot()?.get(KEY, b"ada"));
        assert!(read.unwrap_err().is_corruption());
    }
}

#[test]
fn a_scrub_pass_ends_while_the_file_grows() {
    let db = open(&sample()).unwrap();
    let mut position = Some(ScrubPosition::default());
    for step in 0..1000 {
        let Some(from) = position else { return };
        db.commit(&revisions(1000 + step, 1001 + step, 3000))
            .unwrap();
        position = db.scrub(from, 2048).unwrap();
    }
    panic!("the pass has not ended");
}

/// Flips a bit in each copy of a value.
fn corrupt_a_value(fs: &SimFs) {
    let needle = [&100u64.to_be_bytes()[..], &[0x5a; 4]].concat();
    let file = fs.read(DB.as_ref()).unwrap();
    for (at, _) in file
        .windows(needle.len())
        .enumerate()
        .filter(|(_, window)| *window == needle)
    {
        fs.spoil(DB.as_ref(), at as u64 + 10).unwrap();
    }
}

fn assert_protected(fs: &SimFs) {
    corrupt_a_value(fs);
    let value = open(fs).and_then(|db| db.snapshot()?.get(KEY, &revision(100)));
    assert!(value.unwrap_err().is_corruption());
    fs.repair();
}

#[test]
fn a_flipped_bit_is_never_served_and_the_scrub_finds_all_that_readers_find() {
    let fs = sample();
    let db = open(&fs).unwrap();
    let expected = content(&*db.snapshot().unwrap()).unwrap();
    let (mut numbers, mut detected) = (Numbers(1), 0);
    for _ in 0..1000 {
        let offset = 1024 + numbers.below(db.sizes().total_bytes - 1024);
        fs.spoil(DB.as_ref(), offset).unwrap();
        let snapshot = db.snapshot().unwrap();
        for (key, value) in expected[KEY.as_bytes()].iter().step_by(7) {
            match snapshot.get(KEY, key) {
                Ok(found) => assert_eq!(found.as_ref(), Some(value), "offset {offset}"),
                Err(error) => assert!(error.is_corruption(), "{error}"),
            }
        }
        match content(&*snapshot) {
            Ok(found) => assert_eq!(found, expected, "offset {offset}"),
            Err(error) => {
                assert!(
                    error.is_corruption() && scrub(&db).unwrap_err().is_corruption(),
                    "{error}"
                );
                detected += 1;
            }
        }
        fs.repair();
    }
    assert!(detected > 500, "{detected}");
    scrub(&db).unwrap();
}

#[test]
fn corruption_is_neither_exported_nor_rewritten_with_a_new_checksum() {
    let fs = sample();
    let db = open(&fs).unwrap();
    corrupt_a_value(&fs);
    let exported = db.export().and_then(|mut export| {
        while export.read(&mut [0; 4096])? > 0 {}
        Ok(())
    });
    assert!(exported.unwrap_err().is_corruption());
    assert!(!db.check().is_sound());
    assert!(
        db.commit(&revisions(100, 101, 10))
            .unwrap_err()
            .is_corruption()
    );
}

#[test]
fn a_file_that_was_changed_without_checksums_gets_new_ones() {
    let fs = sample();
    let other_program = BtreeEngine::open_unverified(fs.shared(), DB, small_pages()).unwrap();
    for n in 0..3 {
        other_program
            .commit(&revisions(n * 30, n * 30 + 30, 20))
            .unwrap();
    }
    let expected = content(&*other_program.snapshot().unwrap()).unwrap();
    drop(other_program);
    let db = open(&fs).unwrap();
    assert!(db.checksum_file_error().is_none());
    assert_eq!(content(&*db.snapshot().unwrap()).unwrap(), expected);
    scrub(&db).unwrap();
    db.commit(&revisions(300, 301, 10)).unwrap();
    drop(db);
    assert_protected(&fs);
}

#[test]
fn a_damaged_or_stale_checksum_file_raises_no_alarm() {
    let fs = sample();
    let stale = fs.read(SUMS.as_ref()).unwrap();
    open(&fs).unwrap().commit(&revisions(300, 340, 60)).unwrap();
    let current = fs.read(SUMS.as_ref()).unwrap();
    let flipped = (0..current.len()).step_by(13).map(|at| {
        let mut bytes = current.clone();
        bytes[at] ^= 1;
        bytes
    });
    for bytes in flipped.chain([stale, Vec::new(), current[..current.len() - 1].to_vec()]) {
        fs.open(SUMS.as_ref(), OpenOptions::create_truncate())
            .unwrap()
            .write_all_at(&bytes, 0)
            .unwrap();
        let db = open(&fs).unwrap();
        let reason = db.checksum_file_error().unwrap().to_string();
        assert!(reason.contains("db.sums: checksum log"), "{reason}");
        assert!(db.check().is_sound());
        scrub(&db).unwrap();
    }
    fs.remove_file(SUMS.as_ref()).unwrap();
    let db = open(&fs).unwrap();
    assert!(db.checksum_file_error().unwrap().is_io());
    db.commit(&revisions(340, 341, 60)).unwrap();
    drop(db);
    assert!(open(&fs).unwrap().checksum_file_error().is_none());
}

#[test]
fn commits_and_rewrites_that_need_several_records_are_loaded() {
    let fs = SimFs::windows();
    let assert_loads = || {
        let db = open(&fs).unwrap();
        assert!(db.sizes().total_bytes > 4096 * 512);
        assert!(db.checksum_file_error().is_none());
        assert!(db.check().is_sound());
    };
    open(&fs).unwrap().commit(&revisions(0, 9000, 400)).unwrap();
    assert_loads();
    fs.remove_file(SUMS.as_ref()).unwrap();
    open(&fs)
        .unwrap()
        .commit(&revisions(9000, 9001, 400))
        .unwrap();
    assert_loads();
}

#[test]
fn after_a_crash_at_any_operation_the_checksums_match_and_still_protect() {
    let base = sample();
    let work = |fs: &SimFs| -> Result<()> {
        let db = open(fs)?;
        (0..3).try_for_each(|n| db.commit(&revisions(300 + n * 10, 310 + n * 10, 200)))
    };
    let healthy = base.crash_image(CrashRule::KeepAll, 0);
    work(&healthy).unwrap();
    for op in 0..healthy.op_count() {
        for rule in CrashRule::ALL {
            let fs = base.crash_image(CrashRule::KeepAll, 0);
            fs.fail_at(op, Fault::Crash);
            drop(work(&fs));
            let image = fs.crash_image(rule, op);
            assert_protected(&image);
            work(&image).unwrap();
            let db = open(&image).unwrap();
            assert!(db.checksum_file_error().is_none());
            assert!(db.check().is_sound(), "operation {op}, {rule:?}");
            scrub(&db).unwrap();
        }
    }
}

#[test]
#[cfg(target_os = "linux")]
fn computing_checksums_adds_no_pass_over_the_file() {
    let read_bytes = || -> u64 {
        let io = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        let count = io.lines().find_map(|line| line.strip_prefix("rchar: "));
        count.unwrap().parse().unwrap()
    };
    let options = || BtreeOptions {
        mmap: false,
        sidecars: false,
        ..small_pages()
    };
    let (dir, fs) = (tempfile::tempdir().unwrap(), RealFs::shared);
    let path = dir.path().join("db");
    let db = BtreeEngine::open_unverified(fs(), &path, options()).unwrap();
    db.commit(&revisions(0, 5000, 60)).unwrap();
    db.commit(&revisions(0, 500, 61)).unwrap();
    drop(db);

    let before = read_bytes();
    let db = BtreeEngine::open_unverified(fs(), &path, options()).unwrap();
    let one_pass = read_bytes() - before;
    let in_use = db.sizes().in_use_bytes;
    drop(db);
    assert!(one_pass > 5000 * 60, "{one_pass} bytes");

    let before = read_bytes();
    let db = BtreeEngine::open_with_checksums(fs(), &path, options()).unwrap();
    let read = read_bytes() - before;
    assert!(read < one_pass * 3 / 2, "{read} bytes, {one_pass} per pass");
    assert_eq!(db.sizes().in_use_bytes, in_use);
    scrub(&db).unwrap();
}
