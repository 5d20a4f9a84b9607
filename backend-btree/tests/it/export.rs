//! An export reads the data once, and is a valid file whatever the sizes of the rows.
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use varve_backend::bbolt::{Meta, PageHeader};
use varve_backend::{
    Batch, Bucket, BucketSize, Direction, Engine, Export, ImageExport, KeyRange, MemoryEngine,
    Result, Scan, Snapshot, estimated_image_bytes,
};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_vfs::{Fs as _, SimFs};

use crate::common::{KEY, META, Numbers, content, revisions};
use crate::conformance::engine_of;

/// Calls `passed` with the bytes read so far after each piece.
fn read_all(export: &mut dyn Export, mut passed: impl FnMut(usize)) -> Result<Vec<u8>> {
    let (mut image, mut piece) = (Vec::new(), vec![0; 100_000]);
    while let len @ 1.. = export.read(&mut piece)? {
        image.extend_from_slice(&piece[..len]);
        passed(image.len());
    }
    assert_eq!(image.len() as u64, export.len());
    Ok(image)
}

/// A file with free pages, and with nodes of several pages, some of them larger than a read.
fn aged(disk: &SimFs) -> BtreeEngine {
    let db = BtreeEngine::open_with_checksums(disk.shared(), "/db", BtreeOptions::default());
    let db = db.unwrap();
    for (from, to, len) in [
        (0, 5000, 100),
        (5000, 5100, 15_000),
        (10, 12, 400_000),
        (2000, 3000, 90),
    ] {
        db.commit(&revisions(from, to, len)).unwrap();
    }
    db
}

#[test]
fn no_page_is_read_again_after_it_was_sent() {
    let disk = SimFs::new();
    let db = aged(&disk);
    let (expected, mut next) = (content(&*db.snapshot().unwrap()).unwrap(), 0);
    let corrupt_sent_pages = |sent| {
        while next + 4096 <= sent {
            disk.spoil("/db".as_ref(), next as u64).unwrap();
            next += 4096;
        }
    };
    let image = read_all(&mut *db.export().unwrap(), corrupt_sent_pages).unwrap();
    assert!(content(&*engine_of(&image).snapshot().unwrap()).unwrap() == expected);
}

#[test]
fn corruption_withholds_the_end_exactly_if_the_tree_reaches_it() {
    let disk = SimFs::new();
    let db = aged(&disk);
    let (file, mut outcomes) = (disk.read("/db".as_ref()).unwrap(), [0; 2]);
    let len = db.export().unwrap().len();
    assert_eq!(Meta::decode(&file).unwrap().page_size, 4096);
    for page in (2..len / 4096).step_by(23) {
        let header = PageHeader::decode(&file[usize::try_from(page * 4096).unwrap()..]).unwrap();
        // Either the node's length, or its data.
        let offset = if header.id == page && page % 2 == 0 {
            13
        } else {
            4000
        };
        disk.spoil("/db".as_ref(), page * 4096 + offset).unwrap();
        let mut sent = 0;
        let exported = read_all(&mut *db.export().unwrap(), |bytes| sent = bytes as u64);
        assert_eq!(exported.is_ok(), db.check().is_sound(), "page {page}");
        outcomes[usize::from(exported.is_ok())] += 1;
        if let Err(error) = exported {
            assert!(error.is_corruption() && sent < len, "page {page}: {error}");
        }
        disk.repair();
    }
    assert!(outcomes[0] > 0 && outcomes[1] > 0, "{outcomes:?}");
}

#[test]
fn a_bad_read_fails_the_export_even_if_the_next_one_is_good() {
    let disk = SimFs::new();
    let db = BtreeEngine::open_with_checksums(disk.shared(), "/db", BtreeOptions::default());
    let db = db.unwrap();
    db.commit(&revisions(0, 10_000, 100)).unwrap();
    disk.spoil("/db".as_ref(), 20 * 4096 + 3000).unwrap();
    assert!(!db.check().is_sound());
    let repair = |sent| {
        if sent > 30 * 4096 {
            disk.repair();
        }
    };
    let error = read_all(&mut *db.export().unwrap(), repair).unwrap_err();
    assert!(
        error.to_string().contains("two reads of page 20 differ"),
        "{error}"
    );
}

/// Counts the rows that are read, and may know the size of the bucket `key`.
#[derive(Debug)]
struct Counted {
    rows: Arc<dyn Snapshot>,
    size: Option<BucketSize>,
    read: AtomicU64,
}

struct CountedScan<'a>(Box<dyn Scan + 'a>, &'a AtomicU64);

impl Scan for CountedScan<'_> {
    fn next(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        let row = self.0.next()?;
        self.1.fetch_add(row.is_some().into(), Relaxed);
        Ok(row)
    }
}

