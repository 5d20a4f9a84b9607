//! The state every handle of a store shares, and how readers take a picture of it.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};

use crossbeam_utils::CachePadded;
use parking_lot::{Mutex, MutexGuard, RwLock};
use varve_backend::Backend;

use crate::checkpoint::state::{Checkpoints, Role};
use crate::compact::compactor::Compactor;
use crate::error::Result;
use crate::hash::compaction::CompactionHashes;
use crate::index::Index;
use crate::lease::Lessor;
use crate::options::{Publish, StoreOptions};
use crate::read::{Published, ReadView};
use crate::signal::Signal;
use crate::watch::catch_up;
use crate::watch::hub::Hub;

#[cfg(test)]
mod tests;

/// What all handles, streams and the background thread of a store share.
///
/// Locks nest in this order: the checkpoint, a running compaction, the writer, the backend's writer, the index file's
/// ledger, then any of the short ones (lessor, hub, compaction queue, hashes).
#[derive(Debug)]
pub(crate) struct Core {
    pub backend: Backend,
    pub options: StoreOptions,
    pub writer: Mutex<Writer>,
    /// Held for the copy of a pointer.
    latest: RwLock<Latest>,
    standing: CachePadded<Standing>,
    /// The readers since the last publication, up to about [`FREQUENT_READERS`].
    asked: AtomicUsize,
    /// The readers that have found no picture, and are waiting for one.
    blocked_readers: AtomicUsize,
    pub lessor: Lessor,
    pub hub: Arc<Hub>,
    pub compactor: Compactor,
    pub hashes: CompactionHashes,
    pub signal: Arc<Signal>,
    pub checkpoints: Checkpoints,
    pub counters: Counters,
}

/// What the last ended transaction left.
#[derive(Debug)]
struct Latest {
    revision: i64,
    compacted: i64,
    epoch: u64,
    index_bytes: u64,
    /// `None` when no reader was expected ([`Publish::WhenRead`]): the next one has it made.
    picture: Option<Arc<Published>>,
}

/// What decides whether a picture still stands, of [`Latest`]. Apart from it, since transactions write there
/// all the time and these two hardly ever: a reader's look costs nothing.
///
/// Set before what they announce happens below: rows are deleted, or the content is replaced. A reader who
/// has seen that in a view of the backend (which it took under a lock) also sees these.
#[derive(Debug)]
struct Standing {
    compacted: AtomicI64,
    epoch: AtomicU64,
}

impl Standing {
    fn of(latest: &Latest) -> Self {
        Self {
            compacted: AtomicI64::new(latest.compacted),
            epoch: AtomicU64::new(latest.epoch),
        }
    }

    /// Only under the lock of [`Latest`].
    fn set(&self, compacted: i64, epoch: u64) {
        if self.compacted.load(Ordering::Relaxed) != compacted {
            self.compacted.store(compacted, Ordering::Release);
        }
        if self.epoch.load(Ordering::Relaxed) != epoch {
            self.epoch.store(epoch, Ordering::Release);
        }
    }
}

/// Writes after a reader whose transactions leave a picture for the next one, with [`Publish::WhenRead`].
const EXPECT_READERS: usize = 32;

/// From this many readers between two publications, a batch of entries leaves them their picture.
const FREQUENT_READERS: usize = 2;

/// Delivering the events of this many writes, and freeing what they replaced, takes too long for readers to wait.
const LARGE_WRITES: usize = 4096;

/// How often a reader that waits for the writer's lock checks whether it still needs it.
const PUBLICATION_POLL: std::time::Duration = std::time::Duration::from_micros(50);

/// What only the writer changes.
#[derive(Debug)]
pub(crate) struct Writer {
    pub index: Index,
    /// Newest revision.
    pub revision: i64,
    /// Newest compaction that was accepted, -1 for none.
    pub compacted: i64,
    /// How often the whole content was replaced.
    pub epoch: u64,
    /// The number of writes after which transactions stop publishing a snapshot, unless a reader requests one.
    pub expecting: usize,
}

/// Totals since the store was opened.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub puts: AtomicU64,
    pub put_bytes: AtomicU64,
    pub deletes: AtomicU64,
    /// Padded, because readers update it while the writer updates the others.
    pub ranges: CachePadded<AtomicU64>,
    pub multi_txns: AtomicU64,
    pub compacted_rows: AtomicU64,
    pub compactions: AtomicU64,
}

