//! The operating system's file system.
//!
//! Called from whatever thread owns a file; no state of its own, so a [`RealFs`] costs nothing.
//!
//! # Failure model
//! Errors are the kernel's, unchanged, except `EINTR`, which is retried here: a signal that lands
//! in the middle of an `fdatasync` says nothing about the disk.
//!
//! # Not here
//! What a sequence of calls guarantees after a power cut: `docs/formats/vfs.md`.
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use rustix::fs::FlockOperation;
use rustix::io::Errno;

use crate::fs::{DynFs, File, Fs, LockKind, Metadata, OpenOptions};

#[cfg(not(target_os = "macos"))]
mod linux;
#[cfg(target_os = "macos")]
mod macos;
#[cfg(test)]
mod tests;

#[cfg(not(target_os = "macos"))]
use linux as os;
#[cfg(target_os = "macos")]
use macos as os;

/// The operating system's file system.
///
/// ```
/// # let scratch = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&scratch).unwrap();
/// use varve_vfs::{Fs, OpenOptions, RealFs};
///
/// let file = RealFs.open("log".as_ref(), OpenOptions::create())?;
/// file.write_all_at(b"first line\n", 0)?;
/// file.sync_data()?; // the bytes are durable
/// RealFs.sync_dir(".".as_ref())?; // and so is the name
/// assert_eq!(file.len()?, 11);
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct RealFs;

impl RealFs {
    /// A shared handle.
    pub fn shared() -> DynFs {
        Arc::new(Self)
    }
}

#[derive(Debug)]
struct RealFile {
    file: fs::File,
    /// The process that locked the file through this handle, or 0.
    locked_by: AtomicU32,
}

impl Drop for RealFile {
    /// Closing alone would leave the lock with any child process that is between `fork` and `exec`, so reopening the
    /// file could fail whenever another thread starts a program.
    fn drop(&mut self) {
        let locked_by = *self.locked_by.get_mut();
        if locked_by != 0 && locked_by == std::process::id() {
            os::unlock(&self.file);
        }
    }
}

/// Repeats a call that a signal interrupted.
fn retry<T>(mut call: impl FnMut() -> Result<T, Errno>) -> io::Result<T> {
    loop {
        match call() {
            Err(Errno::INTR) => {}
            other => return other.map_err(io::Error::from),
        }
    }
}

/// Takes an exclusive BSD lock; `WouldBlock` when it is taken.
fn try_flock(file: &fs::File) -> io::Result<()> {
    retry(|| rustix::fs::flock(file, FlockOperation::NonBlockingLockExclusive))
}

/// Releases a BSD lock. After a failure, closing the file releases it.
fn unlock_flock(file: &fs::File) {
    drop(retry(|| rustix::fs::flock(file, FlockOperation::Unlock)));
}

/// Grows a file to at least `len_bytes`.
fn extend(file: &fs::File, len_bytes: u64) -> io::Result<()> {
    if file.metadata()?.len() < len_bytes {
        retry(|| rustix::fs::ftruncate(file, len_bytes))?;
    }
    Ok(())
}

impl File for RealFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        loop {
            match self.file.read_at(buf, offset) {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                other => return other,
            }
        }
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        loop {
            match self.file.write_at(buf, offset) {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                other => return other,
            }
        }
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        retry(|| rustix::fs::ftruncate(&self.file, len_bytes))
    }

    fn allocate(&self, len_bytes: u64) -> io::Result<()> {
        if len_bytes == 0 {
            return Ok(());
        }
        os::allocate(&self.file, len_bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        os::sync_data(&self.file)
    }

    fn sync_all(&self) -> io::Result<()> {
        os::sync_all(&self.file)
    }

    fn try_lock(&self, kind: LockKind) -> io::Result<()> {
        match kind {
            LockKind::OpenFileDescription => os::try_ofd(&self.file),
            LockKind::Flock => try_flock(&self.file),
        }?;
        self.locked_by.store(std::process::id(), Ordering::Relaxed);
        Ok(())
    }

    fn as_real(&self) -> Option<&fs::File> {
        Some(&self.file)
    }
}

fn is_read_only(dir: &fs::File) -> bool {
    use rustix::fs::{StatVfsMountFlags, fstatvfs};
    fstatvfs(dir).is_ok_and(|found| found.f_flag.contains(StatVfsMountFlags::RDONLY))
}

impl Fs for RealFs {
    fn working_dir(&self) -> Option<std::path::PathBuf> {
        // If it was deleted, relative paths stay as they are.
        Some(std::env::current_dir().unwrap_or_default())
    }

    fn open(&self, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        let file = fs::OpenOptions::new()
            .read(options.read)
            .write(options.write)
            .create(options.create)
            .create_new(options.create_new)
            .truncate(options.truncate)
            .mode(options.mode)
            .open(path)?;
        Ok(Box::new(RealFile {
            file,
            locked_by: AtomicU32::new(0),
        }))
    }

    fn create_dir_all(&self, path: &Path, mode: u32) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(mode).create(path)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(path)? {
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        match fs::File::open(path) {
            Ok(dir) => match os::sync_all(&dir) {
                // A file system that is never writable, such as squashfs, has no fsync, but can hold a writable mount
                // point. EROFS stays an error, because a disk that failed is remounted read-only.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput && is_read_only(&dir) => {
                    Ok(())
                }
                synced => synced,
            },
            // A directory that can be entered but not listed cannot be opened either.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied && path.is_dir() => {
                // Unless it is writable, this process has not changed it.
                if rustix::fs::access(path, rustix::fs::Access::WRITE_OK).is_ok() {
                    rustix::fs::sync();
                }
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let meta = fs::metadata(path)?;
        Ok(Metadata {
            len_bytes: meta.len(),
            is_dir: meta.is_dir(),
            mode: meta.permissions().mode() & 0o777,
        })
    }
}
