//! Values that are compressed one by one, with their file's dictionary.
//!
//! Keys stay uncompressed, so a search or a deletion decompresses nothing, and a lookup only the value that it returns.
//!
//! # Layout
//! A stored value is its length (varint), then a zstd frame without the magic number. After a length of 0, the value
//! follows uncompressed.
use std::fmt;

use zstd::bulk::Compressor;
use zstd::zstd_safe::{CParameter, DDict, MAGICNUMBER, compress_bound};

use crate::format::block::Encoding;
use crate::format::packed::{MAX_BYTES, with_decoder};
use crate::format::wire::{Reader, put_varint};

#[cfg(test)]
mod tests;

const MAGIC: [u8; 4] = MAGICNUMBER.to_le_bytes();
/// A shorter value gains less than a frame's overhead.
const MIN_BYTES: u32 = 24;
/// Frames up to this size are assembled on the stack.
const STACK_BYTES: usize = 512;

/// A stored value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stored<'a> {
    Plain(&'a [u8]),
    Compressed { len: usize, frame: &'a [u8] },
}

impl<'a> Stored<'a> {
    /// Parses the value of a pair in a block with this encoding.
    #[inline]
    pub(crate) fn new(bytes: &'a [u8], encoding: Encoding) -> Option<Self> {
        match encoding {
            Encoding::Plain | Encoding::Packed => Some(Self::Plain(bytes)),
            Encoding::Values => Self::parse(bytes),
        }
    }

    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let len = reader.varint().filter(|len| *len <= MAX_BYTES)?;
        Some(match (usize::try_from(len).ok()?, reader.rest()) {
            (0, value) => Self::Plain(value),
            (len, frame) => Self::Compressed { len, frame },
        })
    }

    /// The value's length after decompression.
    pub(crate) const fn len(self) -> usize {
        match self {
            Self::Plain(value) => value.len(),
            Self::Compressed { len, .. } => len,
        }
    }
}

/// A dictionary that is ready for decompression.
pub(crate) struct Dictionary {
    bytes: Box<[u8]>,
    tables: DDict<'static>,
}

impl fmt::Debug for Dictionary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Dictionary({} bytes)", self.bytes.len())
    }
}

impl Dictionary {
    /// `None` if zstd rejects the bytes.
    pub(crate) fn new(bytes: &[u8]) -> Option<Self> {
        Some(Self {
            tables: DDict::try_create(bytes)?,
            bytes: bytes.into(),
        })
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Replaces the contents of `out` with the value. `None` if the frame is invalid.
    pub(crate) fn decode(&self, stored: Stored<'_>, out: &mut Vec<u8>) -> Option<()> {
        out.clear();
        out.reserve_exact(stored.len());
        let (len, frame) = match stored {
            Stored::Plain(value) => {
                out.extend_from_slice(value);
                return Some(());
            }
            Stored::Compressed { len, frame } => (len, frame),
        };
        let (mut stack, mut heap) = ([0; STACK_BYTES], Vec::new());
        let whole = stack.get_mut(..MAGIC.len() + frame.len());
        let whole = whole.unwrap_or_else(|| {
            heap.resize(MAGIC.len() + frame.len(), 0);
            &mut heap
        });
        whole[..MAGIC.len()].copy_from_slice(&MAGIC);
        whole[MAGIC.len()..].copy_from_slice(frame);
        let found =
            with_decoder(|decoder| decoder.decompress_using_ddict(out, whole, &self.tables));
        (found == Ok(len)).then_some(())
    }
}

/// Compresses values with one dictionary.
pub(crate) struct ValuePacker {
    dictionary: Box<[u8]>,
    context: Compressor<'static>,
    frame: Vec<u8>,
    stored: Vec<u8>,
}

impl fmt::Debug for ValuePacker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ValuePacker({} bytes)", self.dictionary.len())
    }
}

impl ValuePacker {
    pub(crate) fn new(dictionary: &[u8], level: i32) -> Option<Self> {
        let mut context = Compressor::with_dictionary(level, dictionary).ok()?;
        for flag in [CParameter::DictIdFlag, CParameter::ContentSizeFlag] {
            context.set_parameter(flag(false)).ok()?;
        }
        Some(Self {
            dictionary: dictionary.into(),
            context,
            frame: Vec::new(),
            stored: Vec::new(),
        })
    }

    pub(crate) fn dictionary(&self) -> &[u8] {
        &self.dictionary
    }

    /// The stored form of a value, which is compressed if that saves an eighth.
    pub(crate) fn pack(&mut self, value: &[u8]) -> &[u8] {
        let len = self.compress(value);
        self.stored.clear();
        put_varint(&mut self.stored, len.unwrap_or(0));
        let rest = len.map_or(value, |_| &self.frame[MAGIC.len()..]);
        self.stored.extend_from_slice(rest);
        &self.stored
    }

    /// The result of the latest call to [`pack`](Self::pack).
    pub(crate) fn latest(&self) -> &[u8] {
        &self.stored
    }

    /// Returns the value's length if `frame` is worth storing.
    fn compress(&mut self, value: &[u8]) -> Option<u32> {
        let len = u32::try_from(value.len()).ok();
        let len = len.filter(|len| (MIN_BYTES..=MAX_BYTES).contains(len))?;
        self.frame.clear();
        self.frame.reserve(compress_bound(value.len()));
        let size = self.context.compress_to_buffer(value, &mut self.frame);
        (size.ok()? <= value.len() / 8 * 7).then_some(len)
    }
}
