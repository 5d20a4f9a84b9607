//! A database that a member may be writing to: a bbolt file, a compressed one, or a store of the engine `lsm`.
//!
//! # Invariants
//! 1. What [`DbFile::steady`] returns was read from one commit. A commit writes only to pages that the
//!    commit before it does not use, and its meta last; as long as a commit is the newest in the file,
//!    nothing it uses has been written to. bbolt and `varve-backend-btree` both keep to this.
//! 2. A file that does not hold still for a read, or is compressed, is replaced by a temporary copy. All reads go
//!    through [`DbFile::fs`], in which the database's own path leads to that copy. A running `Db` needs none, because it
//!    keeps a pinned commit readable.
use std::cell::{OnceCell, RefCell};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use varve_backend::bbolt::{META_LEN, Meta, MetaFault};
use varve_backend::{Direction, KeyRange, Snapshot};
use varve_backend_btree::{BtreeEngine, BtreeOptions, BtreeSnapshot};
use varve_backend_lsm::LsmEngine;
use varve_machine::EngineKind;
use varve_mvcc::Db;
use varve_state::database::{Database, EngineOptions};
use varve_state::directory::digest::Digest;
use varve_state::directory::locate::{Kind, Located, locate};
use varve_state::layout::{self, checksums_of};
use varve_state::read_only::ReadOnlyFs;
use varve_vfs::{DynFs, File, OpenOptions, RealFs};

use super::embedded::{self, Replayed, warn_of_log};
use super::freeze::freeze;
use super::store::Store;
use super::unpack::unpack;
use crate::console::Progress;

const PAGE_SIZES: [u64; 8] = [512, 1024, 2048, 4096, 8192, 16384, 32768, 65536];
/// etcd's page size, for a file without a valid meta page.
pub(super) const USUAL_PAGE_SIZE: u64 = 4096;
/// How often an invalid meta page is read again: it may have been seen half written.
const META_ATTEMPTS: usize = 3;
/// A read that overlaps a commit is repeated on the live file if it is this short, because a copy costs more.
const SHORT_READ: Duration = Duration::from_millis(50);
const LIVE_ATTEMPTS: usize = 5;

/// Where a database is, and how patient to be with it.
#[derive(Debug)]
pub(crate) struct DbFile {
    pub(crate) path: PathBuf,
    /// The path that the user gave, and the member that it belongs to.
    pub(crate) given: Located,
    timeout: Duration,
    /// Whether somebody watches a terminal for progress.
    watched: bool,
    /// None for a file.
    pub(super) store: Option<Store>,
    /// Set if an embedded database's log is applied.
    log: Option<RefCell<Log>>,
    temp_dir: Option<PathBuf>,
    /// The file system with the temporary copy or the pinned commit, or why there is none. A failed copy is not tried again.
    copy: OnceCell<Result<DynFs, String>>,
}

/// An embedded database with its log applied.
#[derive(Debug, Default)]
struct Log {
    /// The commit of the tree to which it was applied.
    txid: Option<u64>,
    replayed: Option<varve_mvcc::Snapshot>,
    /// Why a read had to leave the log out.
    error: Option<String>,
}

/// A value that changes whenever a member commits to the database.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Fingerprint {
    Commit(Option<u64>),
    /// The length and modification time of each file of an LSM store.
    Files(Vec<(u64, Option<SystemTime>)>),
}

/// One reading of one commit.
pub(crate) struct Reading<'a> {
    pub(crate) file: &'a dyn File,
    pub(crate) engine: BtreeEngine,
    pub(crate) snapshot: BtreeSnapshot,
}

