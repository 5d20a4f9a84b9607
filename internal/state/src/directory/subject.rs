//! Fits the remedies to a member's directories. It looks at the real file system, because that is where the commands run.
use std::path::{Path, PathBuf};

use varve_diagnosis::remedy::Subject;
use varve_syntax::shell;
use varve_vfs::is_link_or_mount;

use crate::layout::{DataDir, MEMBER, WAL};

/// The member in `dir`.
pub fn subject(dir: &DataDir) -> Subject {
    let data_dir = absolute(&dir.root);
    let wal_dir = Some(absolute(&dir.wal)).filter(|wal| *wal != data_dir.join(MEMBER).join(WAL));
    // A separate WAL goes first, because it can be inside the data directory.
    let moves = [
        (wal_dir.as_ref()).and_then(|wal| move_aside(wal, segments(wal))),
        move_aside(&data_dir, vec![data_dir.join(MEMBER)]),
    ];
    let moves: Vec<_> = moves.into_iter().flatten().collect();
    Subject {
        move_aside: moves.join(" && "),
        data_dir,
        wal_dir,
        ..Subject::default()
    }
}

/// The operator's shell has another working directory than a service. Without one, the path stays as it was given.
pub fn absolute(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    path.components().collect()
}

/// `PATH.EXTENSION`, with a number if an earlier attempt has used that name.
fn unused(path: &Path, extension: &str) -> PathBuf {
    let (mut found, mut number) = (path.with_added_extension(extension), 1);
    while found.symlink_metadata().is_ok() {
        number += 1;
        found = path.with_added_extension(format!("{extension}{number}"));
    }
    found
}

/// An unused path beside `dir`, or inside it if it is a volume. Beside a container's volume, files are not persistent.
fn on_same_volume(dir: &Path, extension: &str) -> PathBuf {
    if is_link_or_mount(dir) {
        unused(&dir.join("files"), extension)
    } else {
        unused(dir, extension)
    }
}

/// `files` are the member's own entries in `dir`.
fn move_aside(dir: &Path, files: Vec<PathBuf>) -> Option<String> {
    let old = shell::path(&on_same_volume(dir, "old"));
    if !is_link_or_mount(dir) {
        return dir
            .exists()
            .then(|| format!("mv {} {old}", shell::path(dir)));
    }
    // A mount point cannot be renamed, and the member must stay on its volume.
    let files = files.into_iter().filter(|path| path.exists());
    let files: Vec<_> = files.map(|path| shell::path(&path)).collect();
    (!files.is_empty()).then(|| format!("mkdir {old} && mv {} {old}", files.join(" ")))
}

fn segments(wal_dir: &Path) -> Vec<PathBuf> {
    let entries = wal_dir.read_dir().into_iter().flatten().flatten();
    let paths = entries.map(|entry| entry.path());
    let is_segment = |path: &PathBuf| path.extension().is_some_and(|it| it == "wal");
    paths.filter(is_segment).collect()
}
