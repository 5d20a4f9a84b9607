//! The engine: one directory, one writer, any number of readers.
//!
//! Opened by start-up code and tools. Commits run on the committer's thread, snapshots on any; a thread of the engine
//! keeps the files in order (`keeper.rs`).
//!
//! # Failure model
//! A commit is durable when it returns. An operation that lacks disk space or descriptors fails without effect. After any
//! other failed write or sync, the store rejects commits until it is reopened. Snapshots stay readable.
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use varve_backend::{
    Batch, Checkpoint, Engine, Erasure, ErrorKind, Export, ImageExport, IndexAccess, IndexFile,
    Reclaimed, Result, ScrubPosition, Sizes, Snapshot, SpaceEstimates,
};
use varve_vfs::{DynFs, FileMaps, RealFs, remove_hint};

use crate::keeper::{Background, Keeper, Schedule};
use crate::options::LsmOptions;
use crate::reserve::{LOCK, defer_shortage, is_disk_full};
use crate::store::Store;

mod check;
mod foreign;
mod index_file;
pub(crate) mod open;
mod recovery;
mod scrub;
mod snapshot;

pub use check::{CheckReport, SegmentInfo};

use foreign::{HINT, INDEX};
use open::open;
use snapshot::LsmSnapshot;

/// How often a waiting commit checks whether another thread has flushed the memtable.
const FLUSH_POLL: Duration = Duration::from_millis(2);
const READER_POLL: Duration = Duration::from_millis(5);

/// Replaces the caller's snapshot, which would otherwise keep every rewritten file on the disk.
type Refresh<'a> = &'a mut dyn FnMut() -> Result<()>;

/// A storage engine that uses a directory of logs and sorted files.
#[derive(Debug)]
pub struct LsmEngine {
    /// Ends before the store does.
    background: Option<Background>,
    pub(crate) store: Arc<Store>,
    /// `None` in a store that is only read.
    keeper: Option<Arc<Mutex<Keeper>>>,
    /// Held during a checkpoint, because two with the same destination would share a staging directory.
    copying: Mutex<()>,
    index_maps: FileMaps,
}

impl LsmEngine {
    /// The files in a store's directory that hold none of its data.
    #[doc(hidden)]
    pub const SIDECARS: [&str; 3] = [HINT, INDEX, LOCK];

    /// The file that [`Engine::open_index`] opens for the store in `dir`.
    #[doc(hidden)]
    pub fn index_file(dir: &Path) -> PathBuf {
        dir.join(INDEX)
    }

    /// Opens (or creates) the store in a directory.
    ///
    /// # Errors
    /// [`ErrorKind::Locked`] if another handle has locked the store, [`ErrorKind::Corrupt`] if
    /// files are missing or corrupt, and [`ErrorKind::Invalid`] for invalid options, or if a new
    /// store would overwrite a file such as `index`. A rejected store is not modified.
    pub fn open(fs: DynFs, dir: impl AsRef<Path>, options: LsmOptions) -> Result<Self> {
        Self::start(&fs, dir.as_ref(), &options, false)
    }

    /// Like [`open`](Self::open), and compresses each value with its file's dictionary where that saves space. Such
    /// files are smaller, and a lookup decompresses only one value. Logs are also compressed while commits pause.
    ///
    /// These files have format version 2, which release 0.2 rejects. While a store has any, `open` also writes them. To
    /// convert it to version 1, open it with a [`compression`](LsmOptions::compression) of 0 and call
    /// [`reclaim`](Engine::reclaim).
    ///
    /// ```
    /// # let scratch = tempfile::tempdir().unwrap();
    /// # std::env::set_current_dir(&scratch).unwrap();
    /// use varve_backend_lsm::{LsmEngine, LsmOptions, vfs::RealFs};
    ///
    /// let db = LsmEngine::open_with_dictionaries(RealFs::shared(), "orders", LsmOptions::default())?;
    /// db.close()?;
    /// # Ok::<(), varve_backend::Error>(())
    /// ```
    pub fn open_with_dictionaries(
        fs: DynFs,
        dir: impl AsRef<Path>,
        options: LsmOptions,
    ) -> Result<Self> {
        Self::start(&fs, dir.as_ref(), &options, true)
    }

    fn start(
        fs: &DynFs,
        dir: &Path,
        options: &LsmOptions,
        wants_dictionaries: bool,
    ) -> Result<Self> {
        let (store, keeper) = open(
            &varve_vfs::anchor(fs, dir),
            dir,
            options,
            wants_dictionaries,
        )?;
        let store = Arc::new(store);
        let keeper = keeper.map(|keeper| Arc::new(Mutex::new(keeper)));
        let background = match &keeper {
            Some(keeper) if options.background => Some(Background::start(&store, keeper)?),
            _ => None,
        };
        Ok(Self {
            background,
            store,
            keeper,
            index_maps: FileMaps::default(),
            copying: Mutex::default(),
        })
    }

