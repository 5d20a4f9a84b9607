//! The stamp in `db.sums` belongs to exactly one commit.
use std::path::Path;
use std::sync::Arc;

use varve_backend::{Engine, Stamp};
use varve_backend_btree::{BtreeEngine, BtreeOptions, BtreeSalvage};
use varve_vfs::{DynFs, Fs as _, OpenOptions, SimFs};

use crate::common::{
    Subject, conforms_on_a_simulated_disk, revisions, small_pages, stamp, stamp_of, stamped,
    stamps_survive_any_crash,
};

#[derive(Clone)]
struct WithChecksums;

impl Subject for WithChecksums {
    fn open(&self, fs: &DynFs, path: &Path) -> Arc<dyn Engine> {
        let db = BtreeEngine::open_with_checksums(fs.clone(), path, small_pages()).unwrap();
        assert!(db.checksum_file_error().is_none());
        Arc::new(db)
    }

    fn open_checkpoint(&self, fs: &DynFs, dir: &Path) -> Arc<dyn Engine> {
        self.open(fs, &dir.join("db"))
    }
}

fn open(fs: &SimFs) -> Arc<dyn Engine> {
    WithChecksums.open(&fs.shared(), "/db".as_ref())
}

fn sample() -> SimFs {
    let fs = SimFs::new();
    let db = open(&fs);
    (1..=3).for_each(|n| db.commit(&stamped(n)).unwrap());
    fs
}

/// The stamp, on which a read-only engine and the salvage reader must agree.
fn stored(fs: &SimFs) -> Option<Stamp> {
    let options = BtreeOptions {
        read_only: true,
        ..small_pages()
    };
    let found = stamp_of(&BtreeEngine::open_with_checksums(fs.shared(), "/db", options).unwrap());
    let salvage = BtreeSalvage::open_with_checksums(&fs.shared(), "/db".as_ref()).unwrap();
    assert_eq!(salvage.stamp(), found);
    found
}

fn replace(fs: &SimFs, path: &str, bytes: &[u8]) {
    let file = fs
        .open(path.as_ref(), OpenOptions::create_truncate())
        .unwrap();
    file.write_all_at(bytes, 0).unwrap();
}

#[test]
fn the_engine_conforms_with_checksums() {
    conforms_on_a_simulated_disk(&WithChecksums);
}

#[test]
fn the_stamp_is_atomic_with_its_commit() {
    stamps_survive_any_crash(&WithChecksums);
}

#[test]
fn the_stamp_is_absent_after_another_program_has_written() {
    let fs = sample();
    assert_eq!(stored(&fs), Some(stamp(3)));
    BtreeEngine::open_unverified(fs.shared(), "/db", small_pages())
        .unwrap()
        .commit(&stamped(4))
        .unwrap();
    assert_eq!(stored(&fs), None);
    open(&fs).commit(&revisions(0, 1, 1)).unwrap();
    assert_eq!(stored(&fs), None);
}

#[test]
fn the_stamp_is_absent_after_a_release_without_stamps_has_written() {
    let fs = sample();
    let mut log = fs.read("/db.sums".as_ref()).unwrap();
    let token = 77u64.to_le_bytes();
    log.extend(8u32.to_le_bytes());
    log.extend(crc32fast::hash(&token).to_le_bytes());
    log.extend(token);
    replace(&fs, "/db.sums", &log);
    let mut file = fs.read("/db".as_ref()).unwrap();
    for page in [0, 512] {
        file[page + 80..][..8].copy_from_slice(&token);
    }
    replace(&fs, "/db", &file);
    assert_eq!(stored(&fs), None);
    assert_eq!(stamp_of(&*open(&fs)), None);
}

#[test]
fn the_stamp_is_absent_for_another_file_with_the_same_rows() {
    let (fs, other) = (sample(), sample());
    for (fs, n) in [(&fs, 4), (&other, 5)] {
        let mut batch = stamped(4);
        batch.set_stamp(stamp(n));
        open(fs).commit(&batch).unwrap();
    }
    let mut export = open(&fs).export().unwrap();
    let (mut image, mut filled) = (vec![0; usize::try_from(export.len()).unwrap()], 0);
    while filled < image.len() {
        filled += export.read(&mut image[filled..]).unwrap();
    }
    drop(export);
    for file in [image, other.read("/db".as_ref()).unwrap()] {
        replace(&fs, "/db", &file);
        assert_eq!(stored(&fs), None);
    }
}

#[test]
fn a_lost_meta_page_shows_the_previous_stamp_even_after_a_rewrite_of_the_log() {
    let fs = sample();
    let db = open(&fs);
    let len = || fs.metadata("/db.sums".as_ref()).unwrap().len_bytes;
    let (mut longest, mut n) = (0, 3);
    while len() > longest {
        (longest, n) = (len(), n + 1);
        db.commit(&stamped(n)).unwrap();
    }
    drop(db);
    let stamps = [0, 512].map(|page| {
        fs.repair();
        fs.spoil("/db".as_ref(), page + 40).unwrap();
        stored(&fs).unwrap()
    });
    assert!(stamps.contains(&stamp(n)) && stamps.contains(&stamp(n - 1)));
}

#[test]
fn the_stamp_is_readable_without_the_tree() {
    let fs = sample();
    let mut file = fs.read("/db".as_ref()).unwrap();
    file[1024..].fill(0xff);
    replace(&fs, "/db", &file);
    assert_eq!(stored(&fs), Some(stamp(3)));
}
