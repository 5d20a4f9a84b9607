//! Reading files that commits are appended to, as far as they are whole.
//!
//! Used by the recovery for logs and for the manifest.
//!
//! # Failure model
//! A commit is there when all its blocks are, the last of which says so. What follows the last whole commit is either
//! nothing, or a commit that was never acknowledged: then the next one never began. So if anything of a later commit
//! stands behind the place where reading ends, that place is damaged, and nothing is cut off.
use std::sync::Arc;

use varve_backend::{Error, ErrorKind, Result, Stamp};
use varve_vfs::File;

use crate::file::{Buf, DataFile};
use crate::format::block::{ALIGN, Blocks, HEADER_LEN, Header, Kind, Place, verify};
use crate::format::wire::{Reader, put_counted, put_u32, put_u64};

#[cfg(test)]
mod tests;

/// The format version of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Format {
    #[default]
    V1 = 1,
    /// A sorted file with a dictionary, or a manifest that lists one.
    V2 = 2,
}

impl Format {
    /// The version in the verified header of `file`. A later one is not corruption, so that nothing tries to repair it.
    pub(crate) fn of(file: &DataFile, header: &Header) -> Result<Self> {
        match header.count {
            0 => Err(file.corrupt(0, "format version", "1 or 2", 0)),
            1 => Ok(Self::V1),
            2 => Ok(Self::V2),
            _ => {
                let what = "LSM format versions above 2; use a newer release";
                Err(ErrorKind::Unsupported { what }.into())
            }
        }
    }
}

/// Bytes looked at together behind the end.
const WINDOW: usize = 1 << 20;

/// The first block of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) format: Format,
    /// Number of the log before this one; 0 if there is none.
    pub(crate) previous: u64,
    /// How many commits that one has.
    pub(crate) previous_commits: u32,
    /// The store's stamp when this log began.
    pub(crate) stamp: Option<Stamp>,
}

impl Head {
    /// The block, for the file of this number.
    pub(crate) fn encode(self, file: u64) -> Vec<u8> {
        let mut blocks = Blocks::new(Vec::new(), Place { file, offset: 0 }, 0);
        self.begin(&mut blocks);
        blocks.finish()
    }

    /// Begins a file with it.
    pub(crate) fn begin(self, blocks: &mut Blocks) {
        blocks.begin(Kind::Head, 0, self.format as u32);
        put_u64(blocks.body(), self.previous);
        put_u32(blocks.body(), self.previous_commits);
        if let Some(stamp) = self.stamp {
            put_counted(blocks.body(), stamp.as_bytes());
        }
    }

    pub(crate) fn decode(format: Format, body: &[u8]) -> Option<Self> {
        let mut body = Reader::new(body);
        Some(Self {
            format,
            previous: body.u64()?,
            previous_commits: body.u32()?,
            stamp: body.counted().and_then(Stamp::new),
        })
    }
}

/// Ends a commit with its stamp, in a `buckets` block without items. Releases without stamps skip its body.
pub(crate) fn put_stamp(blocks: &mut Blocks, stamp: Stamp) {
    blocks.begin(Kind::Buckets, 0, 0);
    put_counted(blocks.body(), stamp.as_bytes());
}

/// A block of a commit.
#[derive(Debug)]
pub(crate) struct Record<'a> {
    pub(crate) header: Header,
    pub(crate) offset: u64,
    bytes: Buf<'a>,
}

impl<'a> Record<'a> {
    /// A block whose checksum the caller has verified. `bytes` includes the header.
    pub(crate) const fn new(header: Header, offset: u64, bytes: Buf<'a>) -> Self {
        Self {
            header,
            offset,
            bytes,
        }
    }

    pub(crate) fn body(&self) -> &[u8] {
        self.bytes.get(HEADER_LEN..).unwrap_or_default()
    }

    /// The stamp of the commit that ends with this block.
    pub(crate) fn stamp(&self) -> Option<Stamp> {
        let header = &self.header;
        let is_stamp = header.is_last && header.kind == Kind::Buckets && header.count == 0;
        let bytes = Reader::new(self.body()).counted().filter(|_| is_stamp);
        bytes.and_then(Stamp::new)
    }
}

/// The zeros at the end of a log, which may be a hole. Reading a hole through a map allocates a page on tmpfs, and
/// raises SIGBUS if that is full.
#[derive(Debug)]
pub(crate) struct ZeroTail {
    pub(crate) start: u64,
    unmapped: DataFile,
}

impl ZeroTail {
    pub(crate) fn find(file: &DataFile, handle: &Arc<dyn File>) -> Result<Self> {
        const STEP: usize = 64 << 10;
        let unmapped = DataFile::new(file.number, file.path.clone(), handle, file.len(), None)?;
        let mut start = file.len();
        while start > 0 {
            let len = usize::try_from(start).map_or(STEP, |left| left.min(STEP));
            start -= len as u64;
            let bytes = unmapped.read(start, len)?;
            // The fold has no early exit, so it uses vector instructions.
            if bytes.iter().fold(0, |any, byte| any | byte) != 0
                && let Some(last) = bytes.iter().rposition(|byte| *byte != 0)
            {
                start += last as u64 + 1;
                break;
            }
        }
        Ok(Self { start, unmapped })
    }
}

/// Why reading ended.
#[derive(Debug)]
struct Stop {
    offset: u64,
    what: &'static str,
    expected: String,
    found: String,
}

#[derive(Debug)]
pub(crate) struct Log<'a> {
    file: &'a DataFile,
    zeros: Option<&'a ZeroTail>,
    /// Behind the last whole commit.
    pub(crate) end: u64,
    /// Where the last whole commit begins.
    pub(crate) last: u64,
    /// Number of the last whole commit.
    pub(crate) commits: u32,
    stop: Option<Stop>,
}

