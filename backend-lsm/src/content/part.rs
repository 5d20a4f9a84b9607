//! The pairs of one bucket in one file, in ascending order.
//!
//! A commit makes the part of the open log longer by making a new [`Part`] that shares the cells of the old one;
//! closed files have theirs on disk. Read on any thread.
//!
//! # Invariants
//! 1. Keys ascend strictly, so a key stands in at most one place of a part.
//! 2. A block or row is verified on every read from its file, because the kernel may reload a mapped page at any time.
//!
//! # Not here
//! Which pairs are dead: `dead.rs`. Parts in a row: `run.rs`.
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use varve_backend::{Error, Result};

use crate::content::caches::Caches;
use crate::content::index::{Extent, Finder, Index};
use crate::content::key_filter::KeyFilter;
use crate::content::row_cache::RowCache;
use crate::file::{Buf, DataFile};
use crate::format::block::{Encoding, HEADER_LEN, Header, Kind, Place};
use crate::format::cells::{Cells, Spot};
use crate::format::pairs::{Pair, Pairs};
use crate::format::values::{Dictionary, Stored};
use crate::read_ahead::Pattern;

mod lookup;
mod search;

pub(crate) use lookup::{Access, Hit, Probe};

#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub(crate) file: Arc<DataFile>,
    pub(crate) cache: Arc<Caches>,
    pub(crate) bucket: u32,
    pub(crate) first: Bytes,
    pub(crate) last: Bytes,
    pub(crate) entries: u32,
    /// Bytes of all keys and values.
    pub(crate) raw_bytes: u64,
    /// Bytes of its blocks in the file.
    pub(crate) stored_bytes: u64,
    index: OnceLock<Index>,
    extent: OnceLock<Extent>,
    dictionary: OnceLock<Arc<Dictionary>>,
    rows: Arc<RowCache>,
    /// Earlier versions of a part share it, because they have a subset of its keys.
    filter: Arc<KeyFilter>,
}

/// What is known of a part without a look into it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) first: Bytes,
    pub(crate) last: Bytes,
    pub(crate) entries: u32,
    /// Bytes of all keys and values.
    pub(crate) raw_bytes: u64,
    /// Bytes of its blocks in the file.
    pub(crate) stored_bytes: u64,
}

/// A block that was written at the end of a part.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Added<'a> {
    pub(crate) offset: u64,
    pub(crate) span: u32,
    pub(crate) first: &'a [u8],
    pub(crate) last: &'a [u8],
    pub(crate) entries: u32,
    pub(crate) raw_bytes: u64,
}

/// A block of pairs.
#[derive(Clone, Debug)]
pub(crate) struct Block<'a> {
    pub(crate) body: Buf<'a>,
    count: u32,
    /// Number of its first pair.
    pub(crate) ordinal: u32,
    /// Where it begins in the file.
    pub(crate) offset: u64,
    pub(crate) encoding: Encoding,
}

impl Part {
    /// A part without pairs, to be made longer.
    pub(crate) fn empty(file: &Arc<DataFile>, cache: &Arc<Caches>, bucket: u32) -> Self {
        let mut part = Self::stored(file, cache, bucket, Summary::default(), None);
        part.index = OnceLock::from(Index::default());
        part
    }

    /// A part whose index is read when it is needed.
    pub(crate) fn stored(
        file: &Arc<DataFile>,
        cache: &Arc<Caches>,
        bucket: u32,
        summary: Summary,
        extent: Option<Extent>,
    ) -> Self {
        Self {
            file: Arc::clone(file),
            cache: Arc::clone(cache),
            bucket,
            first: summary.first,
            last: summary.last,
            entries: summary.entries,
            raw_bytes: summary.raw_bytes,
            stored_bytes: summary.stored_bytes,
            index: OnceLock::new(),
            extent: extent.map_or_else(OnceLock::new, OnceLock::from),
            dictionary: OnceLock::new(),
            rows: RowCache::new(&cache.rows),
            filter: Arc::default(),
        }
    }

