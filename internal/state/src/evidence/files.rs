//! A member's files, and the evidence that needs neither the database nor the whole WAL.
use std::io::{self, ErrorKind};
#[cfg(unix)]
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use varve_machine::EngineKind;
use varve_machine::StartError;
use varve_raftnode::Bootstrapped;
use varve_snap::SnapName;
use varve_vfs::{DynFs, FileStat, OpenOptions};
use varve_wal::WalOptions;
use varve_wal::outline::FIRST_TERM;

use super::journal::Journal;
use super::wal_scan::{Depth, LogScan, Origin};
use crate::database::{Database, EngineOptions};
use crate::layout::{DataDir, unusable};
use crate::read_only::ReadOnlyFs;

/// A member's data directory, and how to open it.
#[derive(Clone, Debug)]
pub struct Files {
    pub fs: DynFs,
    pub dir: DataDir,
    /// The engine that the database must have.
    pub engine: Option<EngineKind>,
    pub options: EngineOptions,
    pub wal: WalOptions,
}

impl Files {
    /// With the options of an offline tool.
    pub fn new(fs: DynFs, dir: DataDir) -> Self {
        let mut options = EngineOptions::default();
        options.lsm.background = false;
        Self {
            fs,
            dir,
            engine: None,
            options,
            wal: WalOptions::default(),
        }
    }

    /// The same files on a file system that takes no locks and discards all writes.
    pub fn dry_run(&self) -> Result<Self, StartError> {
        let snap = &self.dir.snap;
        Ok(Self {
            fs: ReadOnlyFs::dry_run(self.fs.clone(), snap).map_err(unusable(snap))?,
            ..self.clone()
        })
    }

    /// For a WAL that is opened only briefly.
    pub(crate) fn brief_wal_options(&self) -> WalOptions {
        WalOptions {
            prefill: false,
            inline_pipeline: true,
            ..self.wal
        }
    }

    /// The member's database. If a repair has moved it away, the new one uses the same engine.
    pub fn database(&self) -> Result<Database, StartError> {
        let find = |engine| Database::find(&self.fs, &self.dir.snap, engine, self.options.clone());
        let found = find(self.engine)?;
        if self.engine.is_none()
            && Journal::read(&self.fs, &self.dir)?.uses_lsm
            && !self.exists(&found.path())?
        {
            return find(Some(EngineKind::Lsm));
        }
        Ok(found)
    }

    pub(crate) fn exists(&self, path: &Path) -> Result<bool, StartError> {
        self.fs.exists(path).map_err(unusable(path))
    }

    pub fn has_wal(&self) -> Result<bool, StartError> {
        Ok(varve_raftnode::has_wal(&self.fs, &self.dir.wal)?)
    }

    /// Opens and locks the WAL at its newest snapshot record, whether or not the `.snap` file exists. The lock keeps
    /// another process from starting on this directory.
    pub fn lock_log(&self) -> Result<Bootstrapped, StartError> {
        let (dir, options) = (&self.dir, self.brief_wal_options());
        let opened =
            varve_raftnode::open_with_durable_state(&self.fs, &dir.wal, &dir.snap, options, |_| {
                true
            });
        Ok(opened?)
    }

    pub fn scan(&self, depth: Depth) -> Result<LogScan, StartError> {
        scan(&self.fs, &self.dir.wal, depth)
    }

    /// The index of the `.snap` file that a restore wrote, until later snapshots replace it.
    pub(super) fn restore_snapshot(&self) -> Result<Option<u64>, StartError> {
        let mut files = snapshot_files(&self.fs, &self.dir)?.into_iter();
        Ok(files.find_map(|file| (file.term == FIRST_TERM).then_some(file.index)))
    }

    /// Whether the files still show a restore. etcd begins a new WAL for a restored database that has none.
    pub fn is_restored(&self, scan: &LogScan) -> Result<bool, StartError> {
        Ok(scan.origin() == Origin::Restored || self.restore_snapshot()?.is_some())
    }

    /// A WAL that has never run, and that a restore wrote to `member/wal` although the member uses another directory.
    pub(crate) fn stray_wal(&self) -> Result<Option<LogScan>, StartError> {
        let default = self.dir.default_wal();
        if is_same_directory(&self.fs, &default, &self.dir.wal) {
            return Ok(None);
        }
        let scan = scan(&self.fs, &default, Depth::Beginning)?;
        Ok((scan.origin() == Origin::Restored && !scan.has_run).then_some(scan))
    }

    /// Whether a program wrote `db` after a clean stop, and the file was then moved or copied into place, as after `bbolt
    /// surgery`. That keeps the token which ties the file to its checksums. A media error changes no timestamp.
    /// A corrupt file can look edited after a plain `cp -r` and a `chown`.
    #[cfg(unix)]
    pub fn is_edited(&self, database: &Database) -> bool {
        let metadata = |extension| {
            let path = database.path().with_extension(extension);
            let file = self.fs.open(&path, OpenOptions::read_only()).ok()?;
            file.as_real()?.metadata().ok()
        };
        let modified = |extension| metadata(extension).map(|m| (m.mtime(), m.mtime_nsec()));
        let changed = || metadata("").map(|m| (m.ctime(), m.ctime_nsec()));
        // A clean stop writes these files last.
        let stopped = modified("index")
            .max(modified("hint"))
            .max(modified("freelist"));
        database.kind == EngineKind::Btree
            && stopped.is_some()
            && modified("sums") <= stopped
            && stopped < modified("")
            && modified("") < changed()
    }

    /// Only Unix reports when a file's metadata last changed.
    #[cfg(not(unix))]
    pub fn is_edited(&self, _: &Database) -> bool {
        false
    }
}

fn scan(fs: &DynFs, wal: &Path, depth: Depth) -> Result<LogScan, StartError> {
    if !varve_raftnode::has_wal(fs, wal)? {
        return Ok(LogScan::default());
    }
    Ok(LogScan::read(fs, wal, depth).map_err(varve_raftnode::Error::from)?)
}

pub(crate) fn snapshot_files(fs: &DynFs, dir: &DataDir) -> Result<Vec<SnapName>, StartError> {
    let names = match fs.read_dir(&dir.snap) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        names => names.map_err(unusable(&dir.snap))?,
    };
    Ok(names.iter().filter_map(|n| SnapName::parse(n)).collect())
}

/// The device and inode, or `None` on a simulated disk.
pub fn identify(fs: &DynFs, path: &Path) -> io::Result<Option<(u64, u64)>> {
    let file = fs.open(path, OpenOptions::read_only())?;
    Ok(FileStat::of(&*file)?.map(|found| (found.device, found.inode)))
}

/// Whether two paths name one directory, also through a symbolic link or a bind mount. If in doubt, they do.
fn is_same_directory(fs: &DynFs, a: &Path, b: &Path) -> bool {
    match (identify(fs, a), identify(fs, b)) {
        _ if a == b => true,
        (Ok(Some(a)), Ok(Some(b))) => a == b,
        (Ok(None), _) | (_, Ok(None)) => false,
        // A simulated disk has no links, and cannot open a directory.
        (Err(error), _) | (_, Err(error)) => {
            !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::IsADirectory)
        }
    }
}
