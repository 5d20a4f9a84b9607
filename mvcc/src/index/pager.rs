//! The file and the memory budget of an index.
//!
//! The file is copy-on-write. Each flush is a *generation*: it writes the changed nodes to free space, and retires the
//! pages that they replace. A retired page is reused once no [`Pin`] of a generation in which it existed is left.
//!
//! # Failure model
//!
//! Every read is verified against its reference's checksum. A failed read marks the pager as broken: it then writes
//! nothing, and its owner rebuilds the index from the rows. A failed write changes nothing.

use std::borrow::Cow;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::{Mutex, MutexGuard};
use varve_backend::{Engine, IndexAccess, IndexFile};

use super::page::{Extent, Page, UNIT};

mod cache;
mod holds;
mod ledger;
mod output;
mod space;

use cache::NodeCache;
pub(crate) use ledger::{Ledger, SavedTree};
use output::Courtesy;
pub(super) use output::Output;
pub(crate) use space::SLOT_BYTES;

/// A longer read first checks that the file is that long, so that a bad reference cannot exhaust memory.
const UNCHECKED_BYTES: u32 = 1 << 20;

/// Most stored nodes are smaller than this.
pub(super) const NODE_BYTES: usize = 3 << 10;

/// After this many replacements of the file, the disk is not trusted any more and the index stays in memory.
const MAX_REPLACEMENTS: u8 = 3;

/// The memory that one trim frees, in about a millisecond.
const MAX_TRIM_BYTES: usize = 256 << 10;

/// Once the budget is full, readers keep one in this many leaves, which favors those that they read often.
const MISSES_PER_ADMISSION: usize = 32;

/// Until the next trim, current readers may cache this fraction of the budget in addition. Old snapshots may cache all of it.
const CACHE_DIVISOR: usize = 4;

/// Where a reader keeps a node.
pub(super) enum Placement<'p> {
    Tree,
    Cache {
        cache: &'p NodeCache,
        capacity: usize,
    },
}

/// The index file is corrupt or unreadable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Unreadable;

impl From<Unreadable> for io::Error {
    fn from(_: Unreadable) -> Self {
        io::ErrorKind::InvalidData.into()
    }
}

/// The outcome of an operation that may have to read nodes.
pub(crate) type Loaded<T> = Result<T, Unreadable>;

#[derive(Debug)]
pub(crate) struct Pager {
    /// The engine that creates the file. Without one, nothing is written.
    engine: Option<(Weak<dyn Engine>, IndexAccess)>,
    file: OnceLock<Box<dyn IndexFile>>,
    /// The number of its predecessors.
    replacements: u8,
    /// `None` if all nodes stay in memory.
    budget: Option<usize>,
    /// An upper estimate of the memory of the writer's nodes.
    resident: AtomicUsize,
    /// The estimate that triggers a trim. It exceeds the budget while nodes cannot be evicted, such as on a full disk.
    pub(super) limit: AtomicUsize,
    /// The size from which a leaf's buffer accepts no more changes.
    pub(super) buffer_bytes: AtomicUsize,
    misses: AtomicUsize,
    /// Counts the measurements of `resident`.
    epoch: AtomicUsize,
    /// It belongs to the pins that have filled it, so that it ends with the last of them.
    cache: Mutex<Weak<NodeCache>>,
    is_broken: AtomicBool,
    /// Set when evictions have written so much that the pages that they replaced are worth freeing.
    wants_flush: AtomicBool,
    /// Set for a checkpoint that the application has requested.
    pub may_fill_disk: AtomicBool,
    /// Taken after the writer's lock.
    ledger: Mutex<Ledger>,
}

/// Keeps the pages of one generation from being reused.
#[derive(Debug)]
pub(crate) struct Pin {
    pub pager: Arc<Pager>,
    /// The ledger protects it while any reference is left.
    generation: Arc<u64>,
    /// A measurement omits what only snapshots hold, so each one would grant older pins another budget.
    epoch: usize,
    cache: OnceLock<Arc<NodeCache>>,
}

impl Pager {
    /// A pager that creates its file when it first writes.
    pub(crate) fn new(engine: Option<&Arc<dyn Engine>>, budget: Option<usize>) -> Arc<Self> {
        let engine = engine.map(|engine| (Arc::downgrade(engine), IndexAccess::Empty));
        Self::with(engine, budget, 0)
    }

