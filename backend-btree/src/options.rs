//! How a file is opened and written.
use std::time::Duration;

/// The in-memory representation of the freelist. It does not affect the file format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FreelistType {
    /// Sorted extents with an index by length. Allocation is best fit, prefers the lowest page ID,
    /// and needs no scan.
    #[default]
    Map,
    /// Sorted extents only, in half the memory. Allocation is first fit, with a linear scan.
    Array,
}

/// The role of the file `<path>.sums`, which stores a checksum for each page, and the free pages.
///
/// The database stays in bbolt's format. If it was last written without checksums, by etcd for example, opening reads the
/// whole file to compute them; a read-only engine continues without them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Checksums {
    /// Pages are not verified, so a corrupt value can be read as if it were intact. A commit invalidates any stored checksums.
    Off,
    /// For a database whose commits can be replayed from elsewhere. Opening reads all of the checksums. With
    /// [`BtreeOptions::sidecars`], it does not walk the tree, even after a crash.
    ///
    /// If the file cannot be written, commits still succeed and reads are still verified. It is rewritten as soon as
    /// possible. Until then, reopening computes new checksums and finds no [stamp](varve_backend::Stamp).
    Derived,
    /// The default, for a database that has no other copy. A commit fails if the file cannot be written.
    ///
    /// Each commit also stores a copy of its meta page, without an extra sync. If the newest meta page is corrupt, opening
    /// uses that copy instead of falling back to the previous commit.
    ///
    /// Opening reads little at any size, even after a crash. Checksums are read on first use, and a corrupt one then fails
    /// that read.
    #[default]
    Required,
}

/// Options of [`BtreeEngine::open`](crate::BtreeEngine::open).
///
/// ```
/// # let scratch = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&scratch).unwrap();
/// # std::fs::create_dir_all("member/snap").unwrap();
/// # drop(varve_backend_btree::BtreeEngine::open_file("member/snap/db")?);
/// use varve_backend_btree::{BtreeEngine, BtreeOptions};
/// use varve_backend_btree::vfs::RealFs;
///
/// let options = BtreeOptions { read_only: true, ..BtreeOptions::default() };
/// let db = BtreeEngine::open(RealFs::shared(), "member/snap/db", options)?; // for inspection
/// println!("{} pairs in {} pages", db.check().keys, db.check().used_pages);
/// # Ok::<(), varve_backend::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct BtreeOptions {
    /// The page size of a new file in bytes: a power of two from 512 to 65536. Ignored for an
    /// existing file.
    pub page_size: u32,
    /// The page fill factor for appended keys, in percent (50 to 100), by bucket name.
    pub fill_percent: Vec<(&'static str, u8)>,
    /// The page fill factor for buckets that are not in `fill_percent`.
    pub default_fill_percent: u8,
    /// Read through a memory map. Without one, or on a file system without real files, pages are read
    /// with `pread`.
    pub mmap: bool,
    /// Reject commits, and never create or write a file. Opening skips the scan for free pages, so
    /// `sizes` reports every page as in use. `check` still counts free pages.
    pub read_only: bool,
    /// The minimum size of the memory map. A larger map uses only address space, and is remapped
    /// less often as the file grows.
    pub initial_map_bytes: u64,
    /// Lock the memory map with `mlock`, so that reads never wait for the disk. Has no effect without a map.
    ///
    /// A map is twice the file's size, and stays locked until its successor is in use and its readers have ended. The
    /// process's locked memory limit must therefore be at least four times the file's size.
    pub lock_memory: bool,
    /// Write the freelist with every commit. Off by default, as in etcd: opening rebuilds the
    /// freelist by traversing the tree.
    pub freelist_sync: bool,
    /// How free pages are kept in memory.
    pub freelist_type: FreelistType,
    /// How long to wait for another process to unlock the file before giving up with `Locked`.
    pub lock_wait: Duration,
    /// The maximum step by which the file grows. Within this limit, small files double and larger
    /// ones grow by 1/32 of their size.
    pub grow_bytes: u64,
    /// The number of bytes that a large commit writes between background syncs. A smaller commit
    /// syncs only at its end. On a simulated file system, the syncs run between the writes, so that
    /// fault injection is deterministic.
    pub sync_ahead_bytes: u64,
    /// The maximum number of nodes that a commit relocates from the end of the file when enough
    /// space is free. While deletions have left many pages thin, a commit also repacks this many
    /// pages, or more if deletions continue. With 0, only
    /// [`reclaim`](varve_backend::Engine::reclaim) does either.
    pub move_pages_per_commit: usize,
    /// Write sidecar files that speed up the next open. `<name>.freelist` is saved on a clean
    /// shutdown, and avoids a tree traversal if the database has not changed since.
    pub sidecars: bool,
}

impl Default for BtreeOptions {
    /// Uses 4096-byte pages and no stored freelist, like etcd, with a memory map and full pages in
    /// the `key` bucket.
    fn default() -> Self {
        Self {
            page_size: 4096,
            fill_percent: vec![("key", 100)],
            default_fill_percent: 90,
            mmap: true,
            read_only: false,
            initial_map_bytes: 64 << 20,
            lock_memory: false,
            freelist_sync: false,
            freelist_type: FreelistType::Map,
            lock_wait: Duration::ZERO,
            grow_bytes: 16 << 20,
            // A shorter commit is done before a thread is worth it.
            sync_ahead_bytes: 512 << 10,
            move_pages_per_commit: 32,
            sidecars: false,
        }
    }
}

impl BtreeOptions {
    pub(crate) fn fill_percent(&self, bucket: &[u8]) -> u8 {
        self.fill_percent
            .iter()
            .find(|(name, _)| name.as_bytes() == bucket)
            .map_or(self.default_fill_percent, |(_, percent)| *percent)
    }

    /// Whether the numbers make sense; the text says which one does not.
    pub(crate) fn validate(&self) -> Result<(), String> {
        if !valid_page_size(self.page_size) {
            return Err(format!(
                "page size {} must be a power of two from 512 to 65536",
                self.page_size
            ));
        }
        let all = self
            .fill_percent
            .iter()
            .map(|(_, p)| *p)
            .chain([self.default_fill_percent]);
        match all.into_iter().find(|p| !(50..=100).contains(p)) {
            Some(bad) => Err(format!("fill percent {bad} must be between 50 and 100")),
            None => Ok(()),
        }
    }
}

/// Page sizes we accept, in options and in files.
pub(crate) fn valid_page_size(size: u32) -> bool {
    size.is_power_of_two() && (512..=65536).contains(&size)
}
