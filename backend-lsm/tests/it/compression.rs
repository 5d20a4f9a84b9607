//! Logs are compressed under load or on request, in format 1, and an export knows its length without reading them.
use varve_backend::{Batch, Engine};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_vfs::{CrashRule, Fault, SimFs};

use crate::common::{KEY, Numbers, content, files, open, revision, revisions, tiny};

fn options() -> LsmOptions {
    LsmOptions {
        segment_bytes: 64 << 10,
        ..tiny()
    }
}

fn store(disk: &SimFs) -> LsmEngine {
    open(&disk.shared(), "/db".as_ref(), options())
}

/// Commits 1 MB of values, and returns the size in use.
fn load(db: &LsmEngine, value_len: u64, is_random: bool) -> u64 {
    let (mut numbers, per_commit) = (Numbers(1), 20_000 / value_len);
    for commit in 0..50 {
        let mut batch = Batch::new();
        for n in commit * per_commit..(commit + 1) * per_commit {
            let mut byte = || {
                if is_random {
                    numbers.below(256).to_le_bytes()[0]
                } else {
                    7
                }
            };
            batch.put(KEY, revision(n), (0..value_len).map(|_| byte()).collect());
        }
        db.commit(&batch).unwrap();
    }
    db.sizes().in_use_bytes
}

#[test]
fn only_large_compressible_records_are_compressed_under_load() {
    for (is_enabled, value_len, is_random, shrinks) in [
        (true, 5000, false, true),
        (false, 5000, false, false),
        (true, 200, false, false),
        (true, 5000, true, false),
    ] {
        let disk = SimFs::new();
        let db = store(&disk);
        if is_enabled {
            db.compress_under_load();
        }
        let used = load(&db, value_len, is_random);
        assert_eq!(used < 300_000, shrinks, "{value_len} {is_random}: {used}");
        assert!(db.check().is_sound());
    }
}

#[test]
fn a_request_compresses_what_shrinks_and_rewrites_nothing_else() {
    for (value_len, is_random) in [(5000, false), (200, false), (5000, true)] {
        let disk = SimFs::new();
        let db = store(&disk);
        let (before, rows) = (
            load(&db, value_len, is_random),
            content(&*db.snapshot().unwrap()),
        );
        let written = disk.counts().written_bytes;
        let after = db.compress().unwrap();
        assert_eq!(after, db.sizes().in_use_bytes);
        if is_random {
            assert_eq!(after, before);
            assert!(disk.counts().written_bytes - written < 50_000);
        } else {
            assert!(after < before / 2, "{value_len}: {after} of {before}");
        }
        assert!(content(&*db.snapshot().unwrap()).unwrap() == rows.unwrap());
    }
}

#[test]
fn a_request_that_meets_a_full_disk_succeeds_later() {
    let disk = SimFs::new();
    let db = store(&disk);
    let before = load(&db, 5000, false);
    disk.limit_space(Some(disk.used_bytes()));
    assert!(db.compress().unwrap_err().is_shortage());
    disk.limit_space(None);
    assert!(db.compress().unwrap() < before / 10);
}

#[test]
fn a_request_after_a_small_commit_writes_nothing() {
    let disk = SimFs::new();
    let db = store(&disk);
    load(&db, 5000, true);
    db.compress().unwrap();
    db.commit(&revisions(1000, 1001, 100)).unwrap();
    let operations = disk.op_count();
    db.compress().unwrap();
    assert_eq!(disk.op_count(), operations);
}

#[test]
fn a_crash_during_compression_loses_nothing() {
    for op in 0.. {
        let disk = SimFs::new();
        let db = store(&disk);
        (0..3).for_each(|n| db.commit(&revisions(n * 8, n * 8 + 8, 5000)).unwrap());
        let rows = content(&*db.snapshot().unwrap()).unwrap();
        disk.fail_at(disk.op_count() + op, Fault::Crash);
        drop(db.compress());
        for rule in CrashRule::ALL {
            let recovered = store(&disk.crash_image(rule, op));
            assert!(
                content(&*recovered.snapshot().unwrap()).unwrap() == rows,
                "{op}"
            );
        }
        if !disk.is_crashed() {
            return assert!(op > 10);
        }
    }
}

#[test]
fn an_export_has_its_length_before_it_reads_any_row() {
    let (disk, options) = (
        SimFs::new(),
        LsmOptions {
            segment_bytes: 1 << 20,
            ..tiny()
        },
    );
    let db = open(&disk.shared(), "/db".as_ref(), options);
    (0..10).for_each(|n| db.commit(&revisions(n * 100, n * 100 + 100, 5000)).unwrap());
    for (name, bytes) in files(&disk)
        .iter()
        .filter(|(_, bytes)| bytes.len() > 100_000)
    {
        for offset in (1000..bytes.len() as u64 / 3).step_by(5000) {
            disk.spoil(format!("/db/{name}").as_ref(), offset).unwrap();
        }
    }
    let mut export = db.export().unwrap();
    assert!(
        (5_000_000..5_700_000).contains(&export.len()),
        "{}",
        export.len()
    );
    let error = std::iter::repeat_with(|| export.read(&mut [0; 4096]))
        .take(2000)
        .find_map(Result::err);
    assert!(error.unwrap().is_corruption());
}

#[test]
fn a_rate_limited_rewrite_syncs_as_it_writes() {
    let syncs = |rewrite_bytes_per_second| {
        let (disk, mut numbers) = (SimFs::new(), Numbers(1));
        let options = LsmOptions {
            background: false,
            rewrite_bytes_per_second,
            ..LsmOptions::default()
        };
        let db = open(&disk.shared(), "/db".as_ref(), options);
        let mut batch = Batch::new();
        for n in 0..2000 {
            let half_random = (0..5000).map(|_| numbers.below(16).to_le_bytes()[0]);
            batch.put(KEY, revision(n), half_random.collect());
        }
        db.commit(&batch).unwrap();
        let before = disk.counts().file_syncs;
        let mib = db.compress().unwrap() >> 20;
        assert!((4..9).contains(&mib), "{mib}");
        disk.counts().file_syncs - before
    };
    let (limited, unlimited) = (syncs(Some(64 << 20)), syncs(None));
    assert!(limited > unlimited, "{limited} {unlimited}");
}
