//! A file system that reads real files and only pretends to change them.
//!
//! Files are opened read-only, never locked and never memory-mapped, so a member that is running
//! on them is unaffected. Written data is discarded. Truncations and renames are remembered,
//! because recovery reads their results back.
use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use varve_vfs::{DynFs, File, Fs, LockKind, Metadata, OpenOptions};

#[derive(Debug)]
pub struct DryRunFs {
    real: DynFs,
    frozen_dir: PathBuf,
    frozen_names: Vec<String>,
    /// Maps a new name to the file's real name.
    renamed: Mutex<HashMap<PathBuf, PathBuf>>,
    length_limits: Mutex<HashMap<PathBuf, Arc<AtomicU64>>>,
}

impl DryRunFs {
    /// Files added to `frozen_dir` after this call are not listed.
    pub fn shared(real: DynFs, frozen_dir: &Path) -> io::Result<DynFs> {
        let frozen_names = match real.read_dir(frozen_dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            names => names?,
        };
        Ok(Arc::new(Self {
            frozen_names,
            frozen_dir: frozen_dir.to_owned(),
            real,
            renamed: Mutex::default(),
            length_limits: Mutex::default(),
        }))
    }

    fn resolve(&self, path: &Path) -> PathBuf {
        self.renamed
            .lock()
            .get(path)
            .cloned()
            .unwrap_or_else(|| path.to_owned())
    }
}

impl Fs for DryRunFs {
    fn open(&self, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        let path = self.resolve(path);
        let creates = options.create || options.create_new;
        let real = match self.real.open(&path, OpenOptions::read_only()) {
            Err(error) if creates && error.kind() == io::ErrorKind::NotFound => None,
            opened => Some(opened?).filter(|_| !options.truncate),
        };
        let mut limits = self.length_limits.lock();
        let limit = Arc::clone(
            limits
                .entry(path)
                .or_insert_with(|| Arc::new(u64::MAX.into())),
        );
        Ok(Box::new(DryRunFile { real, limit }))
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<String>> {
        if path == self.frozen_dir {
            return Ok(self.frozen_names.clone());
        }
        self.real.read_dir(path)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.real.metadata(&self.resolve(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let real = self.resolve(from);
        self.renamed.lock().insert(to.to_owned(), real);
        Ok(())
    }

    fn create_dir_all(&self, _: &Path, _: u32) -> io::Result<()> {
        Ok(())
    }

    fn remove_file(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn remove_dir_all(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Debug)]
struct DryRunFile {
    /// `None` for a file that was only created in pretence.
    real: Option<Box<dyn File>>,
    limit: Arc<AtomicU64>,
}

impl File for DryRunFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let visible = self.limit.load(Ordering::Relaxed).saturating_sub(offset);
        let len = buf
            .len()
            .min(usize::try_from(visible).unwrap_or(usize::MAX));
        self.real
            .as_ref()
            .map_or(Ok(0), |file| file.read_at(&mut buf[..len], offset))
    }

    fn len(&self) -> io::Result<u64> {
        let len = self.real.as_ref().map_or(Ok(0), |file| file.len())?;
        Ok(len.min(self.limit.load(Ordering::Relaxed)))
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.limit.fetch_min(len_bytes, Ordering::Relaxed);
        Ok(())
    }

    fn write_at(&self, buf: &[u8], _: u64) -> io::Result<usize> {
        Ok(buf.len())
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn sync_all(&self) -> io::Result<()> {
        Ok(())
    }

    fn try_lock(&self, _: LockKind) -> io::Result<()> {
        Ok(())
    }
}
