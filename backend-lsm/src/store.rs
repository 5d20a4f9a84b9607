//! What the parts of an open store share.
//!
//! Three owners work on it: readers take the newest version, the writer makes the next one out of a commit, and the
//! keeper makes one that lies elsewhere on disk and shows the same.
//!
//! # Invariants
//! 1. Locks are taken in this order: keeper, writer, newest version. The last one is held for a pointer's time only.
//! 2. What `newest` shows is durable.
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock};
use varve_backend::{Error, Result};
use varve_vfs::DynFs;

use crate::append::Appender;
use crate::content::caches::Caches;
use crate::options::LsmOptions;
use crate::reserve::{Reserve, is_shortage};
use crate::version::{Buckets, Version};

mod commit;

#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) fs: DynFs,
    pub(crate) dir: PathBuf,
    pub(crate) options: LsmOptions,
    /// Whether rewrites may use format 2.
    pub(crate) writes_dictionaries: bool,
    /// Whether sealed logs with large records are compressed under load.
    pub(crate) compresses_logs: AtomicBool,
    pub(crate) cache: Arc<Caches>,
    /// Also holds the lock that keeps other processes out.
    pub(crate) reserve: Reserve,
    pub(crate) newest: RwLock<Arc<Version>>,
    /// Earlier versions that snapshots may still read.
    pub(crate) replaced: Mutex<Vec<Weak<Version>>>,
    pub(crate) readers: Arc<AtomicU64>,
    /// Bytes of all files that have a name.
    pub(crate) file_bytes: AtomicU64,
    pub(crate) next_file: AtomicU64,
    /// The number of callers that wait for the keeper, which does not pause meanwhile.
    pub(crate) hurry: AtomicU64,
    /// The engine is being dropped: what takes long is given up.
    pub(crate) ending: AtomicBool,
    pub(crate) writer: Mutex<Writer>,
}

/// What only one commit at a time may touch.
#[derive(Debug)]
pub(crate) struct Writer {
    pub(crate) failure: Option<Error>,
    /// `None` in a store that is only read.
    pub(crate) log: Option<Appender>,
    pub(crate) next_bucket: u32,
    pub(crate) buffer: Vec<u8>,
    /// The store when the newest log began, until the keeper has recorded it.
    pub(crate) closed: Option<Closed>,
    /// Logs without an index.
    pub(crate) closed_logs: Vec<Appender>,
}

/// The store as it was between two logs.
#[derive(Clone, Debug)]
pub(crate) struct Closed {
    pub(crate) buckets: Buckets,
    /// The log that has all later commits.
    pub(crate) replay_from: u64,
    pub(crate) next_bucket: u32,
}

impl Writer {
    /// Rejects all further writes, unless the error is a shortage, which leaves the state of the disk known.
    pub(crate) fn fail(&mut self, error: &Error) {
        if !is_shortage(error) {
            self.failure.get_or_insert_with(|| error.clone());
        }
    }
}

impl Store {
    pub(crate) fn newest(&self) -> Arc<Version> {
        Arc::clone(&self.newest.read())
    }

    /// Shows a version to those who come from now on. The caller holds the writer's lock.
    pub(crate) fn publish(&self, buckets: Buckets) {
        let version = Arc::new(Version::new(buckets));
        let old = std::mem::replace(&mut *self.newest.write(), version);
        let mut replaced = self.replaced.lock();
        replaced.retain(|version| version.strong_count() > 0);
        replaced.push(Arc::downgrade(&old));
        drop(replaced);
        // Not under the lock: it may be the last to hold maps.
        drop(old);
    }

    /// The size of the files that only snapshots keep on the disk.
    pub(crate) fn pinned_bytes(&self) -> u64 {
        let (replaced, mut pinned) = (self.replaced.lock().clone(), BTreeMap::new());
        for version in replaced.iter().filter_map(Weak::upgrade) {
            pinned.extend(
                version
                    .parts()
                    .map(|part| (part.file.number, part.file.len())),
            );
        }
        for part in self.newest().parts() {
            pinned.remove(&part.file.number);
        }
        pinned.values().sum()
    }

    pub(crate) fn take_number(&self) -> u64 {
        self.next_file.fetch_add(1, Ordering::Relaxed)
    }

    /// Bytes of a sorted file: an eighth of the store, so that moving one takes little room beside it, but neither
    /// tiny nor more than a segment.
    pub(crate) fn file_target(&self) -> u64 {
        const LEAST: u64 = 2 << 20;
        let eighth = self.file_bytes.load(Ordering::Relaxed) / 8;
        eighth.max(LEAST).min(self.options.segment_bytes)
    }

    /// Memory for pairs before they go to a file. What is in memory is in a log as well, so in a small store it is less
    /// than the options allow.
    pub(crate) fn memory_limit(&self) -> usize {
        const LEAST: u64 = 4 << 20;
        let eighth = self.file_bytes.load(Ordering::Relaxed) / 8;
        let limit = usize::try_from(eighth.max(LEAST)).unwrap_or(usize::MAX);
        limit.min(self.options.memory_bytes)
    }

    /// Whether commits must wait for a flush. Without a background thread, each commit flushes by itself.
    pub(crate) fn is_memtable_overfull(&self) -> bool {
        self.options.background
            && self.newest().buckets.memory_bytes() / 2 > self.options.memory_bytes
    }

    /// So much in memory goes into the manifest with every log; more goes into a file.
    pub(crate) fn small_memory(&self) -> usize {
        const MOST: usize = 1 << 20;
        MOST.min(self.options.memory_bytes / 16)
    }

    /// A file of `old` bytes has `new` bytes now.
    pub(crate) fn count_bytes(&self, old: u64, new: u64) {
        if new >= old {
            self.file_bytes.fetch_add(new - old, Ordering::Relaxed);
        } else {
            self.file_bytes.fetch_sub(old - new, Ordering::Relaxed);
        }
    }

    /// The percentage of all bytes on disk that hold no live record.
    pub(crate) fn dead_percent(&self) -> u8 {
        let total = self.file_bytes.load(Ordering::Relaxed);
        let dead = total.saturating_sub(self.newest().live_bytes());
        u8::try_from(dead.saturating_mul(100) / total.max(1)).unwrap_or(100)
    }

    /// Whether a caller waits for the keeper, or the engine is being dropped.
    pub(crate) fn is_keeper_awaited(&self) -> bool {
        self.hurry.load(Ordering::Relaxed) > 0 || self.ending.load(Ordering::Relaxed)
    }

    pub(crate) fn refill_reserve(&self) {
        self.reserve.refill(self.file_bytes.load(Ordering::Relaxed));
    }

    /// See [`Writer::fail`].
    pub(crate) fn fail(&self, error: &Error) {
        self.writer.lock().fail(error);
    }

    pub(crate) fn sync_dir(&self) -> Result<()> {
        let synced = self.fs.sync_dir(&self.dir);
        synced.map_err(|e| Error::io("sync directory", &self.dir, e))
    }
}
