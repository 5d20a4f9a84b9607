//! A file system or a file that passes everything on, with hooks where something else shall happen.
//!
//! For whoever wants to watch, hold up, leave out or fail operations of another [`Fs`]: implement
//! [`FsHooks`], [`FileHooks`] or both, override the operation in question, and wrap with [`Hooked::new`].
//! A hook is handed what it stands in front of and decides what is done to it.
//!
//! # Invariants
//! 1. Without an overridden hook, every operation gives what the wrapped one gives (`hooked/tests.rs`).
//! 2. [`Fs::read`], [`Fs::exists`], [`File::write_all_at`] and [`File::read_exact_at`] are made of the other
//!    operations, so the hooks see those as well.
//!
//! # Not here
//! What is read through a memory map of [`File::as_real`], and operations that nobody has wanted to hook
//! yet; a hook for one is a line in each of the two halves of this file. Faults at the n-th operation and
//! images of a crash are the simulated disk's.
use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use crate::fs::{DynFs, File, Fs, LockKind, Metadata, OpenOptions, RangeLock};

#[cfg(test)]
mod tests;

/// Overrides file system operations. By default, each method forwards to the wrapped file system.
pub trait FsHooks: Send + Sync + Debug {
    /// Overrides [`Fs::open`]. Wrap the returned file here to hook its operations.
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        fs.open(path, options)
    }

    /// Overrides [`Fs::create_dir_all`].
    fn create_dir_all(&self, fs: &dyn Fs, path: &Path, mode: u32) -> io::Result<()> {
        fs.create_dir_all(path, mode)
    }

    /// Overrides [`Fs::create_child_dir`].
    fn create_child_dir(&self, fs: &dyn Fs, path: &Path, mode: u32) -> io::Result<()> {
        fs.create_child_dir(path, mode)
    }

    /// Overrides [`Fs::canonicalize`].
    fn canonicalize(&self, fs: &dyn Fs, path: &Path) -> io::Result<PathBuf> {
        fs.canonicalize(path)
    }

    /// Overrides [`Fs::sync_dir`].
    fn sync_dir(&self, fs: &dyn Fs, path: &Path) -> io::Result<()> {
        fs.sync_dir(path)
    }
}

/// Overrides file operations. By default, each method forwards to the wrapped file.
pub trait FileHooks: Send + Sync + Debug {
    /// Overrides [`File::write_at`].
    fn write_at(&self, file: &dyn File, buf: &[u8], offset: u64) -> io::Result<usize> {
        file.write_at(buf, offset)
    }

    /// Overrides [`File::set_len`].
    fn set_len(&self, file: &dyn File, len_bytes: u64) -> io::Result<()> {
        file.set_len(len_bytes)
    }

    /// Overrides [`File::sync_data`].
    fn sync_data(&self, file: &dyn File) -> io::Result<()> {
        file.sync_data()
    }

    /// Overrides [`File::sync_all`].
    fn sync_all(&self, file: &dyn File) -> io::Result<()> {
        file.sync_all()
    }

    /// Overrides [`File::try_lock`].
    fn try_lock(&self, file: &dyn File, kind: LockKind) -> io::Result<()> {
        file.try_lock(kind)
    }

    /// Overrides [`File::find_lock`].
    fn find_lock(
        &self,
        file: &dyn File,
        bytes: Range<u64>,
        lock: RangeLock,
    ) -> io::Result<Option<Range<u64>>> {
        file.find_lock(bytes, lock)
    }

    /// Whether [`File::as_mappable`] returns the file. If not, engines read it through [`File::read_at`].
    fn allows_mapping(&self) -> bool {
        true
    }
}

/// Wraps a [`DynFs`] with [`FsHooks`], or a `Box<dyn File>` with [`FileHooks`].
///
/// ```
/// use std::io;
/// use varve_vfs::{File, Fs, FsHooks, Hooked, OpenOptions, RealFs};
///
/// /// A file system on which nothing can be opened.
/// #[derive(Debug)]
/// struct Closed;
///
/// impl FsHooks for Closed {
///     fn open(&self, _: &dyn Fs, _: &std::path::Path, _: OpenOptions) -> io::Result<Box<dyn File>> {
///         Err(io::ErrorKind::PermissionDenied.into())
///     }
/// }
///
/// let fs = Hooked::new(RealFs::shared(), Closed);
/// assert!(fs.open("/etc/hosts".as_ref(), OpenOptions::read_only()).is_err());
/// ```
#[derive(Debug)]
pub struct Hooked<T, H> {
    inner: T,
    hooks: H,
}

impl<T, H> Hooked<T, H> {
    /// Wraps `inner` with `hooks`.
    pub const fn new(inner: T, hooks: H) -> Self {
        Self { inner, hooks }
    }
}

impl<H: FsHooks> Fs for Hooked<DynFs, H> {
    fn open(&self, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        self.hooks.open(&*self.inner, path, options)
    }

    fn create_dir_all(&self, path: &Path, mode: u32) -> io::Result<()> {
        self.hooks.create_dir_all(&*self.inner, path, mode)
    }

    fn create_child_dir(&self, path: &Path, mode: u32) -> io::Result<()> {
        self.hooks.create_child_dir(&*self.inner, path, mode)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<String>> {
        self.inner.read_dir(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.hard_link(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.hooks.sync_dir(&*self.inner, path)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.inner.metadata(path)
    }

    fn canonicalize(&self, path: &Path) -> io::Result<PathBuf> {
        self.hooks.canonicalize(&*self.inner, path)
    }

    fn working_dir(&self) -> Option<PathBuf> {
        self.inner.working_dir()
    }
}

impl<H: FileHooks> File for Hooked<Box<dyn File>, H> {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.inner.read_at(buf, offset)
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        self.hooks.write_at(&*self.inner, buf, offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.hooks.set_len(&*self.inner, len_bytes)
    }

    fn allocate(&self, len_bytes: u64) -> io::Result<()> {
        self.inner.allocate(len_bytes)
    }

    fn allocated_bytes(&self) -> io::Result<Option<u64>> {
        self.inner.allocated_bytes()
    }

    fn sync_data(&self) -> io::Result<()> {
        self.hooks.sync_data(&*self.inner)
    }

    fn sync_all(&self) -> io::Result<()> {
        self.hooks.sync_all(&*self.inner)
    }

    fn try_lock(&self, kind: LockKind) -> io::Result<()> {
        self.hooks.try_lock(&*self.inner, kind)
    }

    fn try_lock_shared(&self) -> io::Result<()> {
        self.inner.try_lock_shared()
    }

    fn try_lock_range(&self, bytes: Range<u64>, lock: RangeLock) -> io::Result<()> {
        self.inner.try_lock_range(bytes, lock)
    }

    fn find_lock(&self, bytes: Range<u64>, lock: RangeLock) -> io::Result<Option<Range<u64>>> {
        self.hooks.find_lock(&*self.inner, bytes, lock)
    }

    fn as_real(&self) -> Option<&std::fs::File> {
        self.inner.as_real()
    }

    fn as_mappable(&self) -> Option<&std::fs::File> {
        self.inner
            .as_mappable()
            .filter(|_| self.hooks.allows_mapping())
    }
}
