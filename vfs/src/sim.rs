//! A disk in memory that remembers what was not synced.
//!
//! Tests hand a [`SimFs`] to a store, run it, and ask for the images a power cut could have left
//! ([`SimFs::crash_image`]), or arrange for the n-th operation to fail ([`SimFs::fail_at`]). Every
//! handle and clone shares one disk; nothing here looks at a clock, and all choices come from the
//! caller's seed, so the same calls give the same images.
//!
//! # Invariants
//! 1. Reads see every write at once, synced or not, as the page cache gives them.
//! 2. What [`File::sync_data`](crate::File::sync_data) or [`Fs::sync_dir`](crate::Fs::sync_dir) covered
//!    is in every later image; anything else may be missing under some rule.
//! 3. A sync that failed has thrown its writes away: a later, successful one does not bring them back
//!    (Linux marks the pages clean after a failed write-back).
//!
//! # Not here
//! What real media are assumed to do: `docs/formats/vfs.md`.
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::fs::{DynFs, File, Fs, Metadata, OpenOptions};

mod content;
mod crash;
mod disk;
mod fault;
mod handle;
mod host;
mod inode;
mod latency;
mod names;
mod range_locks;
mod rng;
#[cfg(test)]
mod tests;
mod windows;

pub use content::SECTOR_BYTES;
pub use crash::CrashRule;
pub use fault::{Fault, OpCounts};
pub use latency::Latency;

use disk::Disk;
use fault::Op;
use handle::SimFile;
use latency::Pace;

/// A simulated disk with one file system on it; clones share it.
///
/// ```
/// use varve_vfs::{CrashRule, Fs, OpenOptions, SimFs};
///
/// let disk = SimFs::new();
/// let file = disk.shared().open("/log".as_ref(), OpenOptions::create())?;
/// disk.shared().sync_dir("/".as_ref())?;
/// file.write_all_at(b"synced", 0)?;
/// file.sync_data()?;
/// file.write_all_at(b" lost", 6)?;
///
/// let image = disk.crash_image(CrashRule::LoseUnsynced, 0); // the disk after a power cut
/// assert_eq!(image.shared().read("/log".as_ref())?, b"synced");
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct SimFs {
    disk: Arc<Mutex<Disk>>,
}

impl SimFs {
    /// An empty, healthy disk.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty, healthy disk that also enforces the strictest rules of Windows, as do its crash images:
    ///
    /// - An open file cannot be replaced. If it is deleted, its name stays, unusable, until it is closed.
    /// - A directory cannot be opened or replaced, nor renamed or deleted while a file in it is open.
    /// - A read-only handle cannot be synced.
    /// - Both [`LockKind`](crate::LockKind)s are the same lock, and ranges cannot be locked.
    pub fn windows() -> Self {
        let fs = Self::new();
        fs.disk().is_windows = true;
        fs
    }

    /// [`new`](Self::new) for an even `seed` and [`windows`](Self::windows) for an odd one, so that a randomized test
    /// covers both.
    pub fn for_seed(seed: u64) -> Self {
        if seed.is_multiple_of(2) {
            Self::new()
        } else {
            Self::windows()
        }
    }

    /// A handle for code that takes any file system.
    pub fn shared(&self) -> DynFs {
        Arc::new(self.clone())
    }

    /// Mutating operations so far: the index the next one gets in [`SimFs::fail_at`].
    ///
    /// Writes, length changes, syncs of files and directories, creations, links, renames and removals count
    /// one each; reads, opens of existing files and locks do not.
    pub fn op_count(&self) -> u64 {
        self.disk().faults.next_op()
    }

    /// Returns the operation counts and the number of bytes written.
    pub fn counts(&self) -> OpCounts {
        self.disk().faults.counts()
    }

    /// Injects `fault` into operation number `op`, counted from 0; see [`SimFs::op_count`].
    pub fn fail_at(&self, op: u64, fault: Fault) {
        self.disk().faults.plan(op, fault);
    }

    /// Clears all scheduled faults and the crashed state.
    pub fn heal(&self) {
        self.disk().faults.heal();
    }

    /// Whether a planned [`Fault::Crash`] has happened.
    pub fn is_crashed(&self) -> bool {
        self.disk().faults.is_crashed()
    }

