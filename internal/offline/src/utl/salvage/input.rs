//! Locates the database and WAL to salvage, and protects them from the output and from a member.
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use varve_vfs::{File, Fs as _, LockKind, OpenOptions, RealFs, parent_dir};

use crate::dump_db::DbFile;
use crate::wal_reader::check_one_wal;

const LOCK_POLL: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(super) struct Input {
    pub(super) db: DbFile,
    /// `None` if the database is not in a data directory and no WAL was specified.
    pub(super) wal_dir: Option<PathBuf>,
    /// Canonical directories in which nothing may be created.
    protected: Vec<PathBuf>,
}

impl Input {
    pub(super) fn locate(path: &Path, wal_dir: Option<&Path>, watched: bool) -> Result<Self> {
        let db = DbFile::locate(path, Duration::ZERO, watched)?;
        check_one_wal(&db.given, wal_dir)?;
        let canonical = |path: &Path| {
            let canonical = path.canonicalize();
            canonical.with_context(|| format!("failed to access {}", path.display()))
        };
        let mut protected = vec![canonical(path)?, canonical(&db.path)?];
        protected.extend(wal_dir.map(canonical).transpose()?);
        let wal_dir = wal_dir.or(db.member_wal()).map(Path::to_owned);
        if db.member_wal().is_some() {
            let given = &db.given;
            let member = given.snap.as_deref().map(parent_dir);
            let dirs = [&given.data_dir, &member, &given.snap, &given.wal];
            protected.extend(
                dirs.into_iter()
                    .flatten()
                    .flat_map(|dir| dir.canonicalize()),
            );
        }
        Ok(Self {
            db,
            wal_dir,
            protected,
        })
    }

    pub(super) fn check_is_outside(&self, output: &Path) -> Result<()> {
        let context = || format!("failed to create {}", output.display());
        let parent = parent_dir(output).canonicalize().with_context(context)?;
        if let Some(dir) = self.protected.iter().find(|dir| parent.starts_with(dir)) {
            bail!(
                "{}: it is inside the input {}; choose another directory, preferably on another disk",
                context(),
                dir.display()
            );
        }
        Ok(())
    }

    /// Takes the engine's lock through a read-only descriptor, so that no member writes during the
    /// salvage. Returns `None` if there is no lock file or the file system cannot lock it.
    pub(super) fn lock(&self, timeout: Duration) -> Result<Option<Box<dyn File>>> {
        let path = if self.db.is_lsm() {
            self.db.path.join("lock")
        } else {
            self.db.path.clone()
        };
        let file = match RealFs.open(&path, OpenOptions::read_only()) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            file => file.with_context(|| format!("failed to open {}", path.display()))?,
        };
        let started = Instant::now();
        loop {
            match file.try_lock(LockKind::Flock) {
                Ok(()) => return Ok(Some(file)),
                Err(error) if error.kind() != ErrorKind::WouldBlock => return Ok(None),
                Err(_) if started.elapsed() < timeout => {
                    std::thread::sleep(LOCK_POLL);
                }
                Err(_) => bail!(
                    "failed to lock {}: another process is using it; stop the member, or back it up with \
                     `varvectl snapshot save`",
                    self.db.path.display()
                ),
            }
        }
    }
}
