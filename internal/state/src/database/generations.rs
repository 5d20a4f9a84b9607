//! The numbered store directories of the LSM engine or of a custom engine.
//!
//! A store is a directory, and a directory cannot take the place of another one. So each has a number, and the greatest
//! one counts: `lsm/0000000000000001`, `lsm/0000000000000002`. One that is being filled has another name until it is
//! whole and durable; the rename is the moment in which it replaces the old one.
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use varve_backend::Engine;
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_machine::StartError;
use varve_vfs::{DynFs, parent_dir};

use super::custom::CustomEngine;

/// Name of a store that is being filled.
const UNFINISHED: &str = "new";
const DIR_MODE: u32 = 0o700;

/// The stores of a member.
pub(crate) struct Generations {
    pub fs: DynFs,
    /// The directory that they stand in.
    pub dir: PathBuf,
    pub(crate) lsm: LsmOptions,
    /// If set, the stores belong to this engine instead.
    pub(crate) custom: Option<CustomEngine>,
}

impl Generations {
    /// Opens the store that counts, or makes the first one. Removes the others.
    pub(crate) fn open(&self) -> Result<Arc<dyn Engine>, StartError> {
        let Some(newest) = self.newest()? else {
            return self.replace(|_| Ok(()));
        };
        // Whoever holds it may be about to replace it: nothing is removed before it is ours.
        let engine = self.open_existing(newest)?;
        self.discard_replaced()?;
        Ok(engine)
    }

    /// A store gets its number only when it is complete. Opening an empty directory, such as one from an interrupted
    /// copy, would create an empty store that replaces the older ones.
    fn open_existing(&self, number: u64) -> Result<Arc<dyn Engine>, StartError> {
        let path = self.dir.join(name(number));
        let files = self.fs.read_dir(&path).map_err(|e| self.unusable(e))?;
        if files
            .iter()
            .all(|file| file == "lock" || file.starts_with('.'))
        {
            return Err(StartError::Damaged(format!(
                "{}: the database directory is empty; restore its files or remove it",
                path.display()
            )));
        }
        self.open_store(&name(number))
    }

    pub(crate) fn newest_path(&self) -> Result<Option<PathBuf>, StartError> {
        Ok(self.newest()?.map(|newest| self.dir.join(name(newest))))
    }

    /// Opens the current store without creating or removing any.
    pub(crate) fn open_newest(&self) -> Result<Option<Arc<dyn Engine>>, StartError> {
        let newest = self.newest()?;
        newest.map(|newest| self.open_existing(newest)).transpose()
    }

    /// Has `fill` write a new store, puts that in the place of the old one and opens it.
    pub(crate) fn replace(
        &self,
        fill: impl FnOnce(&dyn Engine) -> Result<(), StartError>,
    ) -> Result<Arc<dyn Engine>, StartError> {
        self.write_new(fill)?;
        self.install_new()
    }

    /// Has `fill` write a new store, which does not count yet.
    pub(crate) fn write_new(
        &self,
        fill: impl FnOnce(&dyn Engine) -> Result<(), StartError>,
    ) -> Result<(), StartError> {
        let made = self.fs.create_dir_all(&self.dir, DIR_MODE);
        made.and_then(|()| self.fs.sync_dir(&parent_dir(&self.dir)))
            .map_err(|e| self.unusable(e))?;
        self.discard_new()?;
        if self.custom.is_some() {
            let store = self.open_new()?;
            fill(&*store)?;
            store.prepare_reopening();
            return Ok(());
        }
        // No client competes for this store's disk yet.
        let options = LsmOptions {
            rewrite_bytes_per_second: None,
            ..self.lsm.clone()
        };
        let store = self.open_lsm(UNFINISHED, options)?;
        fill(&store)?;
        // The quota counts compressed bytes, so the copy must be no larger than its source.
        store.compress()?;
        Ok(store.close()?)
    }

