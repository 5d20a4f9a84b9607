//! Random operations on the engine and on the model, reopened at random; both must always show the same.
use std::path::Path;

use bytes::Bytes;
use varve_backend::{Batch, Bucket, Direction, Engine, KeyRange, MemoryEngine, Snapshot};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_vfs::{DynFs, SimFs};

use crate::common::{
    KEY, LEASE, META, Numbers, open, open_with_dictionaries, real, revision, tiny,
};

/// Says how many operations to run instead of what is quick enough for every day.
const OPERATIONS: &str = "VARVE_LSM_OPERATIONS";

fn operations(default: u64) -> u64 {
    let wanted = std::env::var(OPERATIONS).ok();
    wanted.map_or(default, |n| n.parse().unwrap())
}

/// Commits as a server makes them, and some as it does not.
struct Work {
    numbers: Numbers,
    next: u64,
    operations: u64,
}

impl Work {
    fn value(&mut self) -> Bytes {
        let len = match self.numbers.below(40) {
            0 => self.numbers.below(9000),
            _ => self.numbers.below(150),
        };
        let fill = u8::try_from(self.numbers.below(256)).unwrap();
        vec![fill; usize::try_from(len).unwrap()].into()
    }

    fn batch(&mut self) -> Batch {
        let mut batch = Batch::new();
        for _ in 0..self.numbers.below(30) {
            let value = self.value();
            match self.numbers.below(1000) {
                // Revisions that grow, and their compaction.
                0..500 => {
                    batch.put(KEY, revision(self.next), value);
                    self.next += 1 + self.numbers.below(2);
                }
                500..700 => batch.delete(KEY, revision(self.numbers.below(self.next + 1))),
                700..720 => {
                    let to = self.numbers.below(self.next + 1);
                    (to.saturating_sub(100)..to).for_each(|n| batch.delete(KEY, revision(n)));
                }
                // Keys in any order, and few that are overwritten.
                720..900 => batch.put(LEASE, self.lease(), value),
                900..970 => batch.delete(LEASE, self.lease()),
                970..995 => batch.put(META, Bytes::from(vec![7; 1 + value.len() % 3]), value),
                995..997 => batch.delete_bucket([KEY, LEASE, META][value.len() % 3]),
                _ => batch.put(KEY, revision(self.numbers.below(self.next + 1)), value),
            }
        }
        self.operations += batch.len() as u64;
        batch
    }

    fn lease(&mut self) -> Bytes {
        format!("{:04}", self.numbers.below(2000)).into()
    }
}

fn listed(
    snapshot: &dyn Snapshot,
    bucket: Bucket,
    range: &KeyRange,
    direction: Direction,
) -> Vec<(Bytes, Bytes)> {
    let mut scan = snapshot.scan(bucket, range, direction).unwrap();
    std::iter::from_fn(|| scan.next().unwrap()).collect()
}

fn compare(ours: &dyn Snapshot, theirs: &dyn Snapshot, numbers: &mut Numbers, what: &str) {
    assert_eq!(ours.buckets().unwrap(), theirs.buckets().unwrap(), "{what}");
    for bucket in [KEY, LEASE, META] {
        let key = |n: u64| match bucket {
            KEY => revision(n),
            _ => format!("{:04}", n % 2000).into(),
        };
        let range = match numbers.below(3) {
            0 => KeyRange::all(),
            1 => KeyRange::from(key(numbers.below(4000))),
            _ => KeyRange::range(key(numbers.below(4000)), key(numbers.below(4000))),
        };
        for direction in [Direction::Forward, Direction::Backward] {
            let (a, b) = (
                listed(ours, bucket, &range, direction),
                listed(theirs, bucket, &range, direction),
            );
            assert!(
                a == b,
                "{what}: {bucket} {range:?} {direction:?}: {} pairs, {}",
                a.len(),
                b.len()
            );
        }
        for _ in 0..20 {
            let key = key(numbers.below(4000));
            assert_eq!(
                ours.get(bucket, &key).unwrap(),
                theirs.get(bucket, &key).unwrap(),
                "{what}"
            );
        }
    }
}

pub(crate) fn agree(fs: &DynFs, dir: &Path, options: &LsmOptions, seed: u64, operations: u64) {
    agree_with(&|| open(fs, dir, options.clone()), seed, operations);
}

