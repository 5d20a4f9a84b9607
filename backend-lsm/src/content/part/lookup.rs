//! Finds a key in a part.
use std::sync::Arc;

use bytes::Bytes;
use varve_backend::Result;

use super::search::CellSearch;
use super::{Block, Group, Part};
use crate::content::row_cache::CachedRows;
use crate::content::rows::{BlockStart, CellRows, Row, fingerprint};
use crate::file::{Buf, DataFile};
use crate::format::block::HEADER_LEN;
use crate::format::cells::Spot;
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
    /// The value's offset in the file, unless it is compressed.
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
    fn search<'a>(&'a self, key: &'a [u8]) -> Result<CellSearch<'a>> {
        let index = self.index()?;
        let (cells, base) = index.cells_for(key);
        let first_key = if base == 0 {
            &self.first
        } else {
            &index.recent_from
        };
        Ok(CellSearch::new(cells, base, first_key, key))
    }

    /// The cell that has the key, if this part does.
    pub(crate) fn cell_for(&self, key: &[u8]) -> Result<usize> {
        let mut search = self.search(key)?;
        while let Some(cell) = search.next_probe() {
            self.narrow(&mut search, cell, Pattern::Point)?;
        }
        Ok(search.best())
    }

    /// The cell that a lookup would read first, if any.
    pub(crate) fn likely_cell(&self, key: &[u8]) -> Option<Spot> {
        let search = self.may_contain(key).then(|| self.search(key))?.ok()?;
        let index = self.index.get()?;
        let cell = index.old.by_tail(key).or_else(|| search.next_probe());
        index.spot(cell.unwrap_or(search.best()))
    }

    /// Reports a cell's first key to the search, and returns whether the cell can hold the key.
    fn narrow(&self, search: &mut CellSearch<'_>, cell: usize, pattern: Pattern) -> Result<bool> {
        if let Some(rows) = self.cell_rows(cell, pattern) {
            return Ok(search.report(cell, Some(&rows.first_key)));
        }
        let block = match self.index()?.spot(cell) {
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
        if let Some(cell) = self.index()?.old.by_tail(key)
            && let Some(hit) = self.find_in_cell(cell, key, access)?
        {
            return Ok(Some(hit));
        }
        let mut search = self.search(key)?;
        let first = search.best();
        while let Some(cell) = search.next_probe() {
            if self.narrow(&mut search, cell, access.pattern())?
                && let Some(hit) = self.find_in_cell(cell, key, access)?
            {
                return Ok(Some(hit));
            }
        }
        if search.best() == first {
            return self.find_in_cell(first, key, access);
        }
        Ok(None)
    }

    fn find_in_cell(&self, cell: usize, key: &[u8], access: Access) -> Result<Option<Hit<'_>>> {
        let rows = match access {
            Access::Row | Access::Rows => self.cell_rows(cell, access.pattern()),
            Access::Block => None,
        };
        match rows.map(|rows| self.probe_rows(cell, &rows, key)) {
            Some(Probe::Found(hit)) => Ok(Some(hit)),
            Some(Probe::Missing) => Ok(None),
            Some(Probe::Unknown) | None => self.search_blocks(cell, key, access.pattern()),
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
            self.filter
                .extend(keys, cells, |cell, add| self.visit_keys(cell, add));
        }
        Ok(hit)
    }

    /// `None` if the cell is corrupt.
    fn visit_keys(&self, cell: usize, visit: &mut dyn FnMut(&[u8])) -> Option<()> {
        self.visit_blocks(self.index.get()?.spot(cell)?, Pattern::Point, |block| {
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

    /// Looks for the key in one cell, without reading its blocks.
    pub(crate) fn probe(&self, cell: usize, key: &[u8]) -> Probe<'_> {
        match self.rows.get(cell) {
            // A later version of the part may have added to the cell.
            Some(rows) if key <= &self.last[..] => self.probe_rows(cell, &rows, key),
            _ => Probe::Unknown,
        }
    }

    fn probe_rows(&self, cell: usize, rows: &CellRows, key: &[u8]) -> Probe<'_> {
        for at in rows.candidates(key) {
            match self.read_row(cell, rows, at, key) {
                None => return Probe::Unknown,
                Some(Some(hit)) => return Probe::Found(hit),
                Some(None) => {}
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
        let spot = self.index.get()?.spot(cell)?;
        let ordinal = spot.ordinal.checked_add(u32::try_from(at).ok()?)?;
        let Some(row) = rows.rows.get(at) else {
            return self
                .read_from_block(cell, rows.block_of(spot, at), ordinal, key)
                .map(Some);
        };
        let offset = spot.offset + u64::from(row.start);
        let bytes = self.file.read(offset, row.len.into()).ok()?;
        let value_start = KEY_LEN_BYTES + usize::from(u16_at(&bytes, 0)?);
        let is_match = bytes.get(KEY_LEN_BYTES..value_start)? == key;
        if crc32fast::hash(&bytes) != row.checksum {
            return None;
        }
        Some(is_match.then(|| Hit {
            cell,
            ordinal,
            raw_bytes: (bytes.len() - KEY_LEN_BYTES) as u64,
            value: bytes.slice(value_start..bytes.len()),
            offset: offset + value_start as u64,
            block: None,
        }))
    }

    /// Reads only the block with record `ordinal`. `None` if that record is unreadable or has another key.
    fn read_from_block(
        &self,
        cell: usize,
        spot: Spot,
        ordinal: u32,
        key: &[u8],
    ) -> Option<Hit<'_>> {
        let mut group = Group::new(self, spot, Pattern::Point).ok()?;
        let block = group.next_from(ordinal).ok()??;
        let at = ordinal
            .checked_sub(block.ordinal)
            .filter(|at| *at < block.count)? as usize;
        (block.pairs()?.key(at)? == key).then(|| Hit::in_block(cell, block, at))?
    }

    fn search_blocks(&self, cell: usize, key: &[u8], pattern: Pattern) -> Result<Option<Hit<'_>>> {
        let index = self.index()?;
        let Some(spot) = index.spot(cell) else {
            return Ok(None);
        };
        let mut group = Group::new(self, spot, pattern)?;
        while let Some(block) = group.next()? {
            let pairs = block.pairs().ok_or_else(|| self.malformed(&block))?;
            let guess = index.guess(key, cell, pairs.len(), &self.last);
            let place = pairs.search(key, guess);
            match place.ok_or_else(|| self.malformed(&block))? {
                Ok(at) => {
                    pairs.get(at).ok_or_else(|| self.malformed(&block))?;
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
    fn cell_rows(&self, cell: usize, pattern: Pattern) -> Option<CachedRows<'_>> {
        self.rows.get(cell).or_else(|| {
            let index = self.index.get()?;
            let is_complete = self.extent().is_some() || index.spot(cell + 1).is_some();
            let spot = index
                .spot(cell)
                .filter(|_| is_complete && self.cache.rows.admits())?;
            self.rows.insert(cell, self.summarize(spot, pattern)?)
        })
    }

    #[inline(never)]
    fn summarize(&self, spot: Spot, pattern: Pattern) -> Option<CellRows> {
        let (mut first_key, mut fingerprints, mut rows) = (None, Vec::new(), Vec::new());
        let mut blocks = Vec::new();
        self.visit_blocks(spot, pattern, |block| {
            let pairs = block.pairs()?;
            if let Ok(offset) = u16::try_from(block.offset - spot.offset)
                && let Ok(row) = u16::try_from(fingerprints.len())
            {
                blocks.push(BlockStart { offset, row });
            }
            let body_start = usize::try_from(block.offset - spot.offset).ok()? + HEADER_LEN;
            fingerprints.reserve_exact(pairs.len());
            rows.reserve_exact(pairs.len());
            for at in 0..pairs.len() {
                let pair = pairs.get(at)?;
                first_key.get_or_insert_with(|| pair.key.into());
                fingerprints.push(fingerprint(pair.key));
                let start = pair.at.start - pair.key.len() - KEY_LEN_BYTES;
                if !block.is_packed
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
        if rows.len() < fingerprints.len() {
            rows.clear();
        } else {
            blocks.clear();
        }
        Some(CellRows {
            first_key: first_key?,
            fingerprints: fingerprints.into(),
            rows: rows.into(),
            blocks: blocks.into(),
        })
    }
}

impl<'a> Hit<'a> {
    fn in_block(cell: usize, block: Block<'a>, at: usize) -> Option<Self> {
        let pair = block.pairs()?.get(at)?;
        Some(Self {
            cell,
            ordinal: block.number(at),
            raw_bytes: pair.raw_bytes(),
            offset: block.offset + (HEADER_LEN + pair.at.start) as u64,
            value: block.body.slice(pair.at),
            block: Some(block),
        })
    }

    /// The block that contains the pair, if it was read.
    pub(crate) fn keep_block(&self, file: &Arc<DataFile>) -> Option<Block<'static>> {
        let block = self.block.as_ref()?;
        Some(Block {
            body: Buf::Kept(block.keep(file)),
            count: block.count,
            ordinal: block.ordinal,
            offset: block.offset,
            is_packed: block.is_packed,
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
