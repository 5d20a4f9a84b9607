//! Whether the current user can write everywhere the member would.
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, AtFlags, CWD, accessat, statvfs};
use rustix::process::geteuid;
use varve_backend_btree::Sidecar;
use varve_state::directory::layout::{DataDir, LSM, MEMBER_ENTRIES};
use varve_vfs::parent_dir;

use super::configuration::{is_unix, listen_urls};
use super::report::Report;
use crate::config::{Config, LogOutput};

/// Room for the current and the next WAL segment.
const MIN_FREE_BYTES: u64 = 128 << 20;
/// Root owns this directory at the top of an ext4 volume.
const LOST_AND_FOUND: &str = "lost+found";

pub(super) fn check(config: &Config, report: &mut Report) {
    let uid = geteuid().as_raw();
    let dir = DataDir::new(&config.data_dir, config.wal_dir.as_deref());
    let directories = [&dir.root, &dir.member(), &dir.wal, &dir.snap].map(PathBuf::clone);
    let mut paths = directories.to_vec();
    for parent in [&dir.wal, &dir.snap] {
        if let Ok(space) = statvfs(parent)
            && space.f_bavail.saturating_mul(space.f_frsize) < MIN_FREE_BYTES
        {
            report.warning(format!(
                "less than {} MiB is free in {}",
                MIN_FREE_BYTES >> 20,
                parent.display()
            ));
        }
    }
    let sockets = listen_urls(config).filter(|url| is_unix(url));
    paths.extend(sockets.map(|url| parent_dir(Path::new(url.address()))));
    for output in &config.log_outputs {
        if let LogOutput::File(path) = output {
            paths.push(path.clone());
        }
    }

    let mut denied: Vec<_> = paths
        .iter()
        .filter_map(|path| Some((path.clone(), writable(path).err()?)))
        .collect();
    let mut doubtful = Vec::new();
    // The root is left out, because it may be a volume with other contents.
    let entries = directories[1..].iter().flat_map(|parent| list(parent));
    for entry in entries.filter(|entry| !directories.contains(entry)) {
        if is_in_use(&dir, &entry) {
            denied.extend(first_denied(&entry));
        } else if !entry.ends_with(LOST_AND_FOUND) {
            doubtful.extend(first_denied(&entry));
        }
    }
    if denied.is_empty() {
        report.ok(format!("UID {uid} can write to {}", dir.root.display()));
    }
    let describe = |(path, error): (PathBuf, io::Error)| {
        format!("UID {uid} cannot write to {}: {error}", path.display())
    };
    for denial in denied {
        report.error(describe(denial));
    }
    for denial in doubtful {
        report.warning(describe(denial));
    }
    if let Ok(owner) = dir.wal.metadata().map(|metadata| metadata.uid())
        && owner != uid
    {
        report.warning(format!(
            "the data belongs to UID {owner}, but this check ran as UID {uid}; run preflight and Varve as UID {owner}, \
             or etcd may be unable to read new files after a rollback"
        ));
    }
}

/// Whether a member writes to or empties `entry`, which is in `member`, `snap` or the WAL directory. Raft snapshots are
/// only read and unlinked, and anything else may be the operator's.
fn is_in_use(dir: &DataDir, entry: &Path) -> bool {
    let name = entry.file_name().unwrap_or_default().to_string_lossy();
    let is_in = |parent: &Path| entry.parent() == Some(parent);
    let is_database = entry == dir.db() || Sidecar::all(&dir.db()).iter().any(|file| file == entry);
    let is_store = name == LSM || (name.starts_with("tmp") && entry.is_dir());
    is_database
        || (is_in(&dir.snap) && is_store)
        || (is_in(&dir.wal) && name.ends_with(".wal"))
        || (is_in(&dir.member()) && MEMBER_ENTRIES.contains(&&*name))
}

/// Empty for a file, and for a directory that cannot be listed, which [`writable`] rejects.
fn list(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = directory.read_dir().into_iter().flatten().flatten();
    entries.map(|entry| entry.path())
}

/// The first path at or below `top` that is not writable. Only a link at `top` is descended into, so there are no cycles.
fn first_denied(top: &Path) -> Option<(PathBuf, io::Error)> {
    let mut pending = vec![top.to_owned()];
    while let Some(path) = pending.pop() {
        if let Err(error) = writable(&path) {
            return Some((path, error));
        }
        if path == top || !path.is_symlink() {
            pending.extend(list(&path).filter(|entry| !entry.ends_with(LOST_AND_FOUND)));
        }
    }
    None
}

/// A missing path is writable if it can be created.
fn writable(path: &Path) -> io::Result<()> {
    let mut access = Access::READ_OK | Access::WRITE_OK;
    access.set(Access::EXEC_OK, path.is_dir());
    let parent = parent_dir(path);
    match accessat(CWD, path, access, AtFlags::EACCESS) {
        Err(rustix::io::Errno::NOENT) if parent != path => writable(&parent),
        outcome => Ok(outcome?),
    }
}
