//! An embedded `Db` that is open or has crashed keeps its newest commits in a log, `db.wal`. Its keys can be in named
//! keyspaces.
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use varve_backend::{Bucket, Direction, KeyRange, Result, Scan, Snapshot, View, ViewScan};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_mvcc::Db;
use varve_mvcc::schema::ALL_BUCKETS;
use varve_vfs::{DynFs, File, FileHooks, Fs, FsHooks, Hooked, LockKind, OpenOptions, RealFs};

use crate::go_text::go_quoted;

/// The log of a B+tree file, if it has one.
pub(super) fn log_of(fs: &DynFs, file: &Path) -> Option<PathBuf> {
    let is_dir = |log: &PathBuf| fs.metadata(log).is_ok_and(|found| found.is_dir);
    Some(Db::log_dir(file)).filter(is_dir)
}

/// Whether a B+tree file is a hard link to an embedded database, without the files that belong beside it.
pub(super) fn may_have_log_elsewhere(file: &Path) -> bool {
    let fs = Arc::new(Hooked::new(RealFs::shared(), Unlocked));
    let options = BtreeOptions {
        read_only: true,
        mmap: false,
        ..BtreeOptions::default()
    };
    // The caller's own read reports a file that does not open.
    BtreeEngine::open_unverified(fs, file, options)
        .is_ok_and(|engine| Db::may_have_log_elsewhere(&engine).unwrap_or(true))
}

/// Reads files that are in use. Unlike `ReadOnlyFs` and a temporary copy, it shows the engine their link counts.
#[derive(Debug)]
struct Unlocked;

impl FsHooks for Unlocked {
    fn open(&self, fs: &dyn Fs, path: &Path, _: OpenOptions) -> io::Result<Box<dyn File>> {
        let file = fs.open(path, OpenOptions::read_only())?;
        Ok(Box::new(Hooked::new(file, Self)))
    }
}

impl FileHooks for Unlocked {
    fn try_lock(&self, _: &dyn File, _: LockKind) -> io::Result<()> {
        Ok(())
    }
}

/// Warns of a log that is left out for the given reason.
pub(super) fn warn_of_log(log: &Path, reason: &str) {
    // A closed stderr must not stop the dump.
    drop(writeln!(
        io::stderr(),
        "warning: {} may have newer commits, which are not shown: {reason}",
        log.display()
    ));
}

/// A quoted key, after the name of its keyspace if it is in one.
pub(super) fn quoted_key(label: &str, key: &[u8]) -> String {
    match Db::split_stored_key(key) {
        Some((name, key)) => {
            let (name, key) = (go_quoted(name.as_bytes()), go_quoted(key));
            format!("keyspace={name} {label}{key}")
        }
        None => format!("{label}{}", go_quoted(key)),
    }
}

/// The stored form of `key`, in the keyspace of a `--keyspace` flag.
pub(super) fn stored_key(keyspace: Option<&str>, key: &[u8]) -> Vec<u8> {
    [&keyspace.map_or_default(Db::stored_prefix), key].concat()
}

/// Applies the log in memory, with the database's own recovery code.
pub(super) fn replay(fs: &DynFs, file: &Path) -> varve_mvcc::Result<varve_mvcc::Snapshot> {
    let attempt = || {
        let options = Db::options().file_system(fs.clone());
        options.read_only(true).open(file)?.snapshot()
    };
    // An open database may append to its log or purge it during an attempt.
    attempt().or_else(|_| attempt()).or_else(|_| attempt())
}

/// A commit of the tree with the log applied.
#[derive(Debug)]
pub(super) struct Replayed<'a> {
    pub(super) view: &'a View,
    /// For the buckets outside etcd's schema, which the log never changes.
    pub(super) tree: &'a dyn Snapshot,
}

impl Snapshot for Replayed<'_> {
    fn buckets(&self) -> Result<Vec<Bytes>> {
        self.view.buckets()
    }

    fn has_bucket(&self, bucket: Bucket) -> Result<bool> {
        self.view.has_bucket(bucket)
    }

    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        self.view.get(bucket, key)
    }

    fn scan_bucket_name(
        &self,
        name: &[u8],
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Box<dyn Scan + '_>> {
        match ALL_BUCKETS.iter().find(|bucket| bucket.as_bytes() == name) {
            Some(bucket) => Ok(Box::new(Rows(self.view.scan(*bucket, range, direction)?))),
            None => self.tree.scan_bucket_name(name, range, direction),
        }
    }
}

struct Rows<'a>(ViewScan<'a>);

impl Scan for Rows<'_> {
    fn next(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        self.0.next()
    }
}
