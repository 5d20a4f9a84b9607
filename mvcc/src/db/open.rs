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

use varve_backend::{Backend, BackendOptions, Engine, ErrorKind, Export, ImageExport, View};
use varve_vfs::{DynFs, OpenOptions, anchor, durable, parent_dir, pin_dir, resolve};

use super::links;
use super::log::Log;
use super::options::{DbOptions, WeakBtree};
use super::reserve::Reserve;
use crate::checkpoint::state::Role;
use crate::engine_kind::EngineKind;
use crate::error::{Error, Result};
use crate::options::StoreOptions;
use crate::store::Store;

const BTREE_FILE: &str = "db";
const COPY_BYTES: usize = 256 << 10;
const LSM_LOCK: &str = "lock";
const LSM_MANIFEST: &str = "manifest";
const RESERVE: &str = "reserve";
/// Subdirectories of a server's data directory and of its `member/snap`.
const SERVER_DIRS: [&str; 2] = ["member", "lsm"];

/// Lets a process that is exiting release its lock.
const LOCK_WAIT: Duration = Duration::from_millis(200);

const DEFAULT_ENGINE: EngineKind = if cfg!(feature = "btree") {
    EngineKind::Btree
} else {
    EngineKind::Lsm
};

pub(super) struct Opened {
    pub engine: Arc<dyn Engine>,
    pub log: Option<Arc<dyn Log>>,
    pub reserve: Reserve,
    pub kind: EngineKind,
    pub btree: WeakBtree,
}

/// Opens the database at `path`, or creates a directory with a new one.
pub(super) fn engine(options: &DbOptions, path: &Path) -> Result<Opened> {
    let (fs, requested) = (&anchor(&options.fs, path), options.engine);
    if path.as_os_str().is_empty() {
        return Err(open_error(Path::new("the database"), "the path is empty"));
    }
    if !options.is_read_only {
        reject_member(fs, path)?;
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
    if options.has_concurrent_readers && kind != EngineKind::Btree {
        let reason = format!("the {kind} engine does not support `concurrent_readers`");
        return Err(open_error(path, reason));
    }
    let mut file = if is_file {
        path.to_owned()
    } else {
        path.join(BTREE_FILE)
    };
    // Only the real file system has symbolic links.
    if options.fs.working_dir().is_some() {
        links::reject_dangling(path)?;
        if !options.is_read_only && path.join(LSM_MANIFEST).is_symlink() {
            return Err(open_error(
                path,
                "its `manifest` is a symbolic link; link the whole directory instead",
            ));
        }
        file = links::beside_sidecars(&file)?;
        if let (Ok(target), false) = (file.canonicalize(), options.is_read_only) {
            reject_member(fs, &target)?;
        }
    }
    reject_lost_file(fs, &file)?;
    if found.is_none() {
        reject_lost_manifest(fs, path, kind)?;
        if options.is_read_only {
            let reason = "there is no database; a server keeps its own in `member/snap`";
            return Err(open_error(path, reason));
        }
        reject_foreign_files(fs, path, kind)?;
        create_dir(fs, path)?;
    }
    let mut home = parent_dir(&file);
    // This engine writes backups itself, so the given name must keep its current meaning.
    if kind == EngineKind::Lsm && options.fs.working_dir().is_some() {
        home = resolve(&*options.fs, path).map_err(io_error("resolve", path))?;
    }
    let target = if kind == EngineKind::Btree {
        &file
    } else {
        &home
    };
    let locked = file
        .file_name()
        .filter(|_| kind == EngineKind::Btree)
        .unwrap_or(LSM_LOCK.as_ref());
    if !options.is_read_only && options.fs.working_dir().is_some() {
        // This makes overlayfs copy the file, which can change the inode number to pin. The engine reports any error.
        drop(fs.open(&home.join(locked), OpenOptions::read_write()));
    }
    let pinned = pin_dir(&options.fs, &home, locked).map_err(io_error("resolve", &home))?;
    #[cfg(feature = "btree")]
    let pinned = if options.has_concurrent_readers && options.is_read_only {
        use super::pinned::{capture, lock};
        capture(&pinned, &file, || lock::open_locked(&pinned, &file))?
    } else {
        pinned
    };
    let access = Access {
        #[cfg(feature = "lsm")]
        compression: options.compression,
        admits_readers: options.has_concurrent_readers && !options.is_read_only,
        read_only: options.is_read_only,
        is_file,
        is_linked: links::has_other_names(&*options.fs, &file),
    };
    let (engine, log, btree) =
        open(&pinned, target, access).map_err(|error| match error.kind() {
            ErrorKind::Locked { .. } => Error::Locked {
                path: path.to_owned(),
            },
            _ => error.into(),
        })?;
    let mut reserve = Reserve::default();
    if !is_file && !options.is_read_only {
        // Fails if another process created a database of the other engine at the same time.
        detect(fs, path)?;
        let name = if kind == EngineKind::Btree {
            file.with_added_extension(RESERVE)
        } else {
            home.join(RESERVE)
        };
        reserve = Reserve::open(&*pinned, name, kind == EngineKind::Lsm)?;
    }
    Ok(Opened {
        engine,
        log,
        reserve,
        kind,
        btree,
    })
}

type Parts = (Arc<dyn Engine>, Option<Arc<dyn Log>>, WeakBtree);
type Opener = fn(&DynFs, &Path, Access) -> varve_backend::Result<Parts>;

#[derive(Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
#[cfg_attr(
    not(feature = "btree"),
    expect(dead_code, reason = "only a B+tree is a file")
)]
struct Access {
    #[cfg(feature = "lsm")]
    compression: u8,
    read_only: bool,
    admits_readers: bool,
    /// The user named a single file.
    is_file: bool,
    /// The file has other hard links.
    is_linked: bool,
}

