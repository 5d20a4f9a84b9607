//! An archive in a local or network file system.
use std::io::{self, Write};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use varve_vfs::{DynFs, File, OpenOptions, is_link_or_mount, parent_dir};

use super::{Content, Store};
use crate::format::name::{Name, hex_suffix};

/// The prefix of a file that is still being written.
pub(crate) const TEMPORARY_PREFIX: &str = "tmp.";
/// The bytes between two syncs. A WAL on the same disk waits for each sync, so one must not cover a whole base.
const SYNC_BYTES: u64 = 2 << 20;

/// A [`Store`] in an existing directory. The root is never created, because it may be on an unmounted disk.
#[derive(Debug)]
pub struct Directory {
    fs: DynFs,
    root: PathBuf,
    /// An unmounted share leaves a directory on the local disk, which is not the archive.
    was_mounted: AtomicBool,
}

impl Directory {
    /// Uses the directory `root` on `fs`.
    pub fn new(fs: DynFs, root: impl Into<PathBuf>) -> Self {
        Self {
            fs,
            root: root.into(),
            was_mounted: AtomicBool::new(false),
        }
    }

    /// Lists the subdirectories or the files of a directory. Skips those deleted meanwhile, and foreign ones that
    /// cannot be inspected, such as a symbolic link to an inaccessible path.
    fn children(
        &self,
        directory: &str,
        after: &str,
        is_dir: bool,
    ) -> io::Result<Vec<(String, u64)>> {
        let directory = self.root.join(directory);
        let is_own = |name: &str| hex_suffix(name).is_some() || Name::parse(name).is_some();
        let mut children = Vec::new();
        for name in self
            .fs
            .read_dir(&directory)?
            .into_iter()
            .filter(|name| **name > *after)
        {
            match self.fs.metadata(&directory.join(&name)) {
                Ok(metadata) if metadata.is_dir == is_dir => {
                    children.push((name, metadata.len_bytes));
                }
                Err(error) if error.kind() != io::ErrorKind::NotFound && is_own(&name) => {
                    return Err(error);
                }
                _ => {}
            }
        }
        Ok(children)
    }

    /// Keeps an unmounted disk from being mistaken for deleted objects.
    fn check_root(&self) -> io::Result<()> {
        self.fs.metadata(&self.root).map_err(io::Error::other)?;
        let is_mounted = self.fs.working_dir().is_some() && is_link_or_mount(&self.root);
        if self.was_mounted.fetch_or(is_mounted, Relaxed) && !is_mounted {
            return Err(io::Error::other(
                "the volume is no longer mounted; mount it, or restart the member to use this directory",
            ));
        }
        Ok(())
    }
}

impl Store for Directory {
    fn location(&self) -> String {
        self.root.display().to_string()
    }

    fn directories(&self) -> io::Result<Vec<String>> {
        self.check_root()?;
        Ok(self
            .children("", "", true)?
            .into_iter()
            .map(|(name, _)| name)
            .collect())
    }

    fn list(&self, directory: &str, after: &str) -> io::Result<Vec<(String, u64)>> {
        match self.children(directory, after, false) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.check_root().map(|()| Vec::new())
            }
            listed => listed,
        }
    }

    fn write(&self, path: &str, _size_hint: u64, content: Content<'_>) -> io::Result<()> {
        self.check_root()?;
        let (fs, path) = (&*self.fs, self.root.join(path));
        let directory = parent_dir(&path);
        // The root can vanish after the check.
        if directory != self.root {
            fs.create_child_dir(&directory, 0o700)?;
            fs.sync_dir(&self.root)?;
        }
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let temporary = directory.join(format!("{TEMPORARY_PREFIX}{name}"));
        let mut write = || {
            let file = fs.open(&temporary, OpenOptions::create_truncate().with_mode(0o600))?;
            content(&mut Appender {
                file: &*file,
                offset: 0,
            })?;
            file.sync_all()?;
            fs.rename(&temporary, &path)?;
            fs.sync_dir(&directory)
        };
        // If the cleanup fails too, pruning deletes the file.
        write().inspect_err(|_| drop(fs.remove_file(&temporary)))
    }

    fn read(&self, path: &str, range: Range<u64>) -> io::Result<Bytes> {
        self.check_root()?;
        let file = self
            .fs
            .open(&self.root.join(path), OpenOptions::read_only())?;
        let len = range.end.min(file.len()?).saturating_sub(range.start);
        let mut bytes = vec![0; usize::try_from(len).map_err(io::Error::other)?];
        file.read_exact_at(&mut bytes, range.start)?;
        Ok(bytes.into())
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.fs.remove_file(&self.root.join(path))
    }

    fn remove_empty_directory(&self, directory: &str) -> io::Result<()> {
        let directory = self.root.join(directory);
        if self.fs.read_dir(&directory)?.is_empty() {
            self.fs.remove_dir_all(&directory)?;
        }
        Ok(())
    }
}

struct Appender<'a> {
    file: &'a dyn File,
    offset: u64,
}

impl Write for Appender<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let room = SYNC_BYTES - self.offset % SYNC_BYTES;
        let bytes = &bytes[..bytes.len().min(usize::try_from(room).unwrap_or(usize::MAX))];
        self.file.write_all_at(bytes, self.offset)?;
        self.offset += bytes.len() as u64;
        if bytes.len() as u64 == room {
            self.file.sync_data()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use varve_vfs::{Fs, FsHooks, Hooked, RealFs, SimFs};

    use super::*;

    /// Removes the root just before a directory is created.
    #[derive(Debug)]
    struct Unmount(PathBuf);

    impl FsHooks for Unmount {
        fn create_dir_all(&self, fs: &dyn Fs, path: &Path, mode: u32) -> io::Result<()> {
            fs.remove_dir_all(&self.0)?;
            fs.create_dir_all(path, mode)
        }

        fn create_child_dir(&self, fs: &dyn Fs, path: &Path, mode: u32) -> io::Result<()> {
            fs.remove_dir_all(&self.0)?;
            fs.create_child_dir(path, mode)
        }
    }

    #[test]
    fn a_large_object_is_synced_as_it_is_written() {
        let disk = SimFs::new();
        disk.create_dir_all("/archive".as_ref(), 0o700).unwrap();
        let store = Directory::new(disk.shared(), "/archive");
        let bytes: Vec<u8> = (0..=250).cycle().take(9 << 20).collect();
        let mut content = |output: &mut dyn Write| {
            let before = disk.counts().file_syncs;
            output.write_all(&bytes)?;
            assert_eq!(disk.counts().file_syncs - before, 4);
            Ok(())
        };
        store.write("base", 0, &mut content).unwrap();
        assert!(store.read("base", 0..u64::MAX).unwrap() == bytes);
    }

    #[test]
    fn a_root_that_vanishes_during_a_write_is_not_recreated() {
        let root = tempfile::tempdir().unwrap();
        let fs = Hooked::new(RealFs::shared(), Unmount(root.path().into()));
        let store = Directory::new(Arc::new(fs), root.path());
        let written = store.write("timeline/object", 0, &mut |_| Ok(()));
        assert_eq!(written.unwrap_err().kind(), io::ErrorKind::NotFound);
        assert!(!root.path().exists());
    }
}
