//! The file that commits are appended to.
//!
//! Owned by the writer; a closed one goes to the keeper, who puts its index behind the commits.
//!
//! # Failure model
//! A new file has its head and its name durable before the first commit. The length is set ahead of small commits, so
//! that most of their syncs have no new length to record, which takes a third of a sync. Nothing is written for that, and
//! what follows the last commit reads as zeros, which are the end.
use std::path::Path;
use std::sync::Arc;

use varve_backend::{Error, Result};
use varve_vfs::{DynFs, File, OpenOptions};

use crate::file::{DataFile, file_path};
use crate::log::Head;
use crate::reserve::is_shortage;

/// By how much the length is ahead of small commits.
const AHEAD_BYTES: u64 = 256 << 10;
/// Commits below this size are small: several share a block of the file system, which gets its place once.
const SMALL_BYTES: u64 = 2 << 10;
/// Bytes written at a time: larger writes make Linux take large folios, which cost several times as much a byte.
const WRITE_BYTES: usize = 64 << 10;
/// So many small commits in a row, and more are expected.
const SMALL_IN_A_ROW: u32 = 8;

/// The size of a log's map. A log outgrows its capacity while the next one cannot be created.
pub(crate) const fn max_len(capacity: u64) -> u64 {
    capacity.saturating_mul(2)
}

/// Writes much without making the page cache expensive.
pub(crate) fn write_in_pieces(file: &dyn File, bytes: &[u8], offset: u64) -> std::io::Result<()> {
    let mut pieces = (offset..)
        .step_by(WRITE_BYTES)
        .zip(bytes.chunks(WRITE_BYTES));
    pieces.try_for_each(|(at, piece)| file.write_all_at(piece, at))
}

#[derive(Debug)]
pub(crate) struct Appender {
    pub(crate) data: Arc<DataFile>,
    pub(crate) handle: Arc<dyn File>,
    /// Behind the last commit.
    pub(crate) end: u64,
    /// Where the last commit begins.
    pub(crate) last: u64,
    /// Length of the file.
    pub(crate) len: u64,
    /// A commit that would end after this starts a new log.
    pub(crate) capacity: u64,
    pub(crate) commits: u32,
    /// The lookups that replaying its commits takes.
    pub(crate) searches: u64,
    pub(crate) small_in_a_row: u32,
    /// Whether its index is durable.
    pub(crate) is_sealed: bool,
}

impl Appender {
    /// Creates a log, and syncs it and its directory. After a shortage, recovery ignores any remains of the file.
    pub(crate) fn create(
        fs: &DynFs,
        dir: &Path,
        number: u64,
        head: Head,
        capacity: u64,
        mmap: bool,
    ) -> Result<Self> {
        let path = file_path(dir, number, true);
        let bytes = head.encode(number);
        let io = |op| {
            let path = path.clone();
            move |e| Error::io(op, path, e)
        };
        let handle: Arc<dyn File> = fs
            .open(&path, OpenOptions::create_new())
            .map_err(io("create"))?
            .into();
        let written = handle
            .write_all_at(&bytes, 0)
            .map_err(io("write"))
            .and_then(|()| handle.sync_data().map_err(io("sync")))
            .and_then(|()| fs.sync_dir(dir).map_err(io("sync the parent directory of")));
        if written.as_ref().is_err_and(is_shortage) {
            // The header has the previous log's commit count, which later commits would contradict. Erasing it needs
            // no descriptor, unlike syncing the removal.
            handle.set_len(0).map_err(io("truncate"))?;
            handle.sync_data().map_err(io("sync"))?;
            fs.remove_file(&path).map_err(io("remove"))?;
        }
        written?;
        let len = bytes.len() as u64;
        let data = DataFile::new(
            number,
            path,
            &handle,
            len,
            mmap.then_some(max_len(capacity)),
        )?;
        data.use_own_read_ahead();
        Ok(Self {
            data: Arc::new(data),
            handle,
            end: len,
            last: len,
            len,
            capacity,
            commits: 0,
            searches: 0,
            small_in_a_row: 0,
            is_sealed: false,
        })
    }

    pub(crate) fn number(&self) -> u64 {
        self.data.number
    }

    /// Writes a part of the commit that begins at `end`. Nothing of it counts before [`append`](Self::append).
    pub(crate) fn write_ahead(&self, bytes: &[u8], offset: u64) -> Result<()> {
        write_in_pieces(&*self.handle, bytes, offset)
            .map_err(|e| Error::io("write", &self.data.path, e))
    }

    /// Durably removes everything after the last commit.
    pub(crate) fn truncate(&mut self) -> Result<()> {
        let path = &self.data.path;
        let io = |op| move |e| Error::io(op, path, e);
        self.handle.set_len(self.end).map_err(io("truncate"))?;
        self.handle.sync_data().map_err(io("sync"))?;
        (self.len, self.small_in_a_row) = (self.end, 0);
        Ok(())
    }

    /// Removes the zeros after the last commit, which recovery would have to read. Either length is valid.
    pub(crate) fn drop_zero_tail(&mut self) {
        if self.len > self.end && self.handle.set_len(self.end).is_ok() {
            self.len = self.end;
        }
    }

    /// Writes the last part of a commit; the whole is durable when this returns `Ok`.
    pub(crate) fn append(&mut self, bytes: &[u8], offset: u64) -> Result<()> {
        let end = offset + bytes.len() as u64;
        let is_small = end - self.end < SMALL_BYTES;
        self.small_in_a_row = if is_small {
            self.small_in_a_row.saturating_add(1)
        } else {
            0
        };
        let mut len = self.len.max(end);
        let path = &self.data.path;
        let io = |op| move |e| Error::io(op, path, e);
        if end > self.len && self.small_in_a_row > SMALL_IN_A_ROW {
            len = (end + AHEAD_BYTES).min(self.capacity).max(end);
            self.handle.set_len(len).map_err(io("extend"))?;
        }
        self.write_ahead(bytes, offset)?;
        self.handle.sync_data().map_err(io("sync"))?;
        (self.last, self.end) = (self.end, end);
        self.len = len;
        self.commits += 1;
        self.data.set_len(end);
        Ok(())
    }
}
