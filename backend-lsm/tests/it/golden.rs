//! Stores of each format version open as they were.
//!
//! `tests/data/v1` and `v2` were written on the day when their version was made, and are never written again. For the next version:
//! `VARVE_LSM_GOLDEN_OUT=DIR cargo test -p varve-backend-lsm --test it golden`.
use std::path::Path;

use varve_backend::{Batch, Engine, MemoryEngine};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_vfs::SimFs;

use crate::common::{KEY, LEASE, META, content, orders, revision, revisions, tiny};

const DB: &str = "/db";

/// Commits that give a store every structure of the format: all kinds of blocks, compressed ones included.
fn batches() -> Vec<Batch> {
    let mut batches = Vec::new();
    for n in 0..12u64 {
        let mut batch = revisions(n * 10, n * 10 + 10, 90);
        batch.put(META, "consistent_index".into(), format!("{n}").into());
        for lease in 0..8u64 {
            let key = format!("{:02}", (lease * 7 + n * 3) % 40);
            let fill = u8::try_from(n * 8 + lease).unwrap();
            batch.put(LEASE, key.into(), vec![fill; 60].into());
        }
        batches.push(batch);
    }
    let mut thin = Batch::new();
    (0..90)
        .filter(|n| n % 5 != 0)
        .for_each(|n| thin.delete(KEY, revision(n)));
    batches.push(thin);
    batches.push(revisions(120, 125, 30));
    let mut last = Batch::new();
    last.delete_bucket(META);
    last.put(META, "term".into(), "7".into());
    last.delete(KEY, revision(121));
    last.put(KEY, revision(100), "overwritten".into());
    batches.push(last);
    batches
}

fn options() -> LsmOptions {
    LsmOptions {
        segment_bytes: 4096,
        memory_bytes: 5000,
        ..tiny()
    }
}

/// A sorted file with a dictionary follows those of version 1.
fn batches_v2() -> Vec<Batch> {
    let mut last = revisions(280, 281, 6000);
    last.delete(KEY, revision(210));
    batches()
        .into_iter()
        .chain([orders(200, 280), last])
        .collect()
}

fn write(fs: &SimFs) {
    let db = LsmEngine::open_with_dictionaries(fs.shared(), DB, options()).unwrap();
    for (n, batch) in batches_v2().iter().enumerate() {
        db.commit(batch).unwrap();
        if n == 12 {
            db.reclaim().unwrap(); // writes compressed blocks
        }
    }
    db.maintain().unwrap();
    assert_eq!(crate::dictionaries::version(fs), 2);
}

#[test]
fn a_store_of_version_1_opens_as_it_was() {
    assert_opens("tests/data/v1", &batches());
}

#[test]
fn a_store_of_version_2_opens_as_it_was() {
    if let Some(out) = std::env::var_os("VARVE_LSM_GOLDEN_OUT") {
        let fs = SimFs::new();
        write(&fs);
        fs.dump_dir(DB.as_ref(), Path::new(&out)).unwrap();
    }
    assert_opens("tests/data/v2", &batches_v2());
}

fn assert_opens(dir: &str, batches: &[Batch]) {
    let model = MemoryEngine::new();
    for batch in batches {
        model.commit(batch).unwrap();
    }
    let want = content(&*model.snapshot().unwrap()).unwrap();
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join(dir);
    for read_only in [true, false] {
        let fs = SimFs::new();
        fs.load_dir(&data, DB.as_ref()).unwrap();
        let options = LsmOptions {
            read_only,
            ..options()
        };
        let db = LsmEngine::open(fs.shared(), DB, options).unwrap();
        assert!(content(&*db.snapshot().unwrap()).unwrap() == want);
        let report = db.check();
        assert!(report.is_sound(), "{:?}", report.errors);
        assert!(report.dead_pairs > 0);
        let segments = db.segments();
        let has = |extension| segments.iter().any(|s| s.name.ends_with(extension));
        assert!(has(".log") && has(".run"), "{segments:?}");
    }
}
