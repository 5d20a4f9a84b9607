//! The newest checkpoint of a store, and when the next one is due.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::SeqCst};
use std::thread::JoinHandle;

use parking_lot::Mutex;

use super::barrier::Barrier;
use super::manifest::Manifest;
use crate::index::{Pager, Pin};

/// What replaying a row costs besides its bytes.
const ROW_BYTES: u64 = 64;

/// A `Store` counts this much data as one key, because scanning a few large values takes long too.
pub(super) const BYTES_PER_KEY: u64 = 512;

/// Who opens a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// A server, or another user of [`Store`](crate::store::Store). The whole index stays in memory.
    Store,
    /// A [`Db`](crate::Db), with the memory budget of its index.
    Db { budget: usize, is_read_only: bool },
}

impl Role {
    pub(crate) fn budget(self) -> Option<usize> {
        match self {
            Self::Store => None,
            Self::Db { budget, .. } => Some(budget),
        }
    }

    pub(crate) fn is_read_only(self) -> bool {
        matches!(
            self,
            Self::Db {
                is_read_only: true,
                ..
            }
        )
    }
}

/// Rows that the next open would have to read or compact.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Backlog {
    pub rows: u64,
    pub bytes: u64,
}

/// A checkpoint in the file.
#[derive(Debug)]
pub(crate) struct Current {
    pub manifest: Manifest,
    pub(super) sequence: u64,
    /// Protects its nodes.
    pub(super) pin: Arc<Pin>,
}

impl Current {
    /// False once the index has been replaced.
    pub(super) fn is_of(&self, pager: &Arc<Pager>) -> bool {
        Arc::ptr_eq(&self.pin.pager, pager) && !pager.is_broken()
    }
}

#[derive(Debug)]
pub(crate) struct Checkpoints {
    pub role: Role,
    /// Held while a checkpoint is written or extended, and taken before all other locks.
    pub(crate) current: Mutex<Option<Current>>,
    pub(crate) barrier: Barrier,
    /// Why the last attempt failed.
    pub(crate) write_error: Mutex<Option<String>>,
    /// A compaction may delete the tombstones up to this main revision.
    covered: AtomicI64,
    rows: AtomicU64,
    bytes: AtomicU64,
    /// The [cost](Self::cost) of the backlog at which a checkpoint is due.
    due: AtomicU64,
    is_requested: AtomicBool,
    is_stopped: AtomicBool,
    pub(super) is_closed: AtomicBool,
    pub(super) worker: Mutex<Worker>,
}

#[derive(Debug, Default)]
pub(super) struct Worker {
    pub is_running: bool,
    pub thread: Option<JoinHandle<()>>,
}

impl Checkpoints {
    pub(crate) fn new(role: Role) -> Self {
        Self {
            role,
            current: Mutex::new(None),
            barrier: Barrier::default(),
            write_error: Mutex::default(),
            covered: AtomicI64::new(i64::MAX),
            rows: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
            due: AtomicU64::new(u64::MAX),
            is_requested: AtomicBool::new(false),
            is_stopped: AtomicBool::new(role.is_read_only()),
            is_closed: AtomicBool::new(false),
            worker: Mutex::default(),
        }
    }

    pub(crate) fn add(&self, backlog: Backlog) {
        self.rows.fetch_add(backlog.rows, SeqCst);
        self.bytes.fetch_add(backlog.bytes, SeqCst);
    }

    pub(super) fn subtract(&self, backlog: Backlog) {
        self.rows.fetch_sub(backlog.rows, SeqCst);
        self.bytes.fetch_sub(backlog.bytes, SeqCst);
    }

    pub(super) fn backlog(&self) -> Backlog {
        Backlog {
            rows: self.rows.load(SeqCst),
            bytes: self.bytes.load(SeqCst),
        }
    }

    /// In rows for a `Store`, and in bytes for a `Db`.
    pub(super) fn cost(&self) -> u64 {
        let Backlog { rows, bytes } = self.backlog();
        match self.role {
            Role::Store => rows.max(bytes / BYTES_PER_KEY),
            Role::Db { .. } => bytes + rows * ROW_BYTES,
        }
    }

    pub(super) fn set_due(&self, cost: u64) {
        self.due.store(cost, SeqCst);
    }

    pub(crate) fn is_due(&self) -> bool {
        let is_due = self.is_requested.load(SeqCst) || self.cost() >= self.due.load(SeqCst);
        is_due && !self.is_stopped.load(SeqCst)
    }

    /// Makes a checkpoint due, because the last one is useless or soon may be.
    pub(crate) fn request(&self) {
        self.is_requested.store(true, SeqCst);
    }

    pub(super) fn take_request(&self) {
        self.is_requested.store(false, SeqCst);
    }

    /// A compaction has finished. A checkpoint now may save a `Store`'s next one from waiting.
    pub(crate) fn compacted(&self) {
        self.rows.fetch_add(1, SeqCst);
        if self.role == Role::Store {
            self.request();
        }
    }

    /// Whether deleting the tombstones up to main revision `main` leaves the checkpoint correct.
    pub(crate) fn covers(&self, main: i64) -> bool {
        main <= self.covered.load(SeqCst)
    }

    pub(crate) fn set_covered(&self, main: i64) {
        self.covered.store(main, SeqCst);
    }

    pub(super) fn cover_at_most(&self, main: i64) {
        self.covered.fetch_min(main, SeqCst);
    }

    /// Lets no further checkpoint become due.
    pub(crate) fn give_up(&self) {
        self.is_stopped.store(true, SeqCst);
    }

    /// The same, and waits for the one in progress.
    pub(crate) fn stop(&self) {
        self.give_up();
        let thread = self.worker.lock().thread.take();
        if let Some(thread) = thread.filter(|t| t.thread().id() != std::thread::current().id()) {
            // The panic hook has already reported any panic.
            drop(thread.join());
        }
    }
}
