//! Removes deleted and overwritten data from the files, and checks that the history has none left.

use std::time::{Duration, Instant};

use bytes::Bytes;
use varve_backend::{Direction, Erasure, ErrorKind};

use super::handle::Db;
use super::log::Operation;
use super::reserve::Claim;
use super::shared::Shared;
use crate::error::{Error, Result};
use crate::options::Durability;
use crate::rebuild::rows_between;
use crate::record::Record;
use crate::revision::RowKey;
use crate::schema::KEY;

/// How long erasing waits for readers at least.
const READER_WAIT: Duration = Duration::from_secs(2);
const READER_POLL: Duration = Duration::from_millis(50);

/// The key of an otherwise empty revision. It is in a keyspace, so that no plain watcher sees it.
const FILLER_KEY: &[u8] = b"\xffks\0varve\xfferase";

/// # Erasing
impl Db {
    /// Discards all history, including that of keyspaces and what a retention setting would keep, and then
    /// [erases](Self::erase) it. On success, no file has a key or value that was deleted, overwritten or expired before the call.
    ///
    /// # Errors
    /// Those of [`erase`](Self::erase), except for [`Error::HistoryKept`]. The history is discarded even then, and calling this
    /// again completes the work.
    ///
    /// ```
    /// # let dir = tempfile::tempdir().unwrap();
    /// let db = varve_mvcc::Db::open(dir.path())?;
    /// db.put("password", "hunter2")?;
    /// db.delete("password")?;
    /// db.erase_history()?;
    /// assert_eq!(db.history("password")?.len(), 0);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn erase_history(&self) -> Result<()> {
        self.run_maintenance()?;
        let revision = self.revision();
        self.compact(revision)?;
        self.erase_through(revision)
    }

    /// Like [`reclaim`](Self::reclaim), and succeeds only if no file has a key or value that was deleted, overwritten or expired
    /// before the call. It keeps the revisions after the last compaction, which [`erase_history`](Self::erase_history) discards.
    ///
    /// It reads the whole key index, rewrites all files of an LSM database, and waits for another thread's transaction. If the
    /// current revision is compacted and has deleted a key, this adds a revision without changes and compacts at that one.
    ///
    /// # Errors
    /// The database stays usable after each of these:
    ///
    /// - [`Error::HistoryKept`] if the history has such data. Everything that was compacted is erased.
    /// - [`Error::ErasureBlocked`] if a reader stays open for a few seconds during the call.
    /// - A [shortage](Error::is_shortage) if there is no space to rewrite a file.
    /// - [`Unsupported`](ErrorKind::Unsupported) if a custom engine lacks [`Engine::erase`](varve_backend::Engine::erase).
    ///
    /// ```
    /// # let dir = tempfile::tempdir().unwrap();
    /// let db = varve_mvcc::Db::open(dir.path())?;
    /// db.put("password", "hunter2")?;
    /// db.delete("password")?;
    /// assert!(matches!(db.erase(), Err(varve_mvcc::Error::HistoryKept)));
    /// db.compact(db.revision())?;
    /// db.erase()?;
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn erase(&self) -> Result<()> {
        let shared = self.after_batches();
        shared.check_writable()?;
        shared.expire()?;
        let revision = shared.store()?.revision();
        self.erase_through(revision)
    }

    /// Erases what the revisions up to `revision` have deleted or overwritten.
    fn erase_through(&self, revision: i64) -> Result<()> {
        let shared = self.shared();
        // A compaction keeps the tombstones of its own revision, and with them the keys.
        if shared.oldest_revision()? == revision && shared.has_obsolete_data(revision)? {
            shared.pass(revision)?;
            self.compact(revision + 1)?;
        }
        // This comes first, because the files are not erased of what another thread compacts later.
        let is_kept = shared.has_obsolete_data(revision)?;
        let start = Instant::now();
        loop {
            match self.reclaim_and_erase(true)?.1? {
                Erasure::Complete if is_kept => return Err(Error::HistoryKept),
                Erasure::Complete => return Ok(()),
                // In a small B+tree, a pass waits only briefly.
                Erasure::Pinned if start.elapsed() < READER_WAIT => std::thread::sleep(READER_POLL),
                Erasure::Pinned => return Err(Error::ErasureBlocked),
                _ => {
                    let what = "erasing deleted data";
                    return Err(Error::Backend(ErrorKind::Unsupported { what }.into()));
                }
            }
        }
    }
}

impl Shared {
    /// Whether the history has a key or value that a revision up to `revision` has deleted or overwritten.
    fn has_obsolete_data(&self, revision: i64) -> Result<bool> {
        let store = self.store()?;
        let view = store.core().read_view();
        let compacted = view.compact_revision().max(1);
        if compacted > revision {
            return Ok(false);
        }
        let range = rows_between(Some(compacted - 1), revision);
        let mut rows = view.view.scan(KEY, &range, Direction::Forward)?;
        while let Some((key, stored)) = rows.next()? {
            let row = RowKey::decode(&key)?;
            let record = Record::of_row(row, &stored)?;
            let overwrites = row.revision.main > compacted && record.version > 1;
            if (row.tombstone || overwrites) && stored[record.key] != *FILLER_KEY {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Makes a revision after `revision` visible. If there is none, it adds one that puts and deletes [`FILLER_KEY`].
    fn pass(&self, revision: i64) -> Result<()> {
        let (lock, store) = (self.lock_writes()?, self.store()?);
        if store.revision() > revision {
            drop(store);
            return self.await_pending(&lock);
        }
        self.admit(&lock, &store, Claim::for_deletes(2, 2 * FILLER_KEY.len()))?;
        let operations = [Some(Bytes::new()), None].map(|value| Operation {
            key: Bytes::from_static(FILLER_KEY),
            value,
            lease: 0,
        });
        let mut txn = store.write();
        self.write(&mut txn, operations, 0)?;
        let applied = self.finish(&store, txn, Durability::Immediate, None)?;
        drop(lock);
        self.expose(&store, &applied)
    }
}
