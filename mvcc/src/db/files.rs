//! The methods of `Db` that concern its files: verification, backups and disk space.

use varve_backend::{Engine, Erasure, ScrubPosition};

use super::handle::Db;
use super::shared::Shared;
use crate::checkpoint::erase::erase_index;
use crate::error::{Error, Result};
use crate::hash::hash_snapshot;
use crate::leftover_log;

/// Closing waits for one step of a verification at most.
const SCRUB_BYTES: u64 = 4 << 20;

/// # Files
impl Db {
    /// Returns false if the engine lacks commits, because it is read-only or because of a shortage.
    fn try_commit_to_engine(&self) -> Result<bool> {
        match self.commit_to_engine() {
            Err(error) if error.is_shortage() => Ok(false),
            committed => committed.map(|()| !self.shared().is_read_only),
        }
    }

    /// Follows symbolic links to a B+tree file up to the name that has its log and checksums beside it.
    #[doc(hidden)]
    #[cfg(any(feature = "btree", feature = "lsm"))]
    pub fn beside_sidecars(file: &std::path::Path) -> Result<std::path::PathBuf> {
        super::links::beside_sidecars(file)
    }

    /// The directory in which an open or crashed database keeps the log of its B+tree file.
    #[doc(hidden)]
    pub fn log_dir(file: &std::path::Path) -> std::path::PathBuf {
        leftover_log::dir_of(file)
    }

    /// Whether the engine's file is a hard link to a database, whose log may be beside another name.
    #[doc(hidden)]
    pub fn may_have_log_elsewhere(engine: &dyn Engine) -> Result<bool> {
        Ok(leftover_log::may_be_elsewhere(engine)?)
    }

    /// The memory of the key index, for tests. This blocks writers while it traverses the index.
    #[doc(hidden)]
    pub fn index_memory_bytes(&self) -> Result<usize> {
        Ok(self.shared().store()?.index_memory_bytes())
    }

    /// Reads all stored data, including history, and verifies its checksums. Reads and writes continue meanwhile.
    ///
    /// An error for which [`Error::is_corruption`] is true means that the files are damaged. The database then rejects
    /// writes, as it does when a read finds the damage.
    ///
    /// ```
    /// # let dir = tempfile::tempdir().unwrap();
    /// let db = varve_mvcc::Db::open(dir.path())?;
    /// db.put("color", "red")?;
    /// db.verify()?;
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn verify(&self) -> Result<()> {
        let shared = self.shared();
        // Like every read, this does not wait for submitted batches, which may be waiting for a transaction.
        self.try_commit_to_engine()?;
        let mut position = Some(ScrubPosition::default());
        while let Some(from) = position {
            position = shared.store()?.backend().scrub(from, SCRUB_BYTES)?;
        }
        // The scrub checks what is on the disk, and this checks the structure.
        let store = shared.store()?;
        let hashed = hash_snapshot(&*store.backend().engine().snapshot()?);
        if let Err(Error::Backend(error)) = &hashed {
            store.backend().report_failure(error);
        }
        hashed.map(drop)
    }

    /// The bytes that the engine's data takes, including history and free space, but not preallocated space or the log.
    /// Recent writes count after their commit to the engine, which [`flush`](Self::flush) forces.
    pub fn size_on_disk(&self) -> Result<u64> {
        Ok(self.shared().store()?.backend().sizes().total_bytes)
    }

