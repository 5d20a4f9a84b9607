//! A file of the store for reading: mapped, or with positioned reads.
//!
//! Made when a file is created or opened; shared by every version of the store that shows something in it, on any
//! thread. The simulated disk and `mmap: false` take the positioned reads.
//!
//! # Invariants
//! 1. Bytes below [`len`](DataFile::len) never change: files are only appended to, and a log is cut only behind
//!    what was ever shown. What a slice or a `Bytes` borrows is therefore constant (docs/UNSAFE.md).
//! 2. Nothing behind that length is read.
//!
//! # Why a slice of the map is sound
//!
//! | Safety requirement | Why it holds |
//! |---|---|
//! | (a) The range stays mapped | Slices borrow from `DataFile` (`file.rs`), and returned `Bytes` hold an `Arc` of it. A deleted file exists as long as its mapping. |
//! | (b) The range is backed by the file | `DataFile::mapped` checks the durable length. A log is truncated only beyond that length, when it is sealed (`seal` in `keeper.rs`) or an incomplete commit is removed (`repair` in `engine/open.rs`, `Appender::truncate`). Recovery reads a log's trailing hole without the map (`ZeroTail` in `log.rs`). |
//! | (c) The bytes do not change | Commits write beyond the durable length, which advances after the sync. Sealed files are opened read-only, including by checkpoints that share them. |
use std::fmt::{Debug, Display};
use std::ops::{Deref, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use varve_backend::cached::{self, Miss};
use varve_backend::{Error, ErrorKind, Result};
use varve_vfs::{File, Map};

use crate::format::block::{HEADER_LEN, Header, Kind, Place, verify};
use crate::read_ahead::{self, Pattern};

/// Scattered reads never start loading a whole file before there have been this many.
const MIN_SCATTERED_READS: u64 = 64;
/// The size of a read that costs about as much as a scattered one.
const WARM_UP_BYTES: u64 = 256 << 10;

/// The CPU prefetches the rest of a longer read by itself.
const PREFETCH_BYTES: usize = 512;

/// The offset of the first dictionary in a sorted file, directly after the header.
pub(crate) const DICTIONARY_OFFSET: u64 = 40;

/// Bytes are not what the format demands.
pub(crate) fn corrupt(
    path: &Path,
    offset: u64,
    what: &'static str,
    expected: impl Display,
    found: impl Display,
) -> Error {
    ErrorKind::Corrupt {
        path: path.to_path_buf(),
        offset,
        what,
        expected: expected.to_string(),
        found: found.to_string(),
    }
    .into()
}

/// Bytes of a file.
#[derive(Clone, Debug)]
pub(crate) enum Buf<'a> {
    /// In the map.
    Lent(&'a [u8]),
    /// A copy.
    Kept(Bytes),
}

impl Buf<'_> {
    /// A part of it; `range` lies inside.
    pub(crate) fn slice(&self, range: Range<usize>) -> Self {
        match self {
            Self::Lent(bytes) => Self::Lent(bytes.get(range).unwrap_or_default()),
            Self::Kept(bytes) => Self::Kept(bytes.slice(range)),
        }
    }
}

impl Deref for Buf<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Lent(bytes) => bytes,
            Self::Kept(bytes) => bytes,
        }
    }
}

#[derive(Debug)]
enum Source {
    Map(Map),
    Handle(Arc<dyn File>),
}

#[derive(Debug)]
pub(crate) struct DataFile {
    pub(crate) number: u64,
    pub(crate) path: PathBuf,
    /// The size of each of its two `Dictionary` blocks with padding, or 0.
    pub(crate) dictionary_span: u32,
    source: Source,
    len: AtomicU64,
    /// Whether `read_ahead.rs` has replaced the kernel's read-ahead.
    has_own_read_ahead: AtomicBool,
    scattered_reads: AtomicU64,
}

/// Keeps a file for as long as somebody has bytes of it.
struct Loan {
    file: Arc<DataFile>,
    offset: u64,
    len: usize,
}

impl AsRef<[u8]> for Loan {
    fn as_ref(&self) -> &[u8] {
        self.file.mapped(self.offset, self.len).unwrap_or_default()
    }
}

