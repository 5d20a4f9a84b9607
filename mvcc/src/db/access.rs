//! Applies the options for mapping, file modes and read-only access by wrapping the file system, so that they cover every
//! file of every engine.

use std::io;
use std::path::Path;
use std::sync::Arc;

use varve_vfs::{DynFs, File, FileHooks, Fs, FsHooks, Hooked, LockKind, OpenOptions};

use crate::error::Result;

const OWNER_READ_WRITE: u32 = 0o600;

/// How files are created and read.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FileAccess {
    pub mode: Option<u32>,
    pub is_unmapped: bool,
}

impl FileAccess {
    pub(super) fn apply(self, fs: DynFs) -> Result<DynFs> {
        match self.mode {
            Some(mode) if mode & !0o066 != OWNER_READ_WRITE => {
                let reason = format!(
                    "the file mode {mode:#o} must have only read and write bits, and both for the owner, as in 0o640"
                );
                Err(varve_backend::Error::invalid(reason).into())
            }
            None if !self.is_unmapped => Ok(fs),
            _ => Ok(Arc::new(Hooked::new(fs, self))),
        }
    }
}

impl FsHooks for FileAccess {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        let file = fs.open(path, options.with_mode(self.mode.unwrap_or(options.mode)))?;
        Ok(Box::new(Hooked::new(file, *self)))
    }

    fn create_dir_all(&self, fs: &dyn Fs, path: &Path, mode: u32) -> io::Result<()> {
        let searchable = |mode: u32| mode | (mode & 0o444) >> 2;
        fs.create_dir_all(path, self.mode.map_or(mode, searchable))
    }
}

impl FileHooks for FileAccess {
    fn allows_mapping(&self) -> bool {
        !self.is_unmapped
    }
}

/// The file system of a read-only database. Its locks exclude only writers, which is safe because it writes no file.
pub(super) fn for_reader(fs: &DynFs) -> DynFs {
    Arc::new(Hooked::new(Arc::clone(fs), Reader))
}

#[derive(Debug)]
struct Reader;

impl FsHooks for Reader {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        if options.write {
            return Err(io::ErrorKind::ReadOnlyFilesystem.into());
        }
        Ok(Box::new(Hooked::new(fs.open(path, options)?, Self)))
    }

    fn create_dir_all(&self, _: &dyn Fs, _: &Path, _: u32) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}

impl FileHooks for Reader {
    fn try_lock(&self, file: &dyn File, kind: LockKind) -> io::Result<()> {
        match kind {
            LockKind::Flock => file.try_lock_shared(),
            LockKind::OpenFileDescription => file.try_lock(kind),
        }
    }
}
