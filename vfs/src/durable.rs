//! Crash-safe file operations, built on the contract of [`Fs`].
//!
//! After an error or a crash, [`write_file`] and [`place_dir`] leave either the old or the new state.
use std::io;
use std::path::{Path, PathBuf};

use crate::fs::{Fs, OpenOptions, parent_dir};

mod staged;

pub use staged::StagedDir;

/// The name prefix of the temporary files of [`write_file`]. etcd and Varve delete such files from the snapshot
/// directory at startup.
pub const TEMPORARY_PREFIX: &str = "tmp";

/// Bytes of a file that are copied together.
const COPY_BYTES: usize = 1 << 20;

/// Atomically and durably replaces the file at `path`, with permission bits `mode`.
///
/// It writes and syncs a temporary file in the same directory, renames it to `path` and syncs the directory. An
/// error or a crash leaves the old or the new file. It can also leave the temporary file, which the next call
/// overwrites. That file's name is [`TEMPORARY_PREFIX`], a dot and the final name.
///
/// ```
/// # let scratch = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&scratch).unwrap();
/// use varve_vfs::{Fs, RealFs, durable};
///
/// durable::write_file(&RealFs, "settings".as_ref(), b"level = info", 0o600)?;
/// assert_eq!(RealFs.read("settings".as_ref())?, b"level = info");
/// # Ok::<(), std::io::Error>(())
/// ```
pub fn write_file(fs: &dyn Fs, path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let temporary = temporary_for(path)?;
    let written =
        write_temporary(fs, &temporary, bytes, mode).and_then(|()| fs.rename(&temporary, path));
    if let Err(e) = written {
        // Nothing was promised yet; the error that matters is the first one.
        drop(fs.remove_file(&temporary));
        return Err(e);
    }
    fs.sync_dir(&parent_dir(path))
}

/// Creates a directory and its missing parents with permission bits `mode`, and makes their names durable, including one
/// that an interrupted call has left.
pub fn create_dir_all(fs: &dyn Fs, path: &Path, mode: u32) -> io::Result<()> {
    // Each level is durable before the next is created, so only the innermost existing one is in doubt.
    let mut missing = Vec::new();
    for level in path.ancestors().filter(|level| level.file_name().is_some()) {
        if fs.exists(level)? {
            sync_parent(fs, &parent_dir(level))?;
            break;
        }
        missing.push(level);
    }
    for level in missing.into_iter().rev() {
        fs.create_dir_all(level, mode)?;
        fs.sync_dir(&parent_dir(level))?;
    }
    // This fails if `path` is a file.
    fs.create_dir_all(path, mode)
}

/// Makes an existing directory's entries and its own name durable.
#[doc(hidden)]
pub fn sync_dir_and_name(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    fs.sync_dir(dir)?;
    // `dir` may be `.` or a symbolic link. The simulated disk has neither links nor `..`.
    let parent = dir.join("..");
    if fs.exists(&parent).unwrap_or(false) {
        sync_parent(fs, &parent)
    } else {
        sync_parent(fs, &parent_dir(dir))
    }
}

/// The parent of a directory that someone else created may be unreadable, or on a file system that cannot sync, such as autofs.
fn sync_parent(fs: &dyn Fs, parent: &Path) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem, Unsupported};
    fs.sync_dir(parent).or_else(|error| match error.kind() {
        InvalidInput | PermissionDenied | ReadOnlyFilesystem | Unsupported => Ok(()),
        _ => Err(error),
    })
}

/// Creates a staging directory next to `path`, with permission bits `mode`. Fill it, and then call [`place_dir`] to
/// create `path` atomically. Leftovers from an interrupted attempt are removed, so use [`StagedDir`] if another attempt
/// may still be running.
///
/// # Errors
/// `AlreadyExists` if `path` exists, or another I/O error.
///
/// # Examples
/// ```
/// # let scratch = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&scratch).unwrap();
/// use varve_vfs::{Fs, OpenOptions, RealFs, durable};
///
/// let staged = durable::stage_dir(&RealFs, "backup".as_ref(), 0o700)?;
/// let file = RealFs.open(&staged.join("data"), OpenOptions::create_new())?;
/// file.write_all_at(b"all of it", 0)?;
/// file.sync_data()?;
/// durable::place_dir(&RealFs, &staged, "backup".as_ref())?; // `backup` appears atomically
/// assert_eq!(RealFs.read("backup/data".as_ref())?, b"all of it");
/// # Ok::<(), std::io::Error>(())
/// ```
pub fn stage_dir(fs: &dyn Fs, path: &Path, mode: u32) -> io::Result<PathBuf> {
    if fs.exists(path)? {
        return Err(io::ErrorKind::AlreadyExists.into());
    }
    let staged = temporary_for(path)?;
    if fs.exists(&staged)? {
        fs.remove_dir_all(&staged)?;
    }
    create_dir_all(fs, &parent_dir(path), mode)?;
    fs.create_dir_all(&staged, mode)?;
    Ok(staged)
}

/// Atomically and durably renames a directory from [`stage_dir`] to `path`. Its files must already be synced.
pub fn place_dir(fs: &dyn Fs, staged: &Path, path: &Path) -> io::Result<()> {
    fs.sync_dir(staged)?;
    fs.rename(staged, path)?;
    fs.sync_dir(&parent_dir(path))
}

/// Hard-links an immutable file, or creates a synced copy if linking is impossible, for example across file
/// systems. Returns whether it created a link. The caller must sync the destination directory.
pub fn link_or_copy(fs: &dyn Fs, from: &Path, to: &Path) -> io::Result<bool> {
    match fs.hard_link(from, to) {
        Ok(()) => Ok(true),
        Err(e) if has_no_links(&e) => copy(fs, from, to).map(|()| false),
        Err(e) => Err(e),
    }
}

/// Whether the error says that these two names cannot share a file. `PermissionDenied` is what file systems without
/// links say, and those that protect files of other users.
fn has_no_links(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::Unsupported
            | io::ErrorKind::CrossesDevices
            | io::ErrorKind::TooManyLinks
            | io::ErrorKind::PermissionDenied
    )
}

fn copy(fs: &dyn Fs, from: &Path, to: &Path) -> io::Result<()> {
    let source = fs.open(from, OpenOptions::read_only())?;
    let copy = fs.open(to, OpenOptions::create_new())?;
    let mut buf = vec![0; COPY_BYTES];
    let mut at = 0;
    loop {
        let n = source.read_at(&mut buf, at)?;
        if n == 0 {
            return copy.sync_data();
        }
        copy.write_all_at(&buf[..n], at)?;
        at += n as u64;
    }
}

fn temporary_for(path: &Path) -> io::Result<PathBuf> {
    let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    let mut temporary = std::ffi::OsString::from(TEMPORARY_PREFIX);
    temporary.push(".");
    temporary.push(name);
    Ok(path.with_file_name(temporary))
}

fn write_temporary(fs: &dyn Fs, path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let file = fs.open(path, OpenOptions::create_truncate().with_mode(mode))?;
    file.write_all_at(bytes, 0)?;
    file.sync_all()
}
