//! The records of `<database>.sums` (`docs/formats/btree.md`).
use std::io;
use std::path::Path;
use std::sync::Arc;

use varve_backend::{Error, Result};
use varve_vfs::File;

use super::RunChecksum;
use crate::freelist::Run;
use crate::page::corrupt;

/// Length and CRC-32 of the body.
const HEADER_LEN: usize = 8;
const TOKEN_LEN: usize = 8;
pub(super) const ENTRY_LEN: usize = 16;
/// Limits the memory for encoding a large commit.
const RECORD_ENTRIES: usize = 4096;
const READ_BYTES: usize = 32 << 10;

/// The middle of an entry whose other bytes are data. To releases without such entries, it is a run after the end of any
/// file, which they ignore.
const DATA_MARK: [u8; 2] = [0xff; 2];
/// The bytes on each side of the mark.
const HALF_LEN: usize = 7;

pub(super) const REMEDY: &str = "to accept the data without verifying it, delete that file";
pub(super) const END: &str = "the end of the file";
const TRUNCATED: &str = "a truncated record";
const WRONG_CRC: &str = "a record with a wrong CRC";

/// An entry of zero pages, which holds one word of a numbered field.
pub(super) fn field(number: u32, word: u64) -> RunChecksum {
    let run = Run {
        start: word,
        len: 0,
    };
    (run, number)
}

/// The entry's word, if it belongs to this field.
pub(super) fn word_of(number: u32, (run, found): RunChecksum) -> Option<u64> {
    (run.len == 0 && found == number).then_some(run.start)
}

fn is_data(entry: &[u8; ENTRY_LEN]) -> bool {
    entry[HALF_LEN..].starts_with(&DATA_MARK)
}

/// Identifies a record. The header keeps another record at the same offset from passing for it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Location {
    pub(super) offset: u64,
    pub(super) header: u64,
}

#[derive(Clone, Debug)]
pub(super) struct LogFile {
    pub(super) file: Arc<dyn File>,
    pub(super) path: Arc<Path>,
}

impl LogFile {
    /// Reads one record.
    pub(super) fn read_at<T>(
        &self,
        location: Location,
        decode: impl FnOnce(Record<'_>) -> T,
    ) -> Result<T> {
        let wrong = |found: &str| {
            let found = format!("{found}; {REMEDY}");
            let expected = "the record that its checkpoint refers to";
            corrupt(&self.path, location.offset, "checksum log", expected, found)
        };
        let mut reader = Reader::new(self, location.offset, 0)?;
        let expected = location.header.to_le_bytes();
        reader.fill(body_len(expected).saturating_add(HEADER_LEN))?;
        if !reader.buffer.starts_with(&expected) {
            return Err(wrong("another record"));
        }
        reader.next()?.map(decode).map_err(wrong)
    }

    pub(super) fn error(&self, op: &'static str) -> impl Fn(io::Error) -> Error {
        move |error| Error::io(op, &*self.path, error)
    }
}

fn body_len([l0, l1, l2, l3, ..]: [u8; HEADER_LEN]) -> usize {
    usize::try_from(u32::from_le_bytes([l0, l1, l2, l3])).unwrap_or(usize::MAX)
}

pub(super) struct Record<'a> {
    /// Zero in all but a commit's last record.
    pub(super) token: u64,
    entries: &'a [[u8; ENTRY_LEN]],
}

impl Record<'_> {
    /// All entries but those with data.
    pub(super) fn entries(&self) -> impl Iterator<Item = RunChecksum> {
        let decode = |&[start @ .., l0, l1, l2, l3, c0, c1, c2, c3]: &[u8; ENTRY_LEN]| {
            let run = Run {
                start: u64::from_le_bytes(start),
                len: u32::from_le_bytes([l0, l1, l2, l3]).into(),
            };
            (run, u32::from_le_bytes([c0, c1, c2, c3]))
        };
        let others = self.entries.iter().filter(|entry| !is_data(entry));
        others.map(decode)
    }

    /// The bytes of [`Writer::data`], padded with zeros.
    pub(super) fn data(&self) -> Vec<u8> {
        let mut data = Vec::with_capacity(self.entries.len() * 2 * HALF_LEN);
        for entry in self.entries.iter().filter(|entry| is_data(entry)) {
            data.extend_from_slice(&entry[..HALF_LEN]);
            data.extend_from_slice(&entry[ENTRY_LEN - HALF_LEN..]);
        }
        data
    }
}

