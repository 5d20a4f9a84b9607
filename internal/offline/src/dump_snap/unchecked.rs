//! Reports everything in a directory that `--verify` has not checked.
//!
//! A failed backup can have any name and content, so nothing is exempt. Recognizing a member's own file only turns the
//! warning into a note.
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context as _, Result};
use varve_backend_btree::Sidecar;
use varve_backend_lsm::LsmEngine;
use varve_state::directory::locate::{Kind, Located, locate};
use varve_state::layout::{DB, MEMBER_ENTRIES, SNAP, WAL};

use crate::console::Console;

/// The paths in `dir`, sorted. Unlike `Fs::read_dir`, this includes names that are not UTF-8.
pub(super) fn entries(dir: &Path) -> Result<Vec<PathBuf>> {
    let list = || -> io::Result<Vec<_>> { fs::read_dir(dir)?.map(|it| Ok(it?.path())).collect() };
    let mut paths = list().with_context(|| format!("failed to list {}", dir.display()))?;
    paths.sort_unstable();
    Ok(paths)
}

/// `checked` has the files and LSM stores that got a verdict or an error.
pub(super) fn report(
    found: &Located,
    checked: &[PathBuf],
    console: &mut Console<'_>,
) -> Result<()> {
    let snap = found.snap.as_ref().filter(|_| found.kind == Kind::WalDir);
    let mut unchecked = BTreeSet::new();
    for dir in snap
        .into_iter()
        .chain([&found.path])
        .filter(|it| it.is_dir())
    {
        collect(dir, checked, &mut unchecked)?;
    }
    let (own, others): (Vec<_>, Vec<_>) = unchecked.iter().partition(|it| is_member_file(it));
    for path in others {
        let path = path.display();
        console.warn(&format_args!("{path} was not checked; pass it by name"))?;
    }
    if !own.is_empty() {
        let paths: Vec<_> = own.iter().map(|it| it.to_string_lossy()).collect();
        let paths = paths.join(", ");
        console.note(&format_args!(
            "not checked, because they are a member's WAL or side files: {paths}"
        ))?;
    }
    Ok(())
}

/// A directory in which nothing was checked is reported as a whole.
fn collect(dir: &Path, checked: &[PathBuf], unchecked: &mut BTreeSet<PathBuf>) -> Result<()> {
    let is_store = checked.iter().any(|it| it == dir) && kind(dir) == Some(Kind::LsmStore);
    for path in entries(dir)? {
        let is_checked = checked.contains(&path) || is_store && is_store_data(&path);
        let has_checked = if is_checked {
            kind(&path) == Some(Kind::LsmStore)
        } else {
            checked.iter().any(|it| it.starts_with(&path))
        };
        if has_checked {
            collect(&path, checked, unchecked)?;
        } else if !is_checked {
            unchecked.insert(path);
        }
    }
    Ok(())
}

fn kind(path: &Path) -> Option<Kind> {
    locate(path).ok().map(|found| found.kind)
}

/// Whether the check of an LSM store reads a file of this name.
fn is_store_data(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let number = name.strip_suffix(".log").or(name.strip_suffix(".run"));
    let is_number = |it: &str| it.len() == 16 && it.bytes().all(|byte| byte.is_ascii_hexdigit());
    (name == "manifest" || number.is_some_and(is_number))
        && matches!(kind(path), Some(Kind::Empty | Kind::Unknown))
}

fn is_member_file(path: &Path) -> bool {
    match kind(path) {
        Some(Kind::WalDir) => entries(path).is_ok_and(|all| all.iter().all(|it| is_side_file(it))),
        _ => is_side_file(path),
    }
}

fn is_side_file(path: &Path) -> bool {
    let in_member = MEMBER_ENTRIES
        .into_iter()
        .filter(|it| ![WAL, SNAP].contains(it));
    // The others are an LSM store's, and the WAL's preallocated segments.
    let mut names = in_member
        .chain(LsmEngine::SIDECARS)
        .chain(["0.tmp", "1.tmp"])
        .map(PathBuf::from)
        .chain(Sidecar::all(DB.as_ref()));
    match kind(path) {
        Some(Kind::WalSegment) => true,
        Some(Kind::Empty | Kind::Unknown) => names.any(|name| path.ends_with(name)),
        _ => false,
    }
}
