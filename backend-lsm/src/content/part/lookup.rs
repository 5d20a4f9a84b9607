//! Finds a key in a part.
use std::sync::Arc;

use bytes::Bytes;
use varve_backend::Result;

use super::search::CellSearch;
use super::{Block, Group, Part};
use crate::content::index::Finder;
use crate::content::row_cache::CachedRows;
use crate::content::rows::{BlockStart, CellRows, Row, fingerprint};
use crate::file::{Buf, DataFile};
use crate::format::block::{Encoding, HEADER_LEN};
use crate::format::cells::Spot;
use crate::format::pairs;
use crate::format::values::Stored;
use crate::format::wire::u16_at;
use crate::read_ahead::Pattern;

/// Values of this size and more are lent instead of copied.
const LEND_FROM: usize = 2048;
/// The size of the length that precedes a row's key.
const KEY_LEN_BYTES: usize = 2;

/// What a lookup reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// Only the row, where [`CellRows`] allow it.
    Row,
    /// The same, for one of a sorted batch of keys.
    Rows,
    /// The whole block, because its other keys probably follow.
    Block,
}

impl Access {
    const fn pattern(self) -> Pattern {
        match self {
            Self::Row => Pattern::Point,
            Self::Rows | Self::Block => Pattern::Sequential,
        }
    }
}

/// A verified pair.
#[derive(Debug)]
pub(crate) struct Hit<'a> {
    pub(crate) cell: usize,
    pub(crate) ordinal: u32,
    /// Bytes of key and value.
    pub(crate) raw_bytes: u64,
    value: Buf<'a>,
    /// Whether `value` must be decompressed.
    is_compressed: bool,
    /// The value's offset in the file, unless its block is compressed.
    offset: u64,
    /// Its block, if that was verified in full.
    block: Option<Block<'a>>,
}

/// The result of a lookup through [`CellRows`].
pub(crate) enum Probe<'a> {
    Found(Hit<'a>),
    Missing,
    /// The blocks have to be read, which also reports any corruption.
    Unknown,
}

impl Part {
    /// The cell that has the key, if this part does.
    pub(crate) fn cell_for(&self, key: &[u8]) -> Result<usize> {
        let index = self.index()?;
        let mut search = CellSearch::new(&index, &self.first, key)?;
        while let Some(cell) = search.next_probe() {
            self.narrow(&index, &mut search, cell, Pattern::Point)?;
        }
        Ok(search.best())
    }

    /// The cell that a lookup would read first, if any.
    pub(crate) fn likely_cell(&self, key: &[u8]) -> Option<Spot> {
        let index = self.may_contain(key).then(|| self.index())?.ok()?;
        let cell = index.by_tail(key).ok()?.or_else(|| {
            let search = CellSearch::new(&index, &self.first, key).ok()?;
            Some(search.next_probe().unwrap_or(search.best()))
        });
        index.spot(cell?).ok()?
    }

    /// Reports a cell's first key to the search, and returns whether the cell can hold the key.
    fn narrow(
        &self,
        index: &Finder<'_>,
        search: &mut CellSearch<'_>,
        cell: usize,
        pattern: Pattern,
    ) -> Result<bool> {
        if let Some(rows) = self.cell_rows(index, cell, pattern) {
            return Ok(search.report(cell, Some(rows.first_key())));
        }
        let block = match index.spot(cell)? {
            Some(spot) => Group::new(self, spot, pattern)?.next()?,
            None => None,
        };
        let first_key = block.as_ref().map(|block| self.key_in(block, 0));
        Ok(search.report(cell, first_key.transpose()?))
    }

    fn may_contain(&self, key: &[u8]) -> bool {
        self.filter.may_contain(key) && key >= &self.first[..] && key <= &self.last[..]
    }

