//! The rows that a compaction deletes.
//!
//! The index reports them in no order, and they are deleted in ascending order. They are sorted in small segments, which
//! are delta-encoded and merged on the fly. A row takes two to four bytes, and no step has to sort all of them.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use prost::encoding::{decode_varint, encode_varint};

use crate::revision::{Revision, RowKey};

#[cfg(test)]
mod tests;

/// Rows that are sorted at once, in about a millisecond.
const SEGMENT_ROWS: usize = 32 << 10;

/// Spare capacity for the next slice of the index, so that the buffer rarely grows while writers wait.
const SPARE_ROWS: usize = 8 << 10;

/// Collects rows in any order.
#[derive(Default)]
pub(super) struct DeadRows {
    unsorted: Vec<RowKey>,
    segments: Vec<Segment>,
}

/// Ascending rows, two varints each: the increase of the main revision, then the sub revision with the tombstone flag
/// as its lowest bit. Within one main revision, the sub revision is a difference too.
struct Segment {
    bytes: Box<[u8]>,
    offset: usize,
    previous: Revision,
}

impl Segment {
    fn new(rows: &[RowKey]) -> Self {
        let mut bytes = Vec::with_capacity(3 * rows.len());
        let mut previous = Revision::default();
        for row in rows {
            let main = row.revision.main - previous.main;
            let sub = row.revision.sub - if main == 0 { previous.sub } else { 0 };
            encode_varint(main.cast_unsigned(), &mut bytes);
            encode_varint(
                (sub.cast_unsigned() << 1) | u64::from(row.tombstone),
                &mut bytes,
            );
            previous = row.revision;
        }
        Self {
            bytes: bytes.into(),
            offset: 0,
            previous: Revision::default(),
        }
    }

    fn pop(&mut self) -> Option<RowKey> {
        let mut rest = &self.bytes[self.offset..];
        if rest.is_empty() {
            return None;
        }
        let mut number = || decode_varint(&mut rest).expect("the segment encoded it");
        let (main, flagged) = (number().cast_signed(), number());
        let sub = (flagged >> 1).cast_signed() + if main == 0 { self.previous.sub } else { 0 };
        self.offset = self.bytes.len() - rest.len();
        self.previous = Revision::new(self.previous.main + main, sub);
        Some(RowKey {
            revision: self.previous,
            tombstone: flagged & 1 == 1,
        })
    }
}

impl DeadRows {
    /// The buffer to append more rows to. This may sort, so call it before taking the writer's lock.
    pub(super) fn buffer(&mut self) -> &mut Vec<RowKey> {
        if self.unsorted.len() >= SEGMENT_ROWS {
            self.seal();
        }
        self.unsorted.reserve(SPARE_ROWS);
        &mut self.unsorted
    }

    fn seal(&mut self) {
        self.unsorted.sort_unstable();
        self.segments.push(Segment::new(&self.unsorted));
        self.unsorted.clear();
    }

    pub(super) fn into_sorted(mut self) -> SortedRows {
        self.seal();
        let mut segments = self.segments;
        let numbered = segments.iter_mut().enumerate();
        let heads = numbered
            .filter_map(|(number, segment)| Some(Reverse((segment.pop()?, number))))
            .collect();
        SortedRows { segments, heads }
    }
}

/// Yields the rows in ascending order.
pub(super) struct SortedRows {
    segments: Vec<Segment>,
    /// The next row of each segment that has one, with the segment's index.
    heads: BinaryHeap<Reverse<(RowKey, usize)>>,
}

impl SortedRows {
    pub(super) fn peek(&self) -> Option<RowKey> {
        self.heads.peek().map(|Reverse((row, _))| *row)
    }
}

impl Iterator for SortedRows {
    type Item = RowKey;

    fn next(&mut self) -> Option<RowKey> {
        let mut head = self.heads.peek_mut()?;
        let Reverse((row, number)) = *head;
        match self.segments[number].pop() {
            Some(next) => *head = Reverse((next, number)),
            None => {
                PeekMut::pop(head);
            }
        }
        Some(row)
    }
}
