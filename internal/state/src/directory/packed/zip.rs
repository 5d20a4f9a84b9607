//! Reads a zip archive that has one file, as PKWARE's APPNOTE.TXT specifies it.
//!
//! Sizes come from the central directory, because a streaming writer such as Go's leaves them out of the local header.
use std::fs::File;
use std::io::{self, BufRead, Read, Seek as _, SeekFrom};

use flate2::Crc;
use flate2::bufread::DeflateDecoder;

const LOCAL_HEADER: &[u8] = b"PK\x03\x04";
const DIRECTORY_ENTRY: &[u8] = b"PK\x01\x02";
const END: &[u8] = b"PK\x05\x06";
const ZIP64_END: &[u8] = b"PK\x06\x06";
const ZIP64_LOCATOR: &[u8] = b"PK\x06\x07";

const END_BYTES: usize = 22;
const LOCATOR_BYTES: usize = 20;
/// The locator, the end record and the longest comment.
const TAIL_BYTES: u64 = 20 + 22 + 0xffff;
/// The ID of the extra field that has the values over 32 bits.
const ZIP64_FIELD: u64 = 1;

const STORED: u64 = 0;
const DEFLATED: u64 = 8;

#[derive(Debug)]
pub(super) struct Entry {
    is_encrypted: bool,
    method: u64,
    crc: u64,
    bytes: u64,
    compressed_bytes: u64,
    /// That of the local header.
    offset: u64,
}

impl Entry {
    /// Finds the archive's only file, and moves the position of `file` to its data. Directories are ignored.
    pub(super) fn only(mut file: &File) -> io::Result<Self> {
        let (count, offset) = directory(file)?;
        file.seek(SeekFrom::Start(offset))?;
        let mut files = Vec::new();
        for _ in 0..count {
            files.extend(Self::read(file)?);
        }
        let [entry] = <[Self; 1]>::try_from(files).map_err(|files| {
            io::Error::other(format!(
                "the zip archive has {} files instead of one; extract the snapshot with unzip",
                files.len()
            ))
        })?;
        file.seek(SeekFrom::Start(entry.offset))?;
        let header = record(file, LOCAL_HEADER, 30)?;
        let name_and_extra = number(&header, 26, 2)? + number(&header, 28, 2)?;
        file.seek(SeekFrom::Current(name_and_extra.cast_signed()))?;
        Ok(entry)
    }

    /// Reads an entry of the central directory. Returns `None` for a directory.
    fn read(file: &File) -> io::Result<Option<Self>> {
        let header = record(file, DIRECTORY_ENTRY, 46)?;
        let field = |at, len| number(&header, at, len);
        let name = record(file, b"", field(28, 2)?)?;
        let extra = record(file, b"", field(30, 2)?)?;
        let _comment = record(file, b"", field(32, 2)?)?;
        let mut wide = zip64_field(&extra)?.chunks(8);
        let mut wide_field = |at| match field(at, 4)? {
            0xffff_ffff => number(wide.next().unwrap_or_default(), 0, 8),
            value => Ok(value),
        };
        let entry = Self {
            is_encrypted: field(8, 2)? & 1 != 0,
            method: field(10, 2)?,
            crc: field(16, 4)?,
            // The extra field has them in this order.
            bytes: wide_field(24)?,
            compressed_bytes: wide_field(20)?,
            offset: wide_field(42)?,
        };
        Ok((!name.ends_with(b"/")).then_some(entry))
    }

    /// Decompresses `input`, which is at the entry's data. The last read fails if the checksum is wrong.
    pub(super) fn reader<'a>(self, input: impl BufRead + 'a) -> io::Result<impl Read + 'a> {
        let input = input.take(self.compressed_bytes);
        let unsupported = |what: &str| {
            io::Error::other(format!(
                "the zip archive {what}; extract the snapshot with unzip"
            ))
        };
        let content: Box<dyn Read + 'a> = match self.method {
            _ if self.is_encrypted => return Err(unsupported("is encrypted")),
            STORED => Box::new(input),
            DEFLATED => Box::new(DeflateDecoder::new(input)),
            other => return Err(unsupported(&format!("uses compression method {other}"))),
        };
        Ok(Verified {
            content,
            entry: self,
            crc: Crc::new(),
            bytes: 0,
        })
    }
}

struct Verified<'a> {
    content: Box<dyn Read + 'a>,
    entry: Entry,
    crc: Crc,
    bytes: u64,
}

impl Read for Verified<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.content.read(buffer)?;
        self.crc.update(&buffer[..read]);
        self.bytes += read as u64;
        let is_end = read == 0 && !buffer.is_empty();
        if is_end && (self.bytes, self.crc.sum().into()) != (self.entry.bytes, self.entry.crc) {
            return Err(corrupt("its file does not match the checksum"));
        }
        Ok(read)
    }
}

/// The number of entries in the central directory, and its offset.
fn directory(mut file: &File) -> io::Result<(u64, u64)> {
    let len = file.metadata()?.len();
    file.seek(SeekFrom::Start(len.saturating_sub(TAIL_BYTES)))?;
    let tail = record(file, b"", len.min(TAIL_BYTES))?;
    let end = tail.windows(END_BYTES).rposition(|it| it.starts_with(END));
    let (before, end) = tail.split_at(end.ok_or(io::ErrorKind::UnexpectedEof)?);
    match before.last_chunk::<LOCATOR_BYTES>() {
        Some(locator) if locator.starts_with(ZIP64_LOCATOR) => {
            file.seek(SeekFrom::Start(number(locator, 8, 8)?))?;
            let end = record(file, ZIP64_END, 56)?;
            Ok((number(&end, 32, 8)?, number(&end, 48, 8)?))
        }
        _ => Ok((number(end, 10, 2)?, number(end, 16, 4)?)),
    }
}

/// Empty if there is none.
fn zip64_field(mut extra: &[u8]) -> io::Result<&[u8]> {
    while let Some((header, rest)) = extra.split_first_chunk::<4>() {
        let len = u16::from_le_bytes([header[2], header[3]]);
        let Some((data, rest)) = rest.split_at_checked(len.into()) else {
            break;
        };
        if number(header, 0, 2)? == ZIP64_FIELD {
            return Ok(data);
        }
        extra = rest;
    }
    Ok(&[])
}

/// Reads `len` bytes that start with `signature`.
fn record(file: &File, signature: &[u8], len: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(len).read_to_end(&mut bytes)?;
    if bytes.len() as u64 != len || !bytes.starts_with(signature) {
        return Err(corrupt("a header is missing"));
    }
    Ok(bytes)
}

/// The little-endian number in the `len` bytes at `at`.
fn number(bytes: &[u8], at: usize, len: usize) -> io::Result<u64> {
    let bytes = bytes.get(at..at + len);
    let bytes = bytes.ok_or_else(|| corrupt("a header is too short"))?;
    Ok(bytes
        .iter()
        .rfold(0, |sum, byte| sum << 8 | u64::from(*byte)))
}

fn corrupt(cause: &str) -> io::Error {
    io::Error::other(format!("the zip archive is corrupt: {cause}"))
}
