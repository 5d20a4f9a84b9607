//! What a storage engine is.
//!
//! Implemented by `backend-btree`, `backend-lsm` and [`MemoryEngine`](crate::MemoryEngine); called by
//! the write-behind [`Backend`](crate::Backend) (commits, on its committer thread) and by its views
//! (reads, on any thread). The numbered guarantees stand in the crate documentation.
use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::{
    Batch, Bucket, Direction, ErrorKind, IndexAccess, IndexFile, KeyRange, Locator, Result, Stamp,
};

/// [`Engine::reclaim_with`] ends after this many steps even if each gains a little, because writers may keep freeing space.
const MAX_RECLAIM_STEPS: usize = 1000;

/// An engine's space usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Sizes {
    /// The store's size, including free space. etcd reports it as `dbSize`.
    pub total_bytes: u64,
    /// The space that holds data. etcd reports it as `dbSizeInUse`.
    pub in_use_bytes: u64,
    /// The number of open snapshots, which prevent the reuse of old data's space.
    pub open_readers: u64,
}

/// The result of [`Engine::space_estimates`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct SpaceEstimates {
    /// The bytes that [`Engine::reclaim`] can return once no snapshot reads them. This can exceed the free space in
    /// [`Sizes`], because `reclaim` may also pack the data more densely.
    pub reclaimable_bytes: u64,
    /// The bytes that the last `reclaim` could not return because of open snapshots.
    pub pinned_bytes: u64,
    /// The free disk space that `reclaim` may need for copies before it frees any.
    pub relocation_bytes: u64,
    /// The space that the engine sets aside for those copies, as a percentage of its live data.
    pub reserve_percent: u64,
}

impl SpaceEstimates {
    /// For an engine that returns all of its free space by copying all live data, and sets nothing aside.
    pub const fn of(sizes: Sizes) -> Self {
        Self {
            reclaimable_bytes: sizes.total_bytes.saturating_sub(sizes.in_use_bytes),
            pinned_bytes: 0,
            relocation_bytes: sizes.in_use_bytes,
            reserve_percent: 0,
        }
    }
}

/// Upper bounds on a bucket's contents; see [`Snapshot::bucket_size`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketSize {
    pub(crate) rows: u64,
    pub(crate) bytes: u64,
}

impl BucketSize {
    /// At most `rows` rows, whose uncompressed keys and values have at most `bytes` in total.
    pub const fn new(rows: u64, bytes: u64) -> Self {
        Self { rows, bytes }
    }
}

/// The result of [`Engine::reclaim`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reclaimed {
    /// The store's size before the call.
    pub bytes_before: u64,
    /// The store's size after the call.
    pub bytes_after: u64,
}

/// The result of [`Engine::checkpoint`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The size of the copy.
    pub total_bytes: u64,
    /// The part of the copy that is shared with the store and other copies, and needs no extra
    /// space.
    pub shared_bytes: u64,
}

/// The result of [`Engine::erase`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "deleted values may remain"]
pub enum Erasure {
    /// No file has a value that was deleted or replaced before the call.
    Complete,
    /// An open snapshot may keep some. A call after its end removes them.
    Pinned,
    /// The engine can only reclaim space, so deleted values may remain.
    Unsupported,
}

