//! Removing segments nobody needs any more.
use std::path::{Path, PathBuf};

use varve_vfs::{DynFs, OpenOptions};

use crate::error::{Error, Result};
use crate::{SegmentName, Wal, dir};

/// Removes the oldest segments until `keep` remain, and returns the removed paths.
///
/// The newest segment is always kept. If the WAL is closed, so are all segments needed to replay it from its newest
/// committed snapshot record.
///
/// As in etcd, purging stops at the first segment that an appender has locked. Each removal is synced before the
/// next, so a crash leaves no gap. Call it periodically, from any thread.
///
/// # Errors
/// An I/O error, or corruption in a closed WAL.
pub fn purge(fs: &DynFs, dir: &Path, keep: usize) -> Result<Vec<PathBuf>> {
    purge_at_most(fs, dir, keep, usize::MAX)
}

/// Like [`purge`], but removes at most `limit` segments. Freeing a segment can delay other syncs on the same file system,
/// so a caller may want to spread the removals over time.
pub fn purge_at_most(fs: &DynFs, dir: &Path, keep: usize, limit: usize) -> Result<Vec<PathBuf>> {
    let names = dir::list(fs.as_ref(), dir)?;
    let mut excess = names.len().saturating_sub(keep.max(1)).min(limit);
    if excess > 0 && is_closed(fs, dir, &names)? {
        let snapshots = Wal::valid_snapshot_entries(fs, dir)?;
        let start = snapshots.last().map_or(0, |snapshot| snapshot.index);
        let first_needed = names.iter().rposition(|name| name.index < start);
        excess = excess.min(first_needed.unwrap_or(0));
    }
    let mut removed = Vec::new();
    for name in &names[..excess] {
        let path = name.path_in(dir);
        let file = fs
            .open(&path, OpenOptions::read_write())
            .map_err(Error::io("open", &path))?;
        match dir::lock(file.as_ref(), &path) {
            Ok(()) => {}
            Err(Error::Locked { .. }) => break,
            Err(e) => return Err(e),
        }
        fs.remove_file(&path).map_err(Error::io("remove", &path))?;
        // Windows may remove the name only when the last handle is closed.
        drop(file);
        let is_gone = matches!(fs.exists(&path), Ok(false));
        fs.sync_dir(dir).map_err(Error::io("sync", dir))?;
        removed.push(path);
        if !is_gone {
            break;
        }
    }
    Ok(removed)
}

/// Whether no segment is locked. Probes the oldest first, so that it never contends for a segment being created.
fn is_closed(fs: &DynFs, dir: &Path, names: &[SegmentName]) -> Result<bool> {
    for name in names {
        match dir::open_locked(fs, dir, &[*name]) {
            Ok(_) => {}
            Err(Error::Locked { .. }) => return Ok(false),
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}
