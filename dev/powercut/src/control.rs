//! A file system that omits a required sync, to show that the checks can fail.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use varve_mvcc::vfs::{DynFs, File, FileHooks, Fs, FsHooks, Hooked, OpenOptions, RealFs};

/// Omits the first sync in each step of the files whose path ends with a suffix.
#[derive(Clone, Debug)]
pub(crate) struct Omission {
    suffix: &'static str,
    is_armed: Arc<AtomicBool>,
}

impl Omission {
    pub(crate) fn new(suffix: &'static str) -> Self {
        Self {
            suffix,
            is_armed: Arc::default(),
        }
    }

    pub(crate) fn file_system(&self) -> DynFs {
        Arc::new(Hooked::new(RealFs::shared(), self.clone()))
    }

    /// Call this after each step.
    pub(crate) fn arm(&self) {
        self.is_armed.store(true, Ordering::Relaxed);
    }
}

impl FsHooks for Omission {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        let file = fs.open(path, options)?;
        if path.to_string_lossy().ends_with(self.suffix) {
            return Ok(Box::new(Hooked::new(file, self.clone())));
        }
        Ok(file)
    }
}

impl FileHooks for Omission {
    fn sync_data(&self, file: &dyn File) -> io::Result<()> {
        if self.is_armed.swap(false, Ordering::Relaxed) {
            return Ok(());
        }
        file.sync_data()
    }
}
