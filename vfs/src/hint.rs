//! Files that only save work: [`HintFile`] is believed as long as what it was derived from has not changed.
//!
//! Storage engines keep in them what the next opening would otherwise find out by reading everything.
//!
//! # Layout
//! `VARVEHN1`, then blocks of {bytes u32, CRC-32 u32, the bytes}, integers little-endian. The first block says what the
//! file is about; an empty one ends the file. A checksum is of that first block, the number of its own (u64) and its bytes, so
//! that no block of an earlier file in the same place passes for one of this.
//!
//! # Failure model
//! Nothing is synced. After a power cut any part of a file may be missing, or come from the one before: reading it then ends
//! with an error, and whoever reads does the work himself.
use std::io;
use std::path::{Path, PathBuf};

use crate::fs::{File, Fs, OpenOptions, parent_dir};

const MAGIC: &[u8; 8] = b"VARVEHN1";
const HEAD_LEN: usize = 8;

/// A cache file of derived data that speeds up opening a store. It is valid only until the store changes.
///
/// The file is checksummed but not synced, so the caller must be able to rebuild its contents.
///
/// ```
/// # let scratch = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&scratch).unwrap();
/// use varve_vfs::{HintFile, RealFs};
///
/// let mut place = HintFile::new(&RealFs, "store.hint".into());
/// place.forget(&RealFs); // invalidate the hint before changing the store
/// let mut blocks = [b"sum 42".to_vec()].into_iter();
/// place.keep(&RealFs, b"commit 7", &mut blocks)?;
///
/// let blocks: Result<Vec<_>, _> = place.open(&RealFs, b"commit 7").unwrap().collect();
/// assert_eq!(blocks?, [b"sum 42"]);
/// assert!(place.open(&RealFs, b"commit 8").is_none());
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Debug)]
pub struct HintFile {
    path: PathBuf,
    /// There is one.
    there: bool,
    /// The store changed since it was opened, or since the last hint.
    due: bool,
}

impl HintFile {
    /// Tracks the hint at `path` for a store that was just opened.
    pub fn new(fs: &dyn Fs, path: PathBuf) -> Self {
        // If in doubt, the first change tries to remove it.
        let there = fs.exists(&path).unwrap_or(true);
        Self {
            path,
            there,
            due: false,
        }
    }

    /// Invalidates the hint. Call it before changing the store.
    ///
    /// A stale hint is never accepted, so the removal is not synced. If it fails, the next call retries it.
    pub fn forget(&mut self, fs: &dyn Fs) {
        self.due = true;
        if self.there {
            let removed = fs.remove_file(&self.path);
            self.there = removed.is_err_and(|e| e.kind() != io::ErrorKind::NotFound);
        }
    }

    /// Whether a hint file exists, even a stale one.
    pub fn is_there(&self) -> bool {
        self.there
    }

    /// Whether the store has changed, so that [`keep`](Self::keep) would write a hint.
    pub fn is_due(&self) -> bool {
        self.due
    }

    /// Writes a hint if the store has changed. `about` identifies the store's state. Blocks must not be empty.
    ///
    /// # Errors
    /// An I/O error, which leaves the hint unusable.
    pub fn keep(
        &mut self,
        fs: &dyn Fs,
        about: &[u8],
        blocks: &mut dyn Iterator<Item = Vec<u8>>,
    ) -> io::Result<()> {
        if !self.due {
            return Ok(());
        }
        (self.there, self.due) = (true, false);
        let mut output = Output::create(fs, &self.path, about)?;
        for block in blocks {
            output.put(&block)?;
        }
        output.put(&[])
    }

    /// Opens the hint if it was written with the same `about`. It is valid only if iteration ends without an error.
    pub fn open(&self, fs: &dyn Fs, about: &[u8]) -> Option<Hint> {
        let file = fs.open(&self.path, OpenOptions::read_only()).ok()?;
        Hint::open(file, &self.path, about).ok().flatten()
    }
}

