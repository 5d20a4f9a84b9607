//! Settings for opening a database.

use std::sync::Arc;
use std::time::Duration;

#[cfg(any(feature = "btree", feature = "lsm"))]
use super::access::FileAccess;
use super::retention::Retention;
use super::ttl::{self, WallClock};
use crate::clock::Clock;
#[cfg(any(feature = "btree", feature = "lsm"))]
use crate::engine_kind::EngineKind;
use crate::options::Durability;

/// Settings for opening a [`Db`](crate::Db). Start with [`Db::options`](crate::Db::options).
///
/// By default, commits are durable and all history is kept. Settings are not stored in the database.
#[derive(Clone, Debug)]
#[must_use]
pub struct DbOptions {
    #[cfg(any(feature = "btree", feature = "lsm"))]
    pub(super) engine: Option<EngineKind>,
    #[cfg(any(feature = "btree", feature = "lsm"))]
    pub(super) fs: varve_vfs::DynFs,
    #[cfg(any(feature = "btree", feature = "lsm"))]
    pub(super) access: FileAccess,
    /// Set once the engine is open.
    #[cfg(any(feature = "btree", feature = "lsm"))]
    pub(super) btree: WeakBtree,
    #[cfg(feature = "lsm")]
    pub(super) compression: u8,
    pub(super) is_read_only: bool,
    pub(super) has_concurrent_readers: bool,
    pub(super) index_memory: usize,
    pub(super) durability: Durability,
    pub(super) retention: Retention,
    pub(super) clock: Arc<dyn Clock>,
}

/// Weak, because a closed database must not stay locked.
#[cfg(feature = "btree")]
pub(super) type WeakBtree = std::sync::Weak<varve_backend_btree::BtreeEngine>;
#[cfg(all(feature = "lsm", not(feature = "btree")))]
pub(super) type WeakBtree = std::sync::Weak<()>;

impl Default for DbOptions {
    fn default() -> Self {
        Self {
            #[cfg(any(feature = "btree", feature = "lsm"))]
            engine: None,
            #[cfg(any(feature = "btree", feature = "lsm"))]
            fs: varve_vfs::RealFs::shared(),
            #[cfg(any(feature = "btree", feature = "lsm"))]
            access: FileAccess::default(),
            #[cfg(any(feature = "btree", feature = "lsm"))]
            btree: std::sync::Weak::new(),
            #[cfg(feature = "lsm")]
            compression: 1,
            is_read_only: false,
            has_concurrent_readers: false,
            index_memory: 128 << 20,
            durability: Durability::Immediate,
            retention: Retention::default(),
            clock: Arc::new(WallClock),
        }
    }
}

impl DbOptions {
    /// Selects the engine for a new database, and requires it of an existing one.
    ///
    /// Without this setting, an existing database opens with its own engine. A new one uses the B+tree, or the
    /// LSM engine if `lsm` is the only enabled feature.
    ///
    /// ```
    /// use varve_mvcc::{Db, EngineKind, Error};
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let path = dir.path();
    ///
    /// Db::options().engine(EngineKind::Lsm).open(path)?.close()?;
    /// let reopened = Db::options().engine(EngineKind::Btree).open(path);
    /// assert!(matches!(reopened, Err(Error::WrongEngine { .. })));
    /// # Ok::<(), Error>(())
    /// ```
    #[cfg(any(feature = "btree", feature = "lsm"))]
    pub fn engine(mut self, engine: EngineKind) -> Self {
        self.engine = Some(engine);
        self
    }

    /// Sets the zstd level (1 to 22) of the LSM engine, or turns compression off (0). The default is 1. The B+tree does not
    /// compress.
    ///
    /// Commits are never compressed. Rows are when their file is rewritten, and after a second without commits if that
    /// saves a third. Higher levels take longer to write.
    ///
    /// Varve 0.2 cannot open a database that has been compressed with a dictionary. With a level of 0,
    /// [`reclaim`](crate::Db::reclaim) converts it back.
    ///
    /// ```
    /// use varve_mvcc::{Db, EngineKind};
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let path = dir.path();
    ///
    /// let db = Db::options().engine(EngineKind::Lsm).compression(3).open(path)?;
    /// db.put("text", "again and ".repeat(100_000))?;
    /// db.reclaim()?; // instead of waiting for the background thread
    /// assert!(db.size_on_disk()? < 100_000);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    #[cfg(feature = "lsm")]
    pub fn compression(mut self, level: u8) -> Self {
        self.compression = level;
        self
    }

