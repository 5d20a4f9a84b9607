//! File operations that skip holes, because WAL segments are large and mostly empty.
//!
//! A running member can delete a file at any time, so reading treats a missing file as empty.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{SeekFrom, seek};

/// All regular files below `dir`, sorted.
pub(crate) fn list(dir: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => files.extend(list(&entry.path())),
            Ok(kind) if kind.is_file() => files.push(entry.path()),
            _ => {}
        }
    }
    files.sort();
    files
}

/// The contents of a file up to its last byte that is not zero.
pub(crate) fn read(path: &Path) -> Vec<u8> {
    let read = || -> io::Result<Vec<u8>> {
        let (file, mut end) = (File::open(path)?, 0);
        while let Ok(data) = seek(&file, SeekFrom::Data(end)) {
            end = seek(&file, SeekFrom::Hole(data))?;
        }
        let mut bytes = vec![0; usize::try_from(end).map_err(io::Error::other)?];
        file.read_exact_at(&mut bytes, 0)?;
        // Comparing whole pages is much faster in a debug build.
        while bytes.ends_with(&[0; 4096]) {
            bytes.truncate(bytes.len() - 4096);
        }
        bytes.truncate(
            bytes
                .iter()
                .rposition(|byte| *byte != 0)
                .map_or(0, |last| last + 1),
        );
        Ok(bytes)
    };
    read().unwrap_or_default()
}

pub(crate) fn overwrite(path: &Path, offset: usize, bytes: &[u8]) -> io::Result<()> {
    File::options()
        .write(true)
        .open(path)?
        .write_all_at(bytes, offset as u64)
}

/// Copies the files below `from` that `keep` accepts.
pub(crate) fn copy(from: &Path, to: &Path, keep: impl Fn(&Path) -> bool) -> io::Result<()> {
    for path in list(from).into_iter().filter(|path| keep(path)) {
        let target = to.join(path.strip_prefix(from).map_err(io::Error::other)?);
        let Ok(metadata) = path.metadata() else {
            continue;
        };
        fs::create_dir_all(target.parent().unwrap_or(to))?;
        let file = File::create(&target)?;
        file.write_all_at(&read(&path), 0)?;
        file.set_len(metadata.len())?;
        file.set_permissions(metadata.permissions())?;
    }
    Ok(())
}

/// Deletes everything at and below `path`, except for mount points and the directories that lead to them.
pub(crate) fn delete(path: &Path) -> io::Result<()> {
    let Ok(metadata) = path.symlink_metadata() else {
        return Ok(());
    };
    let result = if metadata.is_dir() {
        for entry in fs::read_dir(path)? {
            delete(&entry?.path())?;
        }
        if path.join("..").metadata()?.dev() != metadata.dev() {
            return Ok(());
        }
        fs::remove_dir(path)
    } else {
        fs::remove_file(path)
    };
    match result.as_ref().map_err(io::Error::kind) {
        Err(io::ErrorKind::NotFound | io::ErrorKind::DirectoryNotEmpty) => Ok(()),
        _ => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_keeps_the_length_and_the_data_after_a_hole() {
        let dir = tempfile::tempdir().unwrap();
        let (from, to) = (dir.path().join("from"), dir.path().join("to"));
        fs::create_dir_all(from.join("wal")).unwrap();
        File::create(from.join("wal/0"))
            .unwrap()
            .set_len(100_000)
            .unwrap();
        overwrite(&from.join("wal/0"), 50_000, b"data").unwrap();
        copy(&from, &to, |_| true).unwrap();
        assert_eq!(
            fs::read(to.join("wal/0")).unwrap(),
            fs::read(from.join("wal/0")).unwrap()
        );
        assert_eq!(read(&to.join("wal/0")).len(), 50_004);
        delete(&to).unwrap();
        assert!(!to.exists());
    }
}