    fn with(
        engine: Option<(Weak<dyn Engine>, IndexAccess)>,
        budget: Option<usize>,
        replacements: u8,
    ) -> Arc<Self> {
        Arc::new(Self {
            engine,
            replacements,
            file: OnceLock::new(),
            budget,
            resident: AtomicUsize::new(0),
            limit: AtomicUsize::new(budget.unwrap_or(usize::MAX)),
            buffer_bytes: AtomicUsize::new(0),
            misses: AtomicUsize::new(0),
            epoch: AtomicUsize::new(0),
            cache: Mutex::default(),
            is_broken: AtomicBool::new(false),
            wants_flush: AtomicBool::new(false),
            may_fill_disk: AtomicBool::new(false),
            ledger: Mutex::new(Ledger::new(budget.is_some())),
        })
    }

    /// Uses an existing file. Call [`Ledger::resume`] before the first write.
    pub(crate) fn with_file(self: Arc<Self>, file: Box<dyn IndexFile>) -> Arc<Self> {
        self.file.get_or_init(|| file);
        self
    }

    /// A pager for a temporary file beside this one's.
    pub(crate) fn temporary(&self) -> Arc<Self> {
        let engine = self.engine.clone();
        let engine = engine.map(|(engine, _)| (engine, IndexAccess::Temporary));
        Self::with(engine, self.budget.map(|budget| budget / 4), 0)
    }

    /// Ends this pager's writes, and returns one that starts the file again.
    pub(crate) fn successor(&self) -> Arc<Self> {
        self.abandon();
        let engine = self
            .engine
            .clone()
            .filter(|_| self.replacements < MAX_REPLACEMENTS);
        Self::with(engine, self.budget, self.replacements.saturating_add(1))
    }

    /// Waits for a write in progress, and rejects later ones.
    pub(crate) fn abandon(&self) {
        let _ledger = self.ledger.lock();
        self.is_broken.store(true, Relaxed);
    }

    pub(crate) fn budget(&self) -> Option<usize> {
        self.budget
    }

    pub(crate) fn is_broken(&self) -> bool {
        self.is_broken.load(Relaxed)
    }

    /// Whether a flush has become worthwhile since the last call.
    pub(crate) fn take_flush_request(&self) -> bool {
        self.wants_flush.load(Relaxed) && self.wants_flush.swap(false, Relaxed)
    }

    /// Whether changed nodes must stay in memory.
    pub(super) fn is_read_only(&self) -> bool {
        self.engine.is_none()
    }

    pub(crate) fn has_file(&self) -> bool {
        self.file.get().is_some()
    }

    /// The file and the engine's newest commit, if other processes can read them.
    fn shared_file(&self) -> Option<(&dyn IndexFile, u64)> {
        let file = self.file.get()?;
        Some((&**file, file.newest_commit()?))
    }

    /// False without a file, and true if its disk's free space is unknown.
    pub(crate) fn has_free_space(&self, bytes: u64) -> bool {
        self.file
            .get()
            .is_some_and(|file| file.available_bytes().is_none_or(|free| free >= bytes))
    }

    /// Marks the pager as broken if `checked` is `None`.
    pub(crate) fn verified<T>(&self, checked: Option<T>) -> Loaded<T> {
        checked.ok_or_else(|| {
            self.is_broken.store(true, Relaxed);
            Unreadable
        })
    }

    /// Reads bytes that no checksum covers.
    pub(crate) fn read_raw(&self, buffer: &mut [u8], offset: u64) -> Option<()> {
        self.file.get()?.read_exact_at(buffer, offset).ok()
    }

    /// Whether the file has at least `len` bytes.
    pub(crate) fn reaches(&self, len: u64) -> bool {
        self.read_raw(&mut [0], len.saturating_sub(1)).is_some()
    }

    /// Like [`read`](Self::read), but a failure does not break the pager.
    pub(crate) fn try_read(&self, extent: Extent) -> Option<Vec<u8>> {
        if extent.len > UNCHECKED_BYTES
            && !self.reaches(extent.start * UNIT + u64::from(extent.len))
        {
            return None;
        }
        let mut bytes = vec![0; extent.len as usize];
        self.read_raw(&mut bytes, extent.start * UNIT)?;
        (crc32c::crc32c(&bytes) == extent.checksum).then_some(bytes)
    }

