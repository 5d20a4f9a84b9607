//! The file and the memory budget of an index.
//!
//! The file is copy-on-write. Each flush is a *generation*: it writes the changed nodes to free space, and retires the
//! pages that they replace. A retired page is reused once no [`Pin`] of a generation in which it existed is left.
//!
//! # Failure model
//!
//! Every read is verified against its reference's checksum. A failed read marks the pager as broken: it then writes
//! nothing, and its owner rebuilds the index from the rows. A failed write changes nothing.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::{Mutex, MutexGuard};
use varve_backend::{Engine, IndexAccess, IndexFile};

use super::page::{Extent, UNIT};

mod ledger;
mod output;
mod space;

pub(crate) use ledger::{Ledger, SavedTree};
use output::Courtesy;
pub(super) use output::Output;
pub(crate) use space::SLOT_BYTES;

/// A longer read first checks that the file is that long, so that a bad reference cannot exhaust memory.
const UNCHECKED_BYTES: u32 = 1 << 20;

/// After this many replacements of the file, the disk is not trusted any more and the index stays in memory.
const MAX_REPLACEMENTS: u8 = 3;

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
    /// The memory of the nodes that readers had to drop again since the last trim.
    missed: AtomicUsize,
    is_broken: AtomicBool,
    /// Taken after the writer's lock.
    ledger: Mutex<Ledger>,
}

/// Keeps the pages of one generation from being reused.
#[derive(Debug)]
pub(crate) struct Pin {
    pub pager: Arc<Pager>,
    /// The ledger protects it while any reference is left.
    generation: Arc<u64>,
    /// The writer's tree has another pin. What this pin's trees load could escape the next trim, so they keep nothing.
    is_outdated: AtomicBool,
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
            missed: AtomicUsize::new(0),
            is_broken: AtomicBool::new(false),
            ledger: Mutex::new(Ledger::new()),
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

    pub(crate) fn has_file(&self) -> bool {
        self.file.get().is_some()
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
        let offset = extent.start * UNIT;
        if extent.len > UNCHECKED_BYTES && !self.reaches(offset + u64::from(extent.len)) {
            return None;
        }
        let mut bytes = vec![0; extent.len as usize];
        self.read_raw(&mut bytes, offset)?;
        (crc32c::crc32c(&bytes) == extent.checksum).then_some(bytes)
    }

    pub(crate) fn read(&self, extent: Extent) -> Loaded<Vec<u8>> {
        self.verified(self.try_read(extent))
    }

    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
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

    /// Replaces the estimate by a measurement.
    pub(super) fn measured(&self, bytes: usize) {
        self.resident.store(bytes, Relaxed);
        self.missed.store(0, Relaxed);
    }

    /// Whether readers have loaded so much in vain that their working set has probably moved.
    #[inline]
    pub(super) fn is_thrashing(&self) -> bool {
        self.budget
            .is_some_and(|budget| self.missed.load(Relaxed) / 4 > budget)
    }
}

impl Pin {
    pub(super) fn outdate(&self) {
        self.is_outdated.store(true, Relaxed);
    }

    /// Outdates this pin, and returns another one of its generation. This does not wait for the ledger.
    pub(super) fn renew(&self) -> Arc<Self> {
        self.outdate();
        Arc::new(Self {
            pager: Arc::clone(&self.pager),
            generation: Arc::clone(&self.generation),
            is_outdated: AtomicBool::new(false),
        })
    }

    /// Decides whether a reader keeps a node of `bytes` that it has loaded.
    pub(super) fn admits(&self, bytes: usize) -> bool {
        let pager = &self.pager;
        let Some(budget) = pager.budget else {
            return true;
        };
        if self.is_outdated.load(Relaxed) {
            return false;
        }
        let has_room = pager.resident() < budget;
        let counter = if has_room {
            &pager.resident
        } else {
            &pager.missed
        };
        counter.fetch_add(bytes, Relaxed);
        has_room
    }
}