    /// Like [`open`](Self::open), with the real file system and the default options.
    ///
    /// ```
    /// # let scratch = tempfile::tempdir().unwrap();
    /// # std::env::set_current_dir(&scratch).unwrap();
    /// # use varve_backend_lsm::LsmEngine;
    /// let db = LsmEngine::open_dir("colors")?;
    /// assert!(db.check().is_sound());
    /// # Ok::<(), varve_backend::Error>(())
    /// ```
    pub fn open_dir(dir: impl AsRef<Path>) -> Result<Self> {
        Self::open(RealFs::shared(), dir, LsmOptions::default())
    }

    /// The path of the store's directory.
    pub fn path(&self) -> &Path {
        &self.store.dir
    }

    /// Runs all pending flushes and compactions, for stores without a background thread. This includes the work that
    /// otherwise waits for a pause in the commits.
    ///
    /// # Errors
    /// An I/O error or corruption. The engine then rejects commits, unless it only lacked disk space or descriptors.
    pub fn maintain(&self) -> Result<()> {
        while self.step(Schedule::IDLE)? {}
        Ok(())
    }

    /// From now on, compresses each log after it is sealed, if its records average over 1 KiB and shrink by a third.
    /// Otherwise, data is compressed only when it is rewritten. This does not change the format version.
    pub fn compress_under_load(&self) {
        self.store.compresses_logs.store(true, Ordering::Relaxed);
    }

    /// Saves the same state as [`prepare_reopening`](Engine::prepare_reopening), and rejects
    /// further commits.
    pub fn close(&self) -> Result<()> {
        let prepared = self.note_clean_end();
        let mut writer = self.store.writer.lock();
        writer
            .failure
            .get_or_insert_with(|| ErrorKind::Closed.into());
        prepared
    }

    /// Runs one step of maintenance, and returns whether there was any.
    fn step(&self, schedule: Schedule) -> Result<bool> {
        let Some(keeper) = &self.keeper else {
            return Ok(false);
        };
        let mut keeper = keeper.lock();
        self.store.writer.lock().refuse_if_unusable(&self.store)?;
        let step = keeper.step(&self.store, schedule);
        if let Err(error) = &step {
            self.store.fail(error);
        }
        step
    }

    /// With this mistake the keeper sees deletions that are not durable.
    #[cfg(feature = "seeded-bugs")]
    fn commit_after_the_keeper(&self, batch: &Batch) -> Result<()> {
        let prepared = self.store.writer.lock().prepare(&self.store, batch)?;
        let Some(prepared) = prepared else {
            return Ok(());
        };
        self.store.publish(prepared.buckets.clone());
        while self.step(Schedule::AT_ONCE)? {}
        self.store.writer.lock().write(&self.store, prepared)?;
        Ok(())
    }