    /// Replaces the file system, for example with `varve-vfs`'s simulated disk in a crash test.
    ///
    /// ```
    /// use varve_mvcc::Db;
    /// use varve_vfs::{CrashRule, SimFs};
    ///
    /// let disk = SimFs::new();
    /// let db = Db::options().file_system(disk.shared()).open("/data")?;
    /// db.put("color", "red")?;
    ///
    /// let after_power_loss = disk.crash_image(CrashRule::LoseUnsynced, 0);
    /// let db = Db::options().file_system(after_power_loss.shared()).open("/data")?;
    /// assert_eq!(db.get("color")?, Some("red".into()));
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    #[cfg(any(feature = "btree", feature = "lsm"))]
    pub fn file_system(mut self, fs: varve_vfs::DynFs) -> Self {
        self.fs = fs;
        self
    }

    /// Sets the Unix permission bits of the files that the database creates, including its backups. The default is `0o600`.
    ///
    /// New directories get the same bits, and are searchable wherever they are readable. The process's umask applies, and
    /// existing files keep their modes, also where an LSM backup links to them. Opening fails unless `mode` has only read and
    /// write bits, and both for the owner.
    /// Windows ignores it.
    ///
    /// ```
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let path = dir.path().join("data");
    /// // The owner's group can open it read-only.
    /// let db = varve_mvcc::Db::options().file_mode(0o640).open(path)?;
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    #[cfg(any(feature = "btree", feature = "lsm"))]
    pub fn file_mode(mut self, mode: u32) -> Self {
        self.access.mode = Some(mode);
        self
    }

    /// Sets whether files are read through memory maps, which is the default on 64-bit Linux and macOS.
    ///
    /// Without them, reads are slower, because they use system calls. In return, a failing disk or a truncated file causes
    /// an error instead of `SIGBUS`, no handler for that signal is installed, and the files take no address space.
    ///
    /// ```
    /// # let dir = tempfile::tempdir().unwrap();
    /// let db = varve_mvcc::Db::options().memory_map(false).open(dir.path())?;
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    #[cfg(any(feature = "btree", feature = "lsm"))]
    pub fn memory_map(mut self, enabled: bool) -> Self {
        self.access.is_unmapped = !enabled;
        self
    }

    /// Opens an existing database without changing its files. Writes return [`Error::ReadOnly`](crate::Error::ReadOnly).
    ///
    /// Any number of read-only databases can have a path open at once, in any processes, but not together with a writable
    /// one, unless both set [`concurrent_readers`](Self::concurrent_readers). Whichever comes second gets
    /// [`Error::Locked`](crate::Error::Locked). A reader needs no write permission, so it
    /// works on a read-only file system. After a crash, each reader applies the log in its own memory.
    ///
    /// Expired keys are hidden instead of deleted, and the retention settings have no effect. This also opens the database
    /// of a stopped server, given the path of its file or LSM directory.
    ///
    /// ```
    /// use varve_mvcc::{Db, Error};
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let path = dir.path();
    ///
    /// Db::open(path)?.put("color", "red")?;
    /// let db = Db::options().read_only(true).open(path)?;
    /// assert_eq!(db.get("color")?, Some("red".into()));
    /// assert!(matches!(db.put("color", "blue"), Err(Error::ReadOnly)));
    ///
    /// let second_reader = Db::options().read_only(true).open(path)?;
    /// assert!(matches!(Db::open(path), Err(Error::Locked { .. })));
    /// # Ok::<(), Error>(())
    /// ```
    pub fn read_only(mut self, read_only: bool) -> Self {
        self.is_read_only = read_only;
        self
    }

    /// Lets [read-only](Self::read_only) databases open beside the writer, in any processes. Set it on both sides.
    ///
    /// Such a reader shows one revision for as long as it is open. That has every commit that was durable before, and none
    /// that a power cut could undo. Reopen it to see later ones; it cannot watch. The writer can stop, crash and restart
    /// meanwhile. The reader's clock stops when it opens, so no key expires in it.
    ///
    /// A reader never blocks a commit, but the writer [cannot reuse](crate::Db::bytes_pinned_by_readers) or
    /// [erase](crate::Db::erase) the space of its revision until it closes or its process ends.
    ///
    /// This needs the B+tree, and a local file system on 64-bit Linux. Otherwise, opening fails. Such a writer does not lock
    /// out the read-only opens of Varve 0.4 or bbolt, which are unsafe beside it.
    ///
    /// ```
    /// # #[cfg(all(target_os = "linux", target_pointer_width = "64"))] {
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let path = dir.path();
    /// let options = varve_mvcc::Db::options().concurrent_readers(true);
    /// let writer = options.clone().open(path)?;
    /// writer.put("color", "red")?;
    ///
    /// let reader = options.read_only(true).open(path)?;
    /// writer.put("color", "blue")?;
    /// assert_eq!(reader.get("color")?, Some("red".into()));
    /// # }
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn concurrent_readers(mut self, enabled: bool) -> Self {
        self.has_concurrent_readers = enabled;
        self
    }

