//! Where pages come from: a memory map or positioned reads.
//!
//! Called by everything that reads the tree, on any thread. The read-ahead-free pread source runs on
//! every file system, the simulated one included; the map needs a real file.
//!
//! # Failure model
//! A range that is not in the file is an error that names it. A bad sector shows as an error with
//! pread and as SIGBUS with a map, as with any program that maps files.
//!
//! # Why a slice of the map is sound
//!
//! | Safety requirement | Why it holds |
//! |---|---|
//! | (a) The range stays mapped for the slice's lifetime | The slice borrows from `Map`, which unmaps only on drop. Longer-lived values (`Pinned`) hold an `Arc` of the source. |
//! | (b) The range is backed by the file | `MappedSource::mapped` checks the recorded file length, and the file is locked exclusively, or its writer honors this process's pin (`pins.rs`). Only `engine/reclaim.rs` truncates it, between commits and after lowering that length. Neither the newest commit nor a registered reader can reach the truncated pages. |
//! | (c) The bytes do not change | A commit writes only to pages outside the newest commit and every registered reader's commit (`freelist.rs`, `readers.rs`). A reader's slice exists only while it is registered. A row locator is followed only into pages of the reader's commit (`generations.rs`). The writer's slices point into the newest commit and exist only under the write lock. |
use std::fmt::Debug;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use varve_backend::cached::{self, Miss};
use varve_backend::{Error, ErrorKind, Result};
use varve_vfs::{File, Map};

use crate::read_ahead::{BATCH_PAGES, ReadAhead};

/// Bytes of one or more pages.
#[derive(Clone, Debug)]
pub(crate) enum PageBuf<'a> {
    /// In the map.
    Borrowed(&'a [u8]),
    /// A copy.
    Owned(Bytes),
}

impl Deref for PageBuf<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Borrowed(bytes) => bytes,
            Self::Owned(bytes) => bytes,
        }
    }
}

pub(crate) trait PageSource: Send + Sync + Debug {
    /// Exactly `len` bytes at `offset`.
    fn read(&self, offset: u64, len: usize) -> Result<PageBuf<'_>>;

    /// The same range if it can be borrowed for as long as the source lives.
    fn mapped(&self, _offset: u64, _len: usize) -> Option<&[u8]> {
        None
    }

    /// Asks for bytes that will be read soon, if asking costs next to nothing.
    fn prefetch(&self, _offset: u64, _len: usize) {}

    /// Starts reading the pages at up to [`BATCH_PAGES`] `offsets` from disk, unless they are cached.
    fn load_pages(&self, _offsets: &mut dyn Iterator<Item = u64>, _extent: usize) {}
}

fn past_end(path: &Path, offset: u64, len: usize, have: u64) -> Error {
    ErrorKind::Corrupt {
        path: path.to_path_buf(),
        offset,
        what: "file length",
        expected: format!("at least {} bytes", offset.saturating_add(len as u64)),
        found: format!("{have} bytes"),
    }
    .into()
}

#[derive(Debug)]
pub(crate) struct MappedSource {
    pub(crate) map: Map,
    /// Keeps the file locked while it is mapped.
    pub(crate) _file: Arc<dyn File>,
    pub(crate) read_ahead: ReadAhead,
    /// Length of the file as the engine knows it; it changes only through the engine.
    pub(crate) file_len: Arc<AtomicU64>,
    pub(crate) path: PathBuf,
}

/// A longer read is requested from disk at once, instead of by one page fault after another.
const LARGE_READ_BYTES: usize = 8192;

impl MappedSource {
    /// The bytes that are both mapped and in the file.
    fn len(&self) -> usize {
        let file_len = usize::try_from(self.file_len.load(Ordering::Relaxed));
        file_len.unwrap_or(usize::MAX).min(self.map.len())
    }
}

impl PageSource for MappedSource {
    fn read(&self, offset: u64, len: usize) -> Result<PageBuf<'_>> {
        let Some(bytes) = self.mapped(offset, len) else {
            return Err(past_end(&self.path, offset, len, self.len() as u64));
        };
        if let Ok(offset) = usize::try_from(offset) {
            cached::check(|starts| self.map.first_uncached(offset, len, starts).map(Miss::Page))?;
            if len > LARGE_READ_BYTES && self.map.waits_for_disk([offset + len - 1]) {
                self.map.will_need(offset, len);
            }
        }
        Ok(PageBuf::Borrowed(bytes))
    }

    fn mapped(&self, offset: u64, len: usize) -> Option<&[u8]> {
        let end = offset.checked_add(len as u64)?;
        if end > self.file_len.load(Ordering::Relaxed) {
            return None;
        }
        self.map.slice(usize::try_from(offset).ok()?, len)
    }

    fn prefetch(&self, offset: u64, len: usize) {
        if let Ok(offset) = usize::try_from(offset) {
            self.map.prefetch(offset, len);
        }
    }

    fn load_pages(&self, offsets: &mut dyn Iterator<Item = u64>, extent: usize) {
        let (len, mut batch, mut count) = (self.len(), [0; BATCH_PAGES], 0);
        let offsets = offsets.filter_map(|offset| usize::try_from(offset).ok());
        for (slot, offset) in batch.iter_mut().zip(offsets.filter(|at| *at < len)) {
            *slot = offset;
            count += 1;
        }
        if count > 1 && cached::may_block() {
            self.read_ahead
                .load(&self.map, len, extent, &batch[..count]);
        }
    }
}

#[derive(Debug)]
pub(crate) struct PreadSource {
    pub(crate) file: Arc<dyn File>,
    pub(crate) path: PathBuf,
}

impl PageSource for PreadSource {
    fn read(&self, offset: u64, len: usize) -> Result<PageBuf<'_>> {
        cached::require_blocking()?;
        let mut buf = vec![0; len];
        match self.file.read_exact_at(&mut buf, offset) {
            Ok(()) => Ok(PageBuf::Owned(buf.into())),
            Err(e) if e.kind() == std::io::ErrorKind::UnexpectedEof => Err(past_end(
                &self.path,
                offset,
                len,
                self.file.len().unwrap_or(0),
            )),
            Err(e) => Err(Error::io("read", &self.path, e)),
        }
    }
}