impl Counters {
    pub(crate) fn add(counter: &AtomicU64, n: u64) {
        counter.fetch_add(n, Ordering::Relaxed);
    }
}

impl Writer {
    fn latest(&self, with_picture: bool) -> Latest {
        let picture = with_picture.then(|| {
            Arc::new(Published {
                index: self.index.view(),
                revision: self.revision,
                compacted: self.compacted,
                epoch: self.epoch,
                rebuilt: Mutex::default(),
            })
        });
        Latest {
            revision: self.revision,
            compacted: self.compacted,
            epoch: self.epoch,
            index_bytes: self.index.size_bytes(),
            picture,
        }
    }
}

impl Core {
    pub(crate) fn fail_after_panic(&self) {
        let error = varve_backend::ErrorKind::Engine("a background task panicked".into());
        self.backend.report_failure(&error.into());
        self.compactor.close();
    }

    pub(crate) fn new(
        backend: Backend,
        options: StoreOptions,
        role: Role,
        writer: Writer,
        lessor: Lessor,
    ) -> Self {
        let (latest, signal) = (writer.latest(true), Arc::default());
        Self {
            hub: Hub::new(
                writer.revision,
                &options,
                backend.clone(),
                Arc::clone(&signal),
            ),
            backend,
            standing: CachePadded::new(Standing::of(&latest)),
            latest: RwLock::new(latest),
            asked: AtomicUsize::new(0),
            blocked_readers: AtomicUsize::new(0),
            checkpoints: Checkpoints::new(role),
            writer: Mutex::new(writer),
            lessor,
            compactor: Compactor::default(),
            hashes: CompactionHashes::default(),
            signal,
            counters: Counters::default(),
            options,
        }
    }

    /// Makes the writer's state the one new readers get. A picture costs the next transaction a copy for each key that
    /// it writes, so the number of `writes` counts against the expectation of a reader.
    pub(crate) fn publish(&self, writer: &mut Writer, writes: usize) {
        let expected = self.options.publish == Publish::Always || {
            // A load first: a flag that is only read stays in both processors' caches.
            if self.asked.load(Ordering::Relaxed) > 0 && self.asked.swap(0, Ordering::Relaxed) > 0 {
                writer.expecting = EXPECT_READERS - 1;
            } else {
                writer.expecting = writer.expecting.saturating_sub(writes.max(1));
            }
            writer.expecting > 0
                || self.blocked_readers.load(Ordering::Relaxed) > 0
                || writes >= LARGE_WRITES
        };
        self.publish_as(writer, expected);
    }

    /// Leaves a picture for readers who come while the writer is busy for long. Only between
    /// transactions, or before the first change of one.
    pub(crate) fn publish_ahead(&self, writer: &Writer) {
        if self.blocks_readers() {
            self.publish_as(writer, true);
        }
    }

    /// Whether a new reader would wait for the writer's lock.
    pub(crate) fn blocks_readers(&self) -> bool {
        self.latest.read().picture.is_none()
    }

    /// Whether a reader is waiting for the writer's lock.
    pub(crate) fn has_blocked_reader(&self) -> bool {
        self.blocked_readers.load(Ordering::Relaxed) > 0 && self.blocks_readers()
    }

    /// Whether readers are so rare that letting one wait for an entry costs less than copying the index for all.
    pub(crate) fn has_few_readers(&self) -> bool {
        self.asked.load(Ordering::Relaxed) < FREQUENT_READERS
            && self.blocked_readers.load(Ordering::Relaxed) == 0
    }

    /// Takes the picture back if no reader has it, so that the open transaction copies no nodes. Readers then wait for its
    /// end, so it must be short. Only before its first change.
    pub(crate) fn withdraw_picture(&self, _writer: &mut Writer) {
        if self.options.publish == Publish::WhenRead {
            let is_unshared = |picture: &mut Arc<Published>| Arc::strong_count(picture) == 1;
            let withdrawn = self.latest.write().picture.take_if(is_unshared);
            drop(withdrawn);
        }
    }

