//! The operating system's file system.
//!
//! Called from whatever thread owns a file; no state of its own, so a [`RealFs`] costs nothing.
//!
//! # Failure model
//! Errors are the kernel's, unchanged, except `EINTR` and Windows' sharing violations, which are retried here: neither
//! says anything about the disk. An error for a feature that the file system lacks keeps its kind, and names the feature.
//!
//! # Not here
//! What a sequence of calls guarantees after a power cut: `docs/formats/vfs.md`.
use std::fs;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::fs::{DynFs, File, Fs, LockKind, Metadata, OpenOptions, RangeLock};

#[cfg(target_vendor = "apple")]
mod apple;
pub(crate) mod file_stat;
#[cfg(any(target_os = "linux", target_os = "android"))]
mod linux;
mod platform;
#[cfg(unix)]
mod portable;
#[cfg(test)]
mod tests;
#[cfg(unix)]
pub(crate) mod unix;
#[cfg(windows)]
pub(crate) mod windows;

use platform::{Lock, Platform};
#[cfg(unix)]
pub(crate) use unix as os;
#[cfg(windows)]
pub(crate) use windows as os;

cfg_select! {
    any(target_os = "linux", target_os = "android") => { use linux::Linux as Native; }
    target_vendor = "apple" => { use apple::Apple as Native; }
    unix => { use portable::Portable as Native; }
    windows => { use windows::Windows as Native; }
}

const RANGE_LOCKS: &str = "open-file-description locks on byte ranges";

/// Whether an operation failed because the process or the system has too many open files. No
/// [`ErrorKind`](io::ErrorKind) says so.
pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    let code = error.raw_os_error();
    code.is_some_and(|code| os::OUT_OF_DESCRIPTORS.contains(&code))
}

/// Adds `feature` to an error that means that the file system lacks it. "Invalid argument" alone does not say so.
pub(crate) fn name_missing(feature: &'static str) -> impl Fn(io::Error) -> io::Error {
    move |error| match error.raw_os_error() {
        Some(code) if os::UNSUPPORTED.contains(&code) => io::Error::new(
            error.kind(),
            format!("the file system does not support {feature}: {error}"),
        ),
        _ => error,
    }
}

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
struct RealFile<P: Platform> {
    file: fs::File,
    platform: P,
    /// The process that locked the file through this handle, or 0.
    locked_by: AtomicU32,
}

impl<P: Platform> RealFile<P> {
    fn open(path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        let mut flags = fs::OpenOptions::new();
        flags
            .read(options.read)
            .write(options.write)
            .create(options.create)
            .create_new(options.create_new)
            .truncate(options.truncate);
        Ok(Box::new(Self {
            file: os::open(path, &mut flags, options.mode)?,
            platform: P::default(),
            locked_by: AtomicU32::new(0),
        }))
    }

    fn lock(&self, lock: Lock) -> io::Result<()> {
        let locked = self.platform.try_lock(&self.file, lock);
        locked.map_err(name_missing("file locks"))?;
        self.locked_by.store(std::process::id(), Ordering::Relaxed);
        Ok(())
    }
}

impl<P: Platform> Drop for RealFile<P> {
    /// Closing alone would leave the lock with any child process that is between `fork` and `exec`, so reopening the
    /// file could fail whenever another thread starts a program. Windows may release it late, too.
    fn drop(&mut self) {
        let locked_by = *self.locked_by.get_mut();
        if locked_by != 0 && locked_by == std::process::id() {
            self.platform.unlock(&self.file);
        }
    }
}

impl<P: Platform> File for RealFile<P> {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        os::read_at(&self.file, buf, offset)
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        os::write_at(&self.file, buf, offset)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.file.set_len(len_bytes)
    }

    fn allocate(&self, len_bytes: u64) -> io::Result<()> {
        if len_bytes == 0 {
            return Ok(());
        }
        P::allocate(&self.file, len_bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        P::sync_data(&self.file).map_err(name_missing("syncing files"))
    }

    fn sync_all(&self) -> io::Result<()> {
        P::sync_all(&self.file).map_err(name_missing("syncing files"))
    }

    fn try_lock(&self, kind: LockKind) -> io::Result<()> {
        self.lock(Lock::Exclusive(kind))
    }

    fn try_lock_shared(&self) -> io::Result<()> {
        self.lock(Lock::Shared)
    }

    fn try_lock_range(&self, bytes: Range<u64>, lock: RangeLock) -> io::Result<()> {
        P::try_lock_range(&self.file, bytes, lock).map_err(name_missing(RANGE_LOCKS))?;
        self.locked_by.store(std::process::id(), Ordering::Relaxed);
        Ok(())
    }

    fn find_lock(&self, bytes: Range<u64>, lock: RangeLock) -> io::Result<Option<Range<u64>>> {
        P::find_lock(&self.file, bytes, lock).map_err(name_missing(RANGE_LOCKS))
    }

    fn as_real(&self) -> Option<&fs::File> {
        Some(&self.file)
    }
}

impl Fs for RealFs {
    fn working_dir(&self) -> Option<std::path::PathBuf> {
        // If it was deleted, relative paths stay as they are.
        Some(std::env::current_dir().unwrap_or_default())
    }

    fn open(&self, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        RealFile::<Native>::open(path, options)
    }

    fn create_dir_all(&self, path: &Path, mode: u32) -> io::Result<()> {
        os::dir_builder(mode).recursive(true).create(path)
    }

    fn create_child_dir(&self, path: &Path, mode: u32) -> io::Result<()> {
        match os::dir_builder(mode).create(path) {
            Err(_) if path.is_dir() => Ok(()),
            created => created,
        }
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
        os::change_name(|| fs::rename(from, to)).map_err(|error| {
            if error.kind() != io::ErrorKind::CrossesDevices || !from.is_dir() {
                return error;
            }
            let what = "a directory cannot be renamed across volumes, or if it is part of a container image";
            io::Error::new(error.kind(), format!("{what}: {error}"))
        })
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        os::change_name(|| fs::remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        os::change_name(|| fs::remove_dir_all(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        os::sync_dir(path, Native::sync_all).map_err(name_missing("syncing directories"))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let meta = fs::metadata(path)?;
        Ok(Metadata {
            len_bytes: meta.len(),
            is_dir: meta.is_dir(),
            mode: os::mode(&meta),
        })
    }
}
