//! Opens a stopped member's database for writing.
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use varve_backend::Engine;
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_state::layout::{self, DataDir};
use varve_vfs::DynFs;

use crate::dump_db::DbFile;

/// A database that a command may change.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) path: PathBuf,
    pub(super) is_lsm: bool,
    /// The member's default WAL directory, which need not exist.
    pub(super) wal: PathBuf,
}

impl Target {
    /// Finds the database of a data directory, or of a directory in it.
    pub(super) fn locate(path: &Path) -> Result<Self> {
        let db = DbFile::locate(path, Duration::ZERO, false)?;
        let wal = db.member_wal().map(Path::to_owned);
        // A change would invalidate a snapshot's digest.
        ensure!(
            db.is_lsm() || (wal.is_some() && (path.is_dir() || path.ends_with(layout::DB))),
            "{} is not a member's data directory; restore a snapshot before you change it",
            path.display()
        );
        Ok(Self {
            wal: wal.unwrap_or_else(|| DataDir::new(path, None).wal),
            is_lsm: db.is_lsm(),
            path: db.path,
        })
    }

    /// Waits up to `lock_wait` for another process to release the database.
    pub(super) fn open(&self, fs: &DynFs, lock_wait: Duration) -> Result<Box<dyn Engine>> {
        let (fs, path) = (fs.clone(), &self.path);
        // Opening would create a missing database.
        fs.metadata(path)
            .with_context(|| format!("stat {}", path.display()))?;
        if self.is_lsm {
            let options = LsmOptions {
                lock_wait,
                background: false,
                ..LsmOptions::default()
            };
            return Ok(Box::new(LsmEngine::open(fs, path, options)?));
        }
        let options = BtreeOptions {
            lock_wait,
            ..BtreeOptions::default()
        };
        Ok(Box::new(BtreeEngine::open_with_checksums(
            fs, path, options,
        )?))
    }
}
