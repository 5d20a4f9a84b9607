//! Stores as earlier versions left them.
use varve_backend::{Batch, Bucket, Engine};
use varve_vfs::RealFs;

use super::*;
use crate::LsmEngine;

const LEASE: Bucket = Bucket::new("lease");

fn tiny() -> LsmOptions {
    LsmOptions {
        segment_bytes: 8192,
        memory_bytes: 12_000,
        background: false,
        rewrite_bytes_per_second: None,
        ..LsmOptions::default()
    }
}

#[test]
fn a_sorted_file_that_the_manifest_forgot_to_list_is_found_and_kept() {
    let scratch = tempfile::tempdir().unwrap();
    let (fs, dir) = (RealFs::shared(), scratch.path().join("db"));
    let db = LsmEngine::open(Arc::clone(&fs), &dir, tiny()).unwrap();
    for n in (0..200u32).rev() {
        let mut batch = Batch::new();
        batch.put(LEASE, format!("{n:04}").into(), vec![1; 100].into());
        db.commit(&batch).unwrap();
    }
    db.close().unwrap();
    drop(db);

    let mut loaded = Loaded::read(&fs, &dir).unwrap().unwrap();
    let opening = Opening {
        fs: &fs,
        dir: &dir,
        options: &tiny(),
        cache: Arc::new(Caches::new(0)),
    };
    let files = opening.closed_files(&loaded.state).unwrap();
    let buckets = restore(&mut loaded, &dir, &files, &opening.cache).unwrap();
    let listed = loaded.state.files.len();
    loaded.state.files.retain(|file| file.is_log);
    assert!(loaded.state.files.len() < listed, "memory was written out");
    Manifest::create(&fs, &dir, &loaded.state, &buckets).unwrap();

    for _ in 0..2 {
        let db = LsmEngine::open(Arc::clone(&fs), &dir, tiny()).unwrap();
        assert!(db.check().is_sound(), "{:?}", db.check());
        let snapshot = db.snapshot().unwrap();
        for n in 0..200u32 {
            let found = snapshot.get(LEASE, format!("{n:04}").as_bytes()).unwrap();
            assert_eq!(found.as_deref(), Some(&[1; 100][..]), "{n}");
        }
    }
}