    /// Like [`read`](Self::read), but allocates only if the bytes do not fit in `scratch`.
    pub(super) fn read_node<'s>(
        &self,
        extent: Extent,
        scratch: &'s mut [u8; NODE_BYTES],
    ) -> Loaded<Cow<'s, [u8]>> {
        let Some(bytes) = scratch.get_mut(..extent.len as usize) else {
            return self.read(extent).map(Cow::Owned);
        };
        let (file, offset) = (self.verified(self.file.get())?, extent.start * UNIT);
        // Without a budget, each node is read only once.
        let read = match self.budget {
            Some(_) => file.read_written_at(bytes, offset),
            None => file.read_exact_at(bytes, offset),
        };
        self.verified(
            read.ok()
                .filter(|()| crc32c::crc32c(bytes) == extent.checksum),
        )?;
        Ok(Cow::Borrowed(bytes))
    }

    pub(crate) fn read(&self, extent: Extent) -> Loaded<Vec<u8>> {
        self.verified(self.try_read(extent))
    }

    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }

    pub(super) fn try_ledger(&self) -> Option<MutexGuard<'_, Ledger>> {
        self.ledger.try_lock()
    }

    /// The file, which this creates if necessary. The ledger's lock orders this with [`abandon`](Self::abandon).
    pub(crate) fn writable(&self, _locked: &Ledger) -> io::Result<&dyn IndexFile> {
        if self.is_broken() {
            return Err(Unreadable.into());
        }
        let (engine, access) = self.engine.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        if let Some(file) = self.file.get() {
            return Ok(&**file);
        }
        let engine = engine.upgrade().ok_or(io::ErrorKind::Unsupported)?;
        let file = engine.open_index(*access)?;
        Ok(&**self.file.get_or_init(|| file))
    }

    /// A resident index needs its file only for the next open, and so yields more to the engine.
    fn courtesy(&self) -> Courtesy {
        let (spare_bytes, sync_bytes) = match self.budget {
            None => (256 << 20, 512 << 10),
            Some(_) if self.may_fill_disk.load(Relaxed) => (0, u64::MAX),
            Some(_) => (16 << 20, u64::MAX),
        };
        Courtesy {
            spare_bytes,
            sync_bytes,
        }
    }

    /// Counts memory towards the budget.
    pub(super) fn charge(&self, bytes: usize) {
        self.resident.fetch_add(bytes, Relaxed);
    }

    pub(super) fn resident(&self) -> usize {
        self.resident.load(Relaxed)
    }

    pub(super) fn credit(&self, bytes: usize) {
        self.resident
            .update(Relaxed, Relaxed, |resident| resident.saturating_sub(bytes));
    }

    /// Replaces the part `estimate` of the estimate by a measurement. The writer must then [renew](Pin::renew) its pin.
    pub(super) fn measured(&self, estimate: usize, bytes: usize) {
        self.charge(bytes);
        self.credit(estimate);
        self.epoch.fetch_add(1, Relaxed);
    }

    #[inline]
    pub(super) fn is_over_limit(&self) -> bool {
        self.resident() > self.limit.load(Relaxed)
    }

    /// How far below the budget a trim ends.
    pub(super) fn trim_bytes(&self) -> usize {
        MAX_TRIM_BYTES.min(self.budget.unwrap_or(0) / 32)
    }

    /// Whether any node is worth loading. The room that a trim makes is for those that have shown their use.
    fn has_room(&self) -> bool {
        self.budget
            .is_none_or(|budget| self.resident() + 2 * self.trim_bytes() < budget)
    }

    /// The size from which the writer loads a leaf instead of adding to its buffer.
    pub(super) fn buffer_limit(&self) -> usize {
        if self.has_room() {
            0
        } else if self.is_read_only() {
            usize::MAX
        } else {
            self.buffer_bytes.load(Relaxed)
        }
    }
}

impl Pin {
    pub(super) fn generation(&self) -> u64 {
        *self.generation
    }

    /// Returns a pin of the same generation and the current epoch. This does not wait for the ledger.
    pub(super) fn renew(&self) -> Arc<Self> {
        Arc::new(Self {
            pager: Arc::clone(&self.pager),
            generation: Arc::clone(&self.generation),
            epoch: self.pager.epoch.load(Relaxed),
            cache: OnceLock::new(),
        })
    }

    /// Where this pin's readers keep the nodes that they load.
    pub(super) fn placement(&self) -> Placement<'_> {
        let budget = self.pager.budget.unwrap_or(usize::MAX);
        let capacity = if self.epoch != self.pager.epoch.load(Relaxed) {
            budget
        } else if self.pager.resident() > budget {
            budget / CACHE_DIVISOR
        } else {
            return Placement::Tree;
        };
        let cache = self.cache.get_or_init(|| {
            let mut shared = self.pager.cache.lock();
            let cache = shared.upgrade().unwrap_or_default();
            *shared = Arc::downgrade(&cache);
            cache
        });
        Placement::Cache { cache, capacity }
    }

    /// Counts a miss, and returns whether its node is worth keeping. An inner node always is.
    pub(super) fn admits(&self, page: &Page) -> bool {
        let misses = &self.pager.misses;
        page.height > 0
            || self.pager.has_room()
            || misses
                .fetch_add(1, Relaxed)
                .is_multiple_of(MISSES_PER_ADMISSION)
    }
}