    /// Waits for the last [compaction](Self::compact), and returns free space to the file system. Returns the number
    /// of bytes freed. Reads and writes continue meanwhile.
    ///
    /// It also [erases](Self::erase) the compacted data, but succeeds even if that is incomplete, or if the engine cannot
    /// erase. An idle database returns free space by itself, and erases nothing.
    ///
    /// ```
    /// # let dir = tempfile::tempdir().unwrap();
    /// let db = varve_mvcc::Db::open(dir.path())?;
    /// db.put("large", vec![7; 1 << 20])?;
    /// db.compact(db.put("large", "")?)?;
    /// db.reclaim()?;
    /// assert!(db.size_on_disk()? < 1 << 20);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn reclaim(&self) -> Result<u64> {
        Ok(self.reclaim_and_erase(false)?.0)
    }

    /// Returns the bytes freed, and the result of erasing, whose only error is a shortage. Unless it must, this does not
    /// erase a database that was never compacted.
    pub(super) fn reclaim_and_erase(&self, must_erase: bool) -> Result<(u64, Result<Erasure>)> {
        let shared = self.after_batches();
        shared.check_writable()?;
        self.try_commit_to_engine()?;
        let before = self.size_on_disk()?;
        shared.store()?.core().release_compaction();
        let target = shared.store()?.core().compactor.target();
        let finish_compaction = || -> Result<()> {
            shared.store()?.backend().force_commit()?;
            while !shared.store()?.compaction_done(target) {
                shared.store()?.step_compaction()?;
            }
            Ok(())
        };
        match finish_compaction() {
            // A commit needs some disk space even if the engine has plenty of free pages.
            Err(error) if error.is_shortage() => {
                shared.reclaim_space()?;
                finish_compaction()?;
            }
            finished => finished?,
        }
        let erasure = if must_erase || target > 0 {
            match shared.try_erase()? {
                // This may free the space that erasing lacked.
                Err(_) => shared.reclaim_space().and_then(|()| shared.try_erase())?,
                erased => erased,
            }
        } else {
            shared.reclaim_space()?;
            Ok(Erasure::Complete)
        };
        Ok((before.saturating_sub(self.size_on_disk()?), erasure))
    }

    /// Copies the database to the new directory `path`, which [`Db::open`] opens. Reads and writes continue meanwhile.
    ///
    /// The copy has every commit from before the call, with its history and TTLs, and never part of a transaction. The
    /// directory appears only when it is complete and durable. An LSM database shares files with its copy through hard
    /// links where it can, so put a backup on another file system. Building the copy's key index takes as much memory as
    /// [this database's](crate::DbOptions::index_memory).
    ///
    /// ```
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let (path, copy) = (dir.path().join("data"), dir.path().join("copy"));
    /// let db = varve_mvcc::Db::open(path)?;
    /// db.put("color", "red")?;
    /// db.backup(&copy)?;
    /// assert_eq!(varve_mvcc::Db::open(&copy)?.get("color")?, Some("red".into()));
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    #[cfg(any(feature = "btree", feature = "lsm"))]
    pub fn backup(&self, path: impl AsRef<std::path::Path>) -> Result<()> {
        let shared = self.after_batches();
        // An LSM backup links files without reading them.
        if shared.location.is_lsm {
            self.verify()?;
        }
        let is_committed = self.try_commit_to_engine()?;
        let store = shared.store()?;
        // The engine also keeps the files locked while a view of them is copied.
        let (engine, view) = (store.backend().engine(), store.backend().view());
        let needs_index = !crate::checkpoint::keeper::is_tiny(store.core());
        drop(store);
        let uncommitted = (!is_committed).then_some(view);
        shared
            .location
            .backup(&*engine, uncommitted, needs_index, path.as_ref())
    }
}

impl Shared {
    /// Reclaims space, and erases compacted data from the files. The inner error is a shortage.
    fn try_erase(&self) -> Result<Result<Erasure>> {
        let erased = self.erase();
        self.shortages.settle(0);
        self.shortages.reserve.trim();
        match erased {
            Err(error) if error.is_shortage() => Ok(Err(error)),
            erased => erased.map(Ok),
        }
    }

    fn erase(&self) -> Result<Erasure> {
        if self.log.is_some() {
            // This thread's own transaction has the lock already, and logs nothing before it commits.
            let needs_lock = !self.has_transaction_on_this_thread();
            let lock = needs_lock.then(|| self.lock_writes_until_closed());
            let (_lock, store) = (lock.transpose()?, self.store()?);
            self.finish_recovery(&store)?;
            self.remove_log(&store)?;
        }
        let rows = self.store()?.backend().erase_deleted()?;
        let index = erase_index(self.store()?.core())?;
        Ok(if rows == Erasure::Complete {
            index
        } else {
            rows
        })
    }
}
