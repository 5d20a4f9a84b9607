//! The block: the unit of everything on disk, with its checksum.
//!
//! Files of this engine are rows of blocks. Commits, manifests and rewrites put them together with [`Blocks`];
//! reads and the recovery take them apart with [`Header`].
//!
//! # Layout
//! A header of 24 bytes, a body, and zeros up to the next multiple of 8. Little-endian.
//!
//! | offset | bytes | field |
//! |---|---|---|
//! | 0 | 4 | CRC-32 of the place, of bytes 6 to 24 and of the body |
//! | 4 | 2 | the lower half of the CRC-32 of the place and of bytes 6 to 24 |
//! | 6 | 1 | kind ([`Kind`]) |
//! | 7 | 1 | flags: 1 the last block of its commit, 2 the body is compressed, or 4 each value is |
//! | 8 | 4 | bytes of the body |
//! | 12 | 4 | how many things the body holds |
//! | 16 | 4 | number of the bucket; 0 where no bucket is concerned |
//! | 20 | 4 | number of the commit in this file, from 1; 0 for what belongs to none |
//!
//! The place is the number of the file and the offset of the block, 8 bytes each. So a block that was copied to
//! another place, by a program or inside of a value, is none there.
//!
//! # Invariants
//! 1. A header whose own check holds has a length that can be followed, even if the body is damaged.
use byteorder::{ByteOrder, LittleEndian};
use crc32fast::Hasher;

use crate::format::wire::u32_at;

/// Bytes of a header.
pub(crate) const HEADER_LEN: usize = 24;
/// Where blocks may begin.
pub(crate) const ALIGN: u64 = 8;

const LAST: u8 = 1;

/// How the body of a `Pairs` block is stored. The number is its flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Plain = 0,
    /// The body is compressed (`packed.rs`).
    Packed = 2,
    /// Each value is compressed with the file's dictionary (`values.rs`).
    Values = 4,
}

/// What a block holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The beginning of a file.
    Head,
    /// Pairs with ascending keys, read where they lie.
    Pairs,
    /// Pairs that are kept in memory until they are written to a sorted file.
    Loose,
    /// Keys that are absent from now on.
    Gone,
    /// Buckets that come and go.
    Buckets,
    /// Where the pairs of one bucket lie in this file.
    Index,
    /// The structure of the store (manifest).
    State,
    /// Which pairs of a file are dead (manifest).
    Dead,
    /// The zstd dictionary for the values of a sorted file.
    Dictionary,
}

impl Kind {
    const ALL: [Self; 9] = [
        Self::Head,
        Self::Pairs,
        Self::Loose,
        Self::Gone,
        Self::Buckets,
        Self::Index,
        Self::State,
        Self::Dead,
        Self::Dictionary,
    ];

    /// From 1: a byte that was never written is no kind.
    fn code(self) -> u8 {
        let at = Self::ALL.iter().position(|kind| *kind == self);
        at.and_then(|at| u8::try_from(at + 1).ok())
            .unwrap_or_default()
    }

    fn of(code: u8) -> Option<Self> {
        let at = usize::from(code).checked_sub(1)?;
        Self::ALL.get(at).copied()
    }
}

/// Where a block stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) file: u64,
    pub(crate) offset: u64,
}

impl Place {
    fn hasher(self) -> Hasher {
        let mut bytes = [0; 16];
        LittleEndian::write_u64(&mut bytes[..8], self.file);
        LittleEndian::write_u64(&mut bytes[8..], self.offset);
        let mut hasher = Hasher::new();
        hasher.update(&bytes);
        hasher
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) kind: Kind,
    pub(crate) is_last: bool,
    pub(crate) encoding: Encoding,
    pub(crate) len: u32,
    pub(crate) count: u32,
    pub(crate) bucket: u32,
    pub(crate) commit: u32,
}

impl Header {
    /// The header at the beginning of `bytes`, if there is one that belongs to this place.
    pub(crate) fn read(bytes: &[u8], place: Place) -> Option<Self> {
        let header = Self::plausible(bytes)?;
        let mut hasher = place.hasher();
        hasher.update(&bytes[6..HEADER_LEN]);
        let check = hasher.finalize() & 0xffff;
        (u32::from(LittleEndian::read_u16(&bytes[4..6])) == check).then_some(header)
    }

    /// The same for bytes that were checked before.
    pub(crate) fn plausible(bytes: &[u8]) -> Option<Self> {
        let bytes = bytes.get(..HEADER_LEN)?;
        let flags = bytes[7];
        let encoding = match flags & !LAST {
            0 => Encoding::Plain,
            2 => Encoding::Packed,
            4 => Encoding::Values,
            _ => return None,
        };
        Some(Self {
            kind: Kind::of(bytes[6])?,
            is_last: flags & LAST != 0,
            encoding,
            len: u32_at(bytes, 8)?,
            count: u32_at(bytes, 12)?,
            bucket: u32_at(bytes, 16)?,
            commit: u32_at(bytes, 20)?,
        })
    }

