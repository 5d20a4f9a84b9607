//! In-memory key fingerprints and row checksums, computed from verified blocks when a cell is first searched.
//!
//! With them, a lookup reads only the row that it returns, and nothing for a missing key. The row is verified on every
//! read, because the kernel may reload a mapped page at any time.
use crate::format::block::Encoding;
use crate::format::cells::Spot;
use crate::format::wire::{u16_at, u32_at};

const FINGERPRINT_BYTES: usize = 2;
const ROW_BYTES: usize = 8;
const BLOCK_BYTES: usize = 4;

/// A row's key length, key and value within its cell.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row {
    pub(crate) start: u16,
    pub(crate) len: u16,
    pub(crate) checksum: u32,
}

/// A block's offset and first row within its cell.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BlockStart {
    pub(crate) offset: u16,
    pub(crate) row: u16,
}

#[derive(Debug)]
pub(crate) struct CellRows {
    pub(crate) spot: Spot,
    /// The [`fingerprint`] of each key, then the rows or blocks, then the first key. One allocation saves cache misses.
    bytes: Box<[u8]>,
    count: u32,
    key_len: u16,
    /// The encoding of the rows. `Packed` means that it has blocks instead, as does a cell that is too large for a [`Row`].
    pub(crate) encoding: Encoding,
}

impl CellRows {
    pub(crate) fn of_rows(
        spot: Spot,
        first_key: &[u8],
        fingerprints: &[u16],
        rows: &[Row],
        encoding: Encoding,
    ) -> Option<Self> {
        let word = |row: &Row| {
            u64::from(row.start) | u64::from(row.len) << 16 | u64::from(row.checksum) << 32
        };
        let table = rows.iter().map(|row| word(row).to_le_bytes());
        Self::new(spot, first_key, fingerprints, table, encoding)
    }

    pub(crate) fn of_blocks(
        spot: Spot,
        first_key: &[u8],
        fingerprints: &[u16],
        blocks: &[BlockStart],
    ) -> Option<Self> {
        let word = |block: &BlockStart| u32::from(block.offset) | u32::from(block.row) << 16;
        let table = blocks.iter().map(|block| word(block).to_le_bytes());
        Self::new(spot, first_key, fingerprints, table, Encoding::Packed)
    }

    fn new<const WIDTH: usize>(
        spot: Spot,
        first_key: &[u8],
        fingerprints: &[u16],
        table: impl ExactSizeIterator<Item = [u8; WIDTH]>,
        encoding: Encoding,
    ) -> Option<Self> {
        let len = size_of_val(fingerprints) + WIDTH * table.len() + first_key.len();
        let mut bytes = Vec::with_capacity(len);
        bytes.extend(fingerprints.iter().flat_map(|word| word.to_le_bytes()));
        bytes.extend(table.flatten());
        bytes.extend_from_slice(first_key);
        Some(Self {
            spot,
            bytes: bytes.into(),
            count: u32::try_from(fingerprints.len()).ok()?,
            key_len: u16::try_from(first_key.len()).ok()?,
            encoding,
        })
    }

    /// The fingerprints, the rows or blocks, and the first key.
    fn split(&self) -> (&[u8], &[u8], &[u8]) {
        let (fingerprints, rest) = self.bytes.split_at(self.count as usize * FINGERPRINT_BYTES);
        let (table, first_key) = rest.split_at(rest.len() - usize::from(self.key_len));
        (fingerprints, table, first_key)
    }

    /// Loads its first bytes into the CPU cache.
    pub(crate) fn touch(&self) {
        let lines = [0, 64, 128, 192, 256].map(|at: usize| at.min(self.bytes.len() - 1));
        std::hint::black_box(lines.map(|at| self.bytes[at]));
    }

    pub(crate) fn first_key(&self) -> &[u8] {
        self.split().2
    }

    /// The first position from `from` on at which a key with this fingerprint is.
    pub(crate) fn candidate(&self, fingerprint: u16, from: usize) -> Option<usize> {
        const LANES: usize = 16;
        let all = self.split().0.as_chunks().0.get(from..)?;
        let is_match = |word: &[u8; FINGERPRINT_BYTES]| u16::from_le_bytes(*word) == fingerprint;
        // Without an early exit, a chunk is compared with vector instructions.
        let lacks = |chunk: &&[_; LANES]| !chunk.iter().fold(false, |any, w| any | is_match(w));
        let skipped = LANES * all.as_chunks().0.iter().take_while(lacks).count();
        Some(from + skipped + all[skipped..].iter().position(is_match)?)
    }

    /// `None` if the cell has blocks instead.
    pub(crate) fn row(&self, at: usize) -> Option<Row> {
        let table = self.split().1.as_chunks::<ROW_BYTES>().0;
        let row = table
            .get(at)
            .filter(|_| self.encoding != Encoding::Packed)?;
        Some(Row {
            start: u16_at(row, 0)?,
            len: u16_at(row, 2)?,
            checksum: u32_at(row, 4)?,
        })
    }

    /// The part of the cell that has the row at position `at`.
    pub(crate) fn block_of(&self, at: usize) -> Spot {
        let field = |block: &[u8; BLOCK_BYTES], at| u16_at(block, at).unwrap_or_default();
        let blocks = self.split().1.as_chunks().0;
        let (earlier, later) =
            blocks.split_at(blocks.partition_point(|block| usize::from(field(block, 2)) <= at));
        let (start, row) = earlier
            .last()
            .map_or((0, 0), |b| (field(b, 0), field(b, 2)));
        let end = later.first().map_or(self.spot.len, |b| field(b, 0).into());
        Spot {
            offset: self.spot.offset + u64::from(start),
            len: end.saturating_sub(start.into()),
            ordinal: self.spot.ordinal.saturating_add(row.into()),
        }
    }

    /// Its heap memory.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }
}

/// A collision only costs the read of a row.
pub(crate) fn fingerprint(key: &[u8]) -> u16 {
    (hash(key) >> 48) as u16
}

/// A hash that is never stored. Its high bits are the best.
pub(crate) fn hash(key: &[u8]) -> u64 {
    let mix =
        |hash: u64, word: u64| (hash.rotate_left(29) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let (words, rest) = key.as_chunks();
    let rest = rest
        .iter()
        .fold(1, |word, byte| word << 8 | u64::from(*byte));
    let hash = words
        .iter()
        .map(|word| u64::from_be_bytes(*word))
        .fold(0, mix);
    mix(hash, rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighboring_revisions_rarely_collide() {
        let key =
            |main: u64, sub: u64| [&main.to_be_bytes()[..], b"_", &sub.to_be_bytes()].concat();
        for keys in [|n| (n, 0), |n| (7, n)].map(|of: fn(u64) -> (u64, u64)| (0..256).map(of)) {
            let distinct: std::collections::BTreeSet<_> = keys
                .map(|(main, sub)| fingerprint(&key(main, sub)))
                .collect();
            assert!(distinct.len() >= 250, "{}", distinct.len());
        }
    }
}
