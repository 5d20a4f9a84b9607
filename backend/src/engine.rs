//! What a storage engine is.
//!
//! Implemented by `backend-btree`, `backend-lsm` and [`MemoryEngine`](crate::MemoryEngine); called by
//! the write-behind [`Backend`](crate::Backend) (commits, on its committer thread) and by its views
//! (reads, on any thread). The numbered guarantees stand in the crate documentation.
use std::fmt::Debug;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use crate::{Batch, Bucket, Direction, ErrorKind, KeyRange, Locator, Result};

/// How much room an engine takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Sizes {
    /// Bytes of the store, used or free; what etcd reports as `dbSize`.
    pub total_bytes: u64,
    /// Bytes of it that hold data; what etcd reports as `dbSizeInUse`.
    pub in_use_bytes: u64,
    /// Snapshots that are alive and keep old data from being reused.
    pub open_readers: u64,
}

/// What [`Engine::reclaim`] achieved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reclaimed {
    /// Bytes the store took before.
    pub bytes_before: u64,
    /// Bytes it takes now.
    pub bytes_after: u64,
}

/// What [`Engine::checkpoint`] made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// Bytes of the copy.
    pub total_bytes: u64,
    /// Bytes of it that it shares with the store, and with other copies, instead of taking room of its own.
    pub shared_bytes: u64,
}

/// The blocks of a hint; see [`Engine::hint`]. After an error there are no more.
pub type Hint = Box<dyn Iterator<Item = std::io::Result<Vec<u8>>> + Send>;

/// Named buckets of ordered byte keys with one atomic, durable commit.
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
    /// A view of the newest durable commit. Never waits for a commit that is being written.
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>>;

    /// Applies the whole batch or nothing of it, and is durable when it returns `Ok`.
    ///
    /// One commit runs at a time; a second caller waits. After an error other than
    /// [`Invalid`](crate::ErrorKind::Invalid) the state on disk is either before or after the batch, and
    /// the engine refuses all further commits until it is opened again.
    fn commit(&self, batch: &Batch) -> Result<()>;

    /// Sizes as of the newest commit. Cheap enough to be called per request.
    fn sizes(&self) -> Sizes;

    /// A byte image, in bbolt's file format, of the newest commit. It stays consistent while commits
    /// go on.
    fn export(&self) -> Result<Box<dyn Export>>;

    /// Gives space back to the file system as far as it can without stopping readers or writers.
    fn reclaim(&self) -> Result<Reclaimed>;

    /// An estimate of the bytes that [`reclaim`](Self::reclaim) can return once no snapshot reads them.
    fn reclaimable_bytes(&self) -> u64 {
        let sizes = self.sizes();
        sizes.total_bytes.saturating_sub(sizes.in_use_bytes)
    }

    /// Returns a bounded amount of space that commits have freed to the file system, and whether there is more.
    ///
    /// [`Backend`](crate::Backend) calls it between commits until it returns `false`. The default does nothing.
    fn trim(&self) -> bool {
        false
    }

    /// Makes a durable copy of a commit that is as new as the call or newer, as a directory that this engine opens.
    /// Reads and writes go on, and later ones do not change the copy, nor do changes to the copy change the store.
    ///
    /// `to` must not exist; it is there once the copy is whole. An engine whose files never change shares them with
    /// the copy where the file system has hard links: then it takes milliseconds and little room, and so does the next one. Others
    /// copy everything. The default is for engines without files and says
    /// [`Unsupported`](crate::ErrorKind::Unsupported).
    fn checkpoint(&self, _to: &Path) -> Result<Checkpoint> {
        let what = "checkpoints";
        Err(ErrorKind::Unsupported { what }.into())
    }

    /// Keeps a hint beside the store, in place of an earlier one, for whoever opens it next: blocks of bytes, none empty,
    /// that its user derived from the store and could derive again. An error among them ends it, and the earlier one
    /// stays. Commits go on meanwhile. Nothing depends on a hint, so a failure is nobody's concern; an engine need not ask for the
    /// blocks, and the default does not. Returns whether it was kept.
    fn keep_hint(&self, _blocks: &mut dyn Iterator<Item = std::io::Result<Vec<u8>>>) -> bool {
        false
    }

    /// The newest hint that was kept. The store may have changed since, and other programs may have had it: what of the hint
    /// still holds is for its user to find out. It counts only if its blocks end without an error.
    fn hint(&self) -> Option<Hint> {
        None
    }

    /// Called by a clean shutdown: the engine may leave behind what makes its next start cheaper. It
    /// remains usable; what it left must do no harm after further commits. Nothing depends on it, so a
    /// failure is nobody's concern.
    fn prepare_reopening(&self) {}

    /// Reads about `max_bytes` of stored data from the disk, starting at `from`, and verifies its checksums. Returns where
    /// to continue, or `None` at the end. A pass begins at the default position, and ends even if the store keeps growing.
    /// The default does nothing.
    ///
    /// # Errors
    /// [`ErrorKind::Corrupt`] if the data is missing or does not match its checksum. After [`ErrorKind::Io`], the caller may
    /// try the same position again.
    fn scrub(&self, _from: ScrubPosition, _max_bytes: u64) -> Result<Option<ScrubPosition>> {
        Ok(None)
    }
}

/// An immutable view of one commit.
///
/// The [`Bytes`] it hands out stay valid and unchanged after the snapshot is dropped; they may keep the
/// snapshot's space from being reused while they live.
pub trait Snapshot: Send + Sync + Debug {
    /// Names of all buckets in byte order.
    fn buckets(&self) -> Result<Vec<Bytes>>;

    /// Whether the bucket exists.
    fn has_bucket(&self, bucket: Bucket) -> Result<bool>;

    /// The value under a key; `None` when the key or the bucket is missing.
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>>;

    /// Calls `look` with the value under a key, once, and returns `true`; `false` when the key or the
    /// bucket is missing. For those who look at a value and do not keep it: an engine may show it where
    /// it lies.
    fn get_with(&self, bucket: Bucket, key: &[u8], look: &mut dyn FnMut(&[u8])) -> Result<bool> {
        let value = self.get(bucket, key)?;
        if let Some(value) = &value {
            look(value);
        }
        Ok(value.is_some())
    }

    /// The values under several keys, in the order of the keys, each as [`get`](Self::get) finds it. An engine may
    /// look up neighbours together.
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

    /// The pairs of a range in order; none when the bucket is missing.
    fn scan(
        &self,
        bucket: Bucket,
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Box<dyn Scan + '_>> {
        self.scan_bucket_name(bucket.as_bytes(), range, direction)
    }

    /// Calls `visitor` with the pairs of a range in order until it returns `false`. For those who look at
    /// many pairs and keep none: an engine may show them where they lie.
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
    /// The next pair, `None` after the last. After an error the scan is over.
    fn next(&mut self) -> Result<Option<(Bytes, Bytes)>>;
}

/// A byte image of a store.
pub trait Export: Send {
    /// Length of the whole image in bytes.
    fn len(&self) -> u64;

    /// Whether the image has no bytes; a valid one always has some.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Fills the front of `buf` with the next bytes; 0 at the end.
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
