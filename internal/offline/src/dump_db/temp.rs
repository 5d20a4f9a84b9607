//! Temporary copies of a database. Only the user can open them, and they have no name, so they end with the process.
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Result, anyhow};
use varve_state::read_only::ReadOnlyFs;
use varve_vfs::{DynFs, File, FileStat, Fs as _, OpenOptions, RealFs};

/// The most space that a copy must leave free on the disk of a running member.
const MAX_MARGIN_BYTES: u64 = 1 << 30;

#[derive(Debug)]
pub(super) struct TempFile {
    file: Arc<dyn File>,
    /// The value of `--temp-dir`.
    dir: Option<PathBuf>,
}

impl TempFile {
    /// Without `dir`, the file is in the system's temporary directory.
    pub(super) fn create(dir: Option<&Path>) -> Result<Self> {
        let create = || {
            let named = tempfile::NamedTempFile::new_in(dir_or_default(dir))?;
            let file = RealFs.open(named.path(), OpenOptions::read_write())?;
            named.close().map(|()| file)
        };
        Ok(Self {
            file: create().map_err(|error| failed(dir, &error))?.into(),
            dir: dir.map(Path::to_owned),
        })
    }

    /// Fails unless a copy of `source` fits. It must not fill the disk of the member that writes `source`.
    pub(super) fn check_space_for(&self, source: &dyn File) -> Result<()> {
        let device = |file| FileStat::of(file).map(|stat| stat.map(|it| it.device));
        let mut needed = source.len()?;
        if device(source)? == device(&*self.file)? {
            needed += needed.min(MAX_MARGIN_BYTES);
        }
        match varve_vfs::available_bytes(&*self.file)? {
            Some(free) if free < needed => self.check(Err(io::Error::other(format!(
                "{needed} bytes must be free, but only {free} are"
            )))),
            _ => Ok(()),
        }
    }

    pub(super) fn write_at(&self, bytes: &[u8], offset: u64) -> Result<()> {
        self.check(self.file.write_all_at(bytes, offset))
    }

    /// Copies all of `source`, which may grow meanwhile.
    pub(super) fn fill_from(&self, source: &dyn File) -> Result<()> {
        let (mut block, mut at) = (vec![0; 1 << 20], 0);
        while let read @ 1.. = source.read_at(&mut block, at)? {
            self.write_at(&block[..read], at)?;
            at += read as u64;
        }
        Ok(())
    }

    pub(super) fn set_len(&self, len: u64) -> Result<()> {
        self.check(self.file.set_len(len))
    }

    /// A view of `fs` in which `path` leads to this file.
    pub(super) fn mount(&self, fs: DynFs, path: &Path) -> DynFs {
        ReadOnlyFs::new(fs)
            .with_open_file(path, Arc::clone(&self.file))
            .shared()
    }

    fn check(&self, result: io::Result<()>) -> Result<()> {
        result.map_err(|error| failed(self.dir.as_deref(), &error))
    }
}

fn dir_or_default(dir: Option<&Path>) -> PathBuf {
    dir.map_or_else(std::env::temp_dir, Path::to_owned)
}

fn failed(dir: Option<&Path>, error: &io::Error) -> anyhow::Error {
    let setting = match dir {
        Some(_) => "--temp-dir",
        None if cfg!(windows) => "TMP",
        None => "TMPDIR",
    };
    anyhow!(
        "failed to write a temporary copy of the database in {}: {error}; set {setting} to another directory",
        dir_or_default(dir).display()
    )
}
