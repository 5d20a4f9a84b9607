//! Allocates space in the index file, with one bit per unit.

use std::ops::Range;

use crate::index::page::UNIT;
use crate::varint::{self, Input};

#[cfg(test)]
mod tests;

/// The file starts with two root slots, in separate blocks so that a torn write leaves one intact.
pub(crate) const SLOT_BYTES: u64 = 4096;
const HEADER_UNITS: u64 = 2 * SLOT_BYTES / UNIT;

/// The units of a page of the page cache, which is the least that a read loads.
const PAGE_UNITS: u64 = 4096 / UNIT;
/// At most this much stays free at the end of a page, so that an extent spans one page less.
const MAX_GAP_UNITS: u64 = PAGE_UNITS / 8;

/// The part of the file that must be free before holes are reused, because scattered writes cost more than appending.
#[derive(Clone, Copy, Debug)]
pub(super) enum Holes {
    /// For a resident index, whose file is small and shares the disk with a server's log.
    Third = 3,
    /// For a paged index, whose file should fit in the page cache.
    Eighth = 8,
}

#[derive(Clone, Debug)]
pub(super) struct Space {
    pub holes: Holes,
    /// A bit is set if its unit is in use.
    words: Vec<u64>,
    /// The unit after the last one in use.
    end: u64,
    used: u64,
    /// Where the search for a hole continues.
    cursor: u64,
    /// No hole after the cursor has this length.
    too_long: u64,
}

fn word_of(unit: u64) -> usize {
    usize::try_from(unit / 64).unwrap_or(usize::MAX)
}

/// Where to append `count` units to a file that ends at `end`.
fn append_at(end: u64, count: u64) -> u64 {
    let next_page = end.next_multiple_of(PAGE_UNITS);
    let saves_page = (end % PAGE_UNITS + count).div_ceil(PAGE_UNITS) > count.div_ceil(PAGE_UNITS);
    if saves_page && next_page - end <= MAX_GAP_UNITS {
        next_page
    } else {
        end
    }
}

impl Space {
    pub(super) fn new(holes: Holes) -> Self {
        let mut space = Self {
            holes,
            words: Vec::new(),
            end: 0,
            used: 0,
            cursor: 0,
            too_long: 0,
        };
        space.occupy(0..HEADER_UNITS);
        space
    }

    pub(super) fn end_bytes(&self) -> u64 {
        self.end * UNIT
    }

    pub(super) fn used_bytes(&self) -> u64 {
        self.used * UNIT
    }

    /// Returns the first of `count` units. The extent is one of `group` extents that should share pages, so it
    /// follows the previous one in its hole, or skips the holes that are smaller than both the group and a page.
    pub(super) fn allocate(&mut self, count: u64, group: u64) -> u64 {
        let hole = if self.used_after(self.cursor, count) == self.cursor + count {
            Some(self.cursor)
        } else {
            self.find_hole(count.saturating_mul(group).min(PAGE_UNITS).max(count))
        };
        if let Some(start) = hole {
            self.cursor = start + count;
        }
        let start = hole.unwrap_or_else(|| append_at(self.end, count));
        self.occupy(start..start + count);
        start
    }

    /// At most `limit` units of the first hole at or after unit `from`. It is empty at the end of the file.
    pub(super) fn next_hole(&self, from: u64, limit: u64) -> Range<u64> {
        let start = self.next(from..self.end, false);
        start..self.used_after(start, limit)
    }

    fn find_hole(&mut self, count: u64) -> Option<u64> {
        let mut from = self.cursor;
        while count < self.too_long {
            let start = self.next(from..self.end, false);
            from = self.used_after(start, count);
            if from == start + count {
                return Some(start);
            }
            if from == self.end {
                self.too_long = count;
            }
        }
        None
    }

    /// The first of `count` units from `start` that is used or at the end of the file, or else the unit after them.
    fn used_after(&self, start: u64, count: u64) -> u64 {
        self.next(start..self.end.min(start + count), true)
    }

    /// The first unit of `units` that is used or free, or else the end of `units`.
    fn next(&self, units: Range<u64>, is_used: bool) -> u64 {
        let mut at = units.start;
        while at < units.end {
            let word = self.words[word_of(at)];
            let matching = if is_used { word } else { !word } >> (at % 64);
            if matching != 0 {
                return units.end.min(at + u64::from(matching.trailing_zeros()));
            }
            at += 64 - at % 64;
        }
        units.end
    }

    pub(super) fn occupy(&mut self, units: Range<u64>) {
        self.end = self.end.max(units.end);
        if self.words.len() <= word_of(self.end) {
            self.words.resize(word_of(self.end) + 1, 0);
        }
        self.set(units, true);
    }

    /// Call [`rewind`](Self::rewind) before the next allocation.
    pub(super) fn release(&mut self, units: Range<u64>) {
        self.set(
            units.start.max(HEADER_UNITS)..units.end.min(self.end),
            false,
        );
    }

    fn set(&mut self, mut units: Range<u64>, is_used: bool) {
        while !units.is_empty() {
            let count = (64 - units.start % 64).min(units.end - units.start);
            let mask = (u64::MAX >> (64 - count)) << (units.start % 64);
            let word = &mut self.words[word_of(units.start)];
            self.used -= u64::from(word.count_ones());
            *word = if is_used { *word | mask } else { *word & !mask };
            self.used += u64::from(word.count_ones());
            units.start += count;
        }
    }

    /// Drops the free space at the end, and restarts the search for holes.
    pub(super) fn rewind(&mut self) {
        while self.words.pop_if(|word| *word == 0).is_some() {}
        let unused = self.words.last().map_or(0, |word| word.leading_zeros());
        self.end = self.words.len() as u64 * 64 - u64::from(unused);
        self.cursor = 0;
        let has_holes = self.holes as u64 * (self.end - self.used) >= self.end;
        self.too_long = if has_holes { u64::MAX } else { 0 };
    }

    /// The lengths of the runs of used and of free units, in turn.
    pub(super) fn encode(&self) -> Vec<u8> {
        let (mut out, mut at, mut is_used) = (Vec::new(), 0, true);
        while at < self.end {
            is_used = !is_used;
            let next = self.next(at..self.end, is_used);
            varint::put(&mut out, next - at);
            at = next;
        }
        out
    }

    /// Fills a new space. `None` unless the runs end at byte `end_bytes`.
    pub(super) fn decode(self, bytes: &[u8], end_bytes: u64) -> Option<Self> {
        let (mut space, mut input) = (self, Input(bytes));
        let (mut at, mut is_used) = (0, true);
        while !input.is_empty() {
            let next = input.number()?.checked_add(at);
            let next = next.filter(|next| *next <= end_bytes / UNIT)?;
            if is_used {
                space.occupy(at..next);
            }
            (at, is_used) = (next, !is_used);
        }
        (space.end_bytes() == end_bytes).then_some(space)
    }
}
