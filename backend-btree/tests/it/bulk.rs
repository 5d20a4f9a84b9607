//! Appends of thousands of rows in one commit, onto every shape of tree and together with other changes.
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use varve_backend::{Backend, BackendOptions, Batch, Engine, MemoryEngine};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_vfs::SimFs;

use crate::common::{KEY, content, real, revision, revisions, small_pages};

const APPENDED: Range<u64> = 1000..6000;

fn put(batch: &mut Batch, rows: Range<u64>) {
    rows.for_each(|n| batch.put(KEY, revision(n), Bytes::from(format!("{n:040}"))));
}

fn delete(batch: &mut Batch, rows: Range<u64>) {
    rows.for_each(|n| batch.delete(KEY, revision(n)));
}

#[test]
fn a_bulk_append_matches_the_model_and_fills_its_pages() {
    // What the commit does besides the append, given the number of existing rows.
    let other_changes: [fn(&mut Batch, u64); 9] = [
        |_, _| {},
        |batch, rows| put(batch, 0..rows.min(1)),
        |batch, rows| put(batch, rows.saturating_sub(9)..rows),
        |batch, rows| delete(batch, 0..rows),
        |batch, rows| delete(batch, 0..rows.saturating_sub(1)),
        |batch, rows| delete(batch, rows.saturating_sub(3)..rows),
        |batch, rows| {
            put(batch, rows..rows + 20);
            delete(batch, 900..901);
        },
        |batch, _| delete(batch, 7000..7001),
        |batch, _| batch.delete_bucket(KEY),
    ];
    // No bucket, an empty one, an inline one, one partial or full leaf, and two and three levels.
    for existing in [
        None,
        Some(0),
        Some(1),
        Some(3),
        Some(6),
        Some(40),
        Some(600),
    ] {
        for (case, other_change) in other_changes.iter().enumerate() {
            let db = BtreeEngine::open_with_checksums(SimFs::new().shared(), "/db", small_pages())
                .unwrap();
            let model = MemoryEngine::new();
            let mut first = Batch::new();
            if let Some(rows) = existing {
                first.create_bucket(KEY);
                put(&mut first, 0..rows);
            }
            let mut second = Batch::new();
            other_change(&mut second, existing.unwrap_or(0));
            put(&mut second, APPENDED);
            for batch in [first, second, revisions(8000, 8001, 40)] {
                db.commit(&batch).unwrap();
                model.commit(&batch).unwrap();
                let report = db.check();
                assert!(report.is_sound(), "{existing:?}, case {case}: {report:?}");
                // Six rows fit a leaf.
                assert!(
                    report.used_pages <= report.keys / 5 + 5,
                    "{existing:?}, case {case}: {report:?}"
                );
                let same = content(&*db.snapshot().unwrap()).unwrap()
                    == content(&*model.snapshot().unwrap()).unwrap();
                assert!(same, "{existing:?}, case {case}");
            }
        }
    }
}

#[test]
fn a_large_free_tail_is_truncated_in_steps_that_an_idle_backend_completes() {
    const MIB: u64 = 1 << 20;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    let len = |path: &Path| std::fs::metadata(path).unwrap().len();
    let engine =
        Arc::new(BtreeEngine::open_unverified(real(), &path, BtreeOptions::default()).unwrap());
    let (mut fill, mut clear) = (Batch::new(), Batch::new());
    let value = Bytes::from(vec![7; 1 << 20]);
    (0..100).for_each(|n| fill.put(KEY, revision(n), value.clone()));
    delete(&mut clear, 0..100);
    engine.commit(&fill).unwrap();
    engine.commit(&clear).unwrap();
    let full = len(&path);
    for n in 0..20 {
        if len(&path) < full {
            break;
        }
        let mut small = Batch::new();
        put(&mut small, n..n + 1);
        engine.commit(&small).unwrap();
    }
    assert_eq!(len(&path), full - 16 * MIB);

    let backend = Backend::open(engine, BackendOptions::default()).unwrap();
    let mut guard = backend.begin();
    guard.put(KEY, revision(100), "last".into());
    guard.end();
    let deadline = Instant::now() + varve_testkit::TIMEOUT;
    while len(&path) > 20 * MIB {
        assert!(Instant::now() < deadline, "{} bytes remain", len(&path));
        std::thread::sleep(Duration::from_millis(10));
    }
}
