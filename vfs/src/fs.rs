//! The two traits every byte on disk goes through.
//!
//! Called by `wal`, `snap`, `backend-btree` and the server's start-up; implemented by
//! [`RealFs`](crate::RealFs) and, with feature `sim`, by the simulated disk.
//!
//! # Contract
//! 1. A write is durable only after [`File::sync_data`] or [`File::sync_all`] on that file returned `Ok`.
//! 2. A created, renamed or removed *name* is durable only after [`Fs::sync_dir`] on its directory.
//! 3. After a failed write or sync the content of the file on disk is unknown; callers refuse further
//!    writes until they have reopened and verified the file.
//! 4. All I/O is positioned: there is no cursor, so one handle may be used from several threads.
use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A 32-bit address space is too small. Windows can neither map beyond the end of a file nor shorten a mapped one, and on
/// some Unix systems a map does not see later writes.
const MAPS_FILES: bool = cfg!(all(
    target_pointer_width = "64",
    any(
        target_os = "linux",
        target_os = "android",
        target_vendor = "apple"
    )
));

/// Options for opening a file, with the semantics of `open(2)`.
///
/// ```
/// use varve_vfs::OpenOptions;
///
/// let secret = OpenOptions::create_new().with_mode(0o400);
/// assert!(secret.create_new && secret.write);
/// assert_eq!(secret.mode, 0o400);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenOptions {
    /// Open for reading.
    pub read: bool,
    /// Open for writing.
    pub write: bool,
    /// Create the file when it does not exist.
    pub create: bool,
    /// Create the file and fail with `AlreadyExists` when it exists.
    pub create_new: bool,
    /// Truncate an existing file to zero length.
    pub truncate: bool,
    /// Permission bits of a file created by this call, before the umask. Windows ignores them.
    pub mode: u32,
}

impl OpenOptions {
    /// Read an existing file.
    pub const fn read_only() -> Self {
        Self {
            read: true,
            write: false,
            create: false,
            create_new: false,
            truncate: false,
            mode: 0o600,
        }
    }

    /// Read and write an existing file.
    pub const fn read_write() -> Self {
        Self {
            write: true,
            ..Self::read_only()
        }
    }

    /// Read and write; create the file (mode 0600) when it is missing.
    pub const fn create() -> Self {
        Self {
            create: true,
            ..Self::read_write()
        }
    }

    /// Read and write a file that this call creates (mode 0600).
    pub const fn create_new() -> Self {
        Self {
            create_new: true,
            ..Self::read_write()
        }
    }

    /// Read and write; create the file or truncate an existing one.
    pub const fn create_truncate() -> Self {
        Self {
            truncate: true,
            ..Self::create()
        }
    }

    /// Sets the permission bits.
    #[must_use]
    pub const fn with_mode(self, mode: u32) -> Self {
        Self { mode, ..self }
    }
}

/// The type of a file lock. etcd uses both on Linux. On other systems, both are the same lock.
///
/// ```
/// # let scratch = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&scratch).unwrap();
/// use varve_vfs::{Fs, LockKind, OpenOptions, RealFs};
///
/// let file = RealFs.open("db".as_ref(), OpenOptions::create())?;
/// file.try_lock(LockKind::Flock)?; // `WouldBlock` while another handle has it
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockKind {
    /// Exclusive open-file-description lock over the whole file (`F_OFD_SETLK`): WAL segments.
    OpenFileDescription,
    /// Exclusive BSD `flock`: the bbolt database file.
    Flock,
}

/// The lock that a handle has on a range of bytes. See [`File::try_lock_range`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RangeLock {
    /// No lock.
    Unlocked,
    /// It conflicts only with an exclusive lock.
    Shared,
    /// It needs a handle that is open for writing.
    Exclusive,
}

pub(crate) fn no_range_locks() -> io::Error {
    let what = "the file system does not support open-file-description locks on byte ranges";
    io::Error::new(io::ErrorKind::Unsupported, what)
}

