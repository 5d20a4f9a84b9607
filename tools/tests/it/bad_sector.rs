//! The salvage readers treat a sector that fails with an I/O error as a gap, and continue after it.
use std::convert::Infallible;
use std::io;
use std::path::Path;
use std::sync::Arc;

use varve_backend_btree::BtreeSalvage;
use varve_backend_lsm::LsmSalvage;
use varve_mvcc::schema;
use varve_vfs::{DynFs, File, Fs, LockKind, Metadata, OpenOptions, RealFs};
use varve_wal::SegmentSalvage;

use crate::member_fixture::{Kind, Member, append, create_wal, files, put_entry};

/// A read-only file system on which every read that covers one of these offsets fails.
#[derive(Debug)]
struct BadSector(Vec<u64>);

#[derive(Debug)]
struct BadFile(Box<dyn File>, Vec<u64>);

fn read_only<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl Fs for BadSector {
    fn open(&self, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        let offsets = if path.ends_with("manifest") {
            Vec::new()
        } else {
            self.0.clone()
        };
        Ok(Box::new(BadFile(RealFs.open(path, options)?, offsets)))
    }
    fn read_dir(&self, path: &Path) -> io::Result<Vec<String>> {
        RealFs.read_dir(path)
    }
    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        RealFs.metadata(path)
    }
    fn create_dir_all(&self, _: &Path, _: u32) -> io::Result<()> {
        read_only()
    }
    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        read_only()
    }
    fn remove_file(&self, _: &Path) -> io::Result<()> {
        read_only()
    }
    fn remove_dir_all(&self, _: &Path) -> io::Result<()> {
        read_only()
    }
    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        read_only()
    }
}

impl File for BadFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let range = offset..offset + buf.len() as u64;
        if self.1.iter().any(|bad| range.contains(bad)) {
            return Err(io::Error::other("bad sector"));
        }
        self.0.read_at(buf, offset)
    }
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }
    fn write_at(&self, _: &[u8], _: u64) -> io::Result<usize> {
        read_only()
    }
    fn set_len(&self, _: u64) -> io::Result<()> {
        read_only()
    }
    fn allocate(&self, _: u64) -> io::Result<()> {
        read_only()
    }
    fn sync_data(&self) -> io::Result<()> {
        read_only()
    }
    fn sync_all(&self) -> io::Result<()> {
        read_only()
    }
    fn try_lock(&self, _: LockKind) -> io::Result<()> {
        read_only()
    }
}

/// A file system with a bad sector at each copy of `needle` in a file.
fn failing_at(path: &Path, needle: &[u8]) -> DynFs {
    let bytes = std::fs::read(path).unwrap();
    let copies = (0..)
        .zip(bytes.windows(needle.len()))
        .filter(|(_, window)| *window == needle);
    Arc::new(BadSector(copies.map(|(offset, _)| offset).collect()))
}

#[test]
fn both_engines_continue_after_a_bad_sector() {
    for (kind, file) in [
        (Kind::Btree, "db"),
        (Kind::Lsm, "lsm/0000000000000001/0000000000000001.log"),
    ] {
        let scratch = tempfile::tempdir().unwrap();
        let mut member = Member::create(scratch.path(), kind);
        // Large enough for separate B+tree leaves, or small enough for one LSM log.
        let len = if kind == Kind::Btree { 40_000 } else { 5000 };
        member.put("bad", "x".repeat(len) + "needle");
        member.put("good", "y".repeat(len));
        member.close();
        let path = scratch.path().join("member/snap").join(file);
        let fs = failing_at(&path, b"needle");
        let mut readable = Vec::new();
        let mut visit = |pair: Result<_, _>| {
            readable.push(pair.is_ok());
            Ok::<(), Infallible>(())
        };
        if kind == Kind::Btree {
            let mut db = BtreeSalvage::open(&fs, &path).unwrap();
            let root = db.metas()[0].root;
            let Ok(()) = db.read_bucket(root, schema::KEY.as_bytes(), &mut visit);
        } else {
            let db = LsmSalvage::open(&fs, path.parent().unwrap()).unwrap();
            let mut buckets = db.buckets().into_iter();
            let key = buckets.find(|(_, name)| name.as_deref() == Some(schema::KEY.as_bytes()));
            let Ok(()) = db.read_bucket(key.unwrap().0, &mut visit);
        }
        assert_eq!(readable, [false, true], "{kind:?}");
    }
}

#[test]
fn the_wal_reader_continues_after_a_bad_sector() {
    let scratch = tempfile::tempdir().unwrap();
    let mut wal = create_wal(scratch.path());
    let entries: Vec<_> = (1..=100).map(|index| put_entry(3, index, 200)).collect();
    wal.save(None, &entries, false).unwrap();
    append(&mut wal, put_entry(3, 101, 200));
    wal.close().unwrap();
    let segment = &files(scratch.path())
        .into_iter()
        .find(|path| path.extension().unwrap() == "wal")
        .unwrap();
    let items: Vec<_> = SegmentSalvage::open(&failing_at(segment, b"k50"), segment)
        .unwrap()
        .collect();
    let gaps = items.iter().filter_map(|item| item.as_ref().err());
    assert_eq!(gaps.map(|gap| gap.cause).collect::<Vec<_>>(), ["I/O error"]);
    assert!(items.len() > 75 && items.last().unwrap().is_ok());
}
