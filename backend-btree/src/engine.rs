//! The engine: one file, one writer, any number of readers.
//!
//! Opened by start-up code and tools. Commits run on the committer's thread under the writer lock;
//! snapshots are taken on any thread and touch only the reader registry.
//!
//! # Commit
//! Free pages that no reader can see any more, build the changed pages and write them (to free pages, in
//! ascending order where they allow it; the file grows as needed), sync, write the meta of the other
//! slot, sync, publish. The order of the two syncs is
//! what makes a commit atomic: until the meta is on disk, everything the old meta reaches is untouched.
//!
//! # Failure model
//! A crash before the meta is durable leaves the old commit, after it the new one. When a write or sync
//! fails, what is on disk is unknown: the engine keeps the error and refuses all further commits;
//! snapshots go on reading the last commit it knows to be whole. A batch that is refused for its content
//! ([`ErrorKind::Invalid`]) changes nothing and poisons nothing. The engine also survives a
//! [shortage](Error::is_shortage) that occurs before the meta is written. Only a standalone engine fails a commit
//! because of its checksum file.
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use varve_backend::bbolt::{ELEMENT_LEN, META_LEN, Meta};
use varve_backend::{
    Batch, Checkpoint, Engine, Erasure, Error, ErrorKind, Export, FileNames, IndexAccess,
    IndexFile, Reclaimed, Result, ScrubPosition, Sizes, Snapshot, SpaceEstimates,
};
use varve_vfs::{DynFs, File, FileMaps, HintFile, Map, RealFs};

use crate::check::{CheckReport, check};
use crate::checksums::file::ChecksumFile;
use crate::checksums::space::StoredSpace;
use crate::export::FileExport;
use crate::files::Sidecar;
use crate::freelist::{FreeList, Run};
use crate::generations::Generations;
use crate::live::LivePages;
use crate::open::open;
use crate::options::{BtreeOptions, Checksums};
use crate::page::Pages;
use crate::read_ahead::ReadAhead;
use crate::readers::{Registry, State};
use crate::slack;
use crate::source::{MappedSource, PageSource, PreadSource};
use crate::view::BtreeSnapshot;
pub use builder::BtreeBuilder;
use density::Density;
use estimates::Estimates;
use space::Space;

mod builder;
mod checkpoint;
mod density;
mod erase;
mod estimates;
mod file_names;
mod index_file;
mod integrity;
mod reclaim;
mod recovery;
mod sidecar;
mod space;
mod trim;
mod write;

/// How long [`Engine::reclaim`] waits for a reader. It is short, because the caller may hold a snapshot itself.
const READER_WAIT: Duration = Duration::from_millis(50);

/// A storage engine that keeps its data in a single file in bbolt's format.
#[derive(Debug)]
pub struct BtreeEngine {
    file: Arc<dyn File>,
    fs: DynFs,
    path: PathBuf,
    /// The working directory at the time of opening. Only the real file system has one.
    working_dir: Option<PathBuf>,
    options: BtreeOptions,
    checksums: Checksums,
    page_size: u64,
    registry: Arc<Registry>,
    /// Length of the file, shared with the maps.
    file_len: Arc<AtomicU64>,
    writer: Mutex<Writer>,
    checksum_file_error: Option<Error>,
    /// A copy of [`ChecksumFile::write_error`], which can be read during a commit.
    checksum_write_error: Mutex<Option<Error>>,
    estimates: Estimates,
    index_maps: FileMaps,
}

#[derive(Debug)]
struct Writer {
    free: FreeList,
    live: LivePages,
    /// Until [`BtreeEngine::read_space`] has read it, `free` and `live` are not valid.
    unread_space: Option<StoredSpace>,
    density: Density,
    /// Opening found a branch with a single child, and no commit has merged all of them yet.
    needs_merging: bool,
    failure: Option<Error>,
    /// A freelist page the newest commit has on disk.
    freelist_page: Option<Run>,
    /// High-water mark of the commit before the newest: the other meta still names it.
    previous_high_water: u64,
    /// Where the search for pages to move goes on; `None`: at the end of the file.
    search_below: Option<u64>,
    /// Memory in which the pages of a commit are put together.
    buffer: Vec<u8>,
    /// The list of free pages beside a closed file.
    free_list: HintFile,
    checksums: Option<ChecksumFile>,
    /// A standalone file's newest meta page has no token or is in the wrong slot, so the next commit could not be recovered.
    needs_meta: bool,
    /// The file was opened from the cache, which can hold what an earlier handle failed to sync.
    needs_sync: bool,
}

