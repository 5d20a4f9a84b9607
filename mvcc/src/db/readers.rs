//! Readers in other processes than the writer's: who may open, and what they cost the writer.

use std::io;
use std::path::Path;
use std::time::Duration;

use varve_backend_btree::pins;
use varve_vfs::{DynFs, File, OpenOptions};

use super::handle::Db;
use super::pinned::capture;
use crate::error::{Error, Result};

/// A writer that is starting holds the exclusive lock for a moment.
const LOCK_POLLS: usize = 20;
const LOCK_POLL: Duration = Duration::from_millis(10);

/// The files for a concurrent reader of the B+tree at `path`. They also keep an older release from starting as the writer.
pub(super) fn pin(fs: &DynFs, path: &Path) -> Result<DynFs> {
    capture(fs, path, || open_locked(fs, path))
}

fn open_locked(fs: &DynFs, path: &Path) -> Result<Box<dyn File>> {
    let failed = |op| move |error| Error::from(varve_backend::Error::io(op, path, error));
    let file = open(fs, path)?;
    for _ in 0..LOCK_POLLS {
        match pins::try_lock_as_reader(&*file) {
            Ok(()) => return Ok(file),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(failed("lock")(error)),
        }
        std::thread::sleep(LOCK_POLL);
    }
    let reason = if pins::has_writer(&*file).map_err(failed("lock"))? {
        "its writer does not allow readers; open that one with `concurrent_readers(true)` too"
    } else {
        "it is locked by a program that does not support concurrent readers, such as a server or Varve 0.4"
    };
    Err(Error::Open {
        path: path.to_owned(),
        reason: reason.to_owned(),
    })
}

fn open(fs: &DynFs, path: &Path) -> Result<Box<dyn File>> {
    let file = fs.open(path, OpenOptions::read_only());
    Ok(file.map_err(|error| varve_backend::Error::io("open", path, error))?)
}

/// # Readers in other processes
impl Db {
    /// The bytes of the database file that cannot be reused, because [readers](crate::DbOptions::concurrent_readers) in
    /// other processes, or `etcd-dump-db`, still have them open. This explains a file that grows although its history is
    /// compacted. `fuser` or `lsof` on the file names those processes.
    ///
    /// ```
    /// # let dir = tempfile::tempdir().unwrap();
    /// let db = varve_mvcc::Db::open(dir.path())?;
    /// assert_eq!(db.bytes_pinned_by_readers()?, 0);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn bytes_pinned_by_readers(&self) -> Result<u64> {
        let _open = self.shared().store()?;
        let engine = self.shared().location.btree.upgrade();
        Ok(engine.map_or(Ok(0), |engine| engine.bytes_pinned_by_readers())?)
    }

    /// For the dump tools: the files of the B+tree at `path` in their newest durable state, if a `Db` is writing to it. They
    /// exclude no writer, so only the checksums protect against an older release that starts meanwhile.
    #[doc(hidden)]
    pub fn pin_if_running(fs: &DynFs, path: &Path) -> Result<Option<DynFs>> {
        // The caller's own reads report a file that cannot be opened.
        let is_running = open(fs, path).is_ok_and(|file| pins::has_writer(&*file).unwrap_or(false));
        is_running
            .then(|| capture(fs, path, || open(fs, path)))
            .transpose()
    }
}