/// `None` if the engine's feature is disabled.
fn opener(kind: EngineKind) -> Option<Opener> {
    match kind {
        #[cfg(feature = "btree")]
        EngineKind::Btree => Some(|fs, path, access| {
            use varve_backend_btree::pins::Sharing;
            use varve_backend_btree::{BtreeEngine, BtreeOptions, Checksums};
            let options = BtreeOptions {
                sidecars: true,
                read_only: access.read_only,
                lock_wait: LOCK_WAIT,
                ..BtreeOptions::default()
            };
            let sharing = if access.admits_readers {
                Sharing::Readers
            } else {
                Sharing::Pins
            };
            let builder = BtreeEngine::builder().options(options).sharing(sharing);
            let builder = builder.checksums(Checksums::Required).row_locators(true);
            let engine = Arc::new(builder.open(Arc::clone(fs), path)?);
            reject_unusable_checksums(&engine)?;
            // This fails if the log may be beside another hard link.
            crate::leftover_log::find(&*engine)?;
            // The file stays complete by itself if it may be meant for etcd, or be opened by another name.
            let has_log = !access.is_file && !access.is_linked;
            let log = super::log::wal::WalLog::new(Arc::clone(fs), &engine, has_log);
            let btree = Arc::downgrade(&engine);
            Ok((engine, Some(Arc::new(log)), btree))
        }),
        #[cfg(feature = "lsm")]
        EngineKind::Lsm => Some(|fs, path, access| {
            use varve_backend_lsm::{LsmEngine, LsmOptions};
            let options = LsmOptions {
                read_only: access.read_only,
                lock_wait: LOCK_WAIT,
                compression: access.compression.into(),
                // Recovery reads up to one segment.
                segment_bytes: 32 << 20,
                cache_bytes: 8 << 20,
                ..LsmOptions::default()
            };
            let engine = LsmEngine::open_with_dictionaries(Arc::clone(fs), path, options)?;
            engine.set_row_cache_limit(32 << 20);
            Ok((Arc::new(engine), None, WeakBtree::new()))
        }),
        #[cfg(not(all(feature = "btree", feature = "lsm")))]
        _ => None,
    }
}

/// New checksums would make any corruption in the tree look intact. A file that was copied alone has none to lose.
#[cfg(feature = "btree")]
fn reject_unusable_checksums(
    engine: &varve_backend_btree::BtreeEngine,
) -> varve_backend::Result<()> {
    let Some(error) = engine.checksum_file_error() else {
        return Ok(());
    };
    match error.kind() {
        ErrorKind::Io { source, .. } if source.kind() == io::ErrorKind::NotFound => Ok(()),
        ErrorKind::Io { .. } => Err(error.clone()),
        _ => {
            let what =
                format!("{error}; to accept the data without verifying it, delete that file");
            Err(ErrorKind::Content { what }.into())
        }
    }
}