impl BtreeEngine {
    /// Opens (or creates) the file at `path`. Reads are verified against the [checksums](Checksums) in `<path>.sums`, which an
    /// existing file gets with its next commit.
    ///
    /// # Errors
    /// [`ErrorKind::Locked`] if another handle has locked the file, [`ErrorKind::Corrupt`] if it is
    /// not a valid bbolt file, and [`ErrorKind::Invalid`] for invalid options. A rejected file is
    /// not modified.
    pub fn open(fs: DynFs, path: impl AsRef<Path>, options: BtreeOptions) -> Result<Self> {
        Self::builder().options(options).open(fs, path)
    }

    fn open_as(fs: DynFs, path: &Path, builder: BtreeBuilder) -> Result<Self> {
        let (options, role) = (builder.options, builder.checksums);
        let (working_dir, fs) = (fs.working_dir(), varve_vfs::anchor(&fs, path));
        let mut opened = open(&fs, path, &options, builder.sharing)?;
        let is_required = role == Checksums::Required;
        let mut checksums = ChecksumFile::new(fs.clone(), path, is_required);
        let stored_txid = opened.meta.txid;
        let log = match role {
            Checksums::Off => None,
            Checksums::Derived => Some(recovery::log_ref(&*opened.file, &opened.meta, path)?),
            Checksums::Required => Some(recovery::recover_meta(&mut opened, path, &checksums)?),
        };
        let meta = opened.meta;
        let file: Arc<dyn File> = Arc::from(opened.file);
        let file_len = Arc::new(AtomicU64::new(opened.file_len));
        let page_size = u64::from(meta.page_size);
        let end = meta.high_water * page_size;
        let source = make_source(&file, path, &options, &file_len, end)?;
        let mut pages = Pages {
            source,
            path: Arc::from(path),
            page_size: usize::try_from(meta.page_size).unwrap_or(usize::MAX),
            high_water: meta.high_water,
            checksums: None,
            generations: None,
            defers_verification: false,
        };
        let (checksum_file_error, walked) = match log {
            Some(log) => {
                integrity::attach_checksums(&mut checksums, log, &meta, &mut pages, &options)?
            }
            None => (None, None),
        };
        let free_list = HintFile::new(&*fs, Sidecar::Freelist.of(path));
        // Reading the pages of a recovered commit shows that this file has them.
        let is_recovered = meta.txid != stored_txid;
        let unread_space = checksums
            .take_space(&meta)
            .filter(|_| !is_recovered && !options.read_only && (is_required || options.sidecars));
        let mut space = match &unread_space {
            Some(stored) => Space::of(&stored.summary),
            None if options.read_only => Space::default(),
            None => match sidecar::read(&fs, &*file, &options, &free_list, &meta, &pages) {
                Some((free, slack)) if !is_recovered => Space {
                    free,
                    slack,
                    ..Space::default()
                },
                _ => {
                    walked.map_or_else(|| space::walk(&pages, &meta, options.freelist_type), Ok)?
                }
            },
        };
        let (mut needs_meta, mut previous_high_water) = (false, meta.high_water);
        if let Some(log) = log.filter(|_| is_required && !options.read_only) {
            recovery::repair_meta(&*file, path, &meta, log)?;
            checksums.drop_interrupted_commit()?;
            let other = recovery::other_meta(&*file, path, &meta)?;
            // An export has its newest meta page first, whatever its transaction ID.
            needs_meta = log.token == 0 || other.is_some_and(|other| other.txid == meta.txid);
            previous_high_water = other.map_or(meta.high_water, |other| other.high_water);
        }
        pages.generations = builder.row_locators.then(|| Generations::new(meta.txid));
        let (live, free_pages) = match &unread_space {
            Some(stored) => (
                LivePages::default(),
                meta.high_water - 2 - stored.summary.live_pages,
            ),
            None => (
                LivePages::new(meta.high_water, space.free.runs()),
                space.free.free_pages(),
            ),
        };
        let state = State::new(meta, pages, free_pages, checksums.stamp());
        let registry = Registry::new(state, opened.honors_pins.then(|| Arc::clone(&file)));
        space::keep_for_earlier_readers(&mut space.free, &registry);
        let engine = Self {
            checksum_file_error,
            checksum_write_error: Mutex::default(),
            estimates: Estimates::default(),
            index_maps: FileMaps::default(),
            file,
            fs,
            path: path.to_path_buf(),
            working_dir,
            options,
            checksums: role,
            page_size,
            registry,
            file_len,
            writer: Mutex::new(Writer {
                live,
                unread_space,
                density: Density::new(space.slack),
                needs_merging: space.needs_merging,
                free: space.free,
                failure: None,
                freelist_page: space.freelist_page,
                previous_high_water,
                search_below: None,
                buffer: Vec::new(),
                free_list,
                checksums: log.map(|_| checksums),
                needs_meta,
                needs_sync: !opened.is_new,
            }),
        };
        engine.estimates.update(&engine.writer.lock());
        Ok(engine)
    }

