//! Finds the log that `varve-mvcc`'s `Db` has left beside one of the file's names.
use std::io;
use std::path::{Path, PathBuf};

use varve_backend::{Error, Result};
use varve_vfs::{FileStat, Metadata, parent_dir};

use super::{BtreeEngine, recovery};
use crate::files::Sidecar;

/// Linux's limit.
const MAX_LINKS: usize = 40;

/// The file's path, and the targets of symbolic links from there.
fn names(engine: &BtreeEngine) -> impl Iterator<Item = PathBuf> {
    let follow = |name: &PathBuf| {
        let target = engine.working_dir.as_ref()?.join(name).read_link().ok()?;
        Some(parent_dir(name).join(target))
    };
    std::iter::successors(Some(engine.path.clone()), follow).take(MAX_LINKS)
}

pub(super) fn find(engine: &BtreeEngine) -> Result<Option<PathBuf>> {
    for log in names(engine).map(|name| name.with_added_extension("wal")) {
        if metadata(engine, &log)?.is_some_and(|found| found.is_dir) {
            return Ok(Some(log));
        }
    }
    Ok(None)
}

/// The file's path, if it was written with checksums that may be beside another hard link.
pub(super) fn separated_name(engine: &BtreeEngine) -> Result<Option<PathBuf>> {
    for name in names(engine) {
        if metadata(engine, &Sidecar::Checksums.of(&name))?.is_some() {
            return Ok(None);
        }
    }
    let log = || recovery::log_ref(&*engine.file, &engine.registry.newest().meta, &engine.path);
    Ok((has_hard_links(engine)? && log()?.token != 0).then(|| engine.path.clone()))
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