/// A storage engine: named buckets of ordered byte keys, with atomic, durable commits.
///
/// Five methods are required. The crate's documentation lists what an engine lacks without each of the others. An engine
/// that wraps another one gets them all from [`inner`](Self::inner).
///
/// ```
/// # use varve_backend::{Batch, Bucket, MemoryEngine};
/// use varve_backend::{Direction, Engine, KeyRange};
///
/// # const COLORS: Bucket = Bucket::new("colors");
/// # let engine = MemoryEngine::new();
/// # let mut batch = Batch::new();
/// # for (key, value) in [("grass", "green"), ("sea", "blue"), ("sky", "blue")] {
/// #     batch.put(COLORS, key.into(), value.into());
/// # }
/// # engine.commit(&batch)?;
/// let snapshot = engine.snapshot()?; // never changes
/// let mut found = snapshot.scan(COLORS, &KeyRange::from("s".into()), Direction::Backward)?;
/// assert_eq!(found.next()?, Some(("sky".into(), "blue".into())));
/// assert_eq!(found.next()?, Some(("sea".into(), "blue".into())));
/// assert_eq!(found.next()?, None);
/// # Ok::<(), varve_backend::Error>(())
/// ```
pub trait Engine: Send + Sync + Debug + 'static {
    /// Returns a snapshot of the latest durable commit, without waiting for a commit in progress.
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>>;

    /// Applies a batch atomically. It is durable when this returns `Ok`.
    ///
    /// Commits are serialized, so a concurrent caller blocks.
    ///
    /// # Errors
    /// After any error other than [`Invalid`](crate::ErrorKind::Invalid), either all or none of the
    /// batch is on disk, and the engine rejects commits until it is reopened. After a
    /// [shortage](crate::Error::is_shortage), it may instead discard the batch and stay usable.
    fn commit(&self, batch: &Batch) -> Result<()>;

    /// Sizes as of the newest commit. Cheap enough to be called per request.
    fn sizes(&self) -> Sizes;

    /// Exports the latest commit in bbolt's file format. Later commits do not affect the image.
    ///
    /// Writers may be waiting for this call, so it must leave all slow work to the [`Export`].
    fn export(&self) -> Result<Box<dyn Export>>;

    /// Returns as much free space to the file system as possible without stopping readers or
    /// writers.
    fn reclaim(&self) -> Result<Reclaimed>;

    /// The engine that this one wraps. Every optional method that is not overridden then calls that engine's, including
    /// those of later releases.
    ///
    /// They work on the stored bytes, so a wrapper that transforms keys or values must not set this.
    fn inner(&self) -> Option<&dyn Engine> {
        None
    }

    /// Like [`reclaim`](Self::reclaim), for a caller that keeps a snapshot open.
    ///
    /// Between its steps, and while it holds no lock, the engine calls `refresh`, which replaces the caller's snapshot by
    /// the newest one. The engine may wait up to `max_wait` for any other snapshot that pins freed space. The default
    /// alternates `reclaim` and `refresh` until the store stops shrinking, and does not wait.
    fn reclaim_with(
        &self,
        max_wait: Duration,
        refresh: &mut dyn FnMut() -> Result<()>,
    ) -> Result<Reclaimed> {
        if let Some(inner) = self.inner() {
            return inner.reclaim_with(max_wait, refresh);
        }
        let mut done = self.reclaim()?;
        for _ in 0..MAX_RECLAIM_STEPS {
            refresh()?;
            let bytes_after = self.reclaim()?.bytes_after;
            if bytes_after >= std::mem::replace(&mut done.bytes_after, bytes_after) {
                break;
            }
        }
        Ok(done)
    }

    /// Like [`reclaim_with`](Self::reclaim_with), and durably removes every deleted or replaced value from the files. The
    /// default only reclaims, and returns [`Erasure::Unsupported`].
    fn erase(
        &self,
        max_wait: Duration,
        refresh: &mut dyn FnMut() -> Result<()>,
    ) -> Result<Erasure> {
        match self.inner() {
            Some(inner) => inner.erase(max_wait, refresh),
            None => self
                .reclaim_with(max_wait, refresh)
                .map(|_| Erasure::Unsupported),
        }
    }

    /// What [`reclaim`](Self::reclaim) can return and what it needs, as of the newest commit. The default is
    /// [`SpaceEstimates::of`] the engine's sizes.
    ///
    /// `Db` calls this after each commit, so it must do no I/O, and must not wait for a commit in progress.
    fn space_estimates(&self) -> SpaceEstimates {
        self.inner()
            .map_or_else(|| SpaceEstimates::of(self.sizes()), Engine::space_estimates)
    }

    /// Why the newest commit was made without storing its checksums, if it was.
    fn checksum_write_error(&self) -> Option<crate::Error> {
        self.inner()?.checksum_write_error()
    }

    /// An estimate of the bytes that a commit copies to delete one row among others that have `row_bytes` of key and
    /// value each. The copies need space until the commit ends, so a caller may spread its deletions over several commits. The
    /// default, for engines that delete without copying, is 0.
    fn bytes_copied_by_delete(&self, row_bytes: usize) -> usize {
        self.inner()
            .map_or(0, |inner| inner.bytes_copied_by_delete(row_bytes))
    }

    /// Compresses the data that is still stored uncompressed. Returns the size in use of the commits before this call,
    /// which a server compares with its quota before it raises an alarm. The default compresses nothing.
    fn compress(&self) -> Result<u64> {
        self.inner()
            .map_or_else(|| Ok(self.sizes().in_use_bytes), Engine::compress)
    }

    /// Returns a bounded amount of space that commits have freed to the file system, and whether there is more.
    ///
    /// [`Backend`](crate::Backend) calls it between commits until it returns `false`. The default does nothing.
    fn trim(&self) -> bool {
        self.inner().is_some_and(Engine::trim)
    }

    /// Creates a durable copy of the store, as a directory that this engine can open. It includes
    /// every commit that finished before the call. Reads and writes continue meanwhile, and later
    /// changes to the store or the copy do not affect the other.
    ///
    /// `to` must not exist, and appears only when the copy is complete. An engine with immutable
    /// files uses hard links where possible, so each checkpoint needs milliseconds and little
    /// space. Other engines copy all data. The default, for engines without files, returns
    /// [`Unsupported`](crate::ErrorKind::Unsupported).
    fn checkpoint(&self, to: &Path) -> Result<Checkpoint> {
        let what = "checkpoints";
        self.inner()
            .ok_or(ErrorKind::Unsupported { what })?
            .checkpoint(to)
    }

    /// Opens the file in which `varve-mvcc` keeps its key index. The default has none, so the index stays in memory and each
    /// open reads all rows. A read-only engine must not create or change a file.
    fn open_index(&self, access: IndexAccess) -> std::io::Result<Box<dyn IndexFile>> {
        self.inner()
            .ok_or(std::io::ErrorKind::Unsupported)?
            .open_index(access)
    }

    /// The names of the engine's file. `varve-mvcc` looks beside them for files of its own. The default, for an engine that
    /// `Db::open` never chooses, is `None`.
    fn file_names(&self) -> Option<&dyn FileNames> {
        self.inner()?.file_names()
    }

    /// Makes the names of a writable engine's files and of their directory durable. A backup, or the removal of a log, may
    /// have been interrupted before its last sync.
    fn sync_names(&self) -> Result<()> {
        self.inner().map_or(Ok(()), Engine::sync_names)
    }

    /// Makes the commit that a writable engine was opened with durable. An earlier handle may have failed to sync it.
    fn make_durable(&self) -> Result<()> {
        self.inner().map_or(Ok(()), Engine::make_durable)
    }

    /// Called on a clean shutdown, and after a long recovery, so that the engine can save state that speeds up the next open.
    /// The engine stays usable, and the saved state must be harmless after further commits.
    /// Failures are ignored.
    fn prepare_reopening(&self) {
        if let Some(inner) = self.inner() {
            inner.prepare_reopening();
        }
    }

    /// Reads about `max_bytes` of stored data from the disk, starting at `from`, and verifies its checksums. Returns where
    /// to continue, or `None` at the end. A pass begins at the default position, and ends even if the store keeps growing.
    /// The default does nothing.
    ///
    /// # Errors
    /// [`ErrorKind::Corrupt`] if the data is missing or does not match its checksum. After [`ErrorKind::Io`], the caller may
    /// try the same position again.
    fn scrub(&self, from: ScrubPosition, max_bytes: u64) -> Result<Option<ScrubPosition>> {
        self.inner()
            .map_or(Ok(None), |inner| inner.scrub(from, max_bytes))
    }
}

