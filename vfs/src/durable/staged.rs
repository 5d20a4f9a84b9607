//! A staging directory that concurrent attempts cannot take from each other.
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use super::{create_dir_all, place_dir, temporary_for};
use crate::fs::{File, Fs, LockKind, OpenOptions, parent_dir};

/// A locked, empty directory in which to prepare a new one. Dropping it before [`place`](Self::place) deletes it.
///
/// It has no lock on a file system that cannot lock directories, such as NFS.
#[derive(Debug)]
pub struct StagedDir<'a> {
    fs: &'a dyn Fs,
    path: PathBuf,
    target: &'a Path,
    is_placed: bool,
    _lock: Option<Box<dyn File>>,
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

fn lock(fs: &dyn Fs, dir: &Path) -> io::Result<Option<Box<dyn File>>> {
    let taken = |why| io::Error::new(io::ErrorKind::AlreadyExists, why);
    let concurrent = || taken("another attempt is creating it");
    let handle = match fs.open(dir, OpenOptions::read_only()) {
        Err(error) if error.kind() == io::ErrorKind::IsADirectory => return Ok(None),
        opened => opened?,
    };
    if let Some(real) = handle.as_real() {
        // Emptying it would delete another directory's files.
        if fs.working_dir().unwrap_or_default().join(dir).is_symlink() {
            return Err(taken("its staging directory is a symbolic link"));
        }
        let locked = handle.try_lock(LockKind::Flock);
        // The lock's last owner may have deleted the directory.
        if locked.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
            || real.metadata()?.nlink() == 0
        {
            return Err(concurrent());
        }
    }
    Ok(Some(handle))
}
