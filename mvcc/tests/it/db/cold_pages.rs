//! How many disk pages of the index and of the checksums the first gets read.

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use varve_mvcc::EngineKind;
use varve_vfs::{File, Fs, FsHooks, Hooked, LockKind, OpenOptions};

use super::support::{Fixture, PATH};

const KEYS: u32 = 200_000;
const PAGE_BYTES: u64 = 4096;

/// The pages that reads would have loaded into an empty page cache.
#[derive(Clone, Debug, Default)]
struct PageCache(Arc<Mutex<HashSet<(PathBuf, u64)>>>);

impl PageCache {
    fn pages_of(&self, name: &str) -> usize {
        let pages = self.0.lock();
        pages
            .iter()
            .filter(|(path, _)| path.ends_with(name))
            .count()
    }
}

impl FsHooks for PageCache {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        let file = fs.open(path, options)?;
        Ok(Box::new(Cached(file, path.into(), self.clone())))
    }
}

#[derive(Debug)]
struct Cached(Box<dyn File>, PathBuf, PageCache);

impl File for Cached {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let Self(file, path, PageCache(cache)) = self;
        let len = file.read_at(buf, offset)?;
        let pages = offset / PAGE_BYTES..(offset + len as u64).div_ceil(PAGE_BYTES);
        cache.lock().extend(pages.map(|page| (path.clone(), page)));
        Ok(len)
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        self.0.write_at(buf, offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.0.set_len(len_bytes)
    }

    fn allocate(&self, len_bytes: u64) -> io::Result<()> {
        self.0.allocate(len_bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.0.sync_all()
    }

    fn try_lock(&self, kind: LockKind) -> io::Result<()> {
        self.0.try_lock(kind)
    }
}

#[test]
fn the_first_gets_share_the_pages_of_inner_index_nodes_and_of_checksums() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    db.transaction(|tx| (0..KEYS).try_for_each(|n| tx.put(n.to_be_bytes(), [7; 100])))
        .unwrap();
    db.close().unwrap();

    let cache = PageCache::default();
    let fs = Arc::new(Hooked::new(fixture.disk.shared(), cache.clone()));
    let options = fixture.options().file_system(fs);
    let db = options.read_only(true).open(PATH).unwrap();
    cache.0.lock().clear();
    for n in (1..=100).map(|n| n * 123_607 % KEYS) {
        assert_eq!(db.get(n.to_be_bytes()).unwrap().unwrap(), [7; 100][..]);
    }
    // Each get needs a leaf. The 210 inner nodes fill 14 pages, and the checksums of 32 MiB fill 10.
    let (index, checksums) = (cache.pages_of("db.index"), cache.pages_of("db.sums"));
    assert!(
        (100..=120).contains(&index) && (1..=14).contains(&checksums),
        "{index} pages of the index, and {checksums} of the checksums"
    );
}
