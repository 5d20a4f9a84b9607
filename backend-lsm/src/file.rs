//! A file of the store for reading: mapped, or with positioned reads.
//!
//! Made when a file is created or opened; shared by every version of the store that shows something in it, on any
//! thread. The simulated disk and `mmap: false` take the positioned reads.
//!
//! # Invariants
//! 1. Bytes below [`len`](DataFile::len) never change: files are only appended to, and a log is cut only behind
//!    what was ever shown. What a slice or a `Bytes` borrows is therefore constant (docs/UNSAFE.md).
//! 2. Nothing behind that length is read.
use std::fmt::{Debug, Display};
use std::ops::{Deref, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use varve_backend::{Error, ErrorKind, Result};
use varve_vfs::{File, Map};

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
    source: Source,
    len: AtomicU64,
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
            source,
            len: AtomicU64::new(len),
        })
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
        if let Some(bytes) = self.mapped(offset, len) {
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
