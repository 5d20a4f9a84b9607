//! A database of the engine `lsm`: files that grow at their end until they are removed whole.
//!
//! What was opened stays readable though a running member removes files, and shows one commit for good. Only opening
//! can meet a member that changes which files there are; then it is done again.
use std::cell::OnceCell;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use varve_backend::{Engine as _, Snapshot};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_vfs::{DynFs, RealFs};

use crate::console::Progress;

/// Between two attempts to open a store that changes.
const PAUSE: Duration = Duration::from_millis(20);

/// A store, opened when something is asked of it.
#[derive(Debug)]
pub(crate) struct Store {
    dir: PathBuf,
    timeout: Duration,
    watched: bool,
    engine: OnceCell<LsmEngine>,
}

/// What a store takes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sizes {
    pub(super) total_bytes: u64,
    pub(super) live_bytes: u64,
    /// Files that hold pairs.
    pub(super) segments: usize,
}

impl Store {
    pub(super) fn new(dir: PathBuf, timeout: Duration, watched: bool) -> Self {
        Self {
            dir,
            timeout,
            watched,
            engine: OnceCell::new(),
        }
    }

    pub(super) fn snapshot(&self) -> Result<Arc<dyn Snapshot>> {
        Ok(self.engine()?.snapshot()?)
    }

    pub(super) fn sizes(&self) -> Result<Sizes> {
        let engine = self.engine()?;
        let sizes = engine.sizes();
        Ok(Sizes {
            total_bytes: sizes.total_bytes,
            live_bytes: sizes.in_use_bytes,
            segments: engine.segments().len(),
        })
    }

    pub(super) fn engine(&self) -> Result<&LsmEngine> {
        if self.engine.get().is_none() {
            let opened = self.open(&RealFs::shared())?;
            return Ok(self.engine.get_or_init(|| opened));
        }
        Ok(self.engine.get().expect("it was just there"))
    }

    /// Opens the newest commit in `fs`.
    ///
    /// Errors: damage in files that hold still; the system's.
    pub(super) fn open(&self, fs: &DynFs) -> Result<LsmEngine> {
        let (started, mut previous) = (Instant::now(), None);
        loop {
            let before = self.files()?;
            let total = before.iter().map(|(_, len)| len).sum();
            let options = LsmOptions {
                read_only: true,
                mmap: false,
                background: false,
                ..LsmOptions::default()
            };
            let fs = Progress::new(self.watched, total)
                .of_reads_in(fs.clone())
                .shared();
            let error = match LsmEngine::open(fs, &self.dir, options) {
                Ok(engine) => return Ok(engine),
                Err(error) => error,
            };
            // A commit to a log's preallocated space changes no length, but cannot cause the same error twice.
            let is_new = previous.replace(error.to_string()) != Some(error.to_string());
            let changes = is_new || self.files()? != before;
            let patient = self.timeout.is_zero() || started.elapsed() < self.timeout;
            if !changes || !patient {
                return Err(error.into());
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Names and lengths.
    fn files(&self) -> Result<Vec<(PathBuf, u64)>> {
        let place = || format!("failed to list {}", self.dir.display());
        let mut files = Vec::new();
        for entry in self.dir.read_dir().with_context(place)? {
            let entry = entry.with_context(place)?;
            // One that is gone by now is a change, and will be one the next time.
            let len = entry.metadata().map_or(u64::MAX, |found| found.len());
            files.push((entry.path(), len));
        }
        files.sort();
        Ok(files)
    }
}
