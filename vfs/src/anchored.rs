//! Keeps relative paths pointing at the same files after the working directory changes.
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::fs::{DynFs, File, Fs, Metadata, OpenOptions};

/// Returns a file system on which `path` is unaffected by later changes of the working directory.
///
/// If `path` is relative, the result resolves relative paths against the working directory at the time of this
/// call. Error messages keep the path as it was given.
///
/// ```
/// # let scratch = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&scratch).unwrap();
/// let fs = varve_vfs::anchor(&varve_vfs::RealFs::shared(), "data".as_ref());
/// fs.create_dir_all("data".as_ref(), 0o700)?;
/// std::env::set_current_dir("data")?;
/// assert!(fs.exists("data".as_ref())?);
/// # Ok::<(), std::io::Error>(())
/// ```
pub fn anchor(fs: &DynFs, path: &Path) -> DynFs {
    match path.is_relative().then(|| fs.working_dir()).flatten() {
        Some(dir) => Arc::new(Anchored {
            inner: Arc::clone(fs),
            dir,
        }),
        None => Arc::clone(fs),
    }
}

#[derive(Debug)]
struct Anchored {
    inner: DynFs,
    dir: PathBuf,
}

impl Fs for Anchored {
    fn open(&self, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        self.inner.open(&self.dir.join(path), options)
    }

    fn create_dir_all(&self, path: &Path, mode: u32) -> io::Result<()> {
        self.inner.create_dir_all(&self.dir.join(path), mode)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<String>> {
        self.inner.read_dir(&self.dir.join(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.rename(&self.dir.join(from), &self.dir.join(to))
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner
            .hard_link(&self.dir.join(from), &self.dir.join(to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_file(&self.dir.join(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_dir_all(&self.dir.join(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.inner.sync_dir(&self.dir.join(path))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.inner.metadata(&self.dir.join(path))
    }
}
