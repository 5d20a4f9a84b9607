//! Splits a file that may be corrupt into blocks and unreadable ranges.
//!
//! A header has its own checksum, so a block with a corrupt body still gives its bucket, its record
//! count and the next block's offset. After a corrupt header, the scan searches for the next intact
//! block. A block's checksum covers its position, so a copy inside a value never matches.
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use varve_backend::{Error, Result, Stamp};
use varve_vfs::{DynFs, OpenOptions};

use crate::file::DataFile;
use crate::format::block::{ALIGN, Encoding, HEADER_LEN, Header, Kind};
use crate::format::packed::unpack;
use crate::format::pairs::Pairs;
use crate::format::values::{Dictionary, Stored};
use crate::log::{Format, Head, Record};

/// Bytes read at a time while searching for a block.
const WINDOW: u64 = 4096;

/// A block with a valid header. Its body has not been verified.
#[derive(Clone, Copy, Debug)]
pub(super) struct Block {
    pub(super) offset: u64,
    pub(super) header: Header,
}

#[derive(Clone, Debug)]
pub(super) enum Extent {
    Block(Block),
    /// Bytes that held an unknown number of blocks.
    Invalid(Range<u64>),
}

impl Extent {
    pub(super) fn range(&self) -> Range<u64> {
        match self {
            Self::Block(block) => block.offset..block.offset + block.header.span(),
            Self::Invalid(range) => range.clone(),
        }
    }
}

#[derive(Debug)]
pub(super) struct ScannedFile {
    pub(super) data: DataFile,
    /// In file order. Trailing zeros are preallocated space and are left out.
    pub(super) extents: Vec<Extent>,
    dictionary: OnceLock<Option<Dictionary>>,
}

impl ScannedFile {
    pub(super) fn open(fs: &DynFs, path: PathBuf, number: u64) -> Result<Self> {
        let handle = fs.open(&path, OpenOptions::read_only());
        let handle: Arc<dyn varve_vfs::File> =
            handle.map_err(|e| Error::io("open", &path, e))?.into();
        let len = handle.len().map_err(|e| Error::io("stat", &path, e))?;
        let mut file = Self {
            data: DataFile::new(number, path, &handle, len, None)?,
            extents: Vec::new(),
            dictionary: OnceLock::new(),
        };
        let mut offset = 0;
        while offset < len {
            let bytes = file.data.read(offset, HEADER_LEN);
            let block = bytes.ok().and_then(|bytes| file.block_at(offset, &bytes));
            let extent = match block {
                Some(block) => Extent::Block(block),
                None => match file.invalid_range(offset) {
                    Some(range) => Extent::Invalid(range),
                    None => break,
                },
            };
            offset = extent.range().end;
            file.extents.push(extent);
        }
        Ok(file)
    }

    fn block_at(&self, offset: u64, bytes: &[u8]) -> Option<Block> {
        let header = Header::read(bytes, self.data.place(offset))?;
        Some(Block { offset, header })
    }

    /// The range from `start` to the next intact block, or `None` if only zeros follow.
    fn invalid_range(&self, start: u64) -> Option<Range<u64>> {
        let len = self.data.len();
        let mut is_zero = true;
        let mut offset = start;
        while offset < len {
            let wanted = (len - offset).min(WINDOW + HEADER_LEN as u64);
            let window = usize::try_from(wanted).ok();
            match window.and_then(|wanted| self.data.read(offset, wanted).ok()) {
                Some(window) if window.iter().all(|byte| *byte == 0) => {}
                Some(window) => {
                    is_zero = false;
                    let candidates = (offset..).zip(window.windows(HEADER_LEN)).step_by(8);
                    let mut blocks = candidates.filter_map(|(at, bytes)| self.block_at(at, bytes));
                    if let Some(block) = blocks.find(|b| b.offset > start && self.read(b).is_ok()) {
                        return Some(start..block.offset);
                    }
                }
                None => is_zero = false,
            }
            offset += WINDOW;
        }
        (!is_zero).then_some(start..len)
    }

    pub(super) fn blocks(&self) -> impl DoubleEndedIterator<Item = &Block> {
        self.extents.iter().filter_map(|extent| match extent {
            Extent::Block(block) => Some(block),
            Extent::Invalid(_) => None,
        })
    }

    /// Reads a block and verifies its checksum.
    pub(super) fn read(&self, block: &Block) -> Result<Record<'_>> {
        let bytes = self.data.read(block.offset, block.header.block_len())?;
        self.data.verify(&bytes, block.offset, "block checksum")?;
        Ok(Record::new(block.header, block.offset, bytes))
    }

    /// The key-value pairs of a `pairs` or `loose` block.
    pub(super) fn pairs(&self, block: &Block) -> Result<Vec<(Bytes, Bytes)>> {
        let record = self.read(block)?;
        let decode = || {
            let body = if block.header.encoding == Encoding::Packed {
                unpack(record.body())?
            } else {
                Bytes::copy_from_slice(record.body())
            };
            let pairs = Pairs::new(&body, block.header.count)?;
            let pair = |index| {
                let pair = pairs.get(index)?;
                let value = match Stored::new(pair.value, block.header.encoding)? {
                    Stored::Plain(value) => body.slice_ref(value),
                    stored @ Stored::Compressed { .. } => {
                        let mut value = Vec::new();
                        self.dictionary()?.decode(stored, &mut value)?;
                        value.into()
                    }
                };
                Some((body.slice_ref(pair.key), value))
            };
            (0..pairs.len()).map(pair).collect::<Option<Vec<_>>>()
        };
        decode().ok_or_else(|| self.malformed(block))
    }

    /// The first intact copy of the dictionary.
    fn dictionary(&self) -> Option<&Dictionary> {
        let load = || {
            let mut copies = self.blocks().filter(|b| b.header.kind == Kind::Dictionary);
            copies.find_map(|block| Dictionary::new(self.read(block).ok()?.body()))
        };
        self.dictionary.get_or_init(load).as_ref()
    }

    /// The file header, or `None` if it is corrupt. Fails on an unsupported format version.
    pub(super) fn head(&self) -> Result<Option<Head>> {
        let first = self.blocks().next();
        let first = first.filter(|block| block.offset == 0 && block.header.kind == Kind::Head);
        let Some(record) = first.and_then(|block| self.read(block).ok()) else {
            return Ok(None);
        };
        let format = Format::of(&self.data, &record.header)?;
        Ok(Head::decode(format, record.body()))
    }

    /// The stamp at the end of a log, unless anything but an index follows it.
    pub(super) fn stamp(&self) -> Option<Stamp> {
        let is_index = |extent: &Extent| matches!(extent, Extent::Block(block) if block.header.kind == Kind::Index);
        let Extent::Block(last) = self.extents.iter().rfind(|extent| !is_index(extent))? else {
            return None;
        };
        let record = self.read(last).ok()?;
        match last.header.kind {
            Kind::Head => self.head().ok()??.stamp,
            _ => record.stamp(),
        }
    }

    pub(super) fn malformed(&self, block: &Block) -> Error {
        let expected = "records of the block's type";
        self.data
            .corrupt(block.offset, "block body", expected, "invalid data")
    }

    pub(super) fn invalid(&self, range: &Range<u64>) -> Error {
        let found = format!("{} bytes of invalid data", range.end - range.start);
        self.data
            .corrupt(range.start, "block header", "a valid header", found)
    }
}

const _: () = assert!(ALIGN == 8 && WINDOW.is_multiple_of(ALIGN));
