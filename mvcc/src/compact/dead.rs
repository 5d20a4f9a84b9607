//! The rows that a compaction deletes.
//!
//! The index reports them in no order, and they are deleted in ascending order. They are sorted in small segments, which
//! are delta-encoded and merged on the fly. A row takes two to four bytes, and no step has to sort all of them.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::sync::Arc;

use crate::revision::{Revision, RowKey};
use crate::varint::{self, Input};

#[cfg(test)]
mod tests;

/// Rows that are sorted at once, in about a millisecond.
const SEGMENT_ROWS: usize = 32 << 10;

/// Spare capacity for the next slice of the index, so that the buffer rarely grows while writers wait.
const SPARE_ROWS: usize = 8 << 10;

/// Collects rows in any order.
#[derive(Default)]
pub(crate) struct DeadRows {
    unsorted: Vec<RowKey>,
    segments: Vec<Segment>,
    /// The size of the segments.
    bytes: usize,
    /// The main revision of the newest tombstone in them.
    newest_tombstone: Option<i64>,
}

/// Ascending rows, two varints each: the increase of the main revision, then the sub revision with the tombstone flag
/// as its lowest bit. Within one main revision, the sub revision is a difference too.
struct Segment {
    bytes: Arc<[u8]>,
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
            varint::put(&mut bytes, main.cast_unsigned());
            varint::put(
                &mut bytes,
                (sub.cast_unsigned() << 1) | u64::from(row.tombstone),
            );
            previous = row.revision;
        }
        Self::of(&bytes)
    }

    fn of(bytes: &[u8]) -> Self {
        Self {
            bytes: bytes.into(),
            offset: 0,
            previous: Revision::default(),
        }
    }

    /// `None` at the end, and at invalid bytes.
    fn pop(&mut self) -> Option<RowKey> {
        let mut rest = Input(&self.bytes[self.offset..]);
        let (main, flagged) = (rest.fitting::<i64>()?, rest.number()?);
        let base = if main == 0 { self.previous.sub } else { 0 };
        let sub = base.checked_add_unsigned(flagged >> 1)?;
        self.previous = Revision::new(self.previous.main.checked_add(main)?, sub);
        self.offset = self.bytes.len() - rest.0.len();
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
        if self.unsorted.is_empty() {
            return;
        }
        self.unsorted.sort_unstable();
        let tombstone = self.unsorted.iter().rfind(|row| row.tombstone);
        let tombstone = tombstone.map(|row| row.revision.main);
        self.newest_tombstone = self.newest_tombstone.max(tombstone);
        let segment = Segment::new(&self.unsorted);
        self.bytes += segment.bytes.len();
        self.segments.push(segment);
        self.unsorted.clear();
    }

    /// About the memory that the rows take once they are sorted.
    pub(super) fn bytes(&self) -> usize {
        self.bytes + 3 * self.unsorted.len()
    }

    /// The rows, as a checkpoint stores them.
    pub(super) fn records(&mut self) -> Vec<Arc<[u8]>> {
        self.seal();
        records(&self.segments)
    }

    /// Adds the rows of one of the [`records`](Self::records). `None` if it is invalid.
    pub(crate) fn add_record(&mut self, record: &[u8]) -> Option<()> {
        let mut segment = Segment::of(record);
        self.unsorted.extend(std::iter::from_fn(|| segment.pop()));
        self.seal();
        (segment.offset == record.len()).then_some(())
    }

    pub(super) fn into_sorted(mut self) -> SortedRows {
        self.seal();
        let mut segments = self.segments;
        let numbered = segments.iter_mut().enumerate();
        let heads = numbered
            .filter_map(|(number, segment)| Some(Reverse((segment.pop()?, number))))
            .collect();
        SortedRows {
            segments,
            heads,
            newest_tombstone: self.newest_tombstone,
        }
    }
}

fn records(segments: &[Segment]) -> Vec<Arc<[u8]>> {
    segments.iter().map(|s| Arc::clone(&s.bytes)).collect()
}

/// Yields the rows in ascending order.
pub(super) struct SortedRows {
    segments: Vec<Segment>,
    /// The next row of each segment that has one, with the segment's index.
    heads: BinaryHeap<Reverse<(RowKey, usize)>>,
    /// The main revision of the newest tombstone among all rows.
    pub(super) newest_tombstone: Option<i64>,
}

impl SortedRows {
    /// All rows, including those that it has yielded. Deleting a row twice is harmless.
    pub(super) fn records(&self) -> Vec<Arc<[u8]>> {
        records(&self.segments)
    }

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
