//! The member's database: the one place that names engines.
//!
//! A data directory holds etcd's file `member/snap/db` (`btree`), the stores in `member/snap/lsm`, or those of a custom
//! engine in `member/snap/engine-NAME`. The files determine the engine, and a request for another one fails.
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use varve_backend::{Batch, Engine, Snapshot, copy};
use varve_backend_btree::{BtreeEngine, BtreeOptions, Sidecar};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_machine::EngineKind;
use varve_machine::StartError;
use varve_mvcc::schema;
use varve_mvcc::store::Store;
use varve_vfs::{DynFs, parent_dir};

use crate::layout::{CUSTOM_ENGINE_PREFIX, DB, LSM, OUTVOTED_MARKER, checksums_of, unusable};
use crate::refusal::{Engines, Evidence, ForeignStore, decide};
pub use custom::CustomEngine;
use generations::Generations;

pub mod conversion;
mod custom;
pub(crate) mod generations;
mod leftovers;

/// How long a database that another process holds is waited for: a restart may overlap the old one.
const LOCK_WAIT: Duration = Duration::from_secs(2);

/// Least address space that a database is mapped into.
const MIN_MAP_BYTES: u64 = 10 << 30;

/// The member's database.
#[derive(Clone, Debug)]
pub struct Database {
    pub fs: DynFs,
    /// The directory that it stands in.
    pub dir: PathBuf,
    pub kind: EngineKind,
    pub options: EngineOptions,
}

/// How each engine is opened.
#[derive(Clone, Debug, Default)]
pub struct EngineOptions {
    pub btree: BtreeOptions,
    pub lsm: LsmOptions,
    /// Takes the place of the LSM engine.
    pub custom: Option<CustomEngine>,
}

impl EngineOptions {
    /// The name of the engine that keeps its stores in numbered directories.
    fn stores_engine(&self) -> &str {
        self.custom.as_ref().map_or("lsm", CustomEngine::name)
    }

    /// The options of a member with this backend quota.
    pub fn for_quota(quota_bytes: u64) -> Self {
        Self {
            btree: BtreeOptions {
                lock_wait: LOCK_WAIT,
                // etcd's rule: address space for a tenth more than the quota, at least 10 GiB.
                initial_map_bytes: (quota_bytes / 10 * 11).max(MIN_MAP_BYTES),
                ..BtreeOptions::default()
            },
            lsm: LsmOptions {
                lock_wait: LOCK_WAIT,
                ..LsmOptions::default()
            },
            custom: None,
        }
    }
}

impl Database {
    /// The database in `dir`, of the engine that it has. One that does not exist yet is of the engine that is asked for.
    ///
    /// # Errors
    /// The directory has a database of another engine than the one asked for, or the engine cannot do what the flags ask.
    pub fn find(
        fs: &DynFs,
        dir: &Path,
        asked: Option<EngineKind>,
        options: EngineOptions,
    ) -> Result<Self, StartError> {
        let foreign = foreign_store(fs, dir, &options)?;
        // Both exist after an interrupted conversion, or if etcd was started on an LSM directory. See `leftovers`.
        let present = if stores(fs, dir, &options).newest()?.is_some() {
            Some(if options.custom.is_some() {
                EngineKind::Custom
            } else {
                EngineKind::Lsm
            })
        } else if exists(fs, &dir.join(DB))? {
            Some(EngineKind::Btree)
        } else {
            None
        };
        let engines = Engines {
            dir,
            present,
            foreign,
            asked,
            custom: options.custom.as_ref().map(CustomEngine::name),
            locks_memory: options.btree.lock_memory,
        };
        let kind = engines.kind();
        decide(Evidence::Engines(engines))?;
        Ok(Self {
            fs: fs.clone(),
            dir: dir.to_owned(),
            kind,
            options,
        })
    }

    /// Where it stands: a file or a directory.
    pub fn path(&self) -> PathBuf {
        match self.kind {
            EngineKind::Btree => self.dir.join(DB),
            _ => self.stores().dir,
        }
    }

    /// The paths of everything that belongs to it, whether or not they exist. The database itself comes last.
    pub fn files(&self) -> Vec<PathBuf> {
        let sidecars = Sidecar::all(&self.path()).into_iter();
        let sidecars = sidecars.filter(|_| self.kind == EngineKind::Btree);
        sidecars.chain([self.path()]).collect()
    }

    /// The path of the saved key index, if the engine is known to have one.
    pub fn index_file(&self) -> Result<Option<PathBuf>, StartError> {
        Ok(match self.kind {
            EngineKind::Btree => Some(Sidecar::Index.of(&self.path())),
            EngineKind::Lsm => self.current_path()?.as_deref().map(LsmEngine::index_file),
            _ => None,
        })
    }

