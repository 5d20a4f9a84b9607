//! Checks the directories before an import, and undoes an import whose member failed to start.
use std::path::{Path, PathBuf};

use varve_machine::StartError;
use varve_state::evidence::{Depth, Files, LogScan, Origin};
use varve_state::layout::unusable;
use varve_vfs::{LockKind, OpenOptions};

/// Fails if the directories have a member's files. Like a start, it ignores other files, such as `lost+found`.
pub(super) fn prepare(files: &Files, db: &Path) -> Result<(), StartError> {
    let Files { fs, dir, .. } = files;
    let is_db = |path: &Path| {
        path.canonicalize()
            .is_ok_and(|path| db.canonicalize().is_ok_and(|db| db == path))
    };
    if is_db(&dir.root) || is_db(&dir.wal) {
        let what = "the member cannot share its directory with the Db";
        return Err(StartError::Other(what.to_owned()));
    }
    let member = dir.member();
    let occupied = if files.has_wal()? {
        let has_member = fs.exists(&member).map_err(unusable(&member))?;
        if has_member && has_served(&files.scan(Depth::Fingerprints)?) {
            return Err(StartError::Other(format!(
                "{} already has a member; to restart a member, call start()",
                dir.root.display()
            )));
        }
        &dir.wal
    } else {
        let paths = [&dir.snap, &dir.default_wal(), &member];
        // The new member would replace the link, whose volume may only be unmounted.
        if let Some(link) = paths.iter().find(|path| path.is_symlink()) {
            return Err(StartError::Other(format!(
                "{} is a symbolic link; remove it, and select its volume with data_dir() or the flag wal-dir",
                link.display()
            )));
        }
        let mut is_empty = true;
        for path in paths {
            if is_empty && fs.exists(path).map_err(unusable(path))? {
                is_empty = fs.read_dir(path).map_err(unusable(path))?.is_empty();
                if is_empty {
                    fs.remove_dir_all(path).map_err(unusable(path))?;
                }
            }
        }
        if is_empty {
            return Ok(());
        }
        &member
    };
    Err(StartError::Other(format!(
        "{} has a member's files, but nothing shows that a member has served from this data directory; check data_dir() \
         and the flag wal-dir. If an interrupted import left the files, their data may be outdated: move {} and any WAL \
         aside, and import again",
        occupied.display(),
        member.display()
    )))
}

/// Deletes the member that the caller has created after [`prepare`], unless another start has used it meanwhile.
pub(super) fn discard(files: &Files) -> Result<(), StartError> {
    let Files { fs, dir, .. } = files;
    // The WAL is in `member` until a start has moved it to `--wal-dir`.
    let wal = if files.has_wal()? {
        dir.wal.clone()
    } else {
        dir.default_wal()
    };
    let mut locks = Vec::new();
    for path in segments(files, &wal)? {
        let opened = fs.open(&path, OpenOptions::read_write());
        let lock =
            opened.and_then(|file| file.try_lock(LockKind::OpenFileDescription).map(|()| file));
        locks.push(lock.map_err(unusable(&path))?);
    }
    let scan = LogScan::read(fs, &wal, Depth::Fingerprints).map_err(varve_raftnode::Error::from)?;
    if scan.origin() != Origin::Restored || has_served(&scan) {
        return Err(StartError::Other("it may have served clients".to_owned()));
    }
    // After a crash, a start takes this name for an unfinished restore, and the next import deletes it.
    let (member, staged) = (dir.member(), dir.staged());
    fs.rename(&member, &staged).map_err(unusable(&member))?;
    fs.sync_dir(&dir.root).map_err(unusable(&dir.root))?;
    for path in segments(files, &dir.wal)? {
        fs.remove_file(&path).map_err(unusable(&path))?;
        fs.sync_dir(&dir.wal).map_err(unusable(&dir.wal))?;
    }
    fs.remove_dir_all(&staged).map_err(unusable(&staged))?;
    fs.sync_dir(&dir.root).map_err(unusable(&dir.root))
}

/// A member proposes its client URLs before it serves, and only a request has a fingerprint.
fn has_served(scan: &LogScan) -> bool {
    let indexes = scan.first_index().unwrap_or(u64::MAX)..=scan.last_index();
    let mut positions = indexes.filter_map(|index| scan.at(index));
    positions.any(varve_archive::Position::has_fingerprint)
}

fn segments(files: &Files, wal: &Path) -> Result<Vec<PathBuf>, StartError> {
    if !varve_raftnode::has_wal(&files.fs, wal)? {
        return Ok(Vec::new());
    }
    let names = files.fs.read_dir(wal).map_err(unusable(wal))?;
    let paths = names.into_iter().map(|name| wal.join(name));
    let is_segment = |path: &PathBuf| path.extension().is_some_and(|end| end == "wal");
    Ok(paths.filter(is_segment).collect())
}