    /// Header and body, without what fills up to the next block.
    pub(crate) fn block_len(&self) -> usize {
        HEADER_LEN + usize::try_from(self.len).unwrap_or(usize::MAX - HEADER_LEN)
    }

    /// From here to the next block.
    pub(crate) fn span(&self) -> u64 {
        (HEADER_LEN as u64 + u64::from(self.len)).next_multiple_of(ALIGN)
    }

    fn write(&self, head: &mut [u8]) {
        head[6] = self.kind.code();
        head[7] = u8::from(self.is_last) * LAST + self.encoding as u8;
        LittleEndian::write_u32(&mut head[8..], self.len);
        LittleEndian::write_u32(&mut head[12..], self.count);
        LittleEndian::write_u32(&mut head[16..], self.bucket);
        LittleEndian::write_u32(&mut head[20..], self.commit);
    }
}

/// Whether header and body are what was written; what is there and what should be, if not.
pub(crate) fn verify(block: &[u8], place: Place) -> Result<(), (u32, u32)> {
    let found = u32_at(block, 0).unwrap_or_default();
    let mut hasher = place.hasher();
    hasher.update(block.get(6..).unwrap_or_default());
    let expected = hasher.finalize();
    if found == expected {
        Ok(())
    } else {
        Err((found, expected))
    }
}

/// Blocks that are put together for one write.
#[derive(Debug)]
pub(crate) struct Blocks {
    bytes: Vec<u8>,
    /// Number of the file and offset of the first byte.
    base: Place,
    commit: u32,
    open: Option<(usize, Header)>,
}

impl Blocks {
    /// Blocks of one commit that will stand at `base`; the memory of `bytes` is used.
    pub(crate) fn new(mut bytes: Vec<u8>, base: Place, commit: u32) -> Self {
        bytes.clear();
        Self {
            bytes,
            base,
            commit,
            open: None,
        }
    }

    /// Begins a block. Its body is what goes into [`body`](Self::body) before the next call.
    pub(crate) fn begin(&mut self, kind: Kind, bucket: u32, count: u32) {
        self.close(false);
        let header = Header {
            kind,
            is_last: false,
            encoding: Encoding::Plain,
            len: 0,
            count,
            bucket,
            commit: self.commit,
        };
        self.open = Some((self.bytes.len(), header));
        self.bytes.resize(self.bytes.len() + HEADER_LEN, 0);
    }

    pub(crate) fn body(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    /// Sets the encoding of the current block.
    pub(crate) fn set_encoding(&mut self, encoding: Encoding) {
        if let Some((_, header)) = &mut self.open {
            header.encoding = encoding;
        }
    }

    /// For things that are counted while they are written.
    pub(crate) fn set_count(&mut self, count: u32) {
        if let Some((_, header)) = &mut self.open {
            header.count = count;
        }
    }

    /// Where the next block will begin.
    pub(crate) fn end(&self) -> u64 {
        (self.base.offset + self.bytes.len() as u64).next_multiple_of(ALIGN)
    }

    /// Where the last block ends, without what fills up to the next.
    pub(crate) fn unpadded_end(&self) -> u64 {
        self.base.offset + self.bytes.len() as u64
    }

    /// Where the first block stands that was not handed over.
    pub(crate) fn offset(&self) -> u64 {
        self.base.offset
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Hands over the blocks so far, and where they stand, and begins anew behind them.
    pub(crate) fn hand_over<E>(
        &mut self,
        write: impl FnOnce(&[u8], u64) -> Result<(), E>,
    ) -> Result<(), E> {
        self.close(false);
        write(&self.bytes, self.base.offset)?;
        self.base.offset += self.bytes.len() as u64;
        self.bytes.clear();
        Ok(())
    }

    /// All blocks; the last one says that it is.
    pub(crate) fn finish(mut self) -> Vec<u8> {
        self.close(true);
        self.bytes
    }

    fn close(&mut self, is_last: bool) {
        let Some((start, mut header)) = self.open.take() else {
            return;
        };
        let place = Place {
            offset: self.base.offset + start as u64,
            ..self.base
        };
        header.is_last = is_last;
        header.len = u32::try_from(self.bytes.len() - start - HEADER_LEN)
            .expect("a body holds one value of less than 2 GiB, or little");
        let block = &mut self.bytes[start..];
        header.write(block);
        let (head, body) = block.split_at_mut(HEADER_LEN);
        let mut hasher = place.hasher();
        hasher.update(&head[6..]);
        let check = hasher.clone().finalize().to_le_bytes();
        head[4..6].copy_from_slice(&check[..2]);
        hasher.update(body);
        LittleEndian::write_u32(head, hasher.finalize());
        let padded = self.bytes.len().next_multiple_of(8);
        self.bytes.resize(padded, 0);
    }
}