    /// Opens it, waiting for a moment if another process holds it.
    pub fn open(&self) -> Result<Arc<dyn Engine>, StartError> {
        match self.kind {
            EngineKind::Btree => {
                let engine = self.open_file(&self.path())?;
                // A conversion may have finished, and unlinked the file, while this process waited for the lock.
                Self::find(&self.fs, &self.dir, Some(self.kind), self.options.clone())?;
                Ok(Arc::new(engine))
            }
            _ => self.stores().open(),
        }
    }

    /// Opens it for reading, or returns `None` if it does not exist. Only a custom engine may write.
    pub fn inspect(&self) -> Result<Option<Arc<dyn Engine>>, StartError> {
        let mut database = self.clone();
        // A mapped read would turn an I/O error into SIGBUS.
        database.options.btree.mmap = false;
        database.options.btree.lock_memory = false;
        database.options.lsm.read_only = true;
        match self.current_path()? {
            None => Ok(None),
            Some(path) if self.kind == EngineKind::Btree => {
                Ok(Some(Arc::new(database.open_read_only(&path)?)))
            }
            Some(_) => database.stores().open_newest(),
        }
    }

    /// The file or store directory that is in use, unless it is missing or an empty file.
    pub fn current_path(&self) -> Result<Option<PathBuf>, StartError> {
        if self.kind != EngineKind::Btree {
            return self.stores().newest_path();
        }
        let path = self.path();
        match self.fs.metadata(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(StartError::DataDir { path, source }),
            Ok(found) => Ok((found.len_bytes > 0).then_some(path)),
        }
    }

    /// Puts an image in its place that another member sent, and opens that. The engine that is open reads what it
    /// had before.
    ///
    /// # Errors
    /// The old database is in its place, and the image is still there for the next start.
    pub fn receive(&self, image: &Path) -> Result<Arc<dyn Engine>, StartError> {
        let io = |source| StartError::DataDir {
            path: image.to_owned(),
            source,
        };
        self.pass_verdict_to_archive();
        if self.kind == EngineKind::Btree {
            // Only an image that was rebuilt locally has checksums. If they stay behind, opening recomputes them.
            self.fs.rename(image, &self.path()).map_err(io)?;
            let checksums = checksums_of(image);
            if self.fs.exists(&checksums).unwrap_or(false) {
                drop(self.fs.rename(&checksums, &checksums_of(&self.path())));
            }
            self.fs.sync_dir(&self.dir).map_err(io)?;
            self.forget_verdict();
            return self.open();
        }
        let received = self.open_read_only(image)?;
        let engine = self.stores().replace(|new| {
            let snapshot = received.snapshot()?;
            copy_with_stamp(&*snapshot, new, self.kind, &mut |_| ())
        })?;
        drop(received);
        self.forget_verdict();
        self.fs.remove_file(image).map_err(io)?;
        self.fs.sync_dir(&parent_dir(image)).map_err(io)?;
        Ok(engine)
    }

    /// The archive may have copies of this database, and the archiver may not have seen the verdict.
    fn pass_verdict_to_archive(&self) {
        if self
            .fs
            .exists(&self.dir.join(OUTVOTED_MARKER))
            .unwrap_or(false)
            && let Err(error) = varve_archive::note_verdict(&self.fs, &parent_dir(&self.dir))
        {
            tracing::warn!(%error, "failed to record that the archive has outvoted data");
        }
    }

    /// Call this once the replacement is durable. If the marker stays, the next comparison with the peers removes it.
    fn forget_verdict(&self) {
        if self.fs.remove_file(&self.dir.join(OUTVOTED_MARKER)).is_ok() {
            drop(self.fs.sync_dir(&self.dir));
        }
    }

    /// Removes what [`receive`](Self::receive) replaced, once nobody opens it any more. What cannot be removed is by the
    /// next start.
    pub fn discard_replaced(&self) {
        if self.kind != EngineKind::Btree
            && let Err(error) = self.stores().discard_replaced()
        {
            tracing::warn!(%error, "failed to remove the replaced database");
        }
    }

    /// Opens and locks a B+tree file without modifying it.
    pub fn open_read_only(&self, path: &Path) -> Result<BtreeEngine, StartError> {
        let options = BtreeOptions {
            read_only: true,
            ..self.options.btree.clone()
        };
        Ok(BtreeEngine::open_with_checksums(
            self.fs.clone(),
            path,
            options,
        )?)
    }

