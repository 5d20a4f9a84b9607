//! Finds out whether a directory archive shares a file system with the member, and how much of it the member may need.
use std::fmt;
use std::path::{Path, PathBuf};

use varve_archive::{SharedDisk, Space};
use varve_machine::apply::quota::counted_bytes;
use varve_state::layout::DataDir;
use varve_vfs::{DynFs, File, FileStat, OpenOptions, available_bytes};

use crate::config::Config;
use crate::member::core::Core;

const WAL_SEGMENT_BYTES: u64 = 64 << 20;
/// The WAL may need this many segments even if `--max-wals` is lower.
const MIN_WAL_SEGMENTS: u64 = 5;
/// The further segments: the open one, the preallocated one, and those that await a snapshot or the purge.
const EXTRA_WAL_SEGMENTS: u64 = 5;
/// What stays free even if the database and the WAL have reached their bounds, which they can briefly exceed.
const MIN_FREE_BYTES: u64 = 2 * WAL_SEGMENT_BYTES;
/// The difference up to which two readings of the free space count as equal.
const POOL_TOLERANCE_BYTES: u64 = 1 << 20;

pub(crate) struct MemberDisks {
    fs: DynFs,
    archive_dir: PathBuf,
    database_dir: PathBuf,
    wal_dir: PathBuf,
    /// The size that counts against the quota.
    database_bytes: Box<dyn Fn() -> u64 + Send + Sync>,
    quota_bytes: Option<u64>,
    max_wals: u64,
}

impl fmt::Debug for MemberDisks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemberDisks").finish_non_exhaustive()
    }
}

impl MemberDisks {
    pub(super) fn of_member(core: &Core, archive_dir: &Path) -> Self {
        let (config, store) = (core.config(), core.store().clone());
        let engine = config.engine.unwrap_or_default();
        Self::new(core.files().0, config, archive_dir, move || {
            counted_bytes(engine, store.backend().engine().sizes())
        })
    }

    pub(crate) fn new(
        fs: &DynFs,
        config: &Config,
        archive_dir: &Path,
        database_bytes: impl Fn() -> u64 + Send + Sync + 'static,
    ) -> Self {
        let dir = DataDir::new(&config.data_dir, config.wal_dir.as_deref());
        Self {
            fs: fs.clone(),
            archive_dir: archive_dir.to_owned(),
            database_dir: dir.snap,
            wal_dir: dir.wal,
            database_bytes: Box::new(database_bytes),
            quota_bytes: config.quota_bytes(),
            max_wals: config.max_wals as u64,
        }
    }

    /// The size by which the database can still grow, and that of a copy. Without a quota, it gets room to double.
    fn database_needs(&self) -> (u64, u64) {
        let size = (self.database_bytes)();
        self.quota_bytes.map_or((size, u64::MAX), |quota| {
            (quota.saturating_sub(size), quota.max(size))
        })
    }

    /// The size by which the WAL can still grow. A file that cannot be measured counts as not written yet.
    fn wal_needs(&self) -> u64 {
        let segments = self.max_wals.max(MIN_WAL_SEGMENTS);
        let bound = segments
            .saturating_add(EXTRA_WAL_SEGMENTS)
            .saturating_mul(WAL_SEGMENT_BYTES);
        // No segment is ever deleted, so the WAL has no bound that it could approach.
        if self.max_wals == 0 {
            return bound;
        }
        let names = self.fs.read_dir(&self.wal_dir).unwrap_or_default();
        let files = names
            .iter()
            .filter_map(|name| self.fs.metadata(&self.wal_dir.join(name)).ok());
        let size = files.map(|file| file.len_bytes).sum();
        bound.saturating_sub(size).max(MIN_FREE_BYTES)
    }

    /// The free space at `dir`, if writing to `archive` reduces it.
    fn shared_bytes(&self, archive: &dyn File, dir: &Path) -> Option<u64> {
        let dir = self.fs.open(dir, OpenOptions::read_only()).ok()?;
        let available = |file: &dyn File| available_bytes(file).ok().flatten();
        let device = |file: &dyn File| FileStat::of(file).ok().flatten().map(|stat| stat.device);
        let (before, in_archive, after) =
            (available(&*dir)?, available(archive), available(&*dir)?);
        let devices = [device(archive), device(&*dir)];
        is_shared(devices, in_archive, [before, after]).then_some(after)
    }
}

/// Whether the archive and a directory share their space, given the directory's free bytes before and after the archive's.
fn is_shared(
    devices: [Option<u64>; 2],
    in_archive: Option<u64>,
    [before, after]: [u64; 2],
) -> bool {
    // Btrfs subvolumes, ZFS datasets and an overlay's layers have their own device numbers, but report one pool.
    let pool = before.min(after).saturating_sub(POOL_TOLERANCE_BYTES)
        ..=before.max(after).saturating_add(POOL_TOLERANCE_BYTES);
    let are_volumes = devices.iter().all(|it| it.is_some_and(is_block_device));
    devices[0] == devices[1] || !are_volumes && in_archive.is_some_and(|it| pool.contains(&it))
}

/// Linux gives the major number 0 to every file system that is not just one block device.
#[cfg(target_os = "linux")]
fn is_block_device(device: u64) -> bool {
    rustix::fs::major(device) != 0
}

/// The volumes of an APFS container have ordinary device numbers.
#[cfg(not(target_os = "linux"))]
fn is_block_device(_: u64) -> bool {
    false
}

impl SharedDisk for MemberDisks {
    fn space(&self) -> Option<Space> {
        // If the directory cannot be opened, the upload fails too.
        let archive = self
            .fs
            .open(&self.archive_dir, OpenOptions::read_only())
            .ok()?;
        let database = self.shared_bytes(&*archive, &self.database_dir);
        let wal = self.shared_bytes(&*archive, &self.wal_dir);
        let available_bytes = database.into_iter().chain(wal).min()?;
        let (growth, copy_bytes) = database.map_or((0, 0), |_| self.database_needs());
        Some(Space {
            available_bytes,
            reserved_bytes: growth.saturating_add(wal.map_or(MIN_FREE_BYTES, |_| self.wal_needs())),
            copy_bytes,
        })
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use rustix::fs::makedev;

    use super::*;

    #[test]
    fn equal_free_space_does_not_make_two_block_devices_one() {
        let [disk, other_disk, pooled, other_pooled] =
            [(8, 1), (8, 17), (0, 40), (0, 41)].map(|(major, minor)| Some(makedev(major, minor)));
        let shares = |devices, in_archive| is_shared(devices, Some(in_archive), [8 << 30; 2]);
        assert!(!shares([disk, other_disk], 8 << 30));
        assert!(shares([disk, disk], 1 << 30));
        assert!(shares([pooled, other_pooled], 8 << 30));
        assert!(shares([pooled, disk], 8 << 30));
        assert!(!shares([pooled, other_pooled], 1 << 30));
    }
}
