//! A file beside an engine's data, in which `varve-mvcc` keeps its key index.
use std::fmt::Debug;
use std::io;
use std::ops::Range;

/// Which file [`Engine::open_index`](crate::Engine::open_index) opens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum IndexAccess {
    /// The store's index file, if it exists. It is writable unless the engine is read-only.
    Existing,
    /// The store's index file, created or emptied.
    Empty,
    /// An empty file that disappears when it is dropped.
    Temporary,
}

/// A file with positional I/O. Its user verifies everything that it reads, so the contents may be lost at any time.
pub trait IndexFile: Send + Sync + Debug {
    /// Fills `buf` from `offset`, or fails.
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()>;

    /// Like [`read_exact_at`](Self::read_exact_at), for frequent reads of bytes that are known to have been written. It
    /// may use a memory map, in which reading a hole can end the process on a full disk.
    fn read_written_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.read_exact_at(buf, offset)
    }

    /// Writes all of `buf` at `offset`, and extends the file if necessary.
    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()>;

    /// Truncates the file.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Makes the contents durable.
    fn sync_data(&self) -> io::Result<()>;

    /// Like [`sync_data`](Self::sync_data) for one step of a long write. It then leaves the disk to requests for a while.
    /// The default only syncs.
    fn sync_step(&self) -> io::Result<()> {
        self.sync_data()
    }

    /// The free space on its file system, if that is known.
    fn available_bytes(&self) -> Option<u64> {
        None
    }

    /// The number of the engine's newest commit, if other processes can read this file while it changes. The numbers ascend.
    fn newest_commit(&self) -> Option<u64> {
        None
    }

    /// Whether another process may be reading one of these [commits](Self::newest_commit), and so this file as it was then.
    fn is_pinned(&self, _commits: Range<u64>) -> bool {
        false
    }
}