    /// Like [`open`](Self::open), with the real file system and the default options.
    ///
    /// ```
    /// # let scratch = tempfile::tempdir().unwrap();
    /// # std::env::set_current_dir(&scratch).unwrap();
    /// # std::fs::create_dir_all("member/snap").unwrap();
    /// # use varve_backend_btree::BtreeEngine;
    /// let db = BtreeEngine::open_file("member/snap/db")?; // of any etcd from 3.4 on
    /// assert!(db.check().is_sound());
    /// # Ok::<(), varve_backend::Error>(())
    /// ```
    pub fn open_file(path: impl AsRef<Path>) -> Result<Self> {
        Self::open(RealFs::shared(), path, BtreeOptions::default())
    }

    /// Returns a [`Snapshot`] with additional methods for inspecting pages.
    pub fn btree_snapshot(&self) -> BtreeSnapshot {
        let (state, reader) = self.registry.enter();
        BtreeSnapshot {
            state,
            reader: Arc::new(reader),
        }
    }

    /// Checks the integrity of all pages that are reachable from the latest commit. Writes nothing.
    pub fn check(&self) -> CheckReport {
        check(&self.btree_snapshot())
    }

    /// The page size in bytes.
    pub fn page_size(&self) -> u64 {
        self.page_size
    }

    /// The path of the database file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Rejects further commits. Also saves the freelist sidecar, if sidecars are enabled and there
    /// has been a commit. A standalone file instead gets a checkpoint of its checksums, if many have
    /// changed since the last one. The database file is valid without this call.
    pub fn close(&self) -> Result<()> {
        let mut writer = self.writer.lock();
        self.save_for_reopening(&mut writer)?;
        writer
            .failure
            .get_or_insert_with(|| ErrorKind::Closed.into());
        Ok(())
    }

    /// Makes both meta pages name the newest commit and its checksums.
    ///
    /// A corrupt meta page looks like an interrupted commit, so opening falls back to the other one. After this call, that
    /// loses nothing.
    pub fn mirror_meta(&self) -> Result<()> {
        let mut writer = self.writer.lock();
        self.refuse_if_unusable(&writer)?;
        let meta = self.registry.newest().meta;
        let has_checksums = writer.checksums.is_some();
        let is_mirror = |slot| {
            // The checksum token follows the meta.
            let mut page = [0; META_LEN + 8];
            let read = self.file.read_exact_at(&mut page, slot * self.page_size);
            read.map_err(|error| Error::io("read", &self.path, error))?;
            let has_root =
                Meta::decode(&page[..META_LEN]).is_ok_and(|other| other.root == meta.root);
            Ok::<_, Error>(has_root && has_checksums == (page[META_LEN..] != [0; 8]))
        };
        // Recomputed checksums are not stored yet, and both pages have the token of the lost ones.
        let is_stale = writer
            .checksums
            .as_ref()
            .is_some_and(|file| !file.is_stored());
        for _ in 0..2 {
            if is_stale || !is_mirror(0)? || !is_mirror(1)? {
                self.commit_meta(&mut writer)?;
            }
        }
        Ok(())
    }