impl Reading<'_> {
    /// What the two meta pages say, or why they say nothing.
    pub(crate) fn metas(&self) -> [Result<Meta, MetaFault>; 2] {
        metas(self.file, self.engine.page_size())
    }

    /// The meta page of the commit that is read; `None` when it was overwritten meanwhile.
    pub(crate) fn meta(&self) -> Option<Meta> {
        let metas = self.metas().into_iter().flatten();
        metas
            .into_iter()
            .find(|meta| meta.txid == self.snapshot.txid())
    }

    /// Bytes up to the end of the last page in use.
    pub(crate) fn used_bytes(&self) -> u64 {
        let meta = self.meta();
        meta.map_or(0, |meta| meta.high_water * u64::from(meta.page_size))
    }
}

impl DbFile {
    /// Finds the database that `path` is or contains, or that of the member whose directory it is.
    pub(crate) fn locate(path: &Path, timeout: Duration, watched: bool) -> Result<Self> {
        Self::locate_in(path, timeout, watched, None)
    }

    /// Like [`locate`](Self::locate), with the directory for a temporary copy.
    pub(crate) fn locate_in(
        path: &Path,
        timeout: Duration,
        watched: bool,
        temp_dir: Option<&Path>,
    ) -> Result<Self> {
        let file = Self::find(path, timeout, watched, temp_dir)?;
        if let Some(log) = file.embedded_log() {
            let reason =
                "this command reads only the tree; open and close the database to apply them";
            warn_of_log(&log, reason);
        }
        Ok(file)
    }

    /// Like [`locate`](Self::locate), but [`look`](Self::look) includes the commits in an embedded database's log.
    pub(super) fn locate_with_log(path: &Path, timeout: Duration, watched: bool) -> Result<Self> {
        let mut file = Self::find(path, timeout, watched, None)?;
        file.log = file.embedded_log().map(|_| RefCell::default());
        Ok(file)
    }

    /// The log of an embedded database that is open or has crashed.
    pub(crate) fn embedded_log(&self) -> Option<PathBuf> {
        embedded::log_of(&self.fs(), &self.path).filter(|_| !self.is_lsm())
    }

    /// Fails if a read had to leave out an embedded database's log.
    pub(super) fn check_log_was_applied(&self) -> Result<()> {
        match self.log.as_ref().and_then(|log| log.borrow().error.clone()) {
            Some(error) => bail!(
                "failed to apply {}, so its newer commits are not shown: {error}",
                Db::log_dir(&self.path).display()
            ),
            None => Ok(()),
        }
    }

    /// The default WAL directory of the member that the database belongs to. Without a data directory around it, only
    /// an existing WAL shows that it is a member's.
    pub(crate) fn member_wal(&self) -> Option<&Path> {
        let wal = self.given.wal.as_deref();
        wal.filter(|wal| self.given.data_dir.is_some() || wal.is_dir())
    }

    pub(super) fn has_checksum_file(&self) -> bool {
        // If that is unknown, opening the file reports why.
        checksums_of(&self.path).try_exists().unwrap_or(true)
    }

    /// Verifies the digest of a saved snapshot.
    pub(super) fn digest(&self) -> Result<Digest> {
        if self.is_lsm() {
            return Ok(Digest::Absent);
        }
        let file = self.open()?;
        let mut progress = Progress::new(self.watched, file.len()?);
        Ok(Digest::verify(&*file, &mut |bytes| {
            progress.advance(bytes);
        })?)
    }

    /// Whether exactly one of the meta pages is invalid.
    pub(super) fn has_lost_meta(&self) -> bool {
        let is_lost = |file: Arc<dyn File>| {
            let page_size = page_size(&*file).unwrap_or(USUAL_PAGE_SIZE);
            metas(&*file, page_size).iter().flatten().count() == 1
        };
        !self.is_lsm() && self.open().is_ok_and(is_lost)
    }

    /// The rows of the `key` bucket after `revision`, if an embedded database's log was applied.
    pub(super) fn logged_rows(&self, revision: i64) -> Result<Vec<(Bytes, Bytes)>> {
        let mut rows = Vec::new();
        if self.log.is_none() {
            return Ok(rows);
        }
        // A row's key begins with its big-endian revision.
        let later = KeyRange::from(Bytes::copy_from_slice(
            &revision.saturating_add(1).to_be_bytes(),
        ));
        self.look(|snapshot| {
            rows.clear();
            let mut scan = snapshot.scan(varve_mvcc::schema::KEY, &later, Direction::Forward)?;
            while let Some(row) = scan.next()? {
                rows.push(row);
            }
            Ok(())
        })?;
        Ok(rows)
    }