/// A write outside Raft would make the member differ from its cluster.
fn reject_member(fs: &DynFs, path: &Path) -> Result<()> {
    if belongs_to_member(fs, path) {
        let reason = "it belongs to an etcd or Varve server; open it read-only, or open a snapshot file instead";
        return Err(open_error(path, reason));
    }
    Ok(())
}

pub(super) fn belongs_to_member(fs: &DynFs, path: &Path) -> bool {
    // Only the real file system has symbolic links.
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let resolve = |dir: &Path| std::fs::canonicalize(dir).ok();
    let resolved = absolute.ancestors().find_map(resolve).unwrap_or_default();
    let has = |dir: &Path, name| is_dir(fs, &dir.join(name)).is_ok_and(|found| found == Some(true));
    let is_member = |dir: &&Path| dir.ends_with("member") && has(dir, "snap");
    let dirs = path.ancestors().chain(resolved.ancestors());
    // `member/snap` may be mounted elsewhere.
    let snap = if path.ends_with(BTREE_FILE) {
        parent_dir(path)
    } else {
        path.to_owned()
    };
    let is_raft_snapshot = |name: &String| {
        let numbers = name
            .strip_suffix(".snap")
            .and_then(|name| name.split_once('-'));
        numbers.is_some_and(|(term, index)| {
            [term, index]
                .iter()
                .all(|n| n.len() == 16 && u64::from_str_radix(n, 16).is_ok())
        })
    };
    let names = fs.read_dir(&snap).unwrap_or_default();
    dirs.clone().any(|dir| is_member(&dir))
        || names
            .iter()
            .any(|name| name == "db.inode" || is_raft_snapshot(name))
}

/// Without this check, a database whose file was emptied or deleted would open as a new one.
fn reject_lost_file(fs: &DynFs, file: &Path) -> Result<()> {
    match fs.metadata(file) {
        Ok(found) if found.len_bytes > 0 => return Ok(()),
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(io_error("stat", file)(error));
        }
        _ => {}
    }
    for sidecar in links::SIDECARS.map(|extension| file.with_added_extension(extension)) {
        if is_dir(fs, &sidecar)?.is_some() {
            let reason = format!(
                "the file is empty or missing, but {} shows that it had data; restore it, or delete the files beside it \
                 to start a new database",
                sidecar.display()
            );
            return Err(open_error(file, reason));
        }
    }
    Ok(())
}

fn has_lsm_log(fs: &DynFs, dir: &Path) -> bool {
    let is_lsm_log = |name: &String| {
        let number = name.strip_suffix(".log");
        number.is_some_and(|n| n.len() == 16 && u64::from_str_radix(n, 16).is_ok())
    };
    fs.read_dir(dir).unwrap_or_default().iter().any(is_lsm_log)
}

/// The LSM engine checks its own directory, but a B+tree would be created beside its files.
fn reject_lost_manifest(fs: &DynFs, dir: &Path, kind: EngineKind) -> Result<()> {
    if kind == EngineKind::Btree && has_lsm_log(fs, dir) {
        return Err(open_error(
            dir,
            "it has the files of an lsm database, but no `manifest`",
        ));
    }
    Ok(())
}

/// A new database would overwrite or delete these files. [`reject_lost_file`] and the LSM engine check the other names.
fn reject_foreign_files(fs: &DynFs, dir: &Path, kind: EngineKind) -> Result<()> {
    let names: &[_] = match kind {
        EngineKind::Btree => &["db.reserve", "db.wal.old", "db.sums.new", "db.hint.new"],
        EngineKind::Lsm => &[RESERVE],
    };
    for name in names {
        // Another process may have created the database meanwhile, and the engine reports a lost manifest.
        if is_dir(fs, &dir.join(name))?.is_some()
            && detect(fs, dir)?.is_none()
            && !has_lsm_log(fs, dir)
        {
            let reason = format!(
                "a new database would overwrite its `{name}`; move that away, or use another directory"
            );
            return Err(open_error(dir, reason));
        }
    }
    Ok(())
}

