//! Whether the current user can write everywhere the member would.
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{Access, AtFlags, CWD, accessat, statvfs};
use rustix::process::geteuid;
use varve_state::directory::layout::{DB, DataDir};
use varve_vfs::parent_dir;

use super::configuration::{is_unix, listen_urls};
use super::report::Report;
use crate::config::{Config, LogOutput};

/// Room for the current and the next WAL segment.
const MIN_FREE_BYTES: u64 = 128 << 20;

pub(super) fn check(config: &Config, report: &mut Report) {
    let uid = geteuid().as_raw();
    let dir = DataDir::new(&config.data_dir, config.wal_dir.as_deref());
    let mut paths = vec![dir.root.clone(), dir.member()];
    for parent in [&dir.wal, &dir.snap] {
        paths.push(parent.clone());
        // A directory that cannot be listed is reported below.
        let files = parent
            .read_dir()
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path());
        paths.extend(
            files.filter(|path| path.ends_with(DB) || path.extension() == Some("wal".as_ref())),
        );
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

    let denied: Vec<_> = paths
        .iter()
        .filter_map(|path| Some((path, writable(path).err()?)))
        .collect();
    if denied.is_empty() {
        report.ok(format!("UID {uid} can write to {}", dir.root.display()));
    }
    for (path, error) in denied {
        report.error(format!(
            "UID {uid} cannot write to {}: {error}",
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
