//! The index of a part: where in the file to look for a key.
//!
//! A cell stands for neighbouring blocks of at most 4 KiB together, or for one larger block. Commits append cells while a log grows;
//! what a closed file has of them is one block at its end, read when somebody looks for a key there first.
//!
//! # Layout
//! The body of an `Index` block, per part: how many first bytes all keys have in common (u32); per cell the eight
//! bytes behind these of its first key, as a number that sorts like them (u64); per cell {offset u64, bytes u32,
//! number of its first pair u32}.
//!
//! A part with equal heads has a second `Index` block directly after it, with each cell's tail: the next eight bytes of
//! its first key, encoded like the head. Tails only choose the cell to try first, so they are optional.
//!
//! # Invariants
//! 1. Heads never descend, nor do numbers of pairs; [`Cells::decode`] refuses anything else.
use crate::format::wire::{Reader, put_u32, put_u64};

#[cfg(test)]
mod tests;

/// The size limit for a cell of several blocks. A cold lookup reads one cell, and each cell needs memory.
pub(crate) const CELL_BYTES: usize = 4 << 10;
/// The encoded sizes of the prefix length, of a head or tail, and of a [`Spot`].
pub(crate) const SKIP_BYTES: usize = 4;
pub(crate) const WORD_BYTES: usize = 8;
pub(crate) const SPOT_BYTES: usize = 16;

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

/// Some or all cells of a part, in order.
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
    let shifts = (0..8).rev().map(|byte| 8 * byte);
    key.iter()
        .zip(shifts)
        .fold(0, |head, (byte, shift)| head | u64::from(*byte) << shift)
}

/// The length of the common prefix.
pub(crate) fn shared_len(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}

impl Cells {
    /// No cells yet, for keys that share their first `skip` bytes.
    pub(crate) fn new(skip: usize) -> Self {
        Self {
            skip,
            ..Self::default()
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.spots.len()
    }

    pub(crate) const fn skip(&self) -> usize {
        self.skip
    }

    pub(crate) fn spots(&self) -> &[Spot] {
        &self.spots
    }

    pub(crate) fn heads(&self) -> &[u64] {
        &self.heads
    }

    pub(crate) fn tails(&self) -> &[u64] {
        &self.tails
    }

    /// Whether the heads fail to separate some cells.
    pub(crate) fn has_ties(&self) -> bool {
        self.heads.windows(2).any(|pair| pair[0] == pair[1])
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Self>()
            + size_of_val(self.heads())
            + size_of_val(self.tails())
            + size_of_val(self.spots())
    }

    /// Adds a cell by its first key.
    pub(crate) fn push(&mut self, key: &[u8], spot: Spot) {
        self.heads.push(head(key, self.skip));
        self.tails.push(head(key, self.skip + WORD_BYTES));
        self.spots.push(spot);
    }

    /// Adds a block to the last cell, and returns whether it fits.
    pub(crate) fn absorb(&mut self, block: Spot) -> bool {
        self.spots.last_mut().is_some_and(|last| last.absorb(block))
    }

    pub(crate) fn append(&mut self, other: &Self) {
        self.heads.extend_from_slice(&other.heads);
        self.tails.extend_from_slice(&other.tails);
        self.spots.extend_from_slice(&other.spots);
    }

    /// Shortens the common prefix to `skip` bytes. `key` is any of the keys so far.
    pub(crate) fn shorten_prefix(&mut self, key: &[u8], skip: usize) {
        let exposed = key.get(skip..self.skip).unwrap_or_default();
        for (first, second) in self.heads.iter_mut().zip(&mut self.tails) {
            let known = [first.to_be_bytes(), second.to_be_bytes()];
            let mut bytes = [0; 2 * WORD_BYTES];
            let all = exposed.iter().chain(known.as_flattened());
            bytes.iter_mut().zip(all).for_each(|(to, from)| *to = *from);
            (*first, *second) = (head(&bytes, 0), head(&bytes, WORD_BYTES));
        }
        self.skip = skip;
    }

    /// The number of cells whose head and tail are not greater than these. Without tails, only the head counts.
    pub(crate) fn count_up_to(&self, head: u64, tail: u64) -> usize {
        let Some(tails) = self
            .tails
            .get(..self.heads.len())
            .filter(|all| !all.is_empty())
        else {
            return self.heads.partition_point(|other| *other <= head);
        };
        let join = |head: u64, tail: u64| u128::from(head) << 64 | u128::from(tail);
        let is_before = |at: usize| join(self.heads[at], tails[at]) <= join(head, tail);
        let (mut base, mut size) = (0, tails.len());
        while size > 1 {
            let middle = base + size / 2;
            base = std::hint::select_unpredictable(is_before(middle), middle, base);
            size -= size / 2;
        }
        base + usize::from(is_before(base))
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

    /// Decodes every `step`th cell from the columns of heads, spots and tails. `None` if these are inconsistent.
    pub(crate) fn decode(skip: usize, columns: [&[u8]; 3], step: usize) -> Option<Self> {
        let [heads, spots, tails] = columns;
        let words = |column: &[u8]| -> Vec<u64> {
            let words = column.as_chunks().0.iter().step_by(step);
            words.map(|word| u64::from_le_bytes(*word)).collect()
        };
        let mut cells = Self {
            skip,
            heads: words(heads),
            tails: words(tails),
            spots: Vec::with_capacity((spots.len() / SPOT_BYTES).div_ceil(step)),
        };
        for spot in spots.as_chunks::<SPOT_BYTES>().0.iter().step_by(step) {
            let mut spot = Reader::new(spot);
            cells.spots.push(Spot {
                offset: spot.u64()?,
                len: spot.u32()?,
                ordinal: spot.u32()?,
            });
        }
        let is_sorted =
            cells.heads.is_sorted() && cells.spots.is_sorted_by(|a, b| a.ordinal < b.ordinal);
        (is_sorted && cells.heads.len() == cells.len()).then_some(cells)
    }
}