    /// The first key, before the blocks are taken in.
    pub(crate) fn begin_with(&mut self, blocks: &[Added<'_>]) {
        if let Some(first) = blocks.first() {
            self.first = Bytes::copy_from_slice(first.first);
        }
    }

    /// Takes in a block that follows all others.
    pub(crate) fn push(&mut self, added: &Added<'_>) {
        let spot = Spot {
            offset: added.offset,
            len: added.span,
            ordinal: self.entries,
        };
        self.entries += added.entries;
        self.raw_bytes += added.raw_bytes;
        self.stored_bytes += u64::from(added.span);
        self.index.get_or_init(Index::default);
        if let Some(index) = self.index.get_mut() {
            index.push(&self.first, added.first, added.last, spot);
        }
    }

    /// The last key, after blocks were taken in.
    pub(crate) fn end_with(&mut self, last: &[u8]) {
        self.last = Bytes::copy_from_slice(last);
    }

    /// Where the index was written to, once it was.
    pub(crate) fn extent(&self) -> Option<Extent> {
        self.extent.get().copied()
    }

    /// Remembers where the index was written to.
    pub(crate) fn set_extent(&self, extent: Extent) {
        self.extent.get_or_init(|| extent);
    }

    /// The same sealed part, with an index that is read from the file and counts toward the memory limit.
    pub(crate) fn unloaded(&self) -> Self {
        Self {
            index: OnceLock::new(),
            ..self.clone()
        }
    }

    /// All cells in one, for writing them down.
    pub(crate) fn cells(&self) -> Result<Cells> {
        self.index()?.all()
    }

    #[inline]
    fn index(&self) -> Result<Finder<'_>> {
        match self.index.get() {
            Some(index) => Ok(index.finder()),
            None => self.load_index().map(Index::finder),
        }
    }

    #[cold]
    fn load_index(&self) -> Result<&Index> {
        let extent = self.extent().unwrap_or(Extent { offset: 0, len: 0 });
        let index = Index::load(&self.file, &self.cache.rows, extent, self.bucket)?;
        Ok(self.index.get_or_init(|| index))
    }

    pub(crate) fn cell_count(&self) -> Result<usize> {
        Ok(self.index()?.len())
    }

    /// The blocks of a cell, checked.
    pub(crate) fn blocks<'a>(&'a self, cell: usize, into: &mut Vec<Block<'a>>) -> Result<()> {
        into.clear();
        let Some(spot) = self.index()?.spot(cell)? else {
            return Ok(());
        };
        let mut group = Group::new(self, spot, Pattern::Sequential)?;
        while let Some(block) = group.next()? {
            into.push(block);
        }
        Ok(())
    }

    /// The value of a pair in `block`. A compressed one is decompressed into `buffer`.
    pub(crate) fn value<'b>(
        &self,
        block: &Block<'_>,
        pair: &Pair<'b>,
        buffer: &'b mut Vec<u8>,
    ) -> Result<&'b [u8]> {
        match Stored::new(pair.value, block.encoding) {
            Some(Stored::Plain(value)) => Ok(value),
            Some(stored) => {
                self.decompress(stored, block.offset, buffer)?;
                Ok(buffer)
            }
            None => Err(self.invalid_value(block.offset)),
        }
    }

    fn decompress(&self, stored: Stored<'_>, offset: u64, out: &mut Vec<u8>) -> Result<()> {
        let dictionary = match self.dictionary.get() {
            Some(dictionary) => dictionary,
            None => {
                let loaded = self.cache.dictionary(&self.file)?;
                self.dictionary.get_or_init(|| loaded)
            }
        };
        let decoded = dictionary.decode(stored, out);
        decoded.ok_or_else(|| self.invalid_value(offset))
    }

    fn invalid_value(&self, offset: u64) -> Error {
        self.file
            .corrupt(offset, "compressed value", "a zstd frame", "invalid data")
    }

    fn key_in<'b>(&self, block: &'b Block<'_>, at: usize) -> Result<&'b [u8]> {
        let key = block.pairs().and_then(|pairs| pairs.key(at));
        key.ok_or_else(|| self.malformed(block))
    }

    /// What a block holds contradicts itself.
    pub(crate) fn malformed(&self, block: &Block<'_>) -> Error {
        let found = "invalid offsets";
        self.file
            .corrupt(block.offset, "pairs", "keys and values in order", found)
    }

    /// The key of a pair by its number.
    ///
    /// `last` keeps the block between calls, so that neighboring pairs need one checksum.
    pub(crate) fn key_of<'a, 'b>(
        &'a self,
        ordinal: u32,
        last: &'b mut Option<Block<'a>>,
    ) -> Result<Option<&'b [u8]>> {
        let has_it = |block: &Block<'_>| ordinal.wrapping_sub(block.ordinal) < block.count;
        if !last.as_ref().is_some_and(has_it) {
            *last = self.block_of(ordinal)?;
        }
        let Some(block) = last else { return Ok(None) };
        let at = ordinal.saturating_sub(block.ordinal);
        self.key_in(block, at as usize).map(Some)
    }

    fn block_of(&self, ordinal: u32) -> Result<Option<Block<'_>>> {
        let index = self.index()?;
        let Some(spot) = index.spot(index.holding(ordinal)?)? else {
            return Ok(None);
        };
        let mut group = Group::new(self, spot, Pattern::Sequential)?;
        while let Some(block) = group.next()? {
            let at = ordinal.saturating_sub(block.ordinal);
            if at < block.count {
                return Ok(Some(block));
            }
        }
        Ok(None)
    }
}

