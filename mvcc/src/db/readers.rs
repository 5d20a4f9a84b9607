//! What the writer and the tools know about readers in other processes.

use std::path::Path;

use varve_backend_btree::pins;
use varve_vfs::DynFs;

use super::handle::Db;
use super::pinned::capture;
use super::pinned::lock::open;
use crate::error::Result;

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