    /// The keeper for somebody who waits for the result; `None` in a store that is only read.
    fn keeper_in_a_hurry(&self) -> Result<Option<MutexGuard<'_, Keeper>>> {
        let Some(keeper) = &self.keeper else {
            return Ok(None);
        };
        let keeper = self.hurry(|| keeper.lock());
        self.store.writer.lock().refuse_if_unusable(&self.store)?;
        Ok(Some(keeper))
    }

    /// Runs `work` between two background steps.
    fn with_keeper<T>(&self, work: impl FnOnce(&mut Keeper) -> Result<T>) -> Result<T> {
        let Some(mut keeper) = self.keeper_in_a_hurry()? else {
            let path = self.store.dir.clone();
            return Err(ErrorKind::ReadOnly { path }.into());
        };
        let done = work(&mut keeper).inspect_err(|error| self.store.fail(error));
        self.store.refill_reserve();
        done
    }

    /// Rewrites every file that would shrink. A full disk is an error only if no space could be freed, or if it
    /// prevents the conversion to format 1.
    fn reclaim_files(&self, refresh: Refresh<'_>) -> Result<()> {
        let store = &*self.store;
        let size = || store.file_bytes.load(Ordering::Relaxed);
        let size_before = size();
        while self
            .keeper_in_a_hurry()?
            .is_some_and(|keeper| keeper.is_worth_reclaiming(store))
        {
            let size_before_pass = size();
            let disk_full = match self.rewrite_in_groups(false, refresh) {
                Err(error) if is_disk_full(&error) => error,
                result => return result,
            };
            match self.rewrite_cheapest_first(refresh) {
                Err(error) if !is_disk_full(&error) => return Err(error),
                _ if self.with_keeper(|keeper| Ok(keeper.has_unwanted_format(store)))? => {
                    return Err(disk_full);
                }
                // The groups may fit now.
                _ if size() < size_before_pass => {}
                // Other snapshots may pin the freed space, so that only a later call can continue.
                _ if size() < size_before => break,
                result => return result,
            }
        }
        Ok(())
    }

    /// Releases the keeper after each group of files, because flushes, commits on a full disk and `close` wait for it.
    fn rewrite_in_groups(&self, is_forced: bool, refresh: Refresh<'_>) -> Result<()> {
        let store = &*self.store;
        let groups = self.with_keeper(|keeper| {
            keeper.begin_reclaim(store)?;
            Ok(keeper.pick_all(store, is_forced))
        })?;
        for files in groups {
            self.with_keeper(|keeper| keeper.rewrite_files(store, &files))?;
            refresh()?;
        }
        self.with_keeper(|keeper| keeper.replace_manifest(store))
    }

    /// Starts with the file that needs the least space, so that each one makes room for the next.
    fn rewrite_cheapest_first(&self, refresh: Refresh<'_>) -> Result<()> {
        let store = &*self.store;
        let begin = || defer_shortage(self.with_keeper(|keeper| keeper.begin_reclaim(store)));
        let mut begun = begin()?;
        for _ in 0..=self.with_keeper(|keeper| Ok(keeper.files.len()))? {
            refresh()?;
            if !self.with_keeper(|keeper| keeper.reclaim_cheapest(store))? {
                break;
            }
            if begun.is_err() {
                begun = begin()?;
            }
        }
        begun
    }

    /// Blocks while the memtables exceed their bound. After a shortage the commit proceeds, because it may free space.
    fn await_flush(&self) {
        let store = &*self.store;
        let Some(keeper) = self
            .keeper
            .as_ref()
            .filter(|_| store.is_memtable_overfull())
        else {
            return;
        };
        self.hurry(|| {
            while store.is_memtable_overfull() {
                // The lock's holder may flush long before it releases the lock.
                if let Some(mut keeper) = keeper.try_lock_for(FLUSH_POLL) {
                    let is_usable = store.writer.lock().failure.is_none();
                    if is_usable && let Err(error) = keeper.flush_if_overfull(store) {
                        store.fail(&error);
                    }
                    return;
                }
            }
        });
    }

    /// Lifts the keeper's rate limit during `wait`, and interrupts its optional work.
    fn hurry<T>(&self, wait: impl FnOnce() -> T) -> T {
        self.store.hurry.fetch_add(1, Ordering::Relaxed);
        let result = wait();
        self.store.hurry.fetch_sub(1, Ordering::Relaxed);
        result
    }

    fn note_clean_end(&self) -> Result<()> {
        let Some(keeper) = &self.keeper else {
            return Ok(());
        };
        let noted = self.hurry(|| keeper.lock().note_clean_end(&self.store));
        if let Err(error) = &noted {
            self.store.fail(error);
        }
        noted
    }

    /// Limits the row cache, which lets a lookup verify one row instead of its block. It needs about 10 bytes per row, and the
    /// default is 128 MiB. Cached indexes and key filters count toward the limit, and may use half of it.
    pub fn set_row_cache_limit(&self, bytes: usize) {
        self.store.cache.rows.set_limit(bytes);
    }

    /// The current size of the [row cache](Self::set_row_cache_limit).
    pub fn row_cache_bytes(&self) -> usize {
        self.store.cache.rows.used()
    }
}

impl Engine for LsmEngine {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>> {
        let version = self.store.newest();
        Ok(Arc::new(LsmSnapshot::new(version, &self.store.readers)))
    }

    fn commit(&self, batch: &Batch) -> Result<()> {
        self.await_flush();
        let mut writer = self.store.writer.lock();
        writer.refuse_if_unusable(&self.store)?;
        batch.validate()?;
        if batch.is_empty() {
            return Ok(());
        }
        #[cfg(feature = "seeded-bugs")]
        if self.store.options.seeded.marks_early() {
            drop(writer);
            return self.commit_after_the_keeper(batch);
        }
        let is_keeper_busy = || {
            self.keeper
                .as_ref()
                .is_some_and(|keeper| keeper.is_locked())
        };
        let was_keeper_busy = is_keeper_busy();
        let committed = writer.commit(&self.store, batch);
        drop(writer);
        match committed {
            // A rewrite can fill the disk with its copy. It frees that space when it ends, even if it fails.
            Err(error) if is_disk_full(&error) && (was_keeper_busy || is_keeper_busy()) => {
                let _keeper = self.keeper_in_a_hurry()?;
                let mut writer = self.store.writer.lock();
                writer.refuse_if_unusable(&self.store)?;
                writer.commit(&self.store, batch)?;
            }
            committed => committed?,
        }
        let background = self.background.as_ref();
        if background.is_none_or(|background| background.wake().is_err()) {
            // The commit itself is durable. If this fails the next one says so.
            drop(self.step(Schedule::AT_ONCE));
        }
        Ok(())
    }