/// Removes `path` and its unfinished replacement `path.new`, if they exist, and syncs the directory.
#[doc(hidden)]
pub fn remove_hint(fs: &dyn Fs, path: &Path) -> io::Result<()> {
    for path in [path, &path.with_added_extension("new")] {
        if fs.exists(path)? {
            fs.remove_file(path)?;
        }
    }
    fs.sync_dir(&parent_dir(path))
}

/// A hint that is being written.
struct Output {
    file: Box<dyn File>,
    at: u64,
    sums: Sums,
}

impl Output {
    fn create(fs: &dyn Fs, path: &Path, about: &[u8]) -> io::Result<Self> {
        let file = fs.open(path, OpenOptions::create_truncate())?;
        file.write_all_at(MAGIC, 0)?;
        let mut output = Self {
            file,
            at: MAGIC.len() as u64,
            sums: Sums::default(),
        };
        output.put(about)?;
        Ok(output)
    }

    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        let len = u32::try_from(bytes.len()).map_err(io::Error::other)?;
        let head = [len.to_le_bytes(), self.sums.next(bytes).to_le_bytes()];
        self.file.write_all_at(head.as_flattened(), self.at)?;
        self.file.write_all_at(bytes, self.at + HEAD_LEN as u64)?;
        self.at += (HEAD_LEN + bytes.len()) as u64;
        Ok(())
    }
}

/// The checksums of a file's blocks.
#[derive(Debug, Default)]
struct Sums {
    about: crc32fast::Hasher,
    number: u64,
}

impl Sums {
    fn next(&mut self, bytes: &[u8]) -> u32 {
        if self.number == 0 {
            self.about.update(bytes);
        }
        let mut sum = self.about.clone();
        sum.update(&self.number.to_le_bytes());
        sum.update(bytes);
        self.number += 1;
        sum.finalize()
    }
}

/// An iterator over a hint's blocks. After an error it ends, and the caller must discard the earlier blocks.
#[derive(Debug)]
pub struct Hint {
    file: Box<dyn File>,
    path: PathBuf,
    len: u64,
    at: u64,
    sums: Sums,
    is_over: bool,
}

impl Hint {
    fn open(file: Box<dyn File>, path: &Path, about: &[u8]) -> io::Result<Option<Self>> {
        let mut magic = [0; MAGIC.len()];
        file.read_exact_at(&mut magic, 0)?;
        let mut hint = Self {
            len: file.len()?,
            file,
            path: path.to_path_buf(),
            at: MAGIC.len() as u64,
            sums: Sums::default(),
            is_over: false,
        };
        let is_ours = magic == *MAGIC && hint.read()? == about;
        Ok(is_ours.then_some(hint))
    }

    fn read(&mut self) -> io::Result<Vec<u8>> {
        let mut head = [[0; 4]; 2];
        let begin = self.at;
        self.file.read_exact_at(head.as_flattened_mut(), begin)?;
        let [len, sum] = head.map(u32::from_le_bytes);
        let end = begin + HEAD_LEN as u64 + u64::from(len);
        let fault = |expected: &str, found: String| {
            let path = self.path.display();
            let text =
                format!("{path}: block at offset {begin}: expected {expected}, found {found}");
            Err(io::Error::new(io::ErrorKind::InvalidData, text))
        };
        if end > self.len {
            return fault("a block that ends within the file", format!("{len} bytes"));
        }
        let mut bytes = vec![0; len as usize];
        self.file
            .read_exact_at(&mut bytes, begin + HEAD_LEN as u64)?;
        let found = self.sums.next(&bytes);
        if found != sum {
            return fault(&format!("checksum {sum:08x}"), format!("{found:08x}"));
        }
        if bytes.is_empty() && end != self.len {
            return fault(
                "the end of the file",
                format!("{} trailing bytes", self.len - end),
            );
        }
        self.at = end;
        Ok(bytes)
    }
}

impl Iterator for Hint {
    type Item = io::Result<Vec<u8>>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.is_over {
            return None;
        }
        let block = self.read();
        self.is_over = block.as_ref().map_or(true, Vec::is_empty);
        match block {
            Ok(bytes) if bytes.is_empty() => None,
            block => Some(block),
        }
    }
}