    fn publish_as(&self, writer: &Writer, with_picture: bool) {
        let latest = writer.latest(with_picture);
        let mut current = self.latest.write();
        self.standing.set(latest.compacted, latest.epoch);
        let old = std::mem::replace(&mut *current, latest);
        drop(current);
        // Only now: it may be the last reference to many nodes.
        drop(old);
    }

    /// Puts other content in place while `swap` does the same below, with readers waiting: none may see
    /// the old index over new rows. Returns the old content; on an error nothing changed.
    pub(crate) fn replace(
        &self,
        writer: &mut MutexGuard<'_, Writer>,
        mut fresh: Writer,
        swap: impl FnOnce() -> Result<()>,
    ) -> Result<(Writer, Option<Arc<Published>>)> {
        let mut latest = self.latest.write();
        fresh.epoch = writer.epoch + 1;
        // A reader who took its picture before and takes its view now asks again, and waits.
        self.standing.set(latest.compacted, fresh.epoch);
        if let Err(error) = swap() {
            self.standing.set(latest.compacted, latest.epoch);
            return Err(error);
        }
        self.standing.set(fresh.compacted, fresh.epoch);
        let old = std::mem::replace(&mut **writer, fresh);
        let old_latest = std::mem::replace(&mut *latest, writer.latest(true));
        Ok((old, old_latest.picture))
    }

    /// Newest revision and newest accepted compaction.
    pub(crate) fn numbers(&self) -> (i64, i64) {
        let latest = self.latest.read();
        (latest.revision, latest.compacted)
    }

    pub(crate) fn index_size_bytes(&self) -> u64 {
        self.latest.read().index_bytes
    }

    /// What the last ended transaction left.
    pub(crate) fn published(&self) -> Arc<Published> {
        if self.asked.load(Ordering::Relaxed) < FREQUENT_READERS {
            self.asked.fetch_add(1, Ordering::Relaxed);
        }
        self.left_picture().unwrap_or_else(|| {
            self.blocked_readers.fetch_add(1, Ordering::Relaxed);
            let picture = self.wait_for_picture();
            self.blocked_readers.fetch_sub(1, Ordering::Relaxed);
            picture
        })
    }

    fn wait_for_picture(&self) -> Arc<Published> {
        loop {
            if let Some(picture) = self.left_picture() {
                return picture;
            }
            // A writer that is about to read the disk publishes without releasing its lock.
            if let Some(writer) = self.writer.try_lock_for(PUBLICATION_POLL) {
                self.publish_ahead(&writer);
                return self
                    .left_picture()
                    .expect("only the writer takes the picture away, and it is locked");
            }
        }
    }

    fn left_picture(&self) -> Option<Arc<Published>> {
        self.latest.read().picture.clone()
    }

    /// A consistent picture of index and backend.
    pub(crate) fn read_view(&self) -> ReadView {
        let mut may_tend = self.checkpoints.role != Role::Store;
        loop {
            let published = self.published();
            // If the lock is taken, its holder does this.
            if std::mem::take(&mut may_tend)
                && published.index.needs_writer()
                && let Some(mut writer) = self.writer.try_lock()
            {
                drop(published);
                self.tend_index(&mut writer);
                continue;
            }
            let view = self.backend.view();
            // The view is not older than the index, so it has every row the index names; unless a
            // compaction was accepted in between and has already deleted some of them, or the whole
            // content was replaced.
            if self.still_stands(&published) {
                return ReadView { published, view };
            }
        }
    }

    /// Like [`read_view`](Self::read_view), for a caller that excludes all writers until it drops the view. It does not
    /// count as a reader, so the next transaction need not copy what it changes.
    pub(crate) fn view_for_writer(&self) -> ReadView {
        let mut writer = self.writer.lock();
        self.tend_index(&mut writer);
        let published = writer.latest(true).picture.expect("it was requested");
        let view = self.backend.view();
        ReadView { published, view }
    }

    /// Whether no row that `published` names can have been deleted so far.
    fn still_stands(&self, published: &Published) -> bool {
        self.standing.compacted.load(Ordering::Acquire) == published.compacted
            && self.standing.epoch.load(Ordering::Acquire) == published.epoch
    }

    /// One step of catching up; true when something was done.
    pub(crate) fn step_watchers(&self) -> bool {
        let has_delivered = self.hub.flush();
        catch_up::step(&self.hub, &self.options.watch, || self.read_view()) || has_delivered
    }
}
