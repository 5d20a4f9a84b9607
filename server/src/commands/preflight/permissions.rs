//! Whether the current user can write everywhere the member would.
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, AtFlags, CWD, accessat, statvfs};
use rustix::process::geteuid;
use varve_state::layout::{DataDir, LSM, MEMBER_ENTRIES, REPLACED_LSM};
use varve_vfs::parent_dir;
use varve_wal::SegmentName;

use super::certificates::{generated, is_reusable};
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
    paths.extend(
        config
            .limits
            .audit_log
            .clone()
            .filter(|path| path.is_file() || !path.exists()),
    );
    for output in &config.log_outputs {
        if let LogOutput::File(path) = output {
            paths.push(path.clone());
        }
    }

    for (_, files) in generated(config).filter(|(_, files)| !is_reusable(files)) {
        paths.extend([files.cert, files.key]);
    }

    let mut denied: Vec<_> = paths
        .into_iter()
        .filter_map(|path| writable(&path).err().map(|error| (path, error)))
        .collect();
    let (blocking, harmless): (Vec<_>, Vec<_>) =
        unwritable_contents(&directories, &dir.snap.join(LSM))
            .into_iter()
            .partition(|(path, _)| is_blocking(&dir, path));
    denied.extend(blocking);
    if denied.is_empty() {
        report.ok(format!("UID {uid} can write to {}", dir.root.display()));
    }
    for (path, error) in denied {
        report.error(format!(
            "UID {uid} cannot write to {}: {error}",
            path.display()
        ));
    }
    for (path, error) in harmless {
        report.warning(format!(
            "UID {uid} cannot write to {}: {error}; change its owner or mode, or move it if it is not the member's",
            path.display()
        ));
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

/// The unwritable paths below `directories`, without the contents of those paths. The first directory is the root, which
/// is skipped because it may be a volume with other contents.
fn unwritable_contents(directories: &[PathBuf], stores: &Path) -> Vec<(PathBuf, io::Error)> {
    let (mut pending, mut found) = (directories[1..].to_vec(), Vec::new());
    while let Some(parent) = pending.pop() {
        // A file has no entries, and a directory that cannot be listed is reported as unwritable.
        for entry in parent.read_dir().into_iter().flatten().flatten() {
            let path = entry.path();
            if directories.contains(&path) || path.ends_with(LOST_AND_FOUND) {
                continue;
            }
            match writable(&path) {
                Err(error) => found.push((path, error)),
                // Other symbolic links could form a cycle.
                Ok(()) if path == stores || !path.is_symlink() => pending.push(path),
                Ok(()) => {}
            }
        }
    }
    found.sort_by(|(a, _), (b, _)| a.cmp(b));
    found
}

/// Whether the member must not start while `path` is unwritable. It modifies the database and the WAL in place, and
/// empties leftover stores. It replaces its other files by renaming, and the rest may be the operator's.
fn is_blocking(dir: &DataDir, path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let parent = parent_dir(path);
    let is_number =
        |text: &str| text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if path.starts_with(dir.snap.join(REPLACED_LSM)) {
        return path.is_dir();
    }
    if let Ok(below) = path.strip_prefix(dir.snap.join(LSM)) {
        let names: Vec<_> = below
            .iter()
            .map(|name| name.to_str().unwrap_or_default())
            .collect();
        return match names[..] {
            [] => true,
            // A store is removed with all of its contents once it has been replaced.
            [store, ..] if path.is_dir() => store == "new" || is_number(store),
            [store, "lock" | "manifest" | "tmp.manifest"] => is_number(store),
            [store, file] => is_number(store) && file.strip_suffix(".log").is_some_and(is_number),
            _ => false,
        };
    }
    let is_side_file = parent == dir.member() && MEMBER_ENTRIES.contains(&&*name) && path.is_file();
    path == dir.db()
        || (parent == dir.wal && SegmentName::parse(&name).is_some())
        || (is_side_file && accessat(CWD, path, Access::READ_OK, AtFlags::EACCESS).is_err())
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