    fn sizes(&self) -> Sizes {
        let total_bytes = self.store.file_bytes.load(Ordering::Relaxed);
        Sizes {
            total_bytes,
            in_use_bytes: self.store.newest().live_bytes().min(total_bytes),
            open_readers: self.store.readers.load(Ordering::Relaxed),
        }
    }

    fn export(&self) -> Result<Box<dyn Export>> {
        Ok(Box::new(ImageExport::new(self.snapshot()?)?))
    }

    fn scrub(&self, from: ScrubPosition, max_bytes: u64) -> Result<Option<ScrubPosition>> {
        self.scrub_from(from, max_bytes)
    }

    fn reclaim(&self) -> Result<Reclaimed> {
        self.reclaim_with(Duration::ZERO, &mut || Ok(()))
    }

    fn reclaim_with(&self, _: Duration, refresh: Refresh<'_>) -> Result<Reclaimed> {
        let bytes_before = self.sizes().total_bytes;
        self.reclaim_files(refresh)?;
        #[cfg(feature = "failpoints")]
        fail::fail_point!("defragBeforeRename");
        Ok(Reclaimed {
            bytes_before,
            bytes_after: self.sizes().total_bytes,
        })
    }

    /// Rewrites every file. Even one without dead records can have a dictionary that was trained on another file's.
    fn erase(&self, max_wait: Duration, refresh: Refresh<'_>) -> Result<Erasure> {
        let store = &*self.store;
        self.rewrite_in_groups(true, refresh)?;
        // An index that is in use is erased by its user.
        let index = (!self.index_maps.has_been_opened()).then_some(INDEX);
        for path in index
            .into_iter()
            .chain([HINT])
            .map(|name| store.dir.join(name))
        {
            remove_hint(&*store.fs, &path)
                .map_err(|e| varve_backend::Error::io("remove", path, e))?;
        }
        // A removed file stays on the disk while a snapshot has it open.
        let mut waited = Duration::ZERO;
        loop {
            refresh()?;
            if store.pinned_bytes() == 0 {
                return Ok(Erasure::Complete);
            } else if waited >= max_wait {
                return Ok(Erasure::Pinned);
            }
            std::thread::sleep(READER_POLL);
            waited += READER_POLL;
        }
    }

    fn compress(&self) -> Result<u64> {
        let store = &*self.store;
        let (mut bytes, end) = self.with_keeper(|keeper| keeper.begin_compression(store))?;
        while let Some(saved) = self.with_keeper(|keeper| keeper.compress_before(store, end))? {
            bytes = bytes.saturating_sub(saved);
        }
        // The background thread may have compressed some of them in between.
        Ok(bytes.min(store.newest().live_bytes()))
    }

    fn checkpoint(&self, to: &Path) -> Result<Checkpoint> {
        let _copying = self.copying.lock();
        let recorded = self.with_keeper(|keeper| keeper.record_for_copy(&self.store))?;
        // Flushes continue meanwhile, so commits do not wait for the copy's disk. A failure here is not the store's.
        recorded.copy_to(&self.store, to)
    }

    fn space_estimates(&self) -> SpaceEstimates {
        SpaceEstimates {
            pinned_bytes: self.store.pinned_bytes(),
            relocation_bytes: self.store.newest().largest_file_bytes(),
            reserve_percent: crate::reserve::REWRITE_PERCENT,
            ..SpaceEstimates::of(self.sizes())
        }
    }

    fn open_index(&self, access: IndexAccess) -> std::io::Result<Box<dyn IndexFile>> {
        index_file::open(self, access)
    }

    fn sync_names(&self) -> Result<()> {
        if self.store.options.read_only {
            return Ok(());
        }
        varve_vfs::durable::sync_dir_and_name(&*self.store.fs, self.path())
            .map_err(|error| varve_backend::Error::io("sync", self.path(), error))
    }

    /// Seals the newest log unless it is short, so that the next open replays little and writes nothing. Also records its
    /// valid length, so that recovery can distinguish corruption from a torn write.
    fn prepare_reopening(&self) {
        drop(self.note_clean_end());
    }
}
