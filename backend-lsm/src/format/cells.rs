//! The index of a part: where in the file to look for a key.
//!
//! A cell stands for neighbouring blocks of at most 6 KiB together, or for one larger block. Commits append cells while a log grows;
//! what a closed file has of them is one block at its end, read when somebody looks for a key there first.
//!
//! # Layout
//! The body of an `Index` block, per part: how many first bytes all keys have in common (u32); per cell the eight
//! bytes behind these of its first key, as a number that sorts like them (u64); per cell {offset u64, bytes u32,
//! number of its first pair u32}.
//!
//! In a sorted file, a part with equal heads has a second `Index` block directly after it, with each cell's tail: the
//! next eight bytes of its first key, encoded like the head. Tails only choose the cell to try first, so they are optional.
//!
//! # Invariants
//! 1. Heads never descend, nor do numbers of pairs; [`Cells::decode`] refuses anything else.
use std::ops::Range;

use crate::format::wire::{Reader, put_u32, put_u64};

#[cfg(test)]
mod tests;

/// The size limit for a cell of several blocks. A cold lookup reads one cell, and each cell needs memory.
pub(crate) const CELL_BYTES: usize = 6 << 10;

/// Where a cell lies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Spot {
    pub(crate) offset: u64,
    pub(crate) len: u32,
    /// Number of its first pair in the part.
    pub(crate) ordinal: u32,
}

impl Spot {
    /// Extends this cell to the end of a later block, and returns whether that fits.
    pub(crate) fn absorb(&mut self, block: Self) -> bool {
        let len = u32::try_from(block.offset - self.offset + u64::from(block.len));
        let len = len.ok().filter(|len| *len as usize <= CELL_BYTES);
        self.len = len.unwrap_or(self.len);
        len.is_some()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cells {
    /// Bytes that all keys begin with.
    skip: usize,
    heads: Vec<u64>,
    /// One per cell, or none.
    tails: Vec<u64>,
    spots: Vec<Spot>,
}

/// Eight bytes from `skip` on as a number that sorts like them. A shorter key is filled with zeros, which cannot
/// sort it behind a longer one that it is the beginning of.
pub(crate) fn head(key: &[u8], skip: usize) -> u64 {
    let key = key.get(skip..).unwrap_or_default();
    if let Some(head) = key.first_chunk() {
        return u64::from_be_bytes(*head);
    }
    let mut head = [0; 8];
    head[..key.len()].copy_from_slice(key);
    u64::from_be_bytes(head)
}

impl Cells {
    /// Cells of a finished part by their first keys, all of which begin with the same `skip` bytes.
    pub(crate) fn of<'a>(skip: usize, cells: impl Iterator<Item = (&'a [u8], Spot)>) -> Self {
        let (heads, mut tails, spots): (Vec<_>, Vec<_>, _) = cells
            .map(|(key, spot)| (head(key, skip), head(key, skip + 8), spot))
            .collect();
        if heads.windows(2).all(|pair| pair[0] != pair[1]) {
            tails = Vec::new();
        }
        Self {
            skip,
            heads,
            tails,
            spots,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.spots.len()
    }

    pub(crate) fn spot(&self, cell: usize) -> Option<Spot> {
        self.spots.get(cell).copied()
    }

    /// The head of a cell, 2^64 - 1 behind the last.
    pub(crate) fn head(&self, cell: usize) -> u64 {
        self.heads.get(cell).copied().unwrap_or(u64::MAX)
    }

    /// What a key of this part is compared with.
    pub(crate) fn head_of(&self, key: &[u8]) -> u64 {
        head(key, self.skip)
    }

    /// The length of the key prefix that the index knows.
    pub(crate) const fn head_end(&self) -> usize {
        self.skip.saturating_add(8)
    }

    /// Adds a block at the end of a part that grows.
    pub(crate) fn push(&mut self, key: &[u8], spot: Spot) {
        if self.spots.last_mut().is_some_and(|last| last.absorb(spot)) {
            return;
        }
        self.heads.push(head(key, self.skip));
        self.spots.push(spot);
    }

    pub(crate) fn append(&mut self, other: &Self) {
        self.heads.extend_from_slice(&other.heads);
        self.spots.extend_from_slice(&other.spots);
    }

    /// The cells in which a key can stand; of several it is the last whose first key is not greater.
    pub(crate) fn candidates(&self, key: &[u8]) -> Range<usize> {
        let wanted = self.head_of(key);
        let high = self.heads.partition_point(|head| *head <= wanted);
        let same = high > 0 && self.heads[high - 1] == wanted;
        let low = if same {
            self.heads[..high].partition_point(|head| *head < wanted)
        } else {
            high
        };
        low.saturating_sub(1)..high
    }

    /// The candidate that has the key according to the tails, if there are several.
    pub(crate) fn by_tail(&self, key: &[u8]) -> Option<usize> {
        if self.tails.is_empty() {
            return None;
        }
        let Range { start, end } = self.candidates(key);
        // The first candidate has a lower head, unless it is the first cell.
        let tails = self
            .tails
            .get(start + 1..end)
            .filter(|tails| !tails.is_empty())?;
        let wanted = head(key, self.head_end());
        Some(start + tails.partition_point(|tail| *tail <= wanted))
    }

    pub(crate) fn tails(&self) -> &[u64] {
        &self.tails
    }

    /// Takes the tails from the body of their block, which has eight bytes per cell.
    pub(crate) fn decode_tails(&mut self, body: &[u8]) {
        let words = body.as_chunks().0.iter();
        self.tails = words.map(|word| u64::from_le_bytes(*word)).collect();
    }

    /// The cell that holds the pair of this number.
    pub(crate) fn holding(&self, ordinal: u32) -> usize {
        let behind = self.spots.partition_point(|spot| spot.ordinal <= ordinal);
        behind.saturating_sub(1)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_u32(out, u32::try_from(self.skip).unwrap_or_default());
        self.heads.iter().for_each(|head| put_u64(out, *head));
        for spot in &self.spots {
            put_u64(out, spot.offset);
            put_u32(out, spot.len);
            put_u32(out, spot.ordinal);
        }
    }

    /// `count` cells; `None` if the bytes are none.
    pub(crate) fn decode(body: &[u8], count: u32) -> Option<Self> {
        let count = usize::try_from(count).ok()?;
        if count == 0 || body.len() != count.checked_mul(24)?.checked_add(4)? {
            return None;
        }
        let mut body = Reader::new(body);
        let skip = usize::try_from(body.u32()?).ok()?;
        let heads: Vec<u64> = (0..count).map_while(|_| body.u64()).collect();
        let spots: Vec<Spot> = (0..count)
            .map_while(|_| {
                Some(Spot {
                    offset: body.u64()?,
                    len: body.u32()?,
                    ordinal: body.u32()?,
                })
            })
            .collect();
        let sorted = heads.is_sorted() && spots.is_sorted_by(|a, b| a.ordinal < b.ordinal);
        let first = spots.first()?.ordinal == 0;
        (sorted && first).then_some(Self {
            skip,
            heads,
            tails: Vec::new(),
            spots,
        })
    }
}