/// What a backup needs to know about the files.
pub(super) struct Location {
    fs: DynFs,
    pub is_lsm: bool,
    #[cfg_attr(not(feature = "btree"), expect(dead_code, reason = "it is empty"))]
    pub btree: WeakBtree,
    index_memory: usize,
    access: Access,
}

impl Location {
    pub(super) fn new(options: &DbOptions) -> Self {
        Self {
            fs: Arc::clone(&options.fs),
            is_lsm: options.engine == Some(EngineKind::Lsm),
            btree: options.btree.clone(),
            index_memory: options.index_memory,
            access: Access {
                #[cfg(feature = "lsm")]
                compression: options.compression,
                ..Access::default()
            },
        }
    }

    /// Copies the engine's newest commit, or else the view. Any engine but LSM becomes a B+tree.
    pub(super) fn backup(
        &self,
        engine: &dyn Engine,
        view: Option<View>,
        needs_index: bool,
        to: &Path,
    ) -> Result<()> {
        // The engine resolves relative paths against the directory in which it was opened.
        let to = &self.fs.working_dir().unwrap_or_default().join(to);
        reject_member(&self.fs, to)?;
        let staged = durable::StagedDir::create(&*self.fs, to, 0o700);
        let staged = staged.map_err(io_error("create", to))?;
        let file = staged.path().join(BTREE_FILE);
        let index = |dir: &Path| match needs_index.then(|| self.write_index(dir)) {
            // The copy is complete without it.
            Some(Err(error)) if !error.is_shortage() => Err(error),
            _ => Ok(()),
        };
        match (view, opener(EngineKind::Lsm).filter(|_| self.is_lsm)) {
            (Some(view), Some(open)) => {
                let (copy, ..) = open(&self.fs, staged.path(), Access::default())?;
                varve_backend::copy(&view, &*copy, &mut drop)?;
                copy.prepare_reopening();
            }
            (Some(view), None) => {
                self.write_image(&mut ImageExport::new(Arc::new(view))?, &file)?;
            }
            (None, Some(_)) => {
                // The engine creates the directory itself.
                let copy = staged.path().join("copy");
                engine.checkpoint(&copy)?;
                index(&copy)?;
                return durable::place_dir(&*self.fs, &copy, to).map_err(io_error("create", to));
            }
            (None, None) => self.write_image(&mut *engine.export()?, &file)?,
        }
        index(staged.path())?;
        staged.place().map_err(io_error("create", to))
    }

    /// A reader cannot write an index file, so it would hold all keys in memory. This neither expires nor compacts anything.
    fn write_index(&self, dir: &Path) -> Result<()> {
        let (kind, path) = if self.is_lsm {
            (EngineKind::Lsm, dir.to_owned())
        } else {
            (EngineKind::Btree, dir.join(BTREE_FILE))
        };
        let Some(open) = opener(kind) else {
            return Ok(());
        };
        let (engine, ..) = open(&self.fs, &path, self.access)?;
        let options = StoreOptions {
            manual: true,
            ..StoreOptions::default()
        };
        let role = Role::Db {
            budget: self.index_memory,
            is_read_only: false,
        };
        Store::open_as(
            Backend::open(engine, BackendOptions::manual())?,
            options,
            role,
        )?
        .close()
    }

    fn write_image(&self, image: &mut dyn Export, path: &Path) -> Result<()> {
        let file = self.fs.open(path, OpenOptions::create_new());
        let file = file.map_err(io_error("create", path))?;
        let (mut buffer, mut offset) = (vec![0; COPY_BYTES], 0);
        while let len @ 1.. = image.read(&mut buffer)? {
            file.write_all_at(&buffer[..len], offset)
                .map_err(io_error("write", path))?;
            offset += len as u64;
        }
        file.sync_data().map_err(io_error("sync", path))?;
        // This gives the copy checksums.
        #[cfg(feature = "btree")]
        {
            use varve_backend_btree::{BtreeEngine, BtreeOptions};
            BtreeEngine::open_standalone(Arc::clone(&self.fs), path, BtreeOptions::default())?
                .mirror_meta()?;
        }
        Ok(())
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
    durable::create_dir_all(&**fs, dir, 0o700).map_err(io_error("create", dir))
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