impl<'a> Log<'a> {
    /// Begins behind the head; `None` if the file was never finished being created.
    pub(crate) fn open(file: &'a DataFile) -> Result<Option<(Self, Head)>> {
        Self::open_with(file, None)
    }

    /// The same for a file that may be mapped, if `zeros` is given.
    pub(crate) fn open_with(
        file: &'a DataFile,
        zeros: Option<&'a ZeroTail>,
    ) -> Result<Option<(Self, Head)>> {
        let mut log = Self {
            file,
            zeros,
            end: 0,
            last: 0,
            commits: 0,
            stop: None,
        };
        let Some(record) = log.record(0)? else {
            log.refuse_later(0)?;
            return Ok(None);
        };
        let head = match record.header.kind {
            Kind::Head => Head::decode(Format::of(file, &record.header)?, record.body()),
            _ => None,
        };
        let Some(head) = head else {
            return Err(file.corrupt(0, "first block", "a file header", "another"));
        };
        log.end = record.header.span();
        log.last = log.end;
        Ok(Some((log, head)))
    }

    /// The next whole commit; `None` behind the last one.
    pub(crate) fn next(&mut self) -> Result<Option<Vec<Record<'a>>>> {
        let mut at = self.end;
        let mut records = Vec::new();
        while let Some(record) = self.record(at)? {
            let header = record.header;
            if header.commit != self.commits.wrapping_add(1) {
                // The index behind the commits of a closed log, or remains.
                self.stop = None;
                return Ok(None);
            }
            at += header.span();
            records.push(record);
            if header.is_last {
                self.last = self.end;
                self.end = at;
                self.commits = header.commit;
                return Ok(Some(records));
            }
        }
        Ok(None)
    }

    fn read(&self, offset: u64, len: usize) -> Result<Buf<'a>> {
        match self.zeros {
            Some(zeros) if offset.saturating_add(len as u64) > zeros.start => {
                zeros.unmapped.read(offset, len)
            }
            _ => self.file.read(offset, len),
        }
    }

    /// The block at a place, if there is a whole one.
    fn record(&mut self, offset: u64) -> Result<Option<Record<'a>>> {
        self.stop = None;
        let left = self.file.len().saturating_sub(offset);
        let stop = |what, expected, found| {
            Some(Stop {
                offset,
                what,
                expected,
                found,
            })
        };
        if left < HEADER_LEN as u64 {
            self.stop = stop(
                "block",
                format!("{HEADER_LEN} bytes"),
                format!("{left} bytes"),
            );
            return Ok(None);
        }
        let place = Place {
            file: self.file.number,
            offset,
        };
        let head = self.read(offset, HEADER_LEN)?;
        let Some(header) = Header::read(&head, place) else {
            let found = if head.iter().all(|byte| *byte == 0) {
                "zeros"
            } else {
                "invalid data"
            };
            self.stop = stop(
                "block header",
                "a valid header for this file and offset".into(),
                found.into(),
            );
            return Ok(None);
        };
        if left < header.span() {
            let expected = format!("{} bytes", header.span());
            self.stop = stop("block", expected, format!("{left} bytes"));
            return Ok(None);
        }
        let bytes = self.read(offset, header.block_len())?;
        if let Err((found, expected)) = verify(&bytes, place) {
            let (expected, found) = (format!("{expected:#010x}"), format!("{found:#010x}"));
            self.stop = stop("block checksum", expected, found);
            return Ok(None);
        }
        Ok(Some(Record {
            header,
            offset,
            bytes,
        }))
    }

    /// What is wrong where reading ended.
    pub(crate) fn damage(&self) -> Error {
        match &self.stop {
            Some(stop) => self
                .file
                .corrupt(stop.offset, stop.what, &stop.expected, &stop.found),
            None => {
                let expected = format!("commit {}", self.commits.wrapping_add(1));
                self.file.corrupt(self.end, "block", expected, "another")
            }
        }
    }

    /// Makes sure that only the remains of one commit follow. An error names the place that is damaged.
    pub(crate) fn check_tail(&self) -> Result<()> {
        self.refuse_later(self.commits.saturating_add(1))
    }

    /// Fails if a block of a later commit than `commit` stands behind the end.
    fn refuse_later(&self, commit: u32) -> Result<()> {
        let mut at = self.end;
        while at + HEADER_LEN as u64 <= self.file.len() {
            let left = usize::try_from(self.file.len() - at).unwrap_or(usize::MAX);
            let window = self.read(at, left.min(WINDOW))?;
            let mut in_window = 0;
            while let Some(head) = window.get(in_window..in_window + HEADER_LEN) {
                let offset = at + in_window as u64;
                if head[6] != 0 && self.is_later(head, offset, commit)? {
                    return Err(self.damage());
                }
                in_window += 8;
            }
            at += in_window as u64;
        }
        Ok(())
    }

    fn is_later(&self, head: &[u8], offset: u64, commit: u32) -> Result<bool> {
        let place = Place {
            file: self.file.number,
            offset,
        };
        let is_later = Header::plausible(head).is_some_and(|h| h.commit > commit);
        let Some(header) = Header::read(head, place).filter(|_| is_later) else {
            return Ok(false);
        };
        if offset + header.block_len() as u64 > self.file.len() {
            return Ok(false);
        }
        let block = self.read(offset, header.block_len())?;
        Ok(verify(&block, place).is_ok())
    }
}

const _: () = assert!(ALIGN == 8, "the search behind the end goes in steps of 8");