    /// Like [`locate_in`](Self::locate_in), for a command to which an embedded database's log makes no difference.
    pub(super) fn find(
        path: &Path,
        timeout: Duration,
        watched: bool,
        temp_dir: Option<&Path>,
    ) -> Result<Self> {
        let given = locate(path)?;
        let mut copy = OnceCell::new();
        let (mut path, is_lsm) = match (given.kind, &given.snap) {
            // The engine reports what is wrong with a file whose first pages are destroyed.
            (Kind::Database | Kind::Empty | Kind::Unknown, _) => (path.to_owned(), false),
            (Kind::Packed(_), _) => {
                copy = Ok(unpack(&given, temp_dir, watched)?).into();
                (path.to_owned(), false)
            }
            (Kind::LsmStore, _) => (given.lsm_store()?, true),
            (Kind::DataDir | Kind::MemberDir | Kind::SnapDir | Kind::WalDir, Some(snap)) => {
                find_in(path, snap)?
            }
            (Kind::OtherDir, _) => bail!("no database found in {}", path.display()),
            _ => return Err(given.unexpected("a database").into()),
        };
        if !is_lsm && copy.get().is_none() {
            path = Db::beside_sidecars(&path)?;
            if let Some(pinned) = pin(&path)? {
                copy = Ok(pinned).into();
            }
        }
        Ok(Self {
            store: is_lsm.then(|| Store::new(path.clone(), timeout, watched)),
            path,
            given,
            timeout,
            watched,
            log: None,
            temp_dir: temp_dir.map(Path::to_owned),
            copy,
        })
    }

    /// The engine, of a store of the engine `lsm`. It shows one commit for good.
    pub(crate) fn lsm(&self) -> Result<Option<&LsmEngine>> {
        self.store.as_ref().map(Store::engine).transpose()
    }

    /// Calls `read` with what one commit left, more than once if need be. `read` must be free of side effects.
    ///
    /// Errors: as for [`consistent`](Self::consistent).
    pub(crate) fn look<T>(
        &self,
        mut read: impl FnMut(&dyn Snapshot) -> varve_backend::Result<T>,
    ) -> Result<T> {
        match &self.store {
            Some(store) => Ok(read(&*store.snapshot()?)?),
            None => self.consistent(|reading| {
                let tree = &reading.snapshot;
                let Some(mut log) = self.log.as_ref().map(RefCell::borrow_mut) else {
                    return read(tree);
                };
                if log.txid.replace(tree.txid()) != Some(tree.txid()) {
                    let replayed = embedded::replay(&self.fs(), &self.path);
                    // After a concurrent commit, the whole read is repeated.
                    if let Err(error) = &replayed
                        && self.fingerprint() == Fingerprint::Commit(log.txid)
                    {
                        log.error = Some(error.to_string());
                    }
                    log.replayed = replayed.ok();
                }
                match log
                    .replayed
                    .as_ref()
                    .map(varve_mvcc::Snapshot::backend_view)
                {
                    Some(view) => read(&Replayed { view, tree }),
                    None => read(tree),
                }
            }),
        }
    }