/// Walks over the blocks of a cell.
struct Group<'a> {
    part: &'a Part,
    bytes: Buf<'a>,
    offset: u64,
    at: usize,
    ordinal: u32,
}

impl<'a> Group<'a> {
    fn new(part: &'a Part, spot: Spot, pattern: Pattern) -> Result<Self> {
        let len = usize::try_from(spot.len).unwrap_or(usize::MAX);
        let bytes = part.file.read_on(spot.offset, len, pattern)?;
        Ok(Self {
            part,
            bytes,
            offset: spot.offset,
            at: 0,
            ordinal: spot.ordinal,
        })
    }

    fn rewind(&mut self, spot: Spot) {
        (self.at, self.ordinal) = (0, spot.ordinal);
    }

    /// The next block of the part; what belongs to others is passed over.
    fn next(&mut self) -> Result<Option<Block<'a>>> {
        self.next_from(0)
    }

    /// The next block with a record from number `ordinal` on. The bodies of earlier blocks are not read.
    fn next_from(&mut self, ordinal: u32) -> Result<Option<Block<'a>>> {
        while self.at < self.bytes.len() {
            let (at, offset) = (self.at, self.offset + self.at as u64);
            let rest = self.bytes.get(at..).unwrap_or_default();
            let place = self.part.file.place(offset);
            let header = Header::read(rest, place).ok_or_else(|| {
                let found = "invalid data";
                self.part.file.corrupt(
                    offset,
                    "block header",
                    "a valid header for this file and offset",
                    found,
                )
            })?;
            self.at = usize::try_from(header.span())
                .ok()
                .and_then(|span| at.checked_add(span))
                .unwrap_or(usize::MAX);
            if header.kind != Kind::Pairs || header.bucket != self.part.bucket {
                continue;
            }
            let end = self.ordinal.saturating_add(header.count);
            if self.ordinal < ordinal && end <= ordinal {
                self.ordinal = end;
                continue;
            }
            return self.open(at, &header, place).map(Some);
        }
        Ok(None)
    }

    fn open(&mut self, at: usize, header: &Header, place: Place) -> Result<Block<'a>> {
        let file = &self.part.file;
        let end = at.saturating_add(header.block_len());
        let block = self.bytes.get(at..end).ok_or_else(|| {
            let (expected, found) = (self.bytes.len() - at, header.block_len());
            file.corrupt(place.offset, "block length", expected, found)
        })?;
        let is_packed = header.encoding == Encoding::Packed;
        let cached = is_packed
            .then(|| self.part.cache.blocks.cached(place))
            .flatten();
        if cached.is_none() {
            file.verify(block, place.offset, "block checksum")?;
        }
        let body = if is_packed {
            let body =
                cached.or_else(|| self.part.cache.blocks.insert(place, &block[HEADER_LEN..]));
            Buf::Kept(body.ok_or_else(|| {
                file.corrupt(
                    place.offset,
                    "compressed block",
                    "a zstd frame",
                    "invalid data",
                )
            })?)
        } else {
            self.bytes.slice(at + HEADER_LEN..end)
        };
        let ordinal = self.ordinal;
        self.ordinal = ordinal
            .checked_add(header.count)
            .ok_or_else(|| file.corrupt(place.offset, "entry count", "at most 2^32", "more"))?;
        Ok(Block {
            body,
            count: header.count,
            ordinal,
            offset: place.offset,
            encoding: header.encoding,
        })
    }
}

impl Block<'_> {
    pub(crate) fn len(&self) -> usize {
        self.count as usize
    }

    pub(crate) fn pairs(&self) -> Option<Pairs<'_>> {
        Pairs::new(&self.body, self.count)
    }

    /// Bytes of a pair's key and value after decompression. `None` if the value is malformed.
    pub(crate) fn raw_bytes(&self, pair: &Pair<'_>) -> Option<u64> {
        Some((pair.key.len() + Stored::new(pair.value, self.encoding)?.len()) as u64)
    }

    /// The number of one of its pairs in the part.
    pub(crate) fn number(&self, at: usize) -> u32 {
        self.ordinal
            .saturating_add(u32::try_from(at).unwrap_or(u32::MAX))
    }

    /// The body for as long as somebody wants it.
    pub(crate) fn keep(&self, file: &Arc<DataFile>) -> Bytes {
        match &self.body {
            Buf::Lent(body) => file.lend(self.offset + HEADER_LEN as u64, body.len()),
            Buf::Kept(body) => body.clone(),
        }
    }
}