/// File or directory metadata, returned by [`Fs::metadata`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metadata {
    /// Length in bytes (of a directory: unspecified).
    pub len_bytes: u64,
    /// Whether the path is a directory.
    pub is_dir: bool,
    /// The lower nine permission bits. The simulated disk applies no umask. Windows reports only whether it is read-only.
    pub mode: u32,
}

/// An open file with positional I/O.
///
/// OS errors are returned unchanged, except that one for a missing feature also names it.
/// After a failed write or sync, reopen and verify the file; see the
/// [invariants](crate#invariants).
pub trait File: Send + Sync + Debug {
    /// Reads at `offset`; returns how many bytes were read, 0 at or after the end.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Writes at `offset` and returns the number of bytes written, which can be short. Writing past the end extends
    /// the file.
    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize>;

    /// Length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Whether the file has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Truncates or zero-extends the file to `len_bytes`.
    fn set_len(&self, len_bytes: u64) -> io::Result<()>;

    /// Reserves space so that the file is at least `len_bytes` long; new bytes read as zero
    /// (`fallocate` mode 0, with `ftruncate` where the file system has none).
    fn allocate(&self, len_bytes: u64) -> io::Result<()>;

    /// The disk space that the file occupies, or `None` if the system does not report it. The default asks the
    /// [real file](Self::as_real), so a wrapper that hides that file should forward this.
    fn allocated_bytes(&self) -> io::Result<Option<u64>> {
        #[cfg(unix)]
        if let Some(file) = self.as_real() {
            // `st_blocks` has this unit on every file system.
            let blocks = std::os::unix::fs::MetadataExt::blocks(&file.metadata()?);
            return Ok(Some(blocks.saturating_mul(512)));
        }
        Ok(None)
    }

    /// Makes the content and the length durable (`fdatasync`, or `F_FULLFSYNC` on macOS).
    fn sync_data(&self) -> io::Result<()>;

    /// Makes the content and all metadata durable (`fsync`, or `F_FULLFSYNC` on macOS).
    fn sync_all(&self) -> io::Result<()>;

    /// Acquires an exclusive lock, or fails with `WouldBlock` if another handle holds it. Dropping the handle
    /// releases the lock.
    fn try_lock(&self, kind: LockKind) -> io::Result<()>;

    /// Acquires the shared form of [`LockKind::Flock`], or fails with `WouldBlock` if another handle holds the exclusive
    /// form. The handle may be read-only. The default implementation acquires the exclusive form.
    fn try_lock_shared(&self) -> io::Result<()> {
        self.try_lock(LockKind::Flock)
    }

    /// Sets this handle's advisory lock on a nonempty range of bytes, which may lie beyond the end of the file. Fails with
    /// `WouldBlock` if another handle has a conflicting one. Dropping the handle releases its locks.
    ///
    /// These locks are independent of [`LockKind::Flock`]. Only 64-bit Linux and the simulated disk have them, and the default
    /// implementation returns `Unsupported`.
    fn try_lock_range(&self, _bytes: Range<u64>, _lock: RangeLock) -> io::Result<()> {
        Err(no_range_locks())
    }

    /// The range of any one lock of another handle that would make [`try_lock_range`](Self::try_lock_range) fail.
    fn find_lock(&self, _bytes: Range<u64>, _lock: RangeLock) -> io::Result<Option<Range<u64>>> {
        Err(no_range_locks())
    }

    /// The underlying OS file, if any.
    fn as_real(&self) -> Option<&std::fs::File> {
        None
    }

    /// The underlying OS file, if it may be memory-mapped. Mapping a file installs a SIGBUS handler.
    ///
    /// Files are mapped only on 64-bit Linux, Android and Apple systems.
    fn as_mappable(&self) -> Option<&std::fs::File> {
        self.as_real().filter(|_| MAPS_FILES)
    }

