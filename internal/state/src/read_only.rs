//! A file system that never changes the files that it reads.
//!
//! Files are opened read-only and are never memory-mapped, because a running member may truncate them. Locks are
//! granted without being taken: engines require one, but it would keep the member from starting. A caller that reads a
//! running member's files must detect concurrent changes itself.
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fmt, io};

use parking_lot::Mutex;
use varve_machine::StartError;
use varve_vfs::{DynFs, File, Fs, LockKind, Metadata, OpenOptions, RealFs};
use varve_wal::SegmentName;

#[derive(Debug)]
pub struct ReadOnlyFs {
    inner: DynFs,
    /// Without it, writes fail.
    dry_run: Option<DryRun>,
    /// WAL segments with this or a higher sequence number are not listed.
    hidden_from: Option<u64>,
    open_file: Option<(PathBuf, Arc<dyn File>)>,
    on_read: Option<OnRead>,
    failure: FirstFailure,
}

/// The first operation that failed, other than on a missing file.
#[derive(Clone, Debug, Default)]
struct FirstFailure(Arc<Mutex<Option<(PathBuf, io::Error)>>>);

impl FirstFailure {
    fn note<T>(&self, path: &Path, result: io::Result<T>) -> io::Result<T> {
        use io::ErrorKind::{Interrupted, NotFound};
        if let Err(error) = &result
            && !matches!(error.kind(), NotFound | Interrupted)
        {
            let copy = io::Error::new(error.kind(), error.to_string());
            self.0.lock().get_or_insert((path.to_owned(), copy));
        }
        result
    }
}

/// The changes that recovery code reads back. All other writes are discarded.
#[derive(Debug, Default)]
struct DryRun {
    frozen_dir: PathBuf,
    frozen_names: Vec<String>,
    /// Maps a new name to the file's real name.
    renamed: Mutex<HashMap<PathBuf, PathBuf>>,
    length_limits: Mutex<HashMap<PathBuf, Arc<AtomicU64>>>,
}

#[derive(Clone)]
struct OnRead(Arc<dyn Fn(u64) + Send + Sync>);

impl fmt::Debug for OnRead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OnRead")
    }
}

impl ReadOnlyFs {
    /// A view of `inner` in which every write fails.
    pub fn new(inner: DynFs) -> Self {
        Self {
            inner,
            dry_run: None,
            hidden_from: None,
            open_file: None,
            on_read: None,
            failure: FirstFailure::default(),
        }
    }

    /// Runs `read` on a view of `inner`, and fails if it met an I/O error, even one that it ignored. The readers of
    /// corrupt files skip what they cannot read, so their results are evidence only under this check.
    pub(crate) fn strictly<T>(
        inner: &DynFs,
        read: impl FnOnce(&DynFs) -> T,
    ) -> Result<T, StartError> {
        let fs = Self::new(inner.clone());
        let failure = fs.failure.clone();
        let result = read(&fs.shared());
        let failure = failure.0.lock().take();
        match failure {
            Some((path, source)) => Err(StartError::DataDir { path, source }),
            None => Ok(result),
        }
    }

    /// The real file system, in which every write fails.
    pub fn real() -> DynFs {
        Self::new(RealFs::shared()).shared()
    }

    /// A view of `inner` in which writes appear to succeed, for running recovery code. Truncations and renames are
    /// remembered. Files added to `frozen_dir` after this call are not listed.
    pub fn dry_run(inner: DynFs, frozen_dir: &Path) -> io::Result<DynFs> {
        let frozen_names = match inner.read_dir(frozen_dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            names => names?,
        };
        let dry_run = Some(DryRun {
            frozen_dir: frozen_dir.to_owned(),
            frozen_names,
            ..DryRun::default()
        });
        Ok(Arc::new(Self {
            dry_run,
            ..Self::new(inner)
        }))
    }

    /// Hides the WAL segments from `sequence` on, so that those before a gap can be read as a complete WAL.
    #[must_use]
    pub fn without_segments_from(mut self, sequence: u64) -> Self {
        self.hidden_from = Some(sequence);
        self
    }

    /// Makes `path` lead to `file`, even if another file has since been renamed over it.
    #[must_use]
    pub fn with_open_file(mut self, path: &Path, file: Arc<dyn File>) -> Self {
        self.open_file = Some((path.to_owned(), file));
        self
    }

    /// Reports the length of every read to `count`.
    #[must_use]
    pub fn on_read(mut self, count: impl Fn(u64) + Send + Sync + 'static) -> Self {
        self.on_read = Some(OnRead(Arc::new(count)));
        self
    }

    pub fn shared(self) -> DynFs {
        Arc::new(self)
    }

