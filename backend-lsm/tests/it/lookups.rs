//! Lookups of present and missing keys in many sorted runs, with a row cache at its limit.
use std::collections::BTreeMap;

use bytes::Bytes;
use varve_backend::{Batch, Engine as _, Error};
use varve_backend_lsm::LsmOptions;
use varve_vfs::SimFs;

use crate::common::{KEY, Numbers, content, open, revision, revisions, tiny};

#[test]
fn a_lookup_decompresses_only_a_few_rows() {
    let (disk, options) = (
        SimFs::new(),
        LsmOptions {
            segment_bytes: 1 << 20,
            cache_bytes: 0,
            ..tiny()
        },
    );
    let db = open(&disk.shared(), "/db".as_ref(), options);
    db.commit(&revisions(0, 200, 500)).unwrap();
    db.reclaim().unwrap();
    let snapshot = db.snapshot().unwrap();
    let failures = || {
        (0..200)
            .filter(|n| snapshot.get(KEY, &revision(*n)).is_err())
            .count()
    };
    assert_eq!(failures(), 0);
    // Every lookup that decompresses the first block now fails.
    let file = std::path::Path::new("/db").join(&db.segments()[0].name);
    disk.spoil(&file, 80).unwrap();
    assert_eq!(failures(), 3);
    // The lookups in later blocks of its cell do not read its header either.
    disk.spoil(&file, 48).unwrap();
    assert_eq!(failures(), 3);
}

#[test]
fn an_index_beyond_the_memory_limit_is_verified_on_every_use() {
    const ROWS: u64 = 1500;
    let options = LsmOptions {
        segment_bytes: 4 << 20,
        ..tiny()
    };
    let disk = SimFs::new();
    let db = open(&disk.shared(), "/db".as_ref(), options);
    db.set_row_cache_limit(0);
    db.commit(&revisions(0, ROWS, 900)).unwrap();
    db.prepare_reopening();
    let (snapshot, log) = (db.snapshot().unwrap(), "/db/0000000000000001.log".as_ref());
    let failures = || {
        let found = (0..ROWS).step_by(10).map(|n| {
            let value = snapshot.get(KEY, &revision(n))?.unwrap();
            assert_eq!(value[..8], n.to_be_bytes());
            varve_backend::Result::Ok(())
        });
        found
            .filter(|found| found.as_ref().is_err_and(Error::is_corruption))
            .count()
    };
    assert_eq!(failures(), 0);
    assert!(db.check().is_sound());
    // The index has 24 bytes for each of 375 cells, in three pages.
    let len = db.segments()[0].bytes;
    for offset in (len - 9000..len - 8).step_by(499) {
        disk.spoil(log, offset).unwrap();
        assert!((45..60).contains(&failures()), "{offset}: {}", failures());
        disk.repair();
    }
    db.set_row_cache_limit(1 << 20);
    assert_eq!(failures(), 0);
    disk.spoil(log, len - 100).unwrap();
    assert_eq!(failures(), 0, "the pages are cached");
}

#[test]
fn concurrent_lookups_agree_with_the_model_at_the_row_cache_limit() {
    const LIMIT: usize = 20_000;
    let db = open(&SimFs::new().shared(), "/db".as_ref(), tiny());
    db.set_row_cache_limit(LIMIT);
    let (mut model, mut numbers) = (BTreeMap::new(), Numbers(1));
    let read_all = |model: &BTreeMap<Bytes, Bytes>| {
        let snapshot = db.snapshot().unwrap();
        for key in (0..3000).map(revision) {
            assert_eq!(snapshot.get(KEY, &key).unwrap().as_ref(), model.get(&key));
        }
    };
    for _ in 0..20 {
        let mut batch = Batch::new();
        for _ in 0..150 {
            let key = revision(numbers.below(3000));
            let value: Bytes = (0..200)
                .map(|_| numbers.below(256).to_le_bytes()[0])
                .collect();
            batch.put(KEY, key.clone(), value.clone());
            model.insert(key, value);
        }
        db.commit(&batch).unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| read_all(&model));
            read_all(&model);
        });
    }
    // An overwrite that missed its old row would leave a duplicate.
    assert_eq!(
        content(&*db.snapshot().unwrap()).unwrap()[KEY.as_bytes()],
        model
    );
    read_all(&model);
    assert!((1..=LIMIT).contains(&db.row_cache_bytes()));

    db.set_row_cache_limit(usize::MAX);
    read_all(&model);
    assert!(db.row_cache_bytes() > 2 * LIMIT);
    db.set_row_cache_limit(0);
    read_all(&model);
    assert_eq!(db.row_cache_bytes(), 0);
}