/// The names of an engine's file; see [`Engine::file_names`].
pub trait FileNames {
    /// The path by which the file was opened, followed by the target of each symbolic link from there.
    fn paths(&self) -> Vec<PathBuf>;

    /// Whether `path` is a directory on the engine's file system. A missing one is not an error.
    fn is_dir(&self, path: &Path) -> Result<bool>;

    /// Whether the file may have been written through a hard link that is not among the [`paths`](Self::paths). The files
    /// beside that name cannot be found.
    fn has_unknown_name(&self) -> Result<bool>;
}

/// An immutable view of one commit.
///
/// Returned [`Bytes`] stay valid and unchanged after the snapshot is dropped. Holding them may
/// prevent the reuse of the snapshot's space.
pub trait Snapshot: Send + Sync + Debug {
    /// Names of all buckets in byte order.
    fn buckets(&self) -> Result<Vec<Bytes>>;

    /// The last [`Stamp`] that was committed up to this commit. The default, for engines that store none, is `None`.
    fn stamp(&self) -> Option<Stamp> {
        None
    }

    /// The size of a bucket, if it is known without I/O. [`ImageExport`](crate::ImageExport) then reads the bucket once
    /// instead of twice, and its image is about 8% larger than these bounds.
    fn bucket_size(&self, _name: &[u8]) -> Option<BucketSize> {
        None
    }

    /// Whether the bucket exists.
    fn has_bucket(&self, bucket: Bucket) -> Result<bool>;

    /// Returns a key's value, or `None` if the key or bucket is missing.
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>>;

    /// Calls `look` once with a key's value and returns `true`, or returns `false` if the key or
    /// bucket is missing. The value is borrowed, so an engine can avoid a copy.
    fn get_with(&self, bucket: Bucket, key: &[u8], look: &mut dyn FnMut(&[u8])) -> Result<bool> {
        let value = self.get(bucket, key)?;
        if let Some(value) = &value {
            look(value);
        }
        Ok(value.is_some())
    }

