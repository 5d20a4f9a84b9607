//! Finds the log that `varve-mvcc`'s `Db` has left beside one of the file's names.
use std::io;
use std::path::{Path, PathBuf};

use varve_backend::{Bucket, Error, Result, Snapshot as _};
use varve_vfs::{FileStat, Metadata, parent_dir};

use super::{BtreeEngine, recovery};
use crate::files::Sidecar;

/// Linux's limit.
const MAX_LINKS: usize = 40;
const META: Bucket = Bucket::new("meta");

/// Follows symbolic links. Hard links cannot be followed, so this fails if the log may be beside one.
pub(super) fn find(engine: &BtreeEngine) -> Result<Option<PathBuf>> {
    let follow = |name: &PathBuf| {
        let target = engine.working_dir.as_ref()?.join(name).read_link().ok()?;
        Some(parent_dir(name).join(target))
    };
    let mut has_checksums = false;
    for name in std::iter::successors(Some(engine.path.clone()), follow).take(MAX_LINKS) {
        let log = name.with_added_extension("wal");
        if metadata(engine, &log)?.is_some_and(|found| found.is_dir) {
            return Ok(Some(log));
        }
        has_checksums |= metadata(engine, &Sidecar::Checksums.of(&name))?.is_some();
    }
    // The log is always beside the checksums.
    if !has_checksums && has_hard_links(engine)? && may_be_written_by_db(engine)? {
        return Err(Error::invalid(format!(
            "{} has other hard links, and its checksums and newest commits may be beside one of them; open that name, \
             or copy the file to go without them",
            engine.path.display()
        )));
    }
    Ok(None)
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

/// `Db` writes with checksums, unlike etcd and exports. A server does too, but it stores a Raft index, and keeps a session
/// ID only if it was restored from a `Db`. Older releases of `Db` store no session ID.
fn may_be_written_by_db(engine: &BtreeEngine) -> Result<bool> {
    let tree = engine.btree_snapshot();
    let has = |key: &str| tree.get(META, key.as_bytes()).map(|value| value.is_some());
    let log = recovery::log_ref(&*engine.file, &engine.registry.newest().meta, &engine.path)?;
    Ok(log.token != 0
        && !parent_dir(&engine.path).ends_with("member/snap")
        && (has("varveSession")? || !has("consistent_index")?))
}
