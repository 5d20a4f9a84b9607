//! Iterators over many chunks, under compaction, and on a failing disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use varve_backend::{
    Batch, Bucket, Direction, Engine, Export, KeyRange, MemoryEngine, Reclaimed, Result, Scan,
    Sizes, Snapshot,
};
use varve_mvcc::{Db, Error};
use varve_vfs::Fault;

use super::support::{ENGINES, Fixture, texts};

const KEYS: usize = 3000;
/// The index does not hold a value of this length.
const IN_A_ROW: &str = "a longer value";

fn fill(db: &Db, value: &str) -> i64 {
    db.transaction(|tx| (0..KEYS).try_for_each(|n| tx.put(format!("{n:04}"), value)))
        .unwrap();
    db.revision()
}

fn expected(value: &str) -> Vec<String> {
    (0..KEYS).map(|n| format!("{n:04}={value}")).collect()
}

#[test]
fn the_two_ends_meet_without_gaps_or_duplicates() {
    let db = Db::in_memory().unwrap();
    fill(&db, "v");
    for from_front in [0, 1, 2, 3, 170, 1500, KEYS - 1, KEYS] {
        let mut iter = db.range(..).unwrap();
        let mut all = texts(iter.by_ref().take(from_front));
        all.extend(texts(iter.by_ref().rev()).into_iter().rev());
        assert_eq!(all, expected("v"));
        assert!(iter.next().is_none());
    }
    let mut iter = db.range("0100"..="2000").unwrap();
    assert_eq!(texts(iter.by_ref().take(1)), ["0100=v"]);
    let keys: Vec<_> = iter.keys().rev().collect();
    assert_eq!(
        (keys.len(), &keys[0][..], &keys[1899][..]),
        (1900, &b"2000"[..], &b"0101"[..])
    );
}

#[test]
fn live_iterators_survive_overwrites_compaction_and_closing() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        let db = fixture.open();
        let old = fill(&db, IN_A_ROW);
        let mut iter = db.range(..).unwrap();
        let history = db.history("0007").unwrap();
        assert_eq!(texts(iter.by_ref().take(5)), expected(IN_A_ROW)[..5]);
        for value in ["new", "newer", "newest"] {
            db.compact(fill(&db, value)).unwrap();
        }
        assert!(matches!(db.snapshot_at(old), Err(Error::Compacted)));
        db.close().unwrap();
        assert_eq!(texts(iter), expected(IN_A_ROW)[5..]);
        let values: Vec<_> = history.map(|e| e.unwrap().value().cloned()).collect();
        assert_eq!(values, [Some(IN_A_ROW.into())]);
    }
}

#[test]
fn an_iterator_ends_after_a_read_error() {
    let fixture = Fixture::new(ENGINES[0]);
    let db = fixture.open();
    fill(&db, IN_A_ROW);
    // Otherwise, the rows are read from memory.
    db.flush().unwrap();
    let mut tx = db.begin().unwrap();
    tx.put("9999", "v").unwrap();
    let (plain, merged) = (db.range(..).unwrap(), tx.range(..).unwrap());
    fixture.disk.fail_at(fixture.disk.op_count(), Fault::Crash);
    fixture.disk.shared().sync_dir("/".as_ref()).unwrap_err();
    assert!(matches!(plain.collect::<Vec<_>>()[..], [Err(_)]));
    assert!(matches!(merged.collect::<Vec<_>>()[..], [Err(_)]));
}

/// Counts point reads of an engine or a snapshot.
#[derive(Debug)]
struct Counting<T>(T, Arc<AtomicUsize>);

impl Engine for Counting<MemoryEngine> {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>> {
        Ok(Arc::new(Counting(self.0.snapshot()?, self.1.clone())))
    }

    fn commit(&self, batch: &Batch) -> Result<()> {
        self.0.commit(batch)
    }

    fn sizes(&self) -> Sizes {
        self.0.sizes()
    }

    fn export(&self) -> Result<Box<dyn Export>> {
        self.0.export()
    }

    fn reclaim(&self) -> Result<Reclaimed> {
        self.0.reclaim()
    }
}

impl Snapshot for Counting<Arc<dyn Snapshot>> {
    fn buckets(&self) -> Result<Vec<Bytes>> {
        self.0.buckets()
    }

    fn has_bucket(&self, bucket: Bucket) -> Result<bool> {
        self.0.has_bucket(bucket)
    }

    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.get(bucket, key)
    }

    fn scan_bucket_name(
        &self,
        name: &[u8],
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Box<dyn Scan + '_>> {
        self.0.scan_bucket_name(name, range, direction)
    }
}

#[test]
fn read_ahead_is_bounded() {
    let reads = Arc::new(AtomicUsize::new(0));
    let engine = Arc::new(Counting(MemoryEngine::new(), reads.clone()));
    let db = Db::options().open_engine(engine).unwrap();
    let max_ahead = |pairs: &mut dyn Iterator<Item = _>| {
        reads.store(0, Ordering::Relaxed);
        let ahead = pairs
            .enumerate()
            .map(|(i, _)| reads.load(Ordering::Relaxed) - i);
        ahead.max().unwrap()
    };
    fill(&db, IN_A_ROW);
    assert_eq!(max_ahead(&mut db.range(..).unwrap().rev().take(1)), 3);
    for limit in [1, 10] {
        assert_eq!(max_ahead(&mut db.range(..).unwrap().take(limit)), limit);
    }
    assert_eq!(max_ahead(&mut db.range(..).unwrap()), 256);
    assert_eq!(max_ahead(&mut db.range(..).unwrap().rev()), 256);

    for n in 0..40 {
        db.put(format!("large/{n}"), vec![0; 100_000]).unwrap();
    }
    assert_eq!(max_ahead(&mut db.prefix("large/").unwrap()), 1);

    reads.store(0, Ordering::Relaxed);
    assert_eq!(db.range(..).unwrap().keys().count(), KEYS + 40);
    assert_eq!(reads.load(Ordering::Relaxed), 0);
}