    fn save_for_reopening(&self, writer: &mut Writer) -> Result<()> {
        if writer.failure.is_some() || self.options.read_only {
            Ok(())
        } else if self.checksums == Checksums::Required {
            self.commit_for_reopening(writer)
        } else {
            self.resume_checksums(writer)?;
            // Even if the checksums have the free pages, the list's time tells a later edit from corruption.
            if self.options.sidecars {
                // Without the list, the next open walks the tree.
                drop(sidecar::put(self, writer));
            }
            Ok(())
        }
    }

    fn refuse_if_unusable(&self, writer: &Writer) -> Result<()> {
        if self.options.read_only {
            return Err(ErrorKind::ReadOnly {
                path: self.path.clone(),
            }
            .into());
        }
        match &writer.failure {
            Some(error) if error.is_closed() => Err(error.clone()),
            Some(first) => Err(ErrorKind::Poisoned {
                first: first.clone(),
            }
            .into()),
            None => Ok(()),
        }
    }

    /// The pages of a new commit: the old source, or a larger map when the file has outgrown it.
    fn pages_for(&self, old: &Pages, high_water: u64) -> Result<Pages> {
        let end = high_water * self.page_size;
        let fits = self.file.as_mappable().is_none()
            || !self.options.mmap
            || end == 0
            || old
                .source
                .mapped(end - self.page_size, old.page_size)
                .is_some();
        let source = if fits {
            Arc::clone(&old.source)
        } else {
            make_source(&self.file, &self.path, &self.options, &self.file_len, end)?
        };
        Ok(Pages {
            source,
            high_water,
            ..old.clone()
        })
    }
}

impl Engine for BtreeEngine {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>> {
        Ok(Arc::new(self.btree_snapshot()))
    }

    fn commit(&self, batch: &Batch) -> Result<()> {
        let mut writer = self.writer.lock();
        self.refuse_if_unusable(&writer)?;
        batch.validate()?;
        if batch.is_empty() {
            return Ok(());
        }
        self.commit_batch(&mut writer, batch)?;
        self.trim_if_worth_it(&mut writer);
        Ok(())
    }

    fn sizes(&self) -> Sizes {
        let state = self.registry.newest();
        let total = state.meta.high_water * self.page_size;
        Sizes {
            total_bytes: total,
            in_use_bytes: total - state.free_pages * self.page_size,
            open_readers: self.registry.count(),
        }
    }

    fn export(&self) -> Result<Box<dyn Export>> {
        let snapshot = self.btree_snapshot();
        Ok(Box::new(FileExport::new(
            Arc::clone(&self.file),
            self.path.clone(),
            snapshot,
        )))
    }

    fn reclaim(&self) -> Result<Reclaimed> {
        self.reclaim_space(READER_WAIT, &mut || Ok(()))
    }

    fn reclaim_with(
        &self,
        max_wait: Duration,
        refresh: &mut dyn FnMut() -> Result<()>,
    ) -> Result<Reclaimed> {
        self.reclaim_space(max_wait, refresh)
    }

    fn erase(
        &self,
        max_wait: Duration,
        refresh: &mut dyn FnMut() -> Result<()>,
    ) -> Result<Erasure> {
        self.erase_deleted(max_wait, refresh)
    }

    fn space_estimates(&self) -> SpaceEstimates {
        estimates::of(self)
    }

    fn checksum_write_error(&self) -> Option<Error> {
        self.checksum_write_error.lock().clone()
    }