    /// Corrupts one byte of a file until it is overwritten, the disk is [repaired](Self::repair), or power fails.
    ///
    /// # Errors
    /// The file does not exist.
    pub fn spoil(&self, path: &Path, offset: u64) -> io::Result<()> {
        let mut disk = self.disk();
        let ino = disk.open(path, OpenOptions::read_only())?;
        disk.file_mut(ino).bad.insert(offset);
        Ok(())
    }

    /// Reverts all corruption injected by [`spoil`](Self::spoil).
    pub fn repair(&self) {
        let mut disk = self.disk();
        disk.files.values_mut().for_each(|file| file.bad.clear());
    }

    /// Sets the disk's capacity. A write or allocation beyond it fails with `StorageFull`. `None` removes the
    /// limit.
    pub fn limit_space(&self, bytes: Option<u64>) {
        self.disk().space_limit_bytes = bytes;
    }

    /// The space used by linked files, including preallocated space.
    pub fn used_bytes(&self) -> u64 {
        self.disk().used_bytes()
    }

    /// Adds [`Latency`] to every mutating operation, even one that fails. `pass` is called with the delay, and
    /// returns once it has elapsed.
    pub fn slow_down(&self, latency: Latency, pass: impl Fn(Duration) + Send + Sync + 'static) {
        let pass = Arc::new(pass);
        self.disk().pace = Some(Pace { latency, pass });
    }

    /// Removes the simulated latency.
    pub fn speed_up(&self) {
        self.disk().pace = None;
    }

    /// Makes [`Fs::hard_link`] fail with `Unsupported`.
    pub fn refuse_links(&self) {
        self.disk().has_no_links = true;
    }

    /// Makes [`File::allocate`] set only the length, as on ZFS, ext3 and NFS before 4.2. Crash images inherit this.
    pub fn ignore_preallocation(&self) {
        self.disk().ignores_preallocation = true;
    }

    /// Makes renaming any directory that exists now fail with `CrossesDevices`, as overlayfs does for those of a
    /// container image. Crash images inherit this.
    pub fn refuse_directory_renames(&self) {
        let mut disk = self.disk();
        disk.last_lower_ino = disk.last_ino;
    }

    /// Syncs all files and directories.
    pub fn sync_everything(&self) {
        self.disk().settle();
    }

    /// Returns a possible state of the disk after a power failure at this point.
    ///
    /// The image is a new, healthy, fully synced disk without locks. The same operations, rule and seed produce the
    /// same image.
    #[must_use]
    pub fn crash_image(&self, rule: CrashRule, seed: u64) -> Self {
        let image = crash::image(&self.disk(), rule, seed);
        Self {
            disk: Arc::new(Mutex::new(image)),
        }
    }

    /// Copies a directory tree of the host into this disk, durable; `to` is created.
    pub fn load_dir(&self, from_host: &Path, to: &Path) -> io::Result<()> {
        host::load(self, from_host, to)?;
        self.sync_everything();
        Ok(())
    }

    /// Copies a directory tree of this disk to the host; `to_host` is created.
    pub fn dump_dir(&self, from: &Path, to_host: &Path) -> io::Result<()> {
        host::dump(self, from, to_host)
    }

    /// Lets the time pass that an operation takes.
    fn pass(&self, op: Op, bytes: usize) {
        let pace = self.disk().pace.clone();
        if let Some(Pace { latency, pass }) = pace {
            pass(latency.of(op, bytes));
        }
    }

    fn disk(&self) -> MutexGuard<'_, Disk> {
        // A panic of a test thread while it held the lock must not hide its own message.
        self.disk.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Fs for SimFs {
    fn open(&self, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        if options.create || options.create_new || options.truncate {
            self.pass(Op::Other, 0);
        }
        Ok(Box::new(SimFile::open(self, path, options)?))
    }

    fn create_dir_all(&self, path: &Path, mode: u32) -> io::Result<()> {
        self.pass(Op::Other, 0);
        self.disk().create_dir_all(path, mode)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<String>> {
        self.disk().read_dir(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.pass(Op::Other, 0);
        self.disk().rename(from, to)
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.pass(Op::Other, 0);
        self.disk().hard_link(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.pass(Op::Other, 0);
        self.disk().remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.pass(Op::Other, 0);
        self.disk().remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.pass(Op::DirSync, 0);
        self.disk().sync_dir(path)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.disk().metadata(path)
    }
}