    /// The store that does not count yet, read from its files.
    pub(crate) fn open_new(&self) -> Result<Arc<dyn Engine>, StartError> {
        self.open_store(UNFINISHED)
    }

    /// Makes the new store the one that counts, and opens it.
    pub(crate) fn install_new(&self) -> Result<Arc<dyn Engine>, StartError> {
        let next = name(self.newest()?.unwrap_or_default() + 1);
        let renamed = self
            .fs
            .rename(&self.dir.join(UNFINISHED), &self.dir.join(&next));
        renamed
            .and_then(|()| self.fs.sync_dir(&self.dir))
            .map_err(|e| self.unusable(e))?;
        self.open_store(&next)
    }

    /// Removes a store that was not finished.
    pub(crate) fn discard_new(&self) -> Result<(), StartError> {
        let new = self.dir.join(UNFINISHED);
        match self.fs.remove_dir_all(&new) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => Err(self.unusable(e)),
            _ => Ok(()),
        }
    }

    /// Removes all stores but the one that counts.
    pub(crate) fn discard_replaced(&self) -> Result<(), StartError> {
        let newest = self.newest()?.map(name);
        for other in self.names()? {
            if is_store(&other) && Some(&other) != newest.as_ref() {
                let removed = self.fs.remove_dir_all(&self.dir.join(other));
                removed.map_err(|e| self.unusable(e))?;
            }
        }
        Ok(())
    }

    /// Removes an unfinished store, and then the directory if it is empty. Returns whether it removed the directory.
    pub(crate) fn remove_if_unused(&self) -> Result<bool, StartError> {
        self.discard_new()?;
        let unused =
            self.fs.exists(&self.dir).map_err(|e| self.unusable(e))? && self.names()?.is_empty();
        if unused {
            self.fs
                .remove_dir_all(&self.dir)
                .map_err(|e| self.unusable(e))?;
        }
        Ok(unused)
    }

    /// Fails if removing the directory would delete anything other than stores.
    pub(crate) fn check_no_foreign_files(&self) -> Result<(), StartError> {
        match self.names()?.into_iter().find(|name| !is_store(name)) {
            Some(name) => Err(StartError::Mismatch {
                path: self.dir.join(name),
                what: "not part of the database, and the conversion would delete it; move it elsewhere and retry".to_owned(),
            }),
            None => Ok(()),
        }
    }

    fn open_store(&self, name: &str) -> Result<Arc<dyn Engine>, StartError> {
        match &self.custom {
            Some(custom) => custom.open(&self.fs, &self.dir.join(name)),
            None => Ok(Arc::new(self.open_lsm(name, self.lsm.clone())?)),
        }
    }

    fn open_lsm(&self, name: &str, options: LsmOptions) -> Result<LsmEngine, StartError> {
        let engine = LsmEngine::open(self.fs.clone(), self.dir.join(name), options)?;
        engine.compress_under_load();
        Ok(engine)
    }

    /// Number of the store that counts.
    pub(crate) fn newest(&self) -> Result<Option<u64>, StartError> {
        let numbers = self.names()?.into_iter().filter_map(|n| number(&n));
        Ok(numbers.max())
    }

    fn names(&self) -> Result<Vec<String>, StartError> {
        match self.fs.read_dir(&self.dir) {
            Ok(names) => Ok(names),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(e) => Err(self.unusable(e)),
        }
    }

    fn unusable(&self, source: io::Error) -> StartError {
        StartError::DataDir {
            path: self.dir.clone(),
            source,
        }
    }
}

/// Name of the store of a number.
fn name(number: u64) -> String {
    format!("{number:016x}")
}

pub(crate) fn number(name: &str) -> Option<u64> {
    let number = u64::from_str_radix(name, 16).ok()?;
    (self::name(number) == name).then_some(number)
}

fn is_store(name: &str) -> bool {
    name == UNFINISHED || number(name).is_some()
}