    /// Looks in each probed cell at once. Proving that a cell is the right one would read its neighbor too.
    fn find_in_cells(&self, key: &[u8], access: Access) -> Result<Option<Hit<'_>>> {
        let index = self.index()?;
        let likeliest = index.by_tail(key)?;
        if let Some(cell) = likeliest
            && let Some(hit) = self.find_in_cell(&index, cell, key, access)?
        {
            return Ok(Some(hit));
        }
        let mut search = CellSearch::new(&index, &self.first, key)?;
        let first = search.best();
        while let Some(cell) = search.next_probe() {
            if self.narrow(&index, &mut search, cell, access.pattern())?
                && likeliest != Some(cell)
                && let Some(hit) = self.find_in_cell(&index, cell, key, access)?
            {
                return Ok(Some(hit));
            }
        }
        if search.best() == first && likeliest != Some(first) {
            return self.find_in_cell(&index, first, key, access);
        }
        Ok(None)
    }

    fn find_in_cell(
        &self,
        index: &Finder<'_>,
        cell: usize,
        key: &[u8],
        access: Access,
    ) -> Result<Option<Hit<'_>>> {
        let rows = match access {
            Access::Row | Access::Rows => self.cell_rows(index, cell, access.pattern()),
            Access::Block => None,
        };
        match rows.map(|rows| self.probe_rows(cell, &rows, key)) {
            Some(Probe::Found(hit)) => Ok(Some(hit)),
            Some(Probe::Missing) => Ok(None),
            Some(Probe::Unknown) | None => self.search_blocks(index, cell, key, access.pattern()),
        }
    }

    /// The pair under a key, dead or alive.
    pub(crate) fn find(&self, key: &[u8], access: Access) -> Result<Option<Hit<'_>>> {
        if !self.may_contain(key) {
            return Ok(None);
        }
        let hit = self.find_in_cells(key, access)?;
        if hit.is_none() && self.extent().is_some() {
            // A corrupt count must not cause a huge allocation.
            let keys = self
                .entries
                .min(u32::try_from(self.file.len()).unwrap_or(u32::MAX))
                as usize;
            let cells = self.cell_count()?;
            let visit = |cell, add: &mut dyn FnMut(&[u8])| self.visit_keys(cell, add);
            self.filter.extend(&self.cache.rows, keys, cells, visit);
        }
        Ok(hit)
    }

    /// `None` if the cell is corrupt.
    fn visit_keys(&self, cell: usize, visit: &mut dyn FnMut(&[u8])) -> Option<()> {
        let spot = self.index().ok()?.spot(cell).ok()??;
        self.visit_blocks(spot, Pattern::Point, |block| {
            let pairs = block.pairs()?;
            (0..pairs.len()).try_for_each(|at| pairs.key(at).map(&mut *visit))
        })
    }

    /// Verifies the blocks again after `visit`, or a bit that flipped in the map meanwhile would be cached as valid.
    fn visit_blocks(
        &self,
        spot: Spot,
        pattern: Pattern,
        mut visit: impl FnMut(&Block<'_>) -> Option<()>,
    ) -> Option<()> {
        let mut group = Group::new(self, spot, pattern).ok()?;
        while let Some(block) = group.next().ok()? {
            visit(&block)?;
        }
        group.rewind(spot);
        while group.next().ok()?.is_some() {}
        Some(())
    }

    /// The cell that probably has the key, if the index is loaded.
    pub(crate) fn indexed_cell(&self, key: &[u8]) -> Option<usize> {
        let index = self.index.get().filter(|_| self.filter.may_contain(key))?;
        index.finder().last_up_to(key).ok()?
    }

    pub(crate) fn cached_rows(&self, cell: usize) -> Option<CachedRows<'_>> {
        self.rows.get(cell)
    }

    /// Starts loading the row that probably has the key into the CPU cache.
    pub(crate) fn prefetch_row(&self, rows: &CellRows, key: &[u8]) {
        if rows.encoding != Encoding::Packed
            && let Some(at) = rows.candidate(fingerprint(key), 0)
            && let Some(row) = rows.row(at)
        {
            self.file
                .prefetch(rows.spot.offset + u64::from(row.start), row.len.into());
        }
    }

    /// Looks for the key in one cell, without reading its blocks.
    pub(crate) fn probe(&self, cell: usize, key: &[u8]) -> Probe<'_> {
        match self.rows.get(cell) {
            // A later version of the part may have added to the cell.
            Some(rows) if key <= &self.last[..] => self.probe_rows(cell, &rows, key),
            _ => Probe::Unknown,
        }
    }

    fn probe_rows(&self, cell: usize, rows: &CellRows, key: &[u8]) -> Probe<'_> {
        let (wanted, mut from) = (fingerprint(key), 0);
        while let Some(at) = rows.candidate(wanted, from) {
            match self.read_row(cell, rows, at, key) {
                None => return Probe::Unknown,
                Some(Some(hit)) => return Probe::Found(hit),
                Some(None) => from = at + 1,
            }
        }
        Probe::Missing
    }

    /// `None` if the row cannot be verified, and `Some(None)` if it has another key.
    #[expect(clippy::option_option, reason = "the outer one is for `?`")]
    fn read_row(
        &self,
        cell: usize,
        rows: &CellRows,
        at: usize,
        key: &[u8],
    ) -> Option<Option<Hit<'_>>> {
        let spot = rows.spot;
        let ordinal = spot.ordinal.checked_add(u32::try_from(at).ok()?)?;
        let Some(row) = rows.row(at) else {
            return self
                .read_from_block(cell, rows.block_of(at), ordinal, key)
                .map(Some);
        };
        let offset = spot.offset + u64::from(row.start);
        let bytes = self.file.read(offset, row.len.into()).ok()?;
        let value_start = KEY_LEN_BYTES + usize::from(u16_at(&bytes, 0)?);
        let is_match = bytes.get(KEY_LEN_BYTES..value_start)? == key;
        if crc32fast::hash(&bytes) != row.checksum {
            return None;
        }
        if !is_match {
            return Some(None);
        }
        let (value, offset) = (
            bytes.slice(value_start..bytes.len()),
            offset + value_start as u64,
        );
        Hit::new((cell, ordinal), key.len(), value, offset, rows.encoding).map(Some)
    }

    /// Reads only the block with record `ordinal`. `None` if that record is unreadable or has another key.
    fn read_from_block(
        &self,
        cell: usize,
        spot: Spot,
        ordinal: u32,
        key: &[u8],
    ) -> Option<Hit<'_>> {
        let cached = self.cached_block(spot);
        let block = match cached.filter(|block| ordinal.wrapping_sub(block.ordinal) < block.count) {
            Some(block) => block,
            None => {
                let mut group = Group::new(self, spot, Pattern::Point).ok()?;
                group.next_from(ordinal).ok()??
            }
        };
        let at = ordinal
            .checked_sub(block.ordinal)
            .filter(|at| *at < block.count)? as usize;
        (block.pairs()?.key(at)? == key).then(|| Hit::in_block(cell, block, at))?
    }

    /// The first block of `spot`, if it is in the cache of decompressed blocks. This does not touch the file.
    fn cached_block(&self, spot: Spot) -> Option<Block<'static>> {
        let body = self.cache.blocks.cached(self.file.place(spot.offset))?;
        Some(Block {
            count: pairs::count(&body)?,
            body: Buf::Kept(body),
            ordinal: spot.ordinal,
            offset: spot.offset,
            encoding: Encoding::Packed,
        })
    }

    fn search_blocks(
        &self,
        index: &Finder<'_>,
        cell: usize,
        key: &[u8],
        pattern: Pattern,
    ) -> Result<Option<Hit<'_>>> {
        let Some(spot) = index.spot(cell)? else {
            return Ok(None);
        };
        let mut group = Group::new(self, spot, pattern)?;
        while let Some(block) = group.next()? {
            let pairs = block.pairs().ok_or_else(|| self.malformed(&block))?;
            let guess = index.guess(key, cell, pairs.len(), &self.last);
            let place = pairs.search(key, guess.unwrap_or(0));
            match place.ok_or_else(|| self.malformed(&block))? {
                Ok(at) => {
                    let size = pairs.get(at).and_then(|pair| block.raw_bytes(&pair));
                    size.ok_or_else(|| self.malformed(&block))?;
                    return Ok(Hit::in_block(cell, block, at));
                }
                // In a later block of the cell, if anywhere.
                Err(at) if at == pairs.len() => {}
                Err(_) => return Ok(None),
            }
        }
        Ok(None)
    }

    /// `None` if the cell can still grow or is corrupt, or if the cache does not admit it.
    fn cell_rows(
        &self,
        index: &Finder<'_>,
        cell: usize,
        pattern: Pattern,
    ) -> Option<CachedRows<'_>> {
        self.rows.get(cell).or_else(|| {
            let is_complete = self.extent().is_some() || cell + 1 < index.len();
            let spot = (is_complete && self.cache.rows.admits()).then(|| index.spot(cell))?;
            self.rows
                .insert(cell, self.summarize(spot.ok()??, pattern)?)
        })
    }

    #[inline(never)]
    fn summarize(&self, spot: Spot, pattern: Pattern) -> Option<CellRows> {
        let (mut first_key, mut fingerprints, mut rows) = (None, Vec::new(), Vec::new());
        let (mut blocks, mut encoding) = (Vec::new(), None);
        self.visit_blocks(spot, pattern, |block| {
            let pairs = block.pairs()?;
            if let Ok(offset) = u16::try_from(block.offset - spot.offset)
                && let Ok(row) = u16::try_from(fingerprints.len())
            {
                blocks.push(BlockStart { offset, row });
            }
            let body_start = usize::try_from(block.offset - spot.offset).ok()? + HEADER_LEN;
            let has_rows = block.encoding != Encoding::Packed
                && *encoding.get_or_insert(block.encoding) == block.encoding;
            fingerprints.reserve(pairs.len());
            rows.reserve(pairs.len());
            for at in 0..pairs.len() {
                let pair = pairs.get(at)?;
                first_key.get_or_insert_with(|| pair.key.to_vec());
                fingerprints.push(fingerprint(pair.key));
                let start = pair.at.start - pair.key.len() - KEY_LEN_BYTES;
                if has_rows
                    && let Ok(len) = u16::try_from(pair.at.end - start)
                    && let Ok(start_in_cell) = u16::try_from(body_start + start)
                {
                    rows.push(Row {
                        start: start_in_cell,
                        len,
                        checksum: crc32fast::hash(&block.body[start..pair.at.end]),
                    });
                }
            }
            Some(())
        })?;
        match encoding.filter(|_| rows.len() == fingerprints.len()) {
            Some(encoding) => CellRows::of_rows(spot, &first_key?, &fingerprints, &rows, encoding),
            None => CellRows::of_blocks(spot, &first_key?, &fingerprints, &blocks),
        }
    }
}

