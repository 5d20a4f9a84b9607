//! Removes files left by interrupted operations, once they are known to be redundant.
//!
//! A `db` file next to an LSM database is not necessarily a leftover. etcd ignores the `lsm` directory: if the WAL is
//! still complete, etcd rebuilds `db` from it and accepts new writes.
use std::io;
use std::path::Path;
use std::sync::Arc;

use varve_backend::{Direction, Engine, ErrorKind, KeyRange};
use varve_backend_btree::Sidecar;
use varve_machine::EngineKind;
use varve_machine::StartError;
use varve_mvcc::schema;
use varve_mvcc::store::hash_snapshot;
use varve_vfs::DynFs;

use super::{Database, consistent_index, exists};
use crate::layout::{CONVERTED_DB, DB, REPLACED_LSM};
use crate::refusal::{Evidence, TwoDatabases, decide};

#[cfg(test)]
mod tests;

impl Database {
    /// Opens the database at startup and removes temporary files. The lock comes first, because the files could
    /// belong to a running member or conversion.
    pub fn open_and_clean(&self) -> Result<Arc<dyn Engine>, StartError> {
        let engine = match self.open() {
            // Engines write only after locking. The temporary files may be what filled the disk.
            Err(StartError::Backend(error)) if is_disk_full(&error) => {
                self.remove_temporary_files()?;
                self.open()?
            }
            opened => opened?,
        };
        self.remove_temporary_files()?;
        // Without a populated database, the replaced one may be the only copy.
        if exists(&self.fs, &self.dir.join(REPLACED_LSM))? && !is_empty(&*engine)? {
            self.remove_names(&[REPLACED_LSM])?;
        }
        Ok(engine)
    }

    /// Removes the files that etcd also treats as temporary. Directories are kept.
    fn remove_temporary_files(&self) -> Result<(), StartError> {
        for name in self
            .fs
            .read_dir(&self.dir)
            .map_err(|e| unusable(&self.dir, e))?
        {
            let path = self.dir.join(&name);
            if (name.starts_with("tmp") || name.starts_with("db.tmp"))
                && self.fs.metadata(&path).is_ok_and(|found| !found.is_dir)
            {
                tracing::info!(path = %path.display(), "removing temporary file left by an interrupted write");
                self.fs.remove_file(&path).map_err(|e| unusable(&path, e))?;
            }
        }
        Ok(())
    }

    /// Checks at startup that an unused `db` file has no entries that the member would lose. `recoverable_index` is
    /// the index that `active` reaches by replaying the WAL.
    pub fn check_unused_file(
        &self,
        active: &dyn Engine,
        recoverable_index: u64,
    ) -> Result<(), StartError> {
        let path = self.dir.join(DB);
        if self.kind == EngineKind::Btree || !exists(&self.fs, &path)? {
            return Ok(());
        }
        // An unreadable file does not prevent the start, since it is neither used nor removed.
        if let Ok(index) = self
            .open_read_only(&path)
            .and_then(|file| consistent_index(&file))
        {
            decide(Evidence::UnusedFile {
                found: self.with_file(index, consistent_index(active)?),
                recoverable_index,
            })?;
        }
        tracing::warn!(path = %path.display(), "ignoring a B+tree database file because this member uses the {} engine", self.options.stores_engine());
        Ok(())
    }

    /// Removes the leftovers of an interrupted conversion and returns whether there were any. `active` is this
    /// database, open and locked.
    ///
    /// # Errors
    /// There is a second database with different content. Nothing is removed in that case.
    pub fn remove_leftovers(&self, active: &dyn Engine) -> Result<bool, StartError> {
        let mut removed = match self.kind {
            EngineKind::Btree => self.stores().remove_if_unused()?,
            _ => self.remove_redundant_file(active)? | self.remove_sidecars()?,
        };
        if !is_empty(active)? {
            removed |= self.remove_names(&[REPLACED_LSM])?;
        }
        Ok(self.remove_converted_files()? || removed)
    }

    /// Removes the B+tree file that a conversion was writing, and its side files.
    pub(super) fn remove_converted_files(&self) -> Result<bool, StartError> {
        let names = self.fs.read_dir(&self.dir);
        let names = names.map_err(|e| unusable(&self.dir, e))?;
        let mut names: Vec<_> = names.iter().map(String::as_str).collect();
        names.retain(|name| name.starts_with(CONVERTED_DB));
        self.remove_names(&names)
    }

    /// Removes a `db` file next to the LSM database `active` if it is empty or an exact copy, and fails otherwise.
    pub(super) fn remove_redundant_file(&self, active: &dyn Engine) -> Result<bool, StartError> {
        let path = self.dir.join(DB);
        if self.kind == EngineKind::Btree || !exists(&self.fs, &path)? {
            return Ok(false);
        }
        let file = self.open_read_only(&path).map_err(|error| {
            StartError::Other(format!(
                "failed to check whether {} is redundant: {error}. Stop any process that uses it, or move it out of \
                 the data directory, then retry",
                path.display()
            ))
        })?;
        let (file_index, lsm_index) = (consistent_index(&file)?, consistent_index(active)?);
        let is_copy = file_index == lsm_index
            && hash_snapshot(&*file.snapshot()?)? == hash_snapshot(&*active.snapshot()?)?;
        if !is_copy && !is_empty(&file)? {
            return Err(self.with_file(file_index, lsm_index).conflict());
        }
        self.remove_names(&[DB])
    }

    /// Removes the caches that belong to the `db` file.
    pub(super) fn remove_sidecars(&self) -> Result<bool, StartError> {
        self.remove_names(&Sidecar::all(DB.as_ref()))
    }

    /// Durably removes entries of the database directory and returns whether any existed.
    pub(super) fn remove_names(&self, names: &[impl AsRef<Path>]) -> Result<bool, StartError> {
        let mut removed = false;
        for path in names.iter().map(|name| self.dir.join(name)) {
            removed |= remove(&self.fs, &path).map_err(|e| unusable(&path, e))?;
        }
        self.fs
            .sync_dir(&self.dir)
            .map_err(|e| unusable(&self.dir, e))?;
        Ok(removed)
    }

    fn with_file(&self, file_index: u64, store_index: u64) -> TwoDatabases<'_> {
        TwoDatabases {
            dir: &self.dir,
            engine: self.options.stores_engine(),
            file: (self.dir.join(DB), file_index),
            store: (self.path(), store_index),
        }
    }
}

/// Whether a database has no applied entries and no keys, like the one etcd creates before it fails to start.
fn is_empty(engine: &dyn Engine) -> Result<bool, StartError> {
    let snapshot = engine.snapshot()?;
    let mut keys = snapshot.scan(schema::KEY, &KeyRange::all(), Direction::Forward)?;
    Ok(consistent_index(engine)? == 0 && keys.next()?.is_none())
}

fn is_disk_full(error: &varve_backend::Error) -> bool {
    matches!(error.kind(), ErrorKind::Io { source, .. } if source.kind() == io::ErrorKind::StorageFull)
}

/// Removes a file or directory tree and returns whether it existed.
pub(super) fn remove(fs: &DynFs, path: &Path) -> io::Result<bool> {
    let found = match fs.metadata(path) {
        Ok(found) => found,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(e) => return Err(e),
    };
    let removed = if found.is_dir {
        fs.remove_dir_all(path)
    } else {
        fs.remove_file(path)
    };
    removed.map(|()| true)
}

pub(super) fn unusable(path: &Path, source: io::Error) -> StartError {
    StartError::DataDir {
        path: path.to_owned(),
        source,
    }
}
