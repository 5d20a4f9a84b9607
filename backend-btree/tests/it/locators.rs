//! Row locators skip the search, and never change a result.
use std::collections::VecDeque;

use bytes::Bytes;
use varve_backend::{Batch, Bucket, Engine, Locator, Result, Snapshot};
use varve_backend_btree::BtreeEngine;
use varve_vfs::SimFs;

use crate::common::{KEY, LEASE, Numbers, real, revision, revisions, small_pages};

const KEYS: usize = 60;

/// Reads the revisions from 0 on, `at_once` in each call.
fn read(
    snapshot: &dyn Snapshot,
    bucket: Bucket,
    locators: &[Locator],
    at_once: usize,
) -> Result<Vec<Option<Bytes>>> {
    let keys: Vec<_> = (0..KEYS as u64).map(revision).collect();
    let keys: Vec<_> = keys.iter().map(|key| &key[..]).zip(locators).collect();
    let mut values = vec![None; KEYS];
    for (keys, values) in keys.chunks(at_once).zip(values.chunks_mut(at_once)) {
        snapshot.visit_located(bucket, keys, &mut |at, value| {
            assert!(values[at].replace(Bytes::copy_from_slice(value)).is_none());
        })?;
    }
    Ok(values)
}

#[test]
fn stale_and_mixed_locators_agree_with_a_search_in_every_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let db = BtreeEngine::open_standalone(real(), dir.path().join("db"), small_pages()).unwrap();
    let (locators, mut numbers) = ([const { Locator::new() }; KEYS], Numbers(1));
    let mut pick = |limit: usize| usize::try_from(numbers.below(limit as u64)).unwrap();
    let mut snapshots = VecDeque::new();
    for step in 0..400 {
        let (mut batch, bucket) = (Batch::new(), [KEY, KEY, KEY, LEASE][pick(4)]);
        if pick(40) == 0 {
            batch.delete_bucket(bucket);
        }
        for _ in 0..pick(8) {
            let key = revision(pick(KEYS) as u64);
            match [0, 0, 1, 1, 10, 10, 20, 300, 25_000][pick(9)] {
                0 => batch.delete(bucket, key),
                len => batch.put(bucket, key, format!("{step:3}").repeat(len).into()),
            }
        }
        db.commit(&batch).unwrap();
        snapshots.truncate(pick(5));
        if pick(20) == 0 {
            db.reclaim().unwrap();
        }
        snapshots.push_front(db.snapshot().unwrap());
        let (a, b) = (&locators[pick(KEYS)], &locators[pick(KEYS)]);
        a.set(std::array::from_fn(|word| [a, b][pick(2)].get()[word]));
        for snapshot in &snapshots {
            let search = |n| snapshot.get(bucket, &revision(n)).unwrap();
            let expected: Vec<_> = (0..KEYS as u64).map(search).collect();
            let found = read(&**snapshot, bucket, &locators, [1, 7, KEYS][pick(3)]);
            assert!(found.unwrap() == expected, "step {step}");
        }
    }
}

#[test]
fn a_located_read_verifies_its_row_and_reads_nothing_else() {
    let fs = SimFs::new();
    let db = BtreeEngine::open_standalone(fs.shared(), "/db", small_pages()).unwrap();
    db.commit(&revisions(0, KEYS as u64, 20)).unwrap();
    let snapshot = db.snapshot().unwrap();
    for at_once in [1, KEYS] {
        let locators = [const { Locator::new() }; KEYS];
        let expected = read(&*snapshot, KEY, &locators, at_once).unwrap();
        let mut detected = 0;
        for offset in 0..db.sizes().total_bytes {
            fs.spoil("/db".as_ref(), offset).unwrap();
            match read(&*snapshot, KEY, &locators, at_once) {
                Ok(found) => assert_eq!(found, expected),
                Err(error) => detected += usize::from(error.is_corruption()),
            }
            fs.repair();
        }
        let row_bytes = expected
            .iter()
            .flatten()
            .map(|value| revision(0).len() + value.len());
        assert_eq!(detected, row_bytes.sum::<usize>());
    }
}
