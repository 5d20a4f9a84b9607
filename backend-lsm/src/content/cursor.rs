//! The living pairs of a run, one after the other, in either direction.
//!
//! Used by scans, exports, checks and rewrites. Blocks are read a cell at a time.
use bytes::Bytes;
use varve_backend::{Direction, KeyRange, Result};

use crate::content::part::Block;
use crate::content::run::{Run, Slot};
use crate::format::block::Encoding;
use crate::format::pairs::Pair;

#[derive(Debug)]
pub(crate) struct Cursor<'a> {
    run: &'a Run,
    direction: Direction,
    /// The part, and the cell of it that was read.
    slot: usize,
    cell: usize,
    blocks: Vec<Block<'a>>,
    block: usize,
    pair: usize,
    at_end: bool,
    /// The body of the current block, once somebody wanted to keep a pair of it.
    kept: Option<Bytes>,
    /// The latest decompressed value.
    buffer: Vec<u8>,
}

impl<'a> Cursor<'a> {
    /// Stands at the first pair of the range in this direction. The other end of the range is not looked at.
    pub(crate) fn new(run: &'a Run, range: &KeyRange, direction: Direction) -> Result<Self> {
        let mut cursor = Self {
            run,
            direction,
            slot: 0,
            cell: 0,
            blocks: Vec::new(),
            block: 0,
            pair: 0,
            at_end: run.is_empty(),
            kept: None,
            buffer: Vec::new(),
        };
        if !cursor.at_end {
            match (direction, &range.end) {
                (Direction::Forward, _) => cursor.seek(&range.start)?,
                (Direction::Backward, Some(end)) => cursor.seek_below(end)?,
                (Direction::Backward, None) => cursor.enter(run.len() - 1)?,
            }
            cursor.skip_dead()?;
        }
        Ok(cursor)
    }