    /// Reads exactly `buf.len()` bytes or fails with `UnexpectedEof`.
    fn read_exact_at(&self, mut buf: &mut [u8], mut offset: u64) -> io::Result<()> {
        while !buf.is_empty() {
            match self.read_at(buf, offset) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(n) => {
                    buf = &mut buf[n..];
                    offset += n as u64;
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    /// Writes all of `buf` at `offset`.
    fn write_all_at(&self, mut buf: &[u8], mut offset: u64) -> io::Result<()> {
        while !buf.is_empty() {
            match self.write_at(buf, offset) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(n) => {
                    buf = &buf[n..];
                    offset += n as u64;
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }
}

/// A file system, shared as [`DynFs`].
///
/// OS errors are returned unchanged, except that one for a missing feature also names it.
/// The [invariants](crate#invariants) define when a change is durable.
pub trait Fs: Send + Sync + Debug {
    /// Opens a file.
    fn open(&self, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>>;

    /// Creates a directory and its missing parents with permission bits `mode`.
    fn create_dir_all(&self, path: &Path, mode: u32) -> io::Result<()>;

    /// Creates a directory if it is missing, but never its parent. A missing parent may be a volume that is not
    /// mounted, and data must not be written below its mount point.
    ///
    /// The default checks the parent and calls [`create_dir_all`](Self::create_dir_all), which is not atomic. A wrapper
    /// should forward this.
    fn create_child_dir(&self, path: &Path, mode: u32) -> io::Result<()> {
        self.metadata(&parent_dir(path))?;
        self.create_dir_all(path, mode)
    }

    /// The names in a directory, sorted bytewise; names that are not UTF-8 are left out.
    fn read_dir(&self, path: &Path) -> io::Result<Vec<String>>;

    /// Renames a file or directory, replacing an existing file.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Creates a hard link. Fails with `AlreadyExists` if `to` exists.
    ///
    /// The default implementation returns `Unsupported`, in which case
    /// [`durable::link_or_copy`](crate::durable::link_or_copy) copies the file.
    fn hard_link(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Removes a file.
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// Removes a directory and everything in it.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;

    /// Makes the names in a directory durable (`fsync` on the directory).
    fn sync_dir(&self, path: &Path) -> io::Result<()>;

    /// Returns the metadata of `path`, or `NotFound`.
    fn metadata(&self, path: &Path) -> io::Result<Metadata>;

    /// Whether `path` exists.
    fn exists(&self, path: &Path) -> io::Result<bool> {
        match self.metadata(path) {
            Ok(_) => Ok(true),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(e) => Err(e),
        }
    }

    /// The directory that relative paths start at, if that can change. See [`anchor`](crate::anchor).
    fn working_dir(&self) -> Option<PathBuf> {
        None
    }

    /// Resolves symbolic links. A file system without a [working directory](Self::working_dir), such as the simulated
    /// disk, returns `Unsupported`.
    ///
    /// The default resolves the path on the real file system, so override it if you have a working directory and
    /// translate paths.
    fn canonicalize(&self, path: &Path) -> io::Result<PathBuf> {
        let dir = self.working_dir().ok_or(io::ErrorKind::Unsupported)?;
        dir.join(path).canonicalize()
    }

    /// Reads a whole file.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let file = self.open(path, OpenOptions::read_only())?;
        let len = usize::try_from(file.len()?).map_err(io::Error::other)?;
        let mut buf = vec![0; len];
        file.read_exact_at(&mut buf, 0)?;
        Ok(buf)
    }
}

/// A shared file system.
pub type DynFs = Arc<dyn Fs>;

/// Returns the parent of `path`, or the current directory for a bare file name.
pub fn parent_dir(path: &Path) -> PathBuf {
    match path.parent() {
        Some(p) if !p.as_os_str().is_empty() => p.to_path_buf(),
        _ => PathBuf::from("."),
    }
}
