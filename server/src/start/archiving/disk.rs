//! Finds out whether a directory archive shares a file system with the member, and how much of it the member may need.
use std::fmt;
use std::path::{Path, PathBuf};

use varve_archive::{SharedDisk, Space};
use varve_mvcc::Store;
use varve_vfs::{DynFs, File, FileStat, OpenOptions, available_bytes};

use crate::member::core::Core;

const WAL_SEGMENT_BYTES: u64 = 64 << 20;
/// The segments beyond `--max-wals`: the open one, the preallocated one, and one that awaits the purge.
const EXTRA_WAL_SEGMENTS: u64 = 3;
/// The WAL also keeps the entries since the last Raft snapshot, and those that a lagging member needs.
const MIN_WAL_BYTES: u64 = 1 << 30;
/// The difference up to which two readings of the free space count as equal.
const POOL_TOLERANCE_BYTES: u64 = 1 << 20;

pub(super) struct MemberDisks {
    fs: DynFs,
    archive_dir: PathBuf,
    database_dir: PathBuf,
    wal_dir: PathBuf,
    store: Store,
    /// The quota, and as much again for a defragmentation or a received snapshot.
    database_bytes: u64,
    wal_bytes: u64,
}

impl fmt::Debug for MemberDisks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemberDisks").finish_non_exhaustive()
    }
}

impl MemberDisks {
    pub(super) fn new(core: &Core, archive_dir: &Path) -> Self {
        let (config, (fs, dir)) = (core.config(), core.files());
        let segments = (config.max_wals as u64).saturating_add(EXTRA_WAL_SEGMENTS);
        Self {
            fs: fs.clone(),
            archive_dir: archive_dir.to_owned(),
            database_dir: dir.snap,
            wal_dir: dir.wal,
            store: core.store().clone(),
            database_bytes: config.quota_bytes().unwrap_or(u64::MAX).saturating_mul(2),
            wal_bytes: segments
                .saturating_mul(WAL_SEGMENT_BYTES)
                .max(MIN_WAL_BYTES),
        }
    }

    /// The free space at `dir`, if writing to `archive` reduces it.
    fn shared_bytes(&self, archive: &dyn File, dir: &Path) -> Option<u64> {
        let dir = self.fs.open(dir, OpenOptions::read_only()).ok()?;
        let available = |file: &dyn File| available_bytes(file).ok().flatten();
        let device = |file: &dyn File| FileStat::of(file).ok().flatten().map(|stat| stat.device);
        let (before, in_archive, after) =
            (available(&*dir)?, available(archive), available(&*dir)?);
        // Btrfs subvolumes, ZFS datasets and an overlay's layers have their own device numbers, but report one pool.
        let pool = before.min(after).saturating_sub(POOL_TOLERANCE_BYTES)
            ..=before.max(after).saturating_add(POOL_TOLERANCE_BYTES);
        let is_shared = device(archive) == device(&*dir)
            || in_archive.is_some_and(|bytes| pool.contains(&bytes));
        is_shared.then_some(after)
    }
}

impl SharedDisk for MemberDisks {
    fn space(&self) -> Option<Space> {
        // If the directory cannot be opened, the upload fails too.
        let archive = self
            .fs
            .open(&self.archive_dir, OpenOptions::read_only())
            .ok()?;
        let size = self.store.backend().engine().sizes().total_bytes;
        let needs = [
            (
                &self.database_dir,
                self.database_bytes.saturating_sub(size).max(size),
            ),
            (&self.wal_dir, self.wal_bytes),
        ];
        let shared = needs.into_iter().filter_map(|(dir, reserved_bytes)| {
            Some(Space {
                available_bytes: self.shared_bytes(&*archive, dir)?,
                reserved_bytes,
            })
        });
        shared.reduce(|first, second| Space {
            available_bytes: first.available_bytes.min(second.available_bytes),
            reserved_bytes: first.reserved_bytes.saturating_add(second.reserved_bytes),
        })
    }
}