    /// Calls `read` with one commit of a bbolt file, more than once if need be. `read` must be free of side effects.
    ///
    /// Errors: as for [`steady`](Self::steady).
    pub(crate) fn consistent<T>(
        &self,
        mut read: impl FnMut(&Reading<'_>) -> varve_backend::Result<T>,
    ) -> Result<T> {
        ensure!(
            !self.is_lsm(),
            "{} uses the LSM engine, which has no pages",
            self.path.display()
        );
        self.steady(|| {
            let file = self.open()?;
            let options = BtreeOptions {
                read_only: true,
                mmap: false,
                ..BtreeOptions::default()
            };
            let fs = Progress::new(self.watched, file.len()?).of_reads_in(self.fs());
            let fs = fs.with_open_file(&self.path, Arc::clone(&file)).shared();
            let engine = BtreeEngine::open_with_checksums(fs, &self.path, options)?;
            Ok(read(&Reading {
                file: &*file,
                snapshot: engine.btree_snapshot(),
                engine,
            })?)
        })
    }

    /// Calls `read` until all that it read of a bbolt file is from one commit. `read` must be free of side effects.
    ///
    /// Errors: those of `read`, if they occur in a file that holds still, and a failure to copy one that does not.
    pub(crate) fn steady<T>(&self, mut read: impl FnMut() -> Result<T>) -> Result<T> {
        let mut attempts = 0;
        while !self.is_lsm() && !self.is_copy() {
            let (before, started) = (self.fingerprint(), Instant::now());
            let outcome = read();
            // A nested call may have made the copy.
            if !self.is_copy() && self.fingerprint() == before {
                return outcome;
            }
            drop(outcome);
            attempts += 1;
            if attempts >= LIVE_ATTEMPTS || started.elapsed() > SHORT_READ {
                self.freeze()?;
            }
        }
        read()
    }

    fn freeze(&self) -> Result<()> {
        let (fs, temp_dir) = (RealFs::shared(), self.temp_dir.as_deref());
        // A `Db` may have started since the file was located.
        self.switch_to(|| match pin(&self.path)? {
            Some(pinned) => Ok(pinned),
            None => freeze(&fs, &self.path, temp_dir, self.timeout, self.watched),
        })
    }

    /// Makes all later reads use a commit that `capture` returns. Only the first call has an effect.
    pub(super) fn switch_to(&self, capture: impl FnMut() -> Result<DynFs>) -> Result<()> {
        let copy = self.copy.get_or_init(|| {
            let copy = self.capture_with_log(capture);
            copy.map_err(|error| format!("{error:#}"))
        });
        if let Err(cause) = copy {
            bail!(
                "failed to read {}, which is in use: {cause}",
                self.path.display()
            );
        }
        Ok(())
    }

    /// Captures a commit and applies the log to it at once, because the writer purges the log after its next commit.
    fn capture_with_log(&self, mut capture: impl FnMut() -> Result<DynFs>) -> Result<DynFs> {
        let Some(log) = &self.log else {
            return capture();
        };
        let mut attempts = 0;
        loop {
            let fs = capture()?;
            let txid = newest(&*fs.open(&self.path, OpenOptions::read_only())?);
            let replayed = embedded::replay(&fs, &self.path);
            attempts += 1;
            let is_overtaken = self.fingerprint() != Fingerprint::Commit(txid);
            // Closing the database removes the log.
            let lacks_log = replayed.is_err() || embedded::log_of(&fs, &self.path).is_none();
            if is_overtaken && lacks_log && attempts < LIVE_ATTEMPTS {
                continue;
            }
            let mut log = log.borrow_mut();
            if let Err(error) = &replayed {
                // A purged log looks corrupt, and the remedy for that would lose commits.
                ensure!(
                    !(is_overtaken && error.is_corruption()),
                    "its log is either corrupt, or purged faster than the file can be copied; close the database first"
                );
                log.error = Some(error.to_string());
            }
            // An earlier replay reads the live file, even if it is of the same commit.
            (log.txid, log.replayed) = (txid, replayed.ok());
            return Ok(fs);
        }
    }

    fn is_copy(&self) -> bool {
        matches!(self.copy.get(), Some(Ok(_)))
    }

    /// The read-only file system in which to open [`path`](Self::path) and the files beside it.
    pub(crate) fn fs(&self) -> DynFs {
        match self.copy.get() {
            Some(Ok(fs)) => fs.clone(),
            _ => ReadOnlyFs::real(),
        }
    }

    pub(crate) fn is_lsm(&self) -> bool {
        self.store.is_some()
    }

    pub(super) fn fingerprint(&self) -> Fingerprint {
        if !self.is_lsm() {
            return Fingerprint::Commit(self.open().ok().and_then(|file| newest(&*file)));
        }
        let entries = self.path.read_dir().into_iter().flatten().flatten();
        let files = entries.filter_map(|entry| entry.metadata().ok());
        let mut files: Vec<_> = files
            .map(|file| (file.len(), file.modified().ok()))
            .collect();
        files.sort_unstable();
        Fingerprint::Files(files)
    }

    /// Fails if a read that began at `started` may not be retried again.
    pub(super) fn check_timeout(&self, started: Instant) -> Result<()> {
        if !self.timeout.is_zero() && started.elapsed() >= self.timeout {
            bail!(
                "failed to read {}: a running member keeps changing it; increase --timeout, or use a snapshot",
                self.path.display()
            );
        }
        Ok(())
    }

    /// The file as it is now under its name, or its copy.
    pub(crate) fn open(&self) -> Result<Arc<dyn File>> {
        let file = self.fs().open(&self.path, OpenOptions::read_only());
        let file = file.with_context(|| format!("failed to open {}", self.path.display()))?;
        Ok(file.into())
    }
}

/// The newest commit of a running `Db` and its log, if the writer can keep them readable.
fn pin(path: &Path) -> Result<Option<DynFs>> {
    let pinned = Db::pin_if_running(&RealFs::shared(), path)?;
    Ok(pinned.map(|fs| ReadOnlyFs::new(fs).shared()))
}

/// The database that a member would open in its snapshot directory, and whether it is an LSM store.
fn find_in(given: &Path, snap: &Path) -> Result<(PathBuf, bool)> {
    let database = Database::find(&ReadOnlyFs::real(), snap, None, EngineOptions::default())?;
    let file = snap.join(layout::DB);
    if database.kind == EngineKind::Lsm
        && let Some(store) = database.current_path()?
    {
        // etcd ignores an LSM store and writes its own `db`, so either one may hold the newer data.
        let opened = ReadOnlyFs::real().open(&file, OpenOptions::read_only());
        ensure!(
            !opened.is_ok_and(|file| meta(&*file, 0).is_ok()),
            "found two databases, {} and {}; compare them by running `etcd-dump-db info` on each path",
            store.display(),
            file.display()
        );
        return Ok((store, true));
    }
    ensure!(
        file.is_file(),
        "no database found in {}: {} does not exist",
        given.display(),
        file.display()
    );
    Ok((file, false))
}

/// The page size in either meta page.
pub(super) fn page_size(file: &dyn File) -> Option<u64> {
    let offsets = [0].into_iter().chain(PAGE_SIZES);
    let metas = offsets.filter_map(|offset| meta(file, offset).ok());
    let mut sizes = metas.map(|meta| u64::from(meta.page_size));
    sizes.find(|size| PAGE_SIZES.contains(size))
}

/// Both meta pages.
fn metas(file: &dyn File, page_size: u64) -> [Result<Meta, MetaFault>; 2] {
    [0, page_size].map(|offset| {
        let mut attempt = 1;
        loop {
            let meta = meta(file, offset);
            if meta.is_ok() || attempt >= META_ATTEMPTS {
                break meta;
            }
            attempt += 1;
        }
    })
}

fn meta(file: &dyn File, offset: u64) -> Result<Meta, MetaFault> {
    let mut page = [0; META_LEN];
    match file.read_exact_at(&mut page, offset) {
        Ok(()) => Meta::decode(&page),
        Err(_) => Meta::decode(&[]),
    }
}

/// The newest commit in the file; none without a valid meta.
fn newest(file: &dyn File) -> Option<u64> {
    let metas = metas(file, page_size(file).unwrap_or(USUAL_PAGE_SIZE));
    metas.iter().flatten().map(|meta| meta.txid).max()
}