    fn resolve(&self, path: &Path) -> PathBuf {
        let renamed = |dry_run: &DryRun| dry_run.renamed.lock().get(path).cloned();
        let real = self.dry_run.as_ref().and_then(renamed);
        real.unwrap_or_else(|| path.to_owned())
    }

    fn write(&self) -> io::Result<()> {
        discard_or_reject(self.dry_run.is_some())
    }
}

fn discard_or_reject(is_dry_run: bool) -> io::Result<()> {
    if is_dry_run {
        return Ok(());
    }
    Err(io::Error::new(
        io::ErrorKind::PermissionDenied,
        "this tool is read-only",
    ))
}

impl Fs for ReadOnlyFs {
    fn open(&self, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        let path = self.resolve(path);
        let opened = match &self.open_file {
            Some((name, file)) if *name == path => Ok(Arc::clone(file)),
            _ => self
                .inner
                .open(&path, OpenOptions::read_only())
                .map(Arc::from),
        };
        let opened = self.failure.note(&path, opened);
        let (inner, length_limit) = match &self.dry_run {
            None => (Some(opened?), None),
            Some(dry_run) => {
                let creates = options.create || options.create_new;
                let inner = match opened {
                    Err(error) if creates && error.kind() == io::ErrorKind::NotFound => None,
                    opened => (!options.truncate).then_some(opened?),
                };
                let mut limits = dry_run.length_limits.lock();
                let limit = limits
                    .entry(path.clone())
                    .or_insert_with(|| Arc::new(u64::MAX.into()));
                (inner, Some(Arc::clone(limit)))
            }
        };
        Ok(Box::new(ReadOnlyFile {
            inner,
            length_limit,
            on_read: self.on_read.clone(),
            path,
            failure: self.failure.clone(),
        }))
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<String>> {
        let mut names = match &self.dry_run {
            Some(dry_run) if path == dry_run.frozen_dir => dry_run.frozen_names.clone(),
            _ => self.failure.note(path, self.inner.read_dir(path))?,
        };
        if let Some(hidden_from) = self.hidden_from {
            names.retain(|name| SegmentName::parse(name).is_none_or(|s| s.sequence < hidden_from));
        }
        Ok(names)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let metadata = self.inner.metadata(&self.resolve(path));
        self.failure.note(path, metadata)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if let Some(dry_run) = &self.dry_run {
            let real = self.resolve(from);
            dry_run.renamed.lock().insert(to.to_owned(), real);
        }
        self.write()
    }

    fn create_dir_all(&self, _: &Path, _: u32) -> io::Result<()> {
        self.write()
    }

    fn remove_file(&self, _: &Path) -> io::Result<()> {
        self.write()
    }

    fn remove_dir_all(&self, _: &Path) -> io::Result<()> {
        self.write()
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        self.write()
    }
}

#[derive(Debug)]
struct ReadOnlyFile {
    /// `None` for a file that a dry run created.
    inner: Option<Arc<dyn File>>,
    /// The length to which a dry run has truncated the file. `None` outside a dry run.
    length_limit: Option<Arc<AtomicU64>>,
    on_read: Option<OnRead>,
    path: PathBuf,
    failure: FirstFailure,
}

impl ReadOnlyFile {
    fn limit(&self) -> u64 {
        let limit = self.length_limit.as_ref();
        limit.map_or(u64::MAX, |limit| limit.load(Ordering::Relaxed))
    }

    fn write(&self) -> io::Result<()> {
        discard_or_reject(self.length_limit.is_some())
    }
}

impl File for ReadOnlyFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let Some(file) = &self.inner else {
            return Ok(0);
        };
        let visible = usize::try_from(self.limit().saturating_sub(offset));
        let len = buf.len().min(visible.unwrap_or(usize::MAX));
        let read = file.read_at(&mut buf[..len], offset);
        let read = self.failure.note(&self.path, read)?;
        if let Some(OnRead(count)) = &self.on_read {
            count(read as u64);
        }
        Ok(read)
    }

    fn len(&self) -> io::Result<u64> {
        let len = self.inner.as_ref().map_or(Ok(0), |file| file.len());
        Ok(self.failure.note(&self.path, len)?.min(self.limit()))
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        if let Some(limit) = &self.length_limit {
            limit.fetch_min(len_bytes, Ordering::Relaxed);
        }
        self.write()
    }

    fn write_at(&self, buf: &[u8], _: u64) -> io::Result<usize> {
        self.write().map(|()| buf.len())
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        self.write()
    }

    fn sync_data(&self) -> io::Result<()> {
        self.write()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.write()
    }

    fn try_lock(&self, _: LockKind) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests;
