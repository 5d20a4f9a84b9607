//! A snapshot on its way to the disk.
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use sha2::{Digest as _, Sha256};
use varve_state::layout::DataDir;

use crate::ctl::failure::{Exit, Failure, io_words};
use crate::ctl::output::tell;

/// Bytes of the hash behind the database.
const HASH_BYTES: usize = 32;
/// The bytes between two syncs. A backup often shares its disk with a member, whose WAL would wait for one large sync.
const SYNC_BYTES: usize = 8 << 20;

/// Collects a snapshot beside its place, and puts it there once it is whole. What is left of an attempt that failed is
/// removed.
#[derive(Debug)]
pub(super) struct SnapshotFile {
    path: PathBuf,
    part: PathBuf,
    /// `None` once it is in its place.
    file: Option<File>,
    unsynced_bytes: usize,
    checksum: Checksum,
}

/// Verifies the hash at the end of a snapshot.
#[derive(Debug, Default)]
pub(super) struct Checksum {
    hash: Sha256,
    /// The last bytes, which may be the hash of all before.
    tail: Vec<u8>,
}

impl Checksum {
    pub(super) fn add(&mut self, bytes: &[u8]) {
        self.tail.extend_from_slice(bytes);
        let hashed = self.tail.len().saturating_sub(HASH_BYTES);
        self.hash.update(&self.tail[..hashed]);
        self.tail.drain(..hashed);
    }

    pub(super) fn verify(&mut self) -> Result<(), Failure> {
        let hash = std::mem::take(&mut self.hash).finalize();
        if self.tail[..] != hash[..] {
            let text = "failed to verify snapshot: SHA-256 checksum mismatch";
            return Err(Failure::new(Exit::Interrupted, text));
        }
        Ok(())
    }
}

impl SnapshotFile {
    pub(super) fn create(path: &Path) -> Result<Self, Failure> {
        check_destination(path)?;
        let (part, file) = create_partial(path)?;
        Ok(Self {
            path: path.to_owned(),
            part,
            file: Some(file),
            unsynced_bytes: 0,
            checksum: Checksum::default(),
        })
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        if let Some(file) = &mut self.file {
            file.write_all(bytes)?;
            self.unsynced_bytes += bytes.len();
            if self.unsynced_bytes >= SYNC_BYTES {
                file.sync_data()?;
                self.unsynced_bytes = 0;
            }
        }
        self.checksum.add(bytes);
        Ok(())
    }

    /// Makes the file durable under its name.
    ///
    /// # Errors
    /// The hash at its end is not that of the bytes before: something was lost on the way.
    pub(super) fn finish(mut self) -> Result<(), Failure> {
        self.checksum.verify()?;
        if let Some(file) = &self.file {
            file.sync_all()?;
        }
        fs::rename(&self.part, &self.path)?;
        // Another process may now reuse the name of the partial file.
        self.file = None;
        let parent = self.path.parent().filter(|p| !p.as_os_str().is_empty());
        File::open(parent.unwrap_or(Path::new(".")))?.sync_all()?;
        Ok(())
    }
}

/// An older snapshot may be replaced, but a device node or a member's database may not.
fn check_destination(path: &Path) -> Result<(), Failure> {
    let Ok(metadata) = path.metadata() else {
        return Ok(());
    };
    let cause = if !metadata.is_file() {
        "it is not a regular file"
    } else if path
        .canonicalize()?
        .ends_with(DataDir::new(Path::new(""), None).db())
    {
        "it is a member's database"
    } else {
        return Ok(());
    };
    let text = format!(
        "failed to save snapshot to {}: {cause}; choose another path",
        path.display()
    );
    Err(Failure::new(Exit::Interrupted, text))
}

/// Creates a new file next to `path`. An existing one may belong to a concurrent save.
fn create_partial(path: &Path) -> Result<(PathBuf, File), Failure> {
    let mut attempt = 0_u64;
    loop {
        let mut part = path.as_os_str().to_owned();
        part.push(".part");
        if attempt > 0 {
            part.push(format!(".{attempt}"));
        }
        let name = part.display();
        match OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&part)
        {
            Ok(file) => return Ok((part.into(), file)),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => tell(format_args!(
                "Warning: {name} exists; delete it unless another save is in progress"
            ))?,
            Err(error) => {
                let text = format!("could not open {name} (open {name}: {})", io_words(&error));
                return Err(Failure::new(Exit::Interrupted, text));
            }
        }
        attempt += 1;
    }
}

impl Drop for SnapshotFile {
    fn drop(&mut self) {
        if self.file.is_some() {
            drop(fs::remove_file(&self.part));
        }
    }
}

#[cfg(test)]
mod tests;
