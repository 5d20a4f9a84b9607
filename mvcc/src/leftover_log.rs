//! Finds the log that a `Db` has left beside an engine's file. It may have commits that the engine lacks.

use std::path::{Path, PathBuf};

use varve_backend::Engine;

use crate::error::{Error, Result};
use crate::schema;

/// The log of the database file `file`.
pub(crate) fn dir_of(file: &Path) -> PathBuf {
    file.with_added_extension("wal")
}

/// Fails if the log may be beside another hard link, where it cannot be found.
pub(crate) fn find(engine: &dyn Engine) -> varve_backend::Result<Option<PathBuf>> {
    let Some(names) = engine.file_names() else {
        return Ok(None);
    };
    let paths = names.paths();
    for log in paths.iter().map(|path| dir_of(path)) {
        if names.is_dir(&log)? {
            return Ok(Some(log));
        }
    }
    match paths.first() {
        Some(path) if may_be_elsewhere(engine)? => Err(varve_backend::Error::invalid(format!(
            "{} has other hard links, and its checksums and newest commits may be beside one of them; open that name, \
             or copy the file to go without them",
            path.display()
        ))),
        _ => Ok(None),
    }
}

/// Whether a `Db` may have written the file through another hard link.
pub(crate) fn may_be_elsewhere(engine: &dyn Engine) -> varve_backend::Result<bool> {
    let Some(names) = engine.file_names() else {
        return Ok(false);
    };
    match names.paths().first() {
        Some(path) => Ok(names.has_unknown_name()? && !belongs_to_server(engine, path)?),
        None => Ok(false),
    }
}

/// A server writes sidecars too, but it stores a Raft index, and keeps a session ID only if it was restored from a `Db`.
/// Older releases of `Db` store no session ID.
fn belongs_to_server(engine: &dyn Engine, path: &Path) -> varve_backend::Result<bool> {
    if path
        .parent()
        .is_some_and(|dir| dir.ends_with("member/snap"))
    {
        return Ok(true);
    }
    let rows = engine.snapshot()?;
    let has = |key: &str| {
        rows.get(schema::META, key.as_bytes())
            .map(|value| value.is_some())
    };
    Ok(has(schema::META_CONSISTENT_INDEX)? && !has("varveSession")?)
}

/// Only `Db::open` can apply the log.
pub(crate) fn reject(engine: &dyn Engine) -> Result<()> {
    let Some(path) = find(engine)? else {
        return Ok(());
    };
    let reason = "this log may have commits that the engine lacks; to apply them, open the database with `Db::open` \
                  and close it";
    let reason = reason.to_owned();
    Err(Error::Open { path, reason })
}
