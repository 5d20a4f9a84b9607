//! Encodes and decodes log segments.
#![deny(clippy::indexing_slicing, clippy::as_conversions)]

use std::io::{self, BufWriter, Write};

use bytes::{Buf as _, BufMut as _, Bytes};
use varve_proto::prost::Message as _;
use varve_proto::raftpb::Entry;

const MAGIC: &[u8; 8] = b"VARVELOG";
const VERSION: u32 = 2;
const BUFFER_BYTES: usize = 256 << 10;

/// Consecutive entries that were applied together. Never empty.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Batch {
    /// The entries were committed at or before this Unix time.
    pub(crate) applied_ms: u64,
    /// No client had seen them before this Unix time; 0 if unknown.
    pub(crate) earliest_ms: u64,
    /// The store's revision after them; 0 if unknown.
    pub(crate) revision: i64,
    pub(crate) entries: Vec<Entry>,
}

impl Batch {
    pub(crate) fn first_index(&self) -> u64 {
        self.entries.first().map_or(0, |entry| entry.index)
    }

    pub(crate) fn last_index(&self) -> u64 {
        self.entries.last().map_or(0, |entry| entry.index)
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Corruption {
    pub(crate) offset: usize,
    pub(crate) what: String,
}

/// Streams a segment to `output`, which avoids allocating and faulting in a buffer of its size.
pub(crate) fn encode<'a>(
    batches: impl IntoIterator<Item = &'a Batch>,
    output: &mut dyn Write,
) -> io::Result<()> {
    let length = |len| {
        u32::try_from(len).map_err(|_| io::Error::other("a batch exceeds the 4 GiB frame limit"))
    };
    let mut output = BufWriter::with_capacity(BUFFER_BYTES, output);
    output.write_all(MAGIC)?;
    output.write_all(&VERSION.to_le_bytes())?;
    let (mut body, mut crc) = (Vec::new(), 0);
    for batch in batches {
        body.clear();
        body.put_u64_le(batch.applied_ms);
        body.put_u64_le(batch.earliest_ms);
        body.put_i64_le(batch.revision);
        for entry in &batch.entries {
            body.put_u32_le(length(entry.encoded_len())?);
            entry.encode(&mut body).map_err(io::Error::other)?;
        }
        crc = crc32c::crc32c_append(crc, &body);
        output.write_all(
            [length(body.len())?, crc]
                .map(u32::to_le_bytes)
                .as_flattened(),
        )?;
        output.write_all(&body)?;
    }
    output.flush()
}

/// Decodes a segment of version 1 or 2. Only the object's name reveals a truncation between two batches.
pub(crate) fn decode(mut bytes: Bytes) -> Result<Vec<Batch>, Corruption> {
    let total = bytes.len();
    let corrupt = |offset, what: &str| Corruption {
        offset,
        what: what.to_owned(),
    };
    if take(&mut bytes, 8).is_none_or(|magic| *magic != *MAGIC) {
        return Err(corrupt(0, "missing VARVELOG signature"));
    }
    let version = bytes
        .try_get_u32_le()
        .map_err(|_| corrupt(8, "truncated header"))?;
    if !(1..=VERSION).contains(&version) {
        return Err(corrupt(8, &format!("unsupported format version {version}")));
    }
    let (mut batches, mut crc) = (Vec::new(), 0);
    while !bytes.is_empty() {
        let offset = total - bytes.len();
        let (stored_crc, body) =
            frame(&mut bytes).ok_or_else(|| corrupt(offset, "truncated frame"))?;
        crc = crc32c::crc32c_append(crc, &body);
        if crc != stored_crc {
            return Err(corrupt(offset, "checksum mismatch"));
        }
        let batch =
            batch(body, version).ok_or_else(|| corrupt(offset, "failed to decode entries"))?;
        if !batch.entries.is_empty() {
            batches.push(batch);
        }
    }
    Ok(batches)
}

fn frame(bytes: &mut Bytes) -> Option<(u32, Bytes)> {
    let len = bytes.try_get_u32_le().ok()?;
    Some((bytes.try_get_u32_le().ok()?, take(bytes, len)?))
}

fn batch(mut body: Bytes, version: u32) -> Option<Batch> {
    let applied_ms = body.try_get_u64_le().ok()?;
    let (earliest_ms, revision) = match version {
        1 => (0, 0),
        _ => (body.try_get_u64_le().ok()?, body.try_get_i64_le().ok()?),
    };
    let mut entries = Vec::new();
    while !body.is_empty() {
        let len = body.try_get_u32_le().ok()?;
        entries.push(Entry::decode(take(&mut body, len)?).ok()?);
    }
    Some(Batch {
        applied_ms,
        earliest_ms,
        revision,
        entries,
    })
}

fn take(bytes: &mut Bytes, len: u32) -> Option<Bytes> {
    let len = usize::try_from(len).ok()?;
    (len <= bytes.len()).then(|| bytes.split_to(len))
}