fn agree_with(open: &dyn Fn() -> LsmEngine, seed: u64, operations: u64) {
    let mut work = Work {
        numbers: Numbers(seed),
        next: 1,
        operations: 0,
    };
    let model = MemoryEngine::new();
    let mut db = open();
    let mut held = Vec::new();
    let mut round = 0;
    while work.operations < operations {
        round += 1;
        let batch = work.batch();
        db.commit(&batch).unwrap();
        model.commit(&batch).unwrap();
        let what = format!("seed {seed}, round {round}");
        match work.numbers.below(300) {
            0..10 => {
                let (ours, theirs) = (db.snapshot().unwrap(), model.snapshot().unwrap());
                compare(&*ours, &*theirs, &mut work.numbers, &what);
            }
            10..14 => held.push((db.snapshot().unwrap(), model.snapshot().unwrap())),
            14..18 if !held.is_empty() => {
                let at = usize::try_from(work.numbers.below(held.len() as u64)).unwrap();
                let (ours, theirs) = held.swap_remove(at);
                compare(
                    &*ours,
                    &*theirs,
                    &mut work.numbers,
                    &format!("{what}, held"),
                );
            }
            18 => {
                let report = db.check();
                assert!(report.is_sound(), "{what}: {:?}", report.errors);
            }
            19 => drop(db.reclaim().unwrap()),
            20 | 21 => {
                if work.numbers.below(2) == 0 {
                    db.close().unwrap();
                }
                drop(db);
                db = open();
                let (ours, theirs) = (db.snapshot().unwrap(), model.snapshot().unwrap());
                compare(
                    &*ours,
                    &*theirs,
                    &mut work.numbers,
                    &format!("{what}, reopened"),
                );
            }
            22 => db.maintain().unwrap(),
            _ => {}
        }
    }
    let report = db.check();
    assert!(report.is_sound(), "{:?}", report.errors);
}

#[test]
fn random_commits_agree_with_the_model_through_positioned_reads() {
    for seed in 1..5 {
        let fs = SimFs::for_seed(seed).shared();
        agree(&fs, "/db".as_ref(), &tiny(), seed, operations(15_000));
    }
}

#[test]
fn random_commits_agree_with_the_model_through_maps() {
    let options = LsmOptions {
        background: true,
        ..tiny()
    };
    for seed in 11..13 {
        let dir = tempfile::tempdir().unwrap();
        agree(&real(), dir.path(), &options, seed, operations(10_000));
    }
}

/// Files with thousands of pairs: several runs of marks for each, and blocks in their middle.
#[test]
fn random_commits_agree_with_the_model_in_larger_files() {
    let options = LsmOptions {
        segment_bytes: 1 << 20,
        memory_bytes: 64 << 10,
        cache_bytes: 1 << 20,
        ..tiny()
    };
    let fs = SimFs::new().shared();
    agree(&fs, "/db".as_ref(), &options, 21, operations(40_000));
}

/// Without a row cache, every lookup also reads its index page from the file.
#[test]
fn random_commits_agree_with_the_model_with_dictionaries() {
    let options = LsmOptions {
        segment_bytes: 64 << 10,
        ..tiny()
    };
    for (seed, limit) in [(31, 0), (32, 1 << 20)] {
        let disk = SimFs::new();
        let has_dictionaries = std::cell::Cell::new(false);
        let open = || {
            let db = open_with_dictionaries(&disk.shared(), "/db".as_ref(), options.clone());
            db.set_row_cache_limit(limit);
            has_dictionaries
                .set(has_dictionaries.get() || crate::dictionaries::version(&disk) == 2);
            db
        };
        agree_with(&open, seed, operations(15_000));
        drop(open());
        assert!(has_dictionaries.get());
    }
}

#[test]
fn deleting_rows_of_one_transaction_spares_their_neighbors() {
    const ROWS: u64 = 20_000;
    // The rows of one transaction, which share their first eight bytes.
    let row = |sub: u64| Bytes::from([&revision(7)[..9], &sub.to_be_bytes()].concat());
    let (disk, mut puts, mut deletes) = (SimFs::new(), Batch::new(), Batch::new());
    let options = LsmOptions {
        background: false,
        mmap: false,
        ..LsmOptions::default()
    };
    let db = open(&disk.shared(), Path::new("/db"), options);
    for sub in 0..ROWS {
        puts.put(KEY, row(sub), Bytes::from_static(b"tombstone"));
        if sub % 1000 != 0 {
            deletes.delete(KEY, row(sub));
        }
    }
    db.commit(&puts).unwrap();
    db.commit(&deletes).unwrap();
    let left = listed(
        &*db.snapshot().unwrap(),
        KEY,
        &KeyRange::all(),
        Direction::Forward,
    );
    assert!(
        left.into_iter()
            .map(|(key, _)| key)
            .eq((0..ROWS).step_by(1000).map(row))
    );
}
