//! Changes a machine's files. Each function returns whether it found something to change.
use std::path::{Path, PathBuf};

use varve_vfs::{Fs as _, OpenOptions, SimFs, parent_dir};

use crate::cluster::ledger::VALUE;
use crate::cluster::slot::SNAP_DIR;
use crate::rng::Rng;

fn files(disk: &SimFs, path: &Path) -> Vec<PathBuf> {
    match disk.read_dir(path) {
        Ok(mut names) => {
            names.sort();
            let children = names.iter().map(|name| files(disk, &path.join(name)));
            children.flatten().collect()
        }
        Err(_) if disk.exists(path).unwrap_or(false) => vec![path.to_owned()],
        Err(_) => Vec::new(),
    }
}

/// Every file on the disk, with its bytes.
pub(super) fn contents(disk: &SimFs) -> Vec<(PathBuf, Option<Vec<u8>>)> {
    let read = |path: PathBuf| (path.clone(), disk.read(&path).ok());
    files(disk, "/".as_ref()).into_iter().map(read).collect()
}

/// The offset of the last byte of each occurrence of `text` under `dir`.
fn find(disk: &SimFs, dir: &Path, text: &str) -> Vec<(PathBuf, u64)> {
    let mut found = Vec::new();
    for path in files(disk, dir) {
        let bytes = disk.read(&path).unwrap_or_default();
        let starts = memchr::memmem::find_iter(&bytes, text);
        found.extend(starts.map(|start| (path.clone(), (start + text.len() - 1) as u64)));
    }
    found
}

fn overwrite(disk: &SimFs, (path, offset): &(PathBuf, u64), bytes: &[u8]) -> bool {
    let file = disk.open(path, OpenOptions::read_write());
    let written = file.and_then(|file| {
        file.write_all_at(bytes, *offset)
            .and_then(|()| file.sync_all())
    });
    written.is_ok()
}

fn overwrite_all(disk: &SimFs, dir: &Path, text: &str, byte: u8) -> bool {
    let places = find(disk, dir, text);
    let changed = places
        .iter()
        .filter(|place| overwrite(disk, place, &[byte]));
    changed.count() > 0
}

/// Corrupts every copy of one value.
pub(super) fn flip_value(disk: &SimFs, value: &[u8]) -> bool {
    overwrite_all(
        disk,
        SNAP_DIR.as_ref(),
        &String::from_utf8_lossy(value),
        b'!',
    )
}

/// Makes the database's applied index unreadable.
pub(super) fn flip_index(disk: &SimFs) -> bool {
    overwrite_all(disk, SNAP_DIR.as_ref(), "consistent_index", b'!')
}

/// The values read wrong until [`SimFs::repair`].
pub(super) fn misread_values(disk: &SimFs) -> bool {
    let places = find(disk, SNAP_DIR.as_ref(), &format!("{VALUE}="));
    let spoiled = places
        .iter()
        .filter(|(path, offset)| disk.spoil(path, *offset).is_ok());
    spoiled.count() > 0
}

/// Changes the values of a B+tree database, and deletes the checksums that would show it.
pub(super) fn forge(disk: &SimFs, machine: u8) -> bool {
    let database = Path::new(SNAP_DIR).join("db");
    overwrite_all(disk, &database, VALUE, b'0' + machine)
        && remove(disk, &database.with_extension("sums"))
}

/// Corrupts one entry.
pub(super) fn flip_wal(disk: &SimFs, dir: &Path, rng: &mut Rng) -> bool {
    let places = find(disk, dir, VALUE);
    let at = usize::try_from(rng.below(places.len() as u64)).unwrap_or(0);
    places
        .get(at)
        .is_some_and(|place| overwrite(disk, place, b"!"))
}

pub(super) fn remove(disk: &SimFs, path: &Path) -> bool {
    let removed = disk
        .remove_dir_all(path)
        .or_else(|_| disk.remove_file(path));
    removed
        .and_then(|()| disk.sync_dir(&parent_dir(path)))
        .is_ok()
}

pub(super) fn remove_one_file(disk: &SimFs, rng: &mut Rng) -> bool {
    let files = files(disk, SNAP_DIR.as_ref());
    let at = usize::try_from(rng.below(files.len() as u64)).unwrap_or(0);
    files.get(at).is_some_and(|path| remove(disk, path))
}

/// Replaces `dir` with the same directory of `source`.
pub(super) fn roll_back(disk: &SimFs, source: &SimFs, dir: &Path) -> bool {
    remove(disk, dir);
    let copy = |path: &PathBuf| {
        disk.create_dir_all(&parent_dir(path), 0o700)?;
        disk.open(path, OpenOptions::create_new())?
            .write_all_at(&source.read(path)?, 0)
    };
    let copied = files(source, dir).iter().try_for_each(copy);
    disk.sync_everything();
    copied.is_ok()
}

/// Puts a file where damaged files would be moved to.
pub(super) fn block_quarantine(disk: &SimFs) -> bool {
    let path = Path::new("/data/member/corrupt");
    remove(disk, path);
    let created = disk.open(path, OpenOptions::create_new());
    disk.sync_everything();
    created.is_ok()
}