impl<'a> Hit<'a> {
    /// `None` if the value is malformed.
    #[inline]
    fn new(
        (cell, ordinal): (usize, u32),
        key_len: usize,
        value: Buf<'a>,
        offset: u64,
        encoding: Encoding,
    ) -> Option<Self> {
        let stored = Stored::new(&value, encoding)?;
        let (len, is_compressed) = (stored.len(), matches!(stored, Stored::Compressed { .. }));
        let start = if is_compressed { 0 } else { value.len() - len };
        Some(Self {
            cell,
            ordinal,
            raw_bytes: (key_len + len) as u64,
            value: value.slice(start..value.len()),
            is_compressed,
            offset: offset + start as u64,
            block: None,
        })
    }

    fn in_block(cell: usize, block: Block<'a>, at: usize) -> Option<Self> {
        let pair = block.pairs()?.get(at)?;
        let offset = block.offset + (HEADER_LEN + pair.at.start) as u64;
        let (position, value) = ((cell, block.number(at)), block.body.slice(pair.at));
        let hit = Self::new(position, pair.key.len(), value, offset, block.encoding)?;
        Some(Self {
            block: Some(block),
            ..hit
        })
    }

    /// The value, if it is stored compressed. [`value`](Self::value) and [`keep`](Self::keep) are for the others.
    #[inline]
    pub(crate) fn decompress(&self, part: &Part) -> Result<Option<Bytes>> {
        if !self.is_compressed {
            return Ok(None);
        }
        let stored = Stored::new(&self.value, Encoding::Values);
        let stored = stored.ok_or_else(|| part.invalid_value(self.offset))?;
        let mut value = Vec::new();
        part.decompress(stored, self.offset, &mut value)?;
        Ok(Some(value.into()))
    }

    /// The block that contains the pair, if it was read.
    pub(crate) fn keep_block(&self, file: &Arc<DataFile>) -> Option<Block<'static>> {
        let block = self.block.as_ref()?;
        Some(Block {
            body: Buf::Kept(block.keep(file)),
            count: block.count,
            ordinal: block.ordinal,
            offset: block.offset,
            encoding: block.encoding,
        })
    }

    pub(crate) fn value(&self) -> &[u8] {
        &self.value
    }

    /// Short values are copied, so that they keep nothing else in memory.
    pub(crate) fn keep(&self, file: &Arc<DataFile>) -> Bytes {
        match &self.value {
            value if value.len() < LEND_FROM => Bytes::copy_from_slice(value),
            Buf::Lent(value) => file.lend(self.offset, value.len()),
            Buf::Kept(value) => value.clone(),
        }
    }
}