impl DataFile {
    /// `len` bytes may be read now; with `map_bytes` the file is mapped, if it is a real one, and may grow up to
    /// there.
    pub(crate) fn new(
        number: u64,
        path: PathBuf,
        handle: &Arc<dyn File>,
        len: u64,
        map_bytes: Option<u64>,
    ) -> Result<Self> {
        let source = match (map_bytes, handle.as_mappable()) {
            (Some(bytes), Some(real)) if bytes > 0 => {
                let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
                Source::Map(Map::new(real, bytes, &path).map_err(|e| Error::io("map", &path, e))?)
            }
            _ => Source::Handle(Arc::clone(handle)),
        };
        Ok(Self {
            number,
            path,
            dictionary_span: 0,
            source,
            len: AtomicU64::new(len),
            has_own_read_ahead: AtomicBool::new(false),
            scattered_reads: AtomicU64::new(0),
        })
    }

    /// Turns off the kernel's read-ahead, which suits recovery but not lookups.
    pub(crate) fn use_own_read_ahead(&self) {
        if let Source::Map(map) = &self.source {
            map.disable_read_ahead();
            self.has_own_read_ahead.store(true, Ordering::Relaxed);
        }
    }

    /// The map and a range in it, if the range is readable and the kernel does not read ahead. Advice relies
    /// on touching pages, so a thread that must not block gives none.
    fn advisable(&self, offset: u64, len: usize) -> Option<(&Map, Range<usize>)> {
        let Source::Map(map) = &self.source else {
            return None;
        };
        let start = usize::try_from(offset)
            .ok()
            .filter(|_| cached::may_block())?;
        (self.has_own_read_ahead.load(Ordering::Relaxed) && self.mapped(offset, len).is_some())
            .then(|| (map, start..start + len))
    }

    /// Reads the byte at `offset`, and guesses whether it came from disk.
    pub(crate) fn waits_for_disk(&self, offset: u64) -> bool {
        self.advisable(offset, 1)
            .is_some_and(|(map, range)| map.waits_for_disk([range.start]))
    }

    /// Starts loading a range from disk.
    pub(crate) fn will_need(&self, range: Range<u64>) {
        if let Source::Map(map) = &self.source
            && let Ok(start) = usize::try_from(range.start)
            && let Ok(len) = usize::try_from(range.end.min(self.len()).saturating_sub(range.start))
        {
            map.will_need(start, len);
        }
    }

    /// Starts loading the beginning of a range into the CPU cache.
    pub(crate) fn prefetch(&self, offset: u64, len: usize) {
        if let (Source::Map(map), Ok(offset)) = (&self.source, usize::try_from(offset)) {
            map.prefetch(offset, len.min(PREFETCH_BYTES));
        }
    }

    /// Loads the file step by step, and at most once, if batches of keys keep reading small pieces of it from disk. An
    /// iteration in key order does that to rows in revision order.
    pub(crate) fn count_scattered_read(&self) {
        let count = self.scattered_reads.fetch_add(1, Ordering::Relaxed);
        let break_even = MIN_SCATTERED_READS.max(self.len() / WARM_UP_BYTES);
        if let Some(step) = count.checked_sub(break_even) {
            let start = step.saturating_mul(WARM_UP_BYTES);
            self.will_need(start..start.saturating_add(WARM_UP_BYTES));
        }
    }