    /// Limits the memory of the key index, in bytes. The default is 128 MiB, which holds one to two million small keys.
    ///
    /// The rest of the index stays in a file, so a read or write of such a key first reads its node. Open snapshots and the
    /// current transaction need further memory. So does the whole index if it cannot be written: in
    /// a database without files, or in a read-only one that lacks a valid index file.
    ///
    /// ```
    /// # let dir = tempfile::tempdir().unwrap();
    /// let db = varve_mvcc::Db::options().index_memory(8 << 20).open(dir.path())?;
    /// db.put("color", "red")?;
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn index_memory(mut self, bytes: usize) -> Self {
        self.index_memory = bytes;
        self
    }

    /// Sets the default durability of writes.
    ///
    /// With [`Durability::Batch`], a write returns at once and its commit to disk starts within 100 ms. A crash
    /// can lose the most recent transactions, but never part of one.
    ///
    /// ```
    /// use varve_mvcc::{Db, Durability};
    ///
    /// let db = Db::options().durability(Durability::Batch).in_memory()?;
    /// for n in 0..1000_u32 {
    ///     db.put(n.to_be_bytes(), "")?;
    /// }
    /// db.flush()?;
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn durability(mut self, durability: Durability) -> Self {
        self.durability = durability;
        self
    }

    /// Compacts automatically, keeping the current revision and `count` earlier ones.
    ///
    /// That happens once a second, after every 32 MiB of writes, and on closing. Commits help if compaction falls behind.
    /// The obsolete rows are deleted once they are about a fifth of the data, on a full disk, or by [`compact`](crate::Db::compact)
    /// or [`reclaim`](crate::Db::reclaim).
    ///
    /// ```
    /// let db = varve_mvcc::Db::options().retain_revisions(1).in_memory()?;
    /// for color in ["red", "green", "blue"] {
    ///     db.put("color", color)?;
    /// }
    /// db.run_maintenance()?; // instead of waiting for the background thread
    /// assert_eq!(db.history("color")?.len(), 2);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn retain_revisions(mut self, count: u64) -> Self {
        self.retention.revisions = Some(count);
        self
    }

    /// Compacts automatically, keeping every revision that was current within the last `period`.
    ///
    /// The ages of the revisions are stored. Those that were written without this setting, or shortly before a crash,
    /// count from the next open. If [`retain_revisions`](Self::retain_revisions) is also set, a revision is kept while
    /// either setting covers it.
    ///
    /// While the database is open, history ages by a monotonic clock, which stops while the machine is suspended. The
    /// system time tells how long the database was closed, so a clock that is set forward meanwhile ages the history. After
    /// a clock that was ahead, closed periods do not count, until you [compact](crate::Db::compact) at the current revision
    /// and reopen.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// let db = varve_mvcc::Db::options().retain_for(Duration::from_secs(3600)).in_memory()?;
    /// db.put("color", "red")?;
    /// db.put("color", "blue")?;
    /// assert_eq!(db.history("color")?.len(), 2); // 1 in an hour
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn retain_for(mut self, period: Duration) -> Self {
        self.retention.period_ms = Some(ttl::ceil_ms(period));
        self
    }

    /// Replaces the clock for TTLs and retention. The default is the system time, in milliseconds since the Unix
    /// epoch. TTL deadlines are stored, so every clock used with one database must have the same epoch. One that can
    /// be set should also implement [`Clock::steady_ms`].
    ///
    /// ```
    /// use std::{sync::Arc, time::Duration};
    /// use varve_mvcc::{Db, ManualClock};
    ///
    /// let clock = Arc::new(ManualClock::new());
    /// let db = Db::options().clock(clock.clone()).in_memory()?;
    /// db.put_with_ttl("session", "ada", Duration::from_secs(60))?;
    /// clock.advance_ms(45_000);
    /// assert_eq!(db.ttl("session")?, Some(Duration::from_secs(15)));
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn clock(mut self, clock: Arc<dyn Clock>) -> Self {
        self.clock = clock;
        self
    }
}