impl Snapshot for Counted {
    fn buckets(&self) -> Result<Vec<Bytes>> {
        self.rows.buckets()
    }
    fn bucket_size(&self, name: &[u8]) -> Option<BucketSize> {
        let small = BucketSize::new(1, 2);
        self.size
            .map(|size| if name == b"key" { size } else { small })
    }
    fn has_bucket(&self, bucket: Bucket) -> Result<bool> {
        self.rows.has_bucket(bucket)
    }
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        self.rows.get(bucket, key)
    }
    fn scan_bucket_name(
        &self,
        name: &[u8],
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Box<dyn Scan + '_>> {
        let scan = self.rows.scan_bucket_name(name, range, direction)?;
        Ok(Box::new(CountedScan(scan, &self.read)))
    }
}

/// 5 MiB of rows, whose extra key bytes and value bytes `shape` returns. Also returns their number and size.
fn rows_of(mut shape: impl FnMut(u64) -> (u64, u64)) -> (Arc<dyn Snapshot>, u64, u64) {
    let (engine, mut batch, mut rows, mut bytes) = (MemoryEngine::new(), Batch::new(), 0_u64, 0);
    while bytes + 16 * rows < 5 << 20 {
        let (key_len, value_len) = shape(rows);
        let [key, value] = [key_len, value_len].map(|len| vec![7; usize::try_from(len).unwrap()]);
        batch.put(
            KEY,
            [&rows.to_be_bytes(), &key[..]].concat().into(),
            value.into(),
        );
        (rows, bytes) = (rows + 1, bytes + 8 + key_len + value_len);
    }
    batch.put(META, "k".into(), "v".into());
    engine.commit(&batch).unwrap();
    (engine.snapshot().unwrap(), rows, bytes)
}

fn counted(rows: &Arc<dyn Snapshot>, size: Option<BucketSize>) -> Arc<Counted> {
    let (rows, read) = (Arc::clone(rows), AtomicU64::new(0));
    Arc::new(Counted { rows, size, read })
}

#[test]
fn a_bucket_of_known_size_is_read_once_and_fits_its_bound() {
    let mut numbers = Numbers(1);
    let shapes: [&mut dyn FnMut(u64) -> (u64, u64); 8] = [
        &mut |_| (0, 0),
        &mut |_| (9, 2100),
        &mut |_| (9, 4070),
        &mut |_| (9, 66_000),
        &mut |_| (32_760, 0),
        &mut |_| (100, 10),
        &mut |n| (if n % 171 == 0 { 32_760 } else { 0 }, 0),
        &mut |_| {
            let [key, value] = [15, 18].map(|bits| 1 << numbers.below(bits));
            (numbers.below(key), numbers.below(value))
        },
    ];
    for (case, shape) in shapes.into_iter().enumerate() {
        let (model, rows, bytes) = rows_of(shape);
        let snapshot = counted(&model, Some(BucketSize::new(rows, bytes)));
        let mut export = ImageExport::new(snapshot.clone()).unwrap();
        let len = export.len();
        assert_eq!(snapshot.read.load(Relaxed), 1, "case {case}");
        assert_eq!(estimated_image_bytes(&*snapshot), Some(len), "case {case}");
        assert!(len < (bytes + 16 * rows) * 112 / 100, "case {case}: {len}");
        let image = read_all(&mut export, drop).unwrap();
        assert_eq!(snapshot.read.load(Relaxed), rows + 2, "case {case}");
        let copy = engine_of(&image);
        let is_equal = content(&*copy.snapshot().unwrap()).unwrap() == content(&*model).unwrap();
        assert!(is_equal, "case {case}");
        copy.commit(&revisions(7, 9, 10)).unwrap();
    }
}

#[test]
fn a_bucket_of_unknown_size_is_measured_after_the_export_has_begun() {
    let (model, rows, _) = rows_of(|_| (9, 1000));
    let snapshot = counted(&model, None);
    let mut export = ImageExport::new(snapshot.clone()).unwrap();
    assert!(snapshot.read.load(Relaxed) < rows / 10);
    let copy = engine_of(&read_all(&mut export, drop).unwrap());
    assert!(content(&*copy.snapshot().unwrap()).unwrap() == content(&*model).unwrap());
}

#[test]
fn a_wrong_bound_gives_an_error_or_a_valid_file() {
    let (model, rows, _) = rows_of(|_| (9, 1000));
    let understated = counted(&model, Some(BucketSize::new(rows, 4 << 20)));
    let mut export = ImageExport::new(understated).unwrap();
    for _ in 0..2 {
        let error = read_all(&mut export, drop).unwrap_err().to_string();
        assert!(error.contains("exceeds its reported size"), "{error}");
    }
    let (empty, mut batch) = (MemoryEngine::new(), Batch::new());
    batch.create_bucket(KEY);
    empty.commit(&batch).unwrap();
    let overstated = counted(
        &empty.snapshot().unwrap(),
        Some(BucketSize::new(1, 4 << 20)),
    );
    let image = read_all(&mut ImageExport::new(overstated).unwrap(), drop).unwrap();
    assert!(
        engine_of(&image)
            .snapshot()
            .unwrap()
            .has_bucket(KEY)
            .unwrap()
    );
}