    /// Like [`read`](Self::read), and also reads ahead if this thread is moving through the file.
    pub(crate) fn read_on(&self, offset: u64, len: usize, pattern: Pattern) -> Result<Buf<'_>> {
        if let Some((map, range)) = self.advisable(offset, len) {
            read_ahead::follow(map, range, pattern);
        }
        self.read(offset, len)
    }

    /// Bytes that may be read.
    pub(crate) fn len(&self) -> u64 {
        self.len.load(Ordering::Acquire)
    }

    /// So much is whole and durable.
    pub(crate) fn set_len(&self, len: u64) {
        self.len.store(len, Ordering::Release);
    }

    fn mapped(&self, offset: u64, len: usize) -> Option<&[u8]> {
        let Source::Map(map) = &self.source else {
            return None;
        };
        if offset.checked_add(len as u64)? > self.len() {
            return None;
        }
        map.slice(usize::try_from(offset).ok()?, len)
    }

    /// Exactly `len` bytes at `offset`.
    pub(crate) fn read(&self, offset: u64, len: usize) -> Result<Buf<'_>> {
        cached::check(
            |starts_read| match (&self.source, usize::try_from(offset)) {
                (Source::Map(map), Ok(at)) => {
                    // A range past the end is an error, which needs no disk.
                    self.mapped(offset, len)?;
                    map.first_uncached(at, len, starts_read).map(Miss::Page)
                }
                _ => Some(Miss::Unknown),
            },
        )?;
        if let Some(bytes) = self.mapped(offset, len) {
            if read_ahead::spans_pages(offset, len)
                && let Some((map, range)) = self.advisable(offset, len)
            {
                read_ahead::load(map, range);
            }
            return Ok(Buf::Lent(bytes));
        }
        let Source::Handle(handle) = &self.source else {
            return Err(self.past_end(offset, len));
        };
        if offset.saturating_add(len as u64) > self.len() {
            return Err(self.past_end(offset, len));
        }
        let mut buf = vec![0; len];
        match handle.read_exact_at(&mut buf, offset) {
            Ok(()) => Ok(Buf::Kept(buf.into())),
            Err(e) if e.kind() == std::io::ErrorKind::UnexpectedEof => {
                Err(self.past_end(offset, len))
            }
            Err(e) => Err(Error::io("read", &self.path, e)),
        }
    }

    pub(crate) const fn place(&self, offset: u64) -> Place {
        let file = self.number;
        Place { file, offset }
    }

    /// Verifies the checksum of the block that was read at `offset`.
    pub(crate) fn verify(&self, block: &[u8], offset: u64, what: &'static str) -> Result<()> {
        verify(block, self.place(offset)).map_err(|(found, expected)| {
            let (expected, found) = (format!("{expected:#010x}"), format!("{found:#010x}"));
            self.corrupt(offset, what, expected, found)
        })
    }

    /// The locations of the dictionary, at the start and the end of the file. They are empty if it has none.
    pub(crate) fn dictionary_copies(&self) -> [Range<u64>; 2] {
        let span = u64::from(self.dictionary_span);
        [DICTIONARY_OFFSET, self.len().saturating_sub(span)].map(|start| start..start + span)
    }

    /// Reads and verifies one copy of the dictionary.
    pub(crate) fn read_dictionary(&self, copy: Range<u64>) -> Result<Vec<u8>> {
        let offset = copy.start;
        let header = Header::read(&self.read(offset, HEADER_LEN)?, self.place(offset))
            .filter(|header| header.kind == Kind::Dictionary && header.span() == copy.end - offset)
            .ok_or_else(|| self.corrupt(offset, "dictionary", "a valid header", "invalid data"))?;
        let mut block = self.read(offset, header.block_len())?.to_vec();
        self.verify(&block, offset, "dictionary checksum")?;
        Ok(block.split_off(HEADER_LEN))
    }

    /// Bytes that stay valid however long they are kept; the file, with its name or without, stays with them.
    pub(crate) fn lend(self: &Arc<Self>, offset: u64, len: usize) -> Bytes {
        Bytes::from_owner(Loan {
            file: Arc::clone(self),
            offset,
            len,
        })
    }

    /// What this file has at a place is not what its format demands.
    pub(crate) fn corrupt(
        &self,
        offset: u64,
        what: &'static str,
        expected: impl Display,
        found: impl Display,
    ) -> Error {
        corrupt(&self.path, offset, what, expected, found)
    }

    fn past_end(&self, offset: u64, len: usize) -> Error {
        let expected = format!("at least {} bytes", offset.saturating_add(len as u64));
        self.corrupt(
            offset,
            "file length",
            expected,
            format!("{} bytes", self.len()),
        )
    }
}

/// The number in a file's name, and whether it is a log: `00000000000000ff.log`, `00000000000000ff.run`.
pub(crate) fn parse_name(name: &str) -> Option<(u64, bool)> {
    let (digits, extension) = name.split_once('.')?;
    let is_log = match extension {
        "log" => true,
        "run" => false,
        _ => return None,
    };
    let number = u64::from_str_radix(digits, 16).ok()?;
    (file_name(number, is_log) == name).then_some((number, is_log))
}

/// The name of a file.
pub(crate) fn file_name(number: u64, is_log: bool) -> String {
    let extension = if is_log { "log" } else { "run" };
    format!("{number:016x}.{extension}")
}

/// Where a file stands.
pub(crate) fn file_path(dir: &Path, number: u64, is_log: bool) -> PathBuf {
    dir.join(file_name(number, is_log))
}
