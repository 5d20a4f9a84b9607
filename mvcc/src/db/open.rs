//! Detects the engine of a database path and opens it.
//!
//! | Path | Engine |
//! |---|---|
//! | A file | B+tree |
//! | A directory that contains `db` | B+tree |
//! | A directory that contains `manifest` | LSM |

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use varve_backend::{Engine, ErrorKind};
use varve_vfs::{DynFs, durable, parent_dir};

use crate::engine_kind::EngineKind;
use crate::error::{Error, Result};

const BTREE_FILE: &str = "db";
const LSM_MANIFEST: &str = "manifest";
/// Subdirectories of a server's data directory and of its `member/snap`.
const SERVER_DIRS: [&str; 2] = ["member", "lsm"];

/// A child process that is being spawned briefly inherits the lock of a database that was just closed.
const LOCK_WAIT: Duration = Duration::from_millis(200);

const DEFAULT_ENGINE: EngineKind = if cfg!(feature = "btree") {
    EngineKind::Btree
} else {
    EngineKind::Lsm
};

/// Opens the database at `path`, or creates a directory with a new one.
pub(super) fn engine(
    fs: &DynFs,
    path: &Path,
    requested: Option<EngineKind>,
) -> Result<Arc<dyn Engine>> {
    if path.as_os_str().is_empty() {
        return Err(open_error(Path::new("the database"), "the path is empty"));
    }
    let is_file = is_dir(fs, path)? == Some(false);
    let found = if is_file {
        Some(EngineKind::Btree)
    } else {
        detect(fs, path)?
    };
    if let (Some(found), Some(requested)) = (found, requested)
        && found != requested
    {
        return Err(Error::WrongEngine {
            path: path.to_owned(),
            found,
            requested,
        });
    }
    let kind = found.or(requested).unwrap_or(DEFAULT_ENGINE);
    let Some(open) = opener(kind) else {
        let reason = format!("the {kind} engine needs the `{kind}` feature of varve-mvcc");
        return Err(open_error(path, reason));
    };
    if found.is_none() {
        create_dir(fs, path)?;
    }
    let target = match kind {
        EngineKind::Btree if !is_file => path.join(BTREE_FILE),
        _ => path.to_owned(),
    };
    let engine = open(fs, &target).map_err(|error| match error.kind() {
        ErrorKind::Locked { .. } => Error::Locked {
            path: path.to_owned(),
        },
        _ => error.into(),
    })?;
    if !is_file {
        // Fails if another process created a database of the other engine at the same time.
        detect(fs, path)?;
        // An earlier attempt may have created the database and failed before its name was durable.
        fs.sync_dir(path).map_err(io_error("sync", path))?;
    }
    Ok(engine)
}

type Opener = fn(&DynFs, &Path) -> varve_backend::Result<Arc<dyn Engine>>;

/// `None` if the engine's feature is disabled.
fn opener(kind: EngineKind) -> Option<Opener> {
    match kind {
        #[cfg(feature = "btree")]
        EngineKind::Btree => Some(|fs, path| {
            use varve_backend_btree::{BtreeEngine, BtreeOptions};
            let options = BtreeOptions {
                sidecars: true,
                lock_wait: LOCK_WAIT,
                ..BtreeOptions::default()
            };
            Ok(Arc::new(BtreeEngine::open(Arc::clone(fs), path, options)?))
        }),
        #[cfg(feature = "lsm")]
        EngineKind::Lsm => Some(|fs, path| {
            use varve_backend_lsm::{LsmEngine, LsmOptions};
            let options = LsmOptions {
                lock_wait: LOCK_WAIT,
                ..LsmOptions::default()
            };
            Ok(Arc::new(LsmEngine::open(Arc::clone(fs), path, options)?))
        }),
        #[cfg(not(all(feature = "btree", feature = "lsm")))]
        _ => None,
    }
}

/// The engine of the database in `dir`, or `None` if there is no database.
fn detect(fs: &DynFs, dir: &Path) -> Result<Option<EngineKind>> {
    let exists = |name| Ok::<_, Error>(is_dir(fs, &dir.join(name))?.is_some());
    match (exists(BTREE_FILE)?, exists(LSM_MANIFEST)?) {
        (false, false) => Ok(None),
        (true, false) => Ok(Some(EngineKind::Btree)),
        (false, true) => Ok(Some(EngineKind::Lsm)),
        (true, true) => Err(open_error(
            dir,
            "the directory contains both a btree database (`db`) and an lsm database (`manifest`)",
        )),
    }
}

fn create_dir(fs: &DynFs, dir: &Path) -> Result<()> {
    for name in SERVER_DIRS {
        if is_dir(fs, &dir.join(name))? == Some(true) {
            let reason = format!(
                "it contains `{name}`, so it appears to belong to an etcd or Varve server; \
                 open a snapshot file instead"
            );
            return Err(open_error(dir, reason));
        }
    }
    durable::create_dir_all(&**fs, dir, 0o700).map_err(io_error("create", dir))?;
    // The directory may exist already without being durable.
    match fs.sync_dir(&parent_dir(dir)) {
        // A process may own the directory without being able to read its parent.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        synced => synced.map_err(io_error("sync the parent directory of", dir)),
    }
}

/// `None` if nothing exists at `path`.
fn is_dir(fs: &DynFs, path: &Path) -> Result<Option<bool>> {
    match fs.metadata(path) {
        Ok(metadata) => Ok(Some(metadata.is_dir)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io_error("stat", path)(error)),
    }
}

fn open_error(path: &Path, reason: impl Into<String>) -> Error {
    Error::Open {
        path: path.to_owned(),
        reason: reason.into(),
    }
}

fn io_error(op: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |source| varve_backend::Error::io(op, path, source).into()
}