    /// Returns the result of [`get`](Self::get) for each key, in the order of `keys`. An engine may
    /// batch the lookups of adjacent keys.
    fn get_many(&self, bucket: Bucket, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        keys.iter().map(|key| self.get(bucket, key)).collect()
    }

    /// Like [`get_many`](Self::get_many), but lends the values: calls `look` once for each key that exists, with its
    /// position in `keys`, in any order.
    fn visit_many(
        &self,
        bucket: Bucket,
        keys: &[&[u8]],
        look: &mut dyn FnMut(usize, &[u8]),
    ) -> Result<()> {
        for (at, value) in self.get_many(bucket, keys)?.iter().enumerate() {
            if let Some(value) = value {
                look(at, value);
            }
        }
        Ok(())
    }

    /// Whether its lookups never wait for the disk within [`cached::attempt`](crate::cached::attempt).
    ///
    /// Return `true` if the data is in memory, or if each lookup calls [`cached::check`](crate::cached::check) before it
    /// reads. The server then serves cached reads on its event loop. With the default, it moves every read of the engine
    /// to another thread. A snapshot that wraps another one should forward this.
    fn checks_cache(&self) -> bool {
        false
    }

    /// Whether [`visit_located`](Self::visit_located) uses its locators, so that keeping them is worth the memory.
    fn uses_locators(&self) -> bool {
        false
    }

    /// Like [`visit_many`](Self::visit_many), with a [`Locator`] for each key. The result never depends on the locators.
    fn visit_located(
        &self,
        bucket: Bucket,
        keys: &[(&[u8], &Locator)],
        look: &mut dyn FnMut(usize, &[u8]),
    ) -> Result<()> {
        if let [(key, _)] = keys {
            return self
                .get_with(bucket, key, &mut |value| look(0, value))
                .map(drop);
        }
        let keys: Vec<_> = keys.iter().map(|(key, _)| *key).collect();
        self.visit_many(bucket, &keys, look)
    }

    /// Scans the key-value pairs of a range in order. A missing bucket is empty.
    fn scan(
        &self,
        bucket: Bucket,
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Box<dyn Scan + '_>> {
        self.scan_bucket_name(bucket.as_bytes(), range, direction)
    }

    /// Calls `visitor` with each key-value pair of a range in order, until it returns `false`. The
    /// pairs are borrowed, so an engine can avoid copies.
    fn visit(
        &self,
        bucket: Bucket,
        range: &KeyRange,
        direction: Direction,
        visitor: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<()> {
        let mut scan = self.scan(bucket, range, direction)?;
        while let Some((key, value)) = scan.next()? {
            if !visitor(&key, &value) {
                break;
            }
        }
        Ok(())
    }

    /// [`scan`](Self::scan) for a name that was read from the store.
    fn scan_bucket_name(
        &self,
        name: &[u8],
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Box<dyn Scan + '_>>;
}

/// A scan in progress.
pub trait Scan: Send {
    /// Returns the next key-value pair, or `None` at the end. An error ends the scan.
    fn next(&mut self) -> Result<Option<(Bytes, Bytes)>>;

    /// The name of a nested bucket that the scan has skipped. Only another program's bbolt file has any.
    ///
    /// A copy or an export checks this after the scan, and fails instead of omitting that bucket. A scan that wraps another
    /// one must forward it.
    fn skipped_bucket(&self) -> Option<&[u8]> {
        None
    }
}

/// A byte image of a store.
pub trait Export: Send {
    /// Length of the whole image in bytes. The first call may read the whole store, so do not hold a lock.
    fn len(&self) -> u64;

    /// Whether the image has no bytes; a valid one always has some.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Reads the next bytes into `buf` and returns their number, which is 0 at the end.
    fn read(&mut self, buf: &mut [u8]) -> Result<usize>;
}

/// Where [`Engine::scrub`] continues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct ScrubPosition {
    /// The engine's number for a file.
    pub file: u64,
    /// The offset in that file.
    pub offset: u64,
    /// The file and offset at which the pass ends. An engine sets it in the first step.
    pub end: Option<(u64, u64)>,
}

impl ScrubPosition {
    /// The position at `offset` in `file`.
    pub const fn new(file: u64, offset: u64) -> Self {
        Self {
            file,
            offset,
            end: None,
        }
    }

    /// The same position in a pass that ends at `end`.
    #[must_use]
    pub const fn until(self, end: (u64, u64)) -> Self {
        Self {
            end: Some(end),
            ..self
        }
    }
}
