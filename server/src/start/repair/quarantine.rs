//! Moves damaged files to `member/corrupt/<number>/`, where an operator can examine them.
use std::io;
use std::path::{Path, PathBuf};

use varve_state::StartError;
use varve_state::data_dir::unusable;
use varve_vfs::{DynFs, durable, parent_dir};

use super::{Repair, journal};

const DIR: &str = "corrupt";
/// Older copies are deleted, so that a failing disk does not fill up.
const COPIES_KEPT: usize = 3;

impl Repair<'_> {
    /// Moves those of `paths` that exist, in order.
    pub(super) fn quarantine(&self, paths: &[PathBuf]) -> Result<(), StartError> {
        let parent = self.dir.root.join("member").join(DIR);
        let paths: Vec<_> = paths
            .iter()
            .filter(|path| self.fs.exists(path).unwrap_or(true))
            .collect();
        if paths.is_empty() {
            return Ok(());
        }
        let target = durable::create_dir_all(&*self.fs, &parent, 0o700)
            .and_then(|()| next_name(&self.fs, &parent, ""))
            .and_then(|target| durable::create_dir_all(&*self.fs, &target, 0o700).map(|()| target))
            .map_err(unusable(&parent))?;
        for path in paths {
            rename(
                &self.fs,
                path,
                &target.join(path.file_name().unwrap_or_default()),
            )
            .map_err(unusable(path))?;
        }
        tracing::warn!(path = %target.display(), "moved the damaged files aside");
        Ok(())
    }

    /// Moves everything that belongs to the member's old ID.
    pub(super) fn quarantine_member(&self) -> Result<(), StartError> {
        let (member, wal) = (self.dir.root.join("member"), &self.dir.wal);
        // A separate WAL directory may be on another file system.
        if parent_dir(wal) != member && self.fs.exists(wal).map_err(unusable(wal))? {
            let prefix = format!("{}.{DIR}-", wal.file_name().unwrap_or_default().display());
            next_name(&self.fs, &parent_dir(wal), &prefix)
                .and_then(|target| rename(&self.fs, wal, &target))
                .map_err(unusable(wal))?;
        }
        let mut names = self.fs.read_dir(&member).map_err(unusable(&member))?;
        names.retain(|name| name != DIR && name != journal::FILE);
        self.quarantine(
            &names
                .iter()
                .map(|name| member.join(name))
                .collect::<Vec<_>>(),
        )
    }
}

/// The next unused path `<prefix><number>` in `dir`. Deletes the oldest ones to make room for it.
fn next_name(fs: &DynFs, dir: &Path, prefix: &str) -> io::Result<PathBuf> {
    let path = |number: u64| dir.join(format!("{prefix}{number}"));
    let mut numbers: Vec<u64> = fs
        .read_dir(dir)?
        .iter()
        .filter_map(|name| name.strip_prefix(prefix)?.parse().ok())
        .collect();
    numbers.sort_unstable();
    for old in numbers.iter().rev().skip(COPIES_KEPT - 1) {
        fs.remove_dir_all(&path(*old))?;
    }
    Ok(path(
        numbers.last().map_or(1, |last| last.saturating_add(1)),
    ))
}

fn rename(fs: &DynFs, from: &Path, to: &Path) -> io::Result<()> {
    fs.rename(from, to)?;
    fs.sync_dir(&parent_dir(to))?;
    fs.sync_dir(&parent_dir(from))
}