    fn open_file(&self, path: &Path) -> Result<BtreeEngine, StartError> {
        let options = self.options.btree.clone();
        let engine = BtreeEngine::open_with_checksums(self.fs.clone(), path, options)?;
        if let Some(error) = engine.checksum_file_error() {
            tracing::warn!(
                %error,
                "failed to load the page checksums; recomputed them from the database, so they cannot detect earlier corruption"
            );
        }
        Ok(engine)
    }

    fn stores(&self) -> Generations {
        stores(&self.fs, &self.dir, &self.options)
    }
}

impl varve_machine::apply::DatabaseFiles for Database {
    fn kind(&self) -> EngineKind {
        self.kind
    }

    fn receive(&self, image: &Path) -> Result<Arc<dyn Engine>, StartError> {
        self.receive(image)
    }

    fn discard_replaced(&self) {
        self.discard_replaced();
    }
}

/// Copies a database into `new`, an engine of the given kind. A custom engine stores no stamp.
fn copy_with_stamp(
    snapshot: &dyn Snapshot,
    new: &dyn Engine,
    kind: EngineKind,
    progress: &mut dyn FnMut(u64),
) -> Result<(), StartError> {
    copy(snapshot, new, progress)?;
    if let Some(stamp) = snapshot.stamp().filter(|_| kind != EngineKind::Custom) {
        let mut batch = Batch::new();
        batch.set_stamp(stamp);
        new.commit(&batch)?;
    }
    Ok(())
}

fn stores(fs: &DynFs, dir: &Path, options: &EngineOptions) -> Generations {
    Generations {
        fs: fs.clone(),
        dir: match &options.custom {
            Some(custom) => dir.join(format!("{CUSTOM_ENGINE_PREFIX}{}", custom.name())),
            None => dir.join(LSM),
        },
        lsm: options.lsm.clone(),
        custom: options.custom.clone(),
    }
}

/// A store in `dir` of an engine that `options` cannot open.
fn foreign_store(
    fs: &DynFs,
    dir: &Path,
    options: &EngineOptions,
) -> Result<Option<ForeignStore>, StartError> {
    if let Some(custom) = &options.custom {
        custom.check_name()?;
    }
    if !exists(fs, dir)? {
        return Ok(None);
    }
    for entry in fs.read_dir(dir).map_err(unusable(dir))? {
        let custom = entry.strip_prefix(CUSTOM_ENGINE_PREFIX);
        let other = Generations {
            dir: dir.join(&entry),
            ..stores(fs, dir, options)
        };
        if (custom.is_some() || entry == LSM)
            && custom.unwrap_or("lsm") != options.stores_engine()
            && other.newest()?.is_some()
        {
            let (path, custom) = (other.dir, custom.map(str::to_owned));
            return Ok(Some(ForeignStore { path, custom }));
        }
    }
    Ok(None)
}

/// The Raft index of the last entry applied to a database.
pub fn consistent_index(engine: &dyn Engine) -> Result<u64, StartError> {
    let snapshot = engine.snapshot()?;
    let value = snapshot.get(schema::META, b"consistent_index")?;
    let Some(value) = value else { return Ok(0) };
    let bytes = <[u8; 8]>::try_from(value.as_ref()).map_err(|_| {
        StartError::Other(format!(
            "consistent_index has {} bytes, expected 8",
            value.len()
        ))
    })?;
    Ok(u64::from_be_bytes(bytes))
}

/// A new database starts at auth revision 1, written before any entry is applied, as etcd's does.
pub fn init_auth_revision(store: &Store) -> Result<(), StartError> {
    const AUTH_REVISION: &[u8] = b"authRevision";
    let mut guard = store.backend().begin();
    if guard.get(schema::AUTH, AUTH_REVISION)?.is_none() {
        let one = Bytes::copy_from_slice(&1u64.to_be_bytes());
        guard.put(schema::AUTH, Bytes::from_static(AUTH_REVISION), one);
    }
    guard.end();
    Ok(())
}

fn exists(fs: &DynFs, path: &Path) -> Result<bool, StartError> {
    fs.exists(path).map_err(|source| StartError::DataDir {
        path: path.to_owned(),
        source,
    })
}

/// Walks the whole of a database that another member sent: an etcd copies its pages without a look at them. Takes about
/// as long as reading the file.
pub fn check_received(fs: &DynFs, path: &Path) -> Result<(), String> {
    let options = BtreeOptions {
        read_only: true,
        ..BtreeOptions::default()
    };
    let damaged = |error| format!("the received database is corrupt: {error}");
    let engine = BtreeEngine::open_unverified(fs.clone(), path, options).map_err(damaged)?;
    match engine.check().errors.into_iter().next() {
        Some(error) => Err(damaged(error)),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests;