    fn bytes_copied_by_delete(&self, row_bytes: usize) -> usize {
        let page_size = usize::try_from(self.page_size).unwrap_or(usize::MAX);
        let len = row_bytes.min(varve_backend::MAX_VALUE_LEN) + ELEMENT_LEN;
        match slack::dense_node(page_size, len) {
            (1, _) => 0,
            (_, bytes) => bytes,
        }
    }

    fn trim(&self) -> bool {
        let mut writer = self.writer.lock();
        self.refuse_if_unusable(&writer).is_ok() && self.trim_if_worth_it(&mut writer)
    }

    fn scrub(&self, from: ScrubPosition, max_bytes: u64) -> Result<Option<ScrubPosition>> {
        self.scrub_from(from, max_bytes)
    }

    fn checkpoint(&self, to: &Path) -> Result<Checkpoint> {
        self.copy_to(to)
    }

    fn open_index(&self, access: IndexAccess) -> std::io::Result<Box<dyn IndexFile>> {
        index_file::open(self, access)
    }

    fn file_names(&self) -> Option<&dyn FileNames> {
        Some(self)
    }

    fn sync_names(&self) -> Result<()> {
        if self.options.read_only {
            return Ok(());
        }
        let dir = varve_vfs::parent_dir(&self.path);
        varve_vfs::durable::sync_dir_and_name(&*self.fs, &dir)
            .map_err(|error| Error::io("sync", &dir, error))
    }

    fn make_durable(&self) -> Result<()> {
        let mut writer = self.writer.lock();
        if self.options.read_only || !writer.needs_sync {
            return Ok(());
        }
        self.refuse_if_unusable(&writer)?;
        self.sync_opened(&mut writer)
    }

    fn prepare_reopening(&self) {
        // A failure only slows down the next open.
        drop(self.save_for_reopening(&mut self.writer.lock()));
    }
}

/// A map of at least `end` bytes, or positioned reads.
fn make_source(
    file: &Arc<dyn File>,
    path: &Path,
    options: &BtreeOptions,
    file_len: &Arc<AtomicU64>,
    end: u64,
) -> Result<Arc<dyn PageSource>> {
    let path = path.to_path_buf();
    if let Some(real) = file.as_mappable().filter(|_| options.mmap) {
        // Twice the need, so that a growing file is not mapped anew with every growth.
        let len = end
            .saturating_mul(2)
            .max(options.initial_map_bytes)
            .max(1 << 15);
        let len = usize::try_from(len)
            .map_err(|_| Error::invalid(format!("not enough address space to map {len} bytes")))?;
        let map = Map::new(real, len, &path).map_err(|e| Error::io("map", &path, e))?;
        map.disable_read_ahead();
        if options.lock_memory {
            let filled = usize::try_from(end.min(file_len.load(Ordering::Acquire))).unwrap_or(len);
            map.will_need(0, filled);
            map.lock(filled).map_err(|e| lock_failed(&path, len, e))?;
        }
        return Ok(Arc::new(MappedSource {
            map,
            _file: Arc::clone(file),
            read_ahead: ReadAhead::default(),
            file_len: Arc::clone(file_len),
            path,
        }));
    }
    Ok(Arc::new(PreadSource {
        file: Arc::clone(file),
        path,
    }))
}

/// The system reports a low limit as "out of memory" or "not permitted".
fn lock_failed(path: &Path, map_bytes: usize, cause: std::io::Error) -> Error {
    let cause = match cause.kind() {
        kind @ (std::io::ErrorKind::OutOfMemory | std::io::ErrorKind::PermissionDenied) => {
            let remedy = "raise the locked memory limit (ulimit -l, or LimitMEMLOCK in systemd)";
            let text = format!("{cause}; to lock another {map_bytes} bytes, {remedy}");
            std::io::Error::new(kind, text)
        }
        _ => cause,
    };
    Error::io("mlock", path, cause)
}

impl Drop for BtreeEngine {
    fn drop(&mut self) {
        // A failure only slows down the next open. A panic may have left a commit half done.
        if !std::thread::panicking() {
            drop(self.close());
        }
    }
}
