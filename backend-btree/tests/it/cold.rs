//! What reads cost when the file is not in the page cache.
#![cfg(unix)]
use std::path::Path;

use varve_backend::{Batch, Direction, Engine, KeyRange, Snapshot};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_testkit::DiskReads;
use varve_vfs::{Fs as _, OpenOptions, RealFs, drop_cached_pages};

use crate::common::{KEY, real, revision, revisions};

const ROWS: u64 = 32_000;
const PAGES: u64 = ROWS / 4;

/// Evicts the file, opens it and runs `work`. Returns the major faults and the bytes read.
fn cold(path: &Path, read_only: bool, work: impl FnOnce(&BtreeEngine)) -> (u64, u64) {
    drop_cached_pages(&*RealFs.open(path, OpenOptions::read_only()).unwrap());
    let options = BtreeOptions {
        read_only,
        sidecars: false,
        ..BtreeOptions::default()
    };
    let ((), reads) = DiskReads::measure(|| {
        work(&BtreeEngine::open_with_checksums(real(), path, options).unwrap());
    });
    assert!(reads.bytes > 0, "{} is not on a disk", path.display());
    (reads.major_faults, reads.bytes)
}

fn create(batch: &Batch) -> (tempfile::TempDir, std::path::PathBuf) {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let path = dir.path().join("db");
    BtreeEngine::open_with_checksums(real(), &path, BtreeOptions::default())
        .unwrap()
        .commit(batch)
        .unwrap();
    (dir, path)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_first_get_loads_few_checksums() {
    let dir = tempfile::tempdir().unwrap();
    let open = || {
        BtreeEngine::open_standalone(real(), dir.path().join("db"), BtreeOptions::default())
            .unwrap()
    };
    let db = open();
    db.commit(&revisions(0, 2 * ROWS, 800)).unwrap();
    db.close().unwrap();
    drop(db);
    // The tree is mapped, so only checksums are loaded with read calls.
    let bytes_read = || {
        let io = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        let bytes = io.lines().find_map(|line| line.strip_prefix("rchar: "));
        bytes.unwrap().parse::<u64>().unwrap()
    };
    let db = open();
    let snapshot = db.btree_snapshot();
    assert!(snapshot.get(KEY, &revision(0)).unwrap().is_some());
    let before = bytes_read();
    assert!(snapshot.get(KEY, &revision(ROWS)).unwrap().is_some());
    let bytes = bytes_read() - before;
    assert!((1 << 10..3 << 10).contains(&bytes), "{bytes}");
}

#[test]
#[ignore = "needs Linux, a target directory on a disk"]
fn gets_read_little_and_scans_read_ahead() {
    let (_dir, path) = create(&revisions(0, ROWS, 800));
    let (_, bytes) = cold(&path, true, |db| {
        for n in 0..100 {
            let key = revision(n * 7919 % ROWS);
            assert!(db.btree_snapshot().get(KEY, &key).unwrap().is_some());
        }
    });
    assert!(bytes / 100 < 16 << 10, "{bytes} bytes for 100 gets");

    let scan = |direction, limit| {
        cold(&path, true, |db| {
            let mut rows = 0;
            let mut count = |_: &[u8], _: &[u8]| {
                rows += 1;
                rows < limit
            };
            let snapshot = db.btree_snapshot();
            snapshot
                .visit(KEY, &KeyRange::all(), direction, &mut count)
                .unwrap();
            assert_eq!(rows, limit);
        })
    };
    let (_, bytes) = scan(Direction::Forward, 50);
    assert!(bytes < 1 << 20, "{bytes} bytes for 50 rows");

    let many = cold(&path, true, |db| {
        let keys: Vec<_> = (0..ROWS).map(|n| revision(n * 7919 % ROWS)).collect();
        for keys in keys.chunks(500) {
            let keys: Vec<&[u8]> = keys.iter().map(|key| &key[..]).collect();
            let values = db.btree_snapshot().get_many(KEY, &keys).unwrap();
            assert!(values.iter().all(Option::is_some));
        }
    });
    for (name, (faults, _)) in [
        ("forward", scan(Direction::Forward, ROWS)),
        ("backward", scan(Direction::Backward, ROWS)),
        ("scattered rows", many),
        (
            "check",
            cold(&path, true, |db| assert!(db.check().is_sound())),
        ),
        ("free-page walk", cold(&path, false, |_| ())),
    ] {
        println!("{name}: {faults} major faults");
        assert!(faults < PAGES / 4, "{name}: {faults} major faults");
    }
}

#[test]
#[ignore = "needs Linux, a target directory on a disk"]
fn a_get_reads_only_its_own_pages_of_a_shared_node() {
    for len in [2048, 4096, 8192] {
        let (_dir, path) = create(&revisions(0, 2000, len));
        let (_, bytes) = cold(&path, true, |db| {
            for n in 0..200 {
                let key = revision(n * 7919 % 2000);
                assert!(db.btree_snapshot().get(KEY, &key).unwrap().is_some());
            }
        });
        assert!(
            bytes / 200 < len as u64 + (8 << 10),
            "{bytes} bytes for 200 gets of {len}"
        );
    }
}

#[test]
#[ignore = "needs Linux, a target directory on a disk"]
fn a_large_value_is_read_at_once() {
    let (_dir, path) = create(&revisions(0, 8, 1 << 20));
    let (faults, _) = cold(&path, true, |db| {
        let value = db.btree_snapshot().get(KEY, &revision(3)).unwrap().unwrap();
        std::hint::black_box(value.to_vec());
    });
    assert!(faults < 128, "{faults} major faults for 256 pages");
}

#[test]
#[ignore = "needs Linux, a target directory on a disk"]
fn a_scan_requests_whole_leaves_ahead() {
    const LEN: usize = 40_000;
    let (_dir, path) = create(&revisions(0, 100, LEN));
    let (_, bytes) = cold(&path, true, |db| {
        let mut rows = 0;
        let mut count = |_: &[u8], _: &[u8]| {
            rows += 1;
            rows < 20
        };
        let snapshot = db.btree_snapshot();
        snapshot
            .visit(KEY, &KeyRange::all(), Direction::Forward, &mut count)
            .unwrap();
    });
    assert!(bytes > 28 * LEN as u64, "{bytes} bytes for 20 rows");
}
