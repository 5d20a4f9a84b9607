//! The size of a database's files, and their eviction from the page cache.
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::shared::process;

/// The allocated bytes below `path`. Files that a running database deletes meanwhile count as empty.
pub(crate) fn disk_bytes(path: &Path) -> u64 {
    match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_dir() => {
            let entries = fs::read_dir(path).into_iter().flatten().flatten();
            entries.map(|entry| disk_bytes(&entry.path())).sum()
        }
        Ok(metadata) => metadata.blocks() * 512,
        Err(_) => 0,
    }
}

/// Drops the files below `path` from the page cache. Pages that a process has accessed through a map stay.
pub(crate) fn evict(path: &Path) -> Result<()> {
    if path.is_dir() {
        return fs::read_dir(path)?.try_for_each(|entry| evict(&entry?.path()));
    }
    let file = File::open(path)?;
    file.sync_all()?;
    #[cfg(target_os = "linux")]
    rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
    Ok(())
}

/// Fails unless an evicted file in `dir` is then read from a device.
pub(crate) fn check_eviction(dir: &Path) -> Result<()> {
    let probe = tempfile::NamedTempFile::new_in(dir)?;
    let random: Vec<u8> = (0..1 << 16).map(|_| fastrand::u8(..)).collect();
    fs::write(&probe, random)?;
    evict(probe.path())?;
    let before = process::read_bytes().context("this system does not report disk reads")?;
    fs::read(&probe)?;
    ensure!(
        process::read_bytes() > Some(before),
        "evicted files are not read from a disk, as on tmpfs; set VARVE_BENCH_DIR"
    );
    Ok(())
}