    fn slot(&self) -> Option<&'a Slot> {
        self.run.slot(self.slot)
    }

    /// The pair it stands at, with the value as it is stored. `None` behind the last.
    fn stored(&self) -> Result<Option<Pair<'_>>> {
        let Some(block) = self.blocks.get(self.block).filter(|_| !self.at_end) else {
            return Ok(None);
        };
        match block.pairs().and_then(|pairs| pairs.get(self.pair)) {
            Some(pair) => Ok(Some(pair)),
            None => Err(self.malformed(block)),
        }
    }

    pub(crate) fn key(&self) -> Result<Option<&[u8]>> {
        Ok(self.stored()?.map(|pair| pair.key))
    }

    /// The current key and value.
    pub(crate) fn pair(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        let block = self.blocks.get(self.block).filter(|_| !self.at_end);
        let (Some(slot), Some(block)) = (self.slot(), block) else {
            return Ok(None);
        };
        let pair = block.pairs().and_then(|pairs| pairs.get(self.pair));
        let pair = pair.ok_or_else(|| slot.part.malformed(block))?;
        let value = slot.part.value(block, &pair, &mut self.buffer)?;
        Ok(Some((pair.key, value)))
    }

    fn malformed(&self, block: &Block<'_>) -> varve_backend::Error {
        match self.slot() {
            Some(slot) => slot.part.malformed(block),
            None => varve_backend::Error::invalid("the cursor is not positioned on an entry"),
        }
    }

    /// The current pair for as long as somebody wants it.
    pub(crate) fn keep(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        let block = self.blocks.get(self.block);
        if block.is_some_and(|block| block.encoding == Encoding::Values) {
            return Ok(self.pair()?.map(|(key, value)| {
                let mut value = Bytes::from([key, value].concat());
                (value.split_to(key.len()), value)
            }));
        }
        let Some(pair) = self.stored()? else {
            return Ok(None);
        };
        let (value, key_len) = (pair.at, pair.key.len());
        if self.kept.is_none()
            && let Some(slot) = self.slot()
            && let Some(block) = self.blocks.get(self.block)
        {
            self.kept = Some(block.keep(&slot.part.file));
        }
        let body = self.kept.clone().unwrap_or_default();
        let key = body.slice(value.start - key_len..value.start);
        Ok(Some((key, body.slice(value))))
    }

    pub(crate) fn advance(&mut self) -> Result<()> {
        self.step()?;
        self.skip_dead()
    }

    fn skip_dead(&mut self) -> Result<()> {
        while !self.at_end
            && let Some(slot) = self.slot()
            && slot.dead.count > 0
            && let Some(block) = self.blocks.get(self.block)
            && slot.dead.has(block.number(self.pair))
        {
            self.step()?;
        }
        Ok(())
    }

    /// To the next pair, dead or alive.
    fn step(&mut self) -> Result<()> {
        let is_forward = self.direction == Direction::Forward;
        let count = self.blocks.get(self.block).map_or(0, Block::len);
        if is_forward && self.pair + 1 < count {
            self.pair += 1;
            return Ok(());
        }
        if !is_forward && self.pair > 0 {
            self.pair -= 1;
            return Ok(());
        }
        let next = if is_forward {
            self.block.checked_add(1)
        } else {
            self.block.checked_sub(1)
        };
        match next.filter(|block| *block < self.blocks.len()) {
            Some(block) => {
                self.stand_in(block);
                Ok(())
            }
            None => self.next_cell(),
        }
    }

    /// At the nearer end of a block that was read.
    fn stand_in(&mut self, block: usize) {
        self.kept = None;
        self.block = block;
        self.pair = match self.direction {
            Direction::Forward => 0,
            Direction::Backward => {
                let count = self.blocks.get(block).map_or(0, Block::len);
                count.saturating_sub(1)
            }
        };
    }

    fn next_cell(&mut self) -> Result<()> {
        loop {
            let Some(slot) = self.slot() else {
                self.at_end = true;
                return Ok(());
            };
            let next = match self.direction {
                Direction::Forward => {
                    let cells = slot.part.cell_count()?;
                    Some(self.cell + 1).filter(|cell| *cell < cells)
                }
                Direction::Backward => self.cell.checked_sub(1),
            };
            if let Some(cell) = next {
                if self.read(slot, cell)? {
                    return Ok(());
                }
                continue;
            }
            let next = match self.direction {
                Direction::Forward => Some(self.slot + 1).filter(|slot| *slot < self.run.len()),
                Direction::Backward => self.slot.checked_sub(1),
            };
            match next {
                Some(slot) => return self.enter(slot),
                None => {
                    self.at_end = true;
                    return Ok(());
                }
            }
        }
    }

    /// To the nearer end of a part.
    fn enter(&mut self, at: usize) -> Result<()> {
        self.slot = at;
        let Some(slot) = self.slot() else {
            self.at_end = true;
            return Ok(());
        };
        let cell = match self.direction {
            Direction::Forward => 0,
            Direction::Backward => slot.part.cell_count()?.saturating_sub(1),
        };
        if self.read(slot, cell)? {
            return Ok(());
        }
        self.next_cell()
    }

    /// Reads a cell and stands at its nearer end. Returns whether it holds anything.
    fn read(&mut self, slot: &'a Slot, cell: usize) -> Result<bool> {
        self.cell = cell;
        slot.part.blocks(cell, &mut self.blocks)?;
        let nearer = match self.direction {
            Direction::Forward => 0,
            Direction::Backward => self.blocks.len().saturating_sub(1),
        };
        self.stand_in(nearer);
        Ok(!self.blocks.is_empty())
    }

    /// To the first pair at or behind `start`.
    fn seek(&mut self, start: &[u8]) -> Result<()> {
        let place = self.run.place(start).unwrap_or(0);
        let Some(slot) = self.run.slot(place) else {
            return self.enter(place);
        };
        if *start <= slot.part.first[..] {
            return self.enter(place);
        }
        if slot.is_before(start) {
            return self.enter(place + 1);
        }
        self.slot = place;
        self.read(slot, slot.part.cell_for(start)?)?;
        for (at, block) in self.blocks.iter().enumerate() {
            let found = search(block, start).ok_or_else(|| slot.part.malformed(block))?;
            if found < block.len() {
                self.block = at;
                self.pair = found;
                return Ok(());
            }
        }
        self.next_cell()
    }

    /// To the last pair before `end`.
    fn seek_below(&mut self, end: &[u8]) -> Result<()> {
        let Some(place) = self.run.place(end) else {
            self.at_end = true;
            return Ok(());
        };
        let Some(slot) = self.run.slot(place) else {
            return self.enter(place);
        };
        if slot.is_before(end) {
            return self.enter(place);
        }
        self.slot = place;
        self.read(slot, slot.part.cell_for(end)?)?;
        for (at, block) in self.blocks.iter().enumerate().rev() {
            let found = search(block, end).ok_or_else(|| slot.part.malformed(block))?;
            if let Some(before) = found.checked_sub(1) {
                self.block = at;
                self.pair = before;
                return Ok(());
            }
        }
        self.next_cell()
    }
}

/// How many pairs of a block stand before a key.
fn search(block: &Block<'_>, key: &[u8]) -> Option<usize> {
    let pairs = block.pairs()?;
    let found = pairs.search(key, pairs.len() / 2)?;
    Some(found.unwrap_or_else(|at| at))
}
