//! In-memory key fingerprints and row checksums, computed from verified blocks when a cell is first searched.
//!
//! With them, a lookup reads only the row that it returns, and nothing for a missing key. The row is verified on every
//! read, because the kernel may reload a mapped page at any time.
use crate::format::cells::Spot;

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
    pub(crate) first_key: Box<[u8]>,
    /// The [`fingerprint`] of each key.
    pub(crate) fingerprints: Box<[u16]>,
    /// Empty if the cell is compressed, or too large for a [`Row`].
    pub(crate) rows: Box<[Row]>,
    /// The blocks of a cell without `rows`.
    pub(crate) blocks: Box<[BlockStart]>,
}

impl CellRows {
    /// The positions at which the key may be.
    pub(crate) fn candidates(&self, key: &[u8]) -> impl Iterator<Item = usize> {
        let wanted = fingerprint(key);
        // `contains` uses vector instructions.
        let chunks = (0..).step_by(32).zip(self.fingerprints.chunks(32));
        chunks
            .filter(move |(_, chunk)| chunk.contains(&wanted))
            .flat_map(|(first, chunk)| (first..).zip(chunk))
            .filter_map(move |(at, found)| (*found == wanted).then_some(at))
    }

    /// The part of `cell` that has the row at position `at`.
    pub(crate) fn block_of(&self, cell: Spot, at: usize) -> Spot {
        let (earlier, later) = self.blocks.split_at(
            self.blocks
                .partition_point(|block| usize::from(block.row) <= at),
        );
        let (start, row) = earlier
            .last()
            .map_or((0, 0), |block| (block.offset, block.row));
        let end = later.first().map_or(cell.len, |block| block.offset.into());
        Spot {
            offset: cell.offset + u64::from(start),
            len: end.saturating_sub(start.into()),
            ordinal: cell.ordinal.saturating_add(row.into()),
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>()
            + self.first_key.len()
            + size_of_val(&*self.fingerprints)
            + size_of_val(&*self.rows)
            + size_of_val(&*self.blocks)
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
