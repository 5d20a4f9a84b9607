//! A staging directory that concurrent attempts cannot take from each other.
use std::io;
use std::path::{Path, PathBuf};

use super::{create_dir_all, place_dir, temporary_for};
use crate::fs::{File, Fs, LockKind, OpenOptions, parent_dir};
use crate::real::file_stat::FileStat;

/// A locked, empty directory in which to prepare a new one. Dropping it before [`place`](Self::place) deletes it.
///
/// It has no lock on a file system that cannot lock directories, such as NFS. Windows cannot open them, so a file next to
/// the directory is locked instead.
#[derive(Debug)]
pub struct StagedDir<'a> {
    fs: &'a dyn Fs,
    path: PathBuf,
    target: &'a Path,
    is_placed: bool,
    _lock: Option<Lock<'a>>,
}

impl<'a> StagedDir<'a> {
    /// Creates the directory next to `target`, with permission bits `mode`, or empties that of an interrupted attempt.
    ///
    /// # Errors
    /// `AlreadyExists` if `target` exists or another attempt is creating it, or another I/O error.
    pub fn create(fs: &'a dyn Fs, target: &'a Path, mode: u32) -> io::Result<Self> {
        reject_existing(fs, target)?;
        // Its contents are deleted, so it needs a name that no user would choose.
        let path = temporary_for(target)?.with_added_extension("varve-staging");
        create_dir_all(fs, &parent_dir(target), mode)?;
        fs.create_dir_all(&path, mode)?;
        let staged = Self {
            _lock: lock(fs, &path)?,
            fs,
            path,
            target,
            is_placed: false,
        };
        // The lock's last owner may have finished meanwhile.
        reject_existing(fs, target)?;
        fs.create_dir_all(&staged.path, mode)?;
        for name in fs.read_dir(&staged.path)? {
            let leftover = staged.path.join(name);
            if fs.metadata(&leftover)?.is_dir {
                fs.remove_dir_all(&leftover)?;
            } else {
                fs.remove_file(&leftover)?;
            }
        }
        Ok(staged)
    }

    /// Where to write the files.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Atomically and durably renames the directory to its target. Its files must already be synced.
    pub fn place(mut self) -> io::Result<()> {
        place_dir(self.fs, &self.path, self.target)?;
        self.is_placed = true;
        Ok(())
    }
}

impl Drop for StagedDir<'_> {
    fn drop(&mut self) {
        if !self.is_placed {
            // After a failure, the next attempt empties it.
            drop(self.fs.remove_dir_all(&self.path));
        }
    }
}

fn reject_existing(fs: &dyn Fs, target: &Path) -> io::Result<()> {
    if fs.exists(target)? {
        return Err(io::ErrorKind::AlreadyExists.into());
    }
    Ok(())
}

#[derive(Debug)]
struct Lock<'a> {
    fs: &'a dyn Fs,
    /// The lock file, if the directory itself is not locked.
    file: Option<PathBuf>,
    _handle: Box<dyn File>,
}

impl Drop for Lock<'_> {
    fn drop(&mut self) {
        if let Some(path) = &self.file {
            // After a failure, the next attempt reuses it.
            drop(self.fs.remove_file(path));
        }
    }
}

fn lock<'a>(fs: &'a dyn Fs, dir: &Path) -> io::Result<Option<Lock<'a>>> {
    let taken = |why| io::Error::new(io::ErrorKind::AlreadyExists, why);
    let (handle, file) = match fs.open(dir, OpenOptions::read_only()) {
        Err(error) if error.kind() == io::ErrorKind::IsADirectory => return Ok(None),
        // A lock file inside the directory would prevent the rename.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            let path = dir.with_added_extension("lock");
            (fs.open(&path, OpenOptions::create())?, Some(path))
        }
        opened => (opened?, None),
    };
    // Emptying it would delete another directory's files.
    if handle.as_real().is_some() && fs.working_dir().unwrap_or_default().join(dir).is_symlink() {
        return Err(taken("its staging directory is a symbolic link"));
    }
    let locked = handle.try_lock(LockKind::Flock);
    // The lock's last owner may have deleted it.
    if locked.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
        || FileStat::of(&*handle)?.is_some_and(|found| found.links == 0)
    {
        return Err(taken("another attempt is creating it"));
    }
    Ok(Some(Lock {
        fs,
        file,
        _handle: handle,
    }))
}
