//! Bytes of a file of entries. Numbers are little endian.
//!
//! | offset | bytes | |
//! |---|---|---|
//! | 0 | 8 | `VARVELOG` |
//! | 8 | 4 | version, 1 |
//! | 12 | | frames, up to the end |
//!
//! | frame | bytes | |
//! |---|---|---|
//! | 0 | 4 | length of the body |
//! | 4 | 4 | CRC-32C of all bodies up to and including this one |
//! | 8 | 8 | body: when its entries were applied, in milliseconds since 1970 |
//! | 16 | | body: entries, each with its length (4 bytes) before it, as `raftpb.Entry` |
//!
//! That a file is whole follows from its name, which says what the last entry is.
#![deny(clippy::indexing_slicing, clippy::as_conversions)]

use bytes::{Buf as _, BufMut as _, Bytes};
use varve_proto::prost::Message as _;
use varve_proto::raftpb::Entry;

const MAGIC: &[u8; 8] = b"VARVELOG";
const VERSION: u32 = 1;
const HEADER_BYTES: usize = 12;
const FRAME_HEADER_BYTES: usize = 8;

/// Puts a file together.
#[derive(Debug)]
pub(super) struct Writer {
    bytes: Vec<u8>,
    crc: u32,
}

/// A frame's entries are too many for its length field.
#[derive(Debug, thiserror::Error)]
#[error("a batch of entries exceeds the 4 GiB frame limit")]
pub(super) struct TooLong;

impl Writer {
    pub(super) fn new() -> Self {
        let mut bytes = Vec::new();
        bytes.put_slice(MAGIC);
        bytes.put_u32_le(VERSION);
        Self { bytes, crc: 0 }
    }

    /// Adds entries that were applied at the same time.
    pub(super) fn frame(&mut self, time_ms: u64, entries: &[Entry]) -> Result<(), TooLong> {
        let mut body = Vec::new();
        body.put_u64_le(time_ms);
        for entry in entries {
            let len = u32::try_from(entry.encoded_len()).map_err(|_| TooLong)?;
            body.put_u32_le(len);
            // A Vec takes everything.
            entry.encode(&mut body).map_err(|_| TooLong)?;
        }
        let len = u32::try_from(body.len()).map_err(|_| TooLong)?;
        self.crc = crc32c::crc32c_append(self.crc, &body);
        self.bytes.put_u32_le(len);
        self.bytes.put_u32_le(self.crc);
        self.bytes.put_slice(&body);
        Ok(())
    }

    pub(super) fn finish(self) -> Vec<u8> {
        self.bytes
    }
}

/// Reads a file frame by frame.
#[derive(Debug)]
pub(super) struct Reader {
    rest: Bytes,
    crc: u32,
    offset: u64,
}

/// What is wrong with a file, and where.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Fault {
    pub(super) offset: u64,
    pub(super) what: String,
}

impl Reader {
    pub(super) fn new(mut bytes: Bytes) -> Result<Self, Fault> {
        let fault = |offset, what: &str| Fault {
            offset,
            what: what.to_owned(),
        };
        if !bytes.starts_with(MAGIC) {
            return Err(fault(0, "missing VARVELOG signature"));
        }
        if bytes.len() < HEADER_BYTES {
            return Err(fault(8, "truncated file header"));
        }
        bytes.advance(MAGIC.len());
        let version = bytes.get_u32_le();
        if version != VERSION {
            let what = format!("expected version {VERSION}, found {version}");
            return Err(fault(8, &what));
        }
        Ok(Self {
            rest: bytes,
            crc: 0,
            offset: 12,
        })
    }

    /// Where the next frame begins.
    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    /// The next frame's time and entries; `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<(u64, Vec<Entry>)>, Fault> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let offset = self.offset;
        let fault = |what: &str| Fault {
            offset,
            what: what.to_owned(),
        };
        if self.rest.len() < FRAME_HEADER_BYTES {
            return Err(fault("truncated frame header"));
        }
        let (len, crc) = (self.rest.get_u32_le(), self.rest.get_u32_le());
        let body_len = usize::try_from(len).unwrap_or(usize::MAX);
        if self.rest.len() < body_len {
            let found = self.rest.len();
            return Err(fault(&format!(
                "truncated frame: expected {len} bytes, found {found}"
            )));
        }
        let mut body = self.rest.split_to(body_len);
        let found = crc32c::crc32c_append(self.crc, &body);
        if found != crc {
            return Err(fault(&format!(
                "expected checksum {crc:08x}, found {found:08x}"
            )));
        }
        self.crc = crc;
        self.offset = offset + 8 + u64::from(len);
        let malformed = || fault("failed to decode entries");
        let time_ms = body.try_get_u64_le().map_err(|_| malformed())?;
        let mut entries = Vec::new();
        while !body.is_empty() {
            let len = body.try_get_u32_le().map_err(|_| malformed())?;
            let len = usize::try_from(len).unwrap_or(usize::MAX);
            if body.len() < len {
                return Err(malformed());
            }
            let entry = Entry::decode(body.split_to(len)).map_err(|_| malformed())?;
            entries.push(entry);
        }
        Ok(Some((time_ms, entries)))
    }
}

#[cfg(test)]
mod tests;
