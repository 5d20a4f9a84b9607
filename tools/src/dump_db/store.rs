//! A database of the engine `lsm`: files that grow at their end until they are removed whole.
//!
//! What was opened stays readable though a running member removes files, and shows one commit for good. Only opening
//! can meet a member that changes which files there are; then it is done again.
use std::cell::OnceCell;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use varve_backend::bbolt::{META_LEN, Meta};
use varve_backend::{Engine as _, Snapshot};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_state::database::CUSTOM_DIR_PREFIX;

use crate::console::Progress;
use crate::look_fs::LookFs;

/// Between two attempts to open a store that changes.
const PAUSE: Duration = Duration::from_millis(20);

/// The store that counts in a data directory, a snapshot directory or a directory of stores: the one with the greatest
/// number. A store itself is one, too.
pub(crate) fn newest_store(path: &Path) -> Result<Option<PathBuf>> {
    if path.join("manifest").is_file() {
        return Ok(Some(path.to_owned()));
    }
    reject_custom_engine(path)?;
    for below in ["member/snap/lsm", "lsm", ""] {
        let dir = path.join(below);
        let Ok(names) = dir.read_dir() else { continue };
        let mut newest = None;
        for name in names {
            let name = name.with_context(|| format!("failed to list {}", dir.display()))?;
            let name = name.file_name();
            let is_number = |name: &str| {
                name.len() == 16 && name.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
            };
            if name.to_str().is_some_and(is_number) {
                newest = newest.max(Some(name));
            }
        }
        if let Some(name) = newest {
            let store = dir.join(name);
            if !below.is_empty() {
                reject_second_database(&store, &dir.with_file_name("db"))?;
            }
            return Ok(Some(store));
        }
    }
    Ok(None)
}

/// A `db` file next to a custom engine's directory would be stale, so it must not be read in its place.
fn reject_custom_engine(path: &Path) -> Result<()> {
    let dirs = [path.join("member/snap"), path.to_owned()];
    let entries = dirs.iter().filter_map(|dir| dir.read_dir().ok()).flatten();
    for entry in entries.flatten().filter(|entry| entry.path().is_dir()) {
        if let Some(engine) = entry
            .file_name()
            .to_string_lossy()
            .strip_prefix(CUSTOM_DIR_PREFIX)
        {
            anyhow::bail!(
                "{}: the database uses the {} engine, which this tool cannot read; use a snapshot instead",
                entry.path().display(),
                engine.escape_debug()
            );
        }
    }
    Ok(())
}

/// etcd ignores an LSM store and writes its own `db`, so either one may hold the newer data.
fn reject_second_database(store: &Path, db: &Path) -> Result<()> {
    let mut page = [0; META_LEN];
    let read = std::fs::File::open(db).and_then(|mut file| file.read_exact(&mut page));
    anyhow::ensure!(
        read.is_err() || Meta::decode(&page).is_err(),
        "found two databases, {} and {}; compare them by running `etcd-dump-db info` on each path",
        store.display(),
        db.display()
    );
    Ok(())
}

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
            let opened = self.open()?;
            return Ok(self.engine.get_or_init(|| opened));
        }
        Ok(self.engine.get().expect("it was just there"))
    }

    /// Errors: damage in files that hold still; the system's.
    fn open(&self) -> Result<LsmEngine> {
        let started = Instant::now();
        loop {
            let before = self.files()?;
            let total = before.iter().map(|(_, len)| len).sum();
            let options = LsmOptions {
                read_only: true,
                mmap: false,
                background: false,
                ..LsmOptions::default()
            };
            let fs = LookFs::watched(Progress::new(self.watched, total));
            let error = match LsmEngine::open(fs, &self.dir, options) {
                Ok(engine) => return Ok(engine),
                Err(error) => error,
            };
            let changes = self.files()? != before;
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
