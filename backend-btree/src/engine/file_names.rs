//! The names by which the database file can be reached.
use std::io;
use std::path::{Path, PathBuf};

use varve_backend::{Error, FileNames, Result};
use varve_vfs::{FileStat, Metadata, parent_dir};

use super::{BtreeEngine, recovery};
use crate::files::Sidecar;

/// Linux's limit.
const MAX_LINKS: usize = 40;

impl FileNames for BtreeEngine {
    fn paths(&self) -> Vec<PathBuf> {
        let follow = |name: &PathBuf| {
            let target = self.working_dir.as_ref()?.join(name).read_link().ok()?;
            Some(parent_dir(name).join(target))
        };
        let names = std::iter::successors(Some(self.path.clone()), follow);
        names.take(MAX_LINKS).collect()
    }

    fn is_dir(&self, path: &Path) -> Result<bool> {
        Ok(metadata(self, path)?.is_some_and(|found| found.is_dir))
    }

    /// The file has hard links, and was written with checksums that none of its paths has.
    fn has_unknown_name(&self) -> Result<bool> {
        for name in self.paths() {
            if metadata(self, &Sidecar::Checksums.of(&name))?.is_some() {
                return Ok(false);
            }
        }
        let log = || recovery::log_ref(&*self.file, &self.registry.newest().meta, &self.path);
        Ok(has_hard_links(self)? && log()?.token != 0)
    }
}

fn metadata(engine: &BtreeEngine, path: &Path) -> Result<Option<Metadata>> {
    match engine.fs.metadata(path) {
        Ok(found) => Ok(Some(found)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::io("stat", path, error)),
    }
}

fn has_hard_links(engine: &BtreeEngine) -> Result<bool> {
    let found = FileStat::of(&*engine.file);
    let found = found.map_err(|error| Error::io("stat", &engine.path, error))?;
    Ok(found.is_some_and(|found| found.links > 1))
}