/// Reads consecutive records.
pub(super) struct Reader<'a> {
    log: &'a LogFile,
    file_len: u64,
    /// The offset of the next record.
    pub(super) offset: u64,
    /// From `consumed` on, the bytes at `offset`.
    buffer: Vec<u8>,
    consumed: usize,
    min_read: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn at(log: &'a LogFile, offset: u64) -> Result<Self> {
        Self::new(log, offset, READ_BYTES)
    }

    fn new(log: &'a LogFile, offset: u64, min_read: usize) -> Result<Self> {
        Ok(Self {
            log,
            file_len: log.file.len().map_err(log.error("stat"))?,
            offset,
            buffer: Vec::new(),
            consumed: 0,
            min_read,
        })
    }

    /// Buffers the next `len` bytes. Returns false if the file does not have them.
    fn fill(&mut self, len: usize) -> Result<bool> {
        let left = usize::try_from(self.file_len.saturating_sub(self.offset)).unwrap_or(usize::MAX);
        let have = self.buffer.len() - self.consumed;
        if have < len && len <= left {
            self.buffer.drain(..std::mem::take(&mut self.consumed));
            self.buffer.resize(len.max(self.min_read).min(left), 0);
            let (new, at) = (&mut self.buffer[have..], self.offset + have as u64);
            let read = self.log.file.read_exact_at(new, at);
            read.map_err(self.log.error("read"))?;
        }
        Ok(len <= left)
    }

    /// The next record, or what was found instead of one.
    pub(super) fn next(&mut self) -> Result<std::result::Result<Record<'_>, &'static str>> {
        if self.offset >= self.file_len {
            return Ok(Err(END));
        }
        self.fill(HEADER_LEN)?;
        let Some(&header) = self.buffer[self.consumed..].first_chunk() else {
            return Ok(Err(TRUNCATED));
        };
        let len = body_len(header).saturating_add(HEADER_LEN);
        if !self.fill(len)? {
            return Ok(Err(TRUNCATED));
        }
        let body = &self.buffer[self.consumed..][HEADER_LEN..len];
        if crc32fast::hash(body).to_le_bytes() != header[4..] {
            return Ok(Err(WRONG_CRC));
        }
        let Some((token, entries)) = body.split_first_chunk() else {
            return Ok(Err(TRUNCATED));
        };
        self.consumed += len;
        self.offset += len as u64;
        Ok(Ok(Record {
            token: u64::from_le_bytes(*token),
            entries: entries.as_chunks().0,
        }))
    }
}

/// Writes consecutive records.
pub(super) struct Writer<'a> {
    log: &'a LogFile,
    pub(super) offset: u64,
    buffer: Vec<u8>,
}

impl<'a> Writer<'a> {
    pub(super) fn at(log: &'a LogFile, offset: u64) -> Self {
        let buffer = Vec::new();
        Self {
            log,
            offset,
            buffer,
        }
    }

    /// Writes one record without a token.
    pub(super) fn record(
        &mut self,
        entries: impl Iterator<Item = RunChecksum>,
    ) -> Result<Location> {
        self.encode(entries);
        self.write(0)
    }

    /// Writes one record without a token, which has no effect on a replay.
    pub(super) fn data(&mut self, data: &[u8]) -> Result<Location> {
        self.encode(std::iter::empty());
        for piece in data.chunks(2 * HALF_LEN) {
            let mut padded = [0; 2 * HALF_LEN];
            padded[..piece.len()].copy_from_slice(piece);
            self.buffer.extend_from_slice(&padded[..HALF_LEN]);
            self.buffer.extend_from_slice(&DATA_MARK);
            self.buffer.extend_from_slice(&padded[HALF_LEN..]);
        }
        self.write(0)
    }

    /// Writes the rest of a commit, syncs the file and returns its new end. Only the last record has the `token`.
    pub(super) fn commit(
        mut self,
        token: u64,
        entries: impl Iterator<Item = RunChecksum>,
    ) -> Result<u64> {
        let mut entries = entries.peekable();
        self.encode(entries.by_ref().take(RECORD_ENTRIES));
        while entries.peek().is_some() {
            self.write(0)?;
            self.encode(entries.by_ref().take(RECORD_ENTRIES));
        }
        self.write(token)?;
        self.log.file.sync_data().map_err(self.log.error("sync"))?;
        Ok(self.offset)
    }

    fn encode(&mut self, entries: impl Iterator<Item = RunChecksum>) {
        self.buffer.clear();
        self.buffer.resize(HEADER_LEN + TOKEN_LEN, 0);
        for (run, checksum) in entries {
            let len = u32::try_from(run.len).unwrap_or(u32::MAX);
            self.buffer.extend_from_slice(&run.start.to_le_bytes());
            self.buffer.extend_from_slice(&len.to_le_bytes());
            self.buffer.extend_from_slice(&checksum.to_le_bytes());
        }
    }

    fn write(&mut self, token: u64) -> Result<Location> {
        let (head, body) = self.buffer.split_at_mut(HEADER_LEN);
        body[..TOKEN_LEN].copy_from_slice(&token.to_le_bytes());
        let len = u32::try_from(body.len()).unwrap_or(u32::MAX);
        let header = u64::from(len) | u64::from(crc32fast::hash(body)) << 32;
        head.copy_from_slice(&header.to_le_bytes());
        let offset = self.offset;
        let written = self.log.file.write_all_at(&self.buffer, offset);
        written.map_err(self.log.error("write"))?;
        self.offset += self.buffer.len() as u64;
        Ok(Location { offset, header })
    }
}
