//! Writes one bbolt tree in a single pass over its sorted rows, with one open node per level.
//!
//! A tree's size depends on how its rows fill the pages. A *bounded* tree lets a node grow over several pages whenever
//! ending it would waste too much, so that [`max_pages`] holds for any rows of a given total size.
use bytes::Bytes;

use crate::bbolt::{BucketHeader, ELEMENT_LEN, HEADER_LEN, PageBuilder};
use crate::{Error, MAX_KEY_LEN, Result};

pub(super) const PAGE: usize = 4096;
/// Each level of a bounded tree wastes at most this fraction of its size, so a node rarely needs more pages than this.
const WASTE_DIVISOR: usize = 16;
/// Each level of a bounded tree is at least this many times larger than the next, apart from their first keys.
const MIN_FAN_OUT: u64 = 64;

/// The most pages that a bounded tree needs if its elements, keys and values have `bytes` in total.
pub(super) fn max_pages(mut bytes: u64) -> u64 {
    let mut pages = 0;
    loop {
        // The last node of a level may waste a header and a page.
        pages += with_waste(bytes + (ELEMENT_LEN + MAX_KEY_LEN) as u64).div_ceil(PAGE as u64) + 2;
        bytes /= MIN_FAN_OUT;
        if bytes <= ELEMENT_LEN as u64 {
            return pages;
        }
    }
}

fn with_waste(bytes: u64) -> u64 {
    bytes + bytes / WASTE_DIVISOR as u64
}

/// Finished pages.
#[derive(Debug, Default)]
pub(super) struct Output {
    pub(super) bytes: Vec<u8>,
    pub(super) next_page: u64,
}

/// A row of a leaf, or a child of a branch.
#[derive(Debug)]
struct Element {
    key: Bytes,
    value: Bytes,
    child: u64,
}

impl Element {
    fn size(&self) -> usize {
        ELEMENT_LEN + self.key.len() + self.value.len()
    }
}

#[derive(Debug, Default)]
struct Level {
    /// The elements that are not in a page yet, and their size.
    open: Vec<Element>,
    open_size: usize,
    /// The size of the level's first element.
    first_size: usize,
    /// The size of the elements in its finished nodes, and of those nodes' pages.
    used: u64,
    written: u64,
    /// The size of the elements that its nodes need in the next level, except for the first node's.
    promoted: u64,
}

impl Level {
    /// Whether a node should end after `count` elements of `size` bytes.
    fn should_end(&self, count: usize, size: usize, is_bounded: bool) -> bool {
        let next = &self.open[count];
        let pages = (HEADER_LEN + size).div_ceil(PAGE);
        let together = (HEADER_LEN + size + next.size()).div_ceil(PAGE);
        let apart = pages + (HEADER_LEN + next.size()).div_ceil(PAGE);
        // As in bbolt, two rows share several pages if that saves one.
        if together == 1 || (count == 1 && together < apart && together <= WASTE_DIVISOR) {
            return false;
        }
        let used = self.used + size as u64;
        let promoted = self.promoted + (ELEMENT_LEN + next.key.len()) as u64;
        !is_bounded
            || (self.written + (pages * PAGE) as u64 <= with_waste(used)
                && promoted <= (used - self.first_size as u64) / MIN_FAN_OUT)
    }
}

#[derive(Debug)]
pub(super) struct TreeWriter {
    /// The leaves first.
    levels: Vec<Level>,
    /// Those of each row.
    flags: u32,
    is_bounded: bool,
}

impl TreeWriter {
    pub(super) fn new(flags: u32, is_bounded: bool) -> Self {
        Self {
            levels: vec![Level::default()],
            flags,
            is_bounded,
        }
    }

    /// Appends a row whose key is greater than the previous one's.
    pub(super) fn push(&mut self, key: Bytes, value: Bytes, out: &mut Output) -> Result<()> {
        let child = 0;
        self.add(0, Element { key, value, child }, out)
    }

    fn add(&mut self, depth: usize, element: Element, out: &mut Output) -> Result<()> {
        if depth == self.levels.len() {
            self.levels.push(Level::default());
        }
        let level = &mut self.levels[depth];
        if level.open.is_empty() {
            level.first_size = element.size();
        }
        level.open_size += element.size();
        level.open.push(element);
        // bbolt requires two children in each branch, so one ends only when the next has that many.
        let min_count = if depth == 0 { 1 } else { 2 };
        let count = level.open.len().saturating_sub(min_count);
        let rest: usize = level.open[count..].iter().map(Element::size).sum();
        if count >= min_count && level.should_end(count, level.open_size - rest, self.is_bounded) {
            level.promoted += (ELEMENT_LEN + level.open[count].key.len()) as u64;
            let node = self.write_node(depth, count, out)?;
            self.add(depth + 1, node, out)?;
        }
        Ok(())
    }

    fn build(&self, depth: usize, count: usize) -> Result<(PageBuilder, usize)> {
        let elements = &self.levels[depth].open[..count];
        let size: usize = elements.iter().map(Element::size).sum();
        let data_len = size - count * ELEMENT_LEN;
        let count = u16::try_from(count)
            .map_err(|_| Error::invalid(format!("too many entries for one page: {count}")))?;
        let mut builder = match depth {
            0 => PageBuilder::leaf(count, data_len),
            _ => PageBuilder::branch(count, data_len),
        };
        for element in elements {
            match depth {
                0 => builder.push_leaf(self.flags, &element.key, &element.value),
                _ => builder.push_branch(&element.key, element.child),
            }
        }
        Ok((builder, size))
    }

    /// Writes the first `count` open elements of a level. Returns the node's element in its parent.
    fn write_node(&mut self, depth: usize, count: usize, out: &mut Output) -> Result<Element> {
        let (builder, size) = self.build(depth, count)?;
        let (child, level) = (out.next_page, &mut self.levels[depth]);
        let pages = builder.finish(child, PAGE);
        out.bytes.extend_from_slice(&pages);
        out.next_page += (pages.len() / PAGE) as u64;
        level.open_size -= size;
        level.used += size as u64;
        level.written += pages.len() as u64;
        let first = level.open.drain(..count).next();
        Ok(Element {
            // A row's key may keep its whole block in memory.
            key: first.map_or_else(Bytes::new, |first| Bytes::copy_from_slice(&first.key)),
            value: Bytes::new(),
            child,
        })
    }

    /// Writes the open nodes, and returns the root's page.
    pub(super) fn finish(&mut self, out: &mut Output) -> Result<u64> {
        let mut depth = 0;
        loop {
            let node = self.write_node(depth, self.levels[depth].open.len(), out)?;
            depth += 1;
            if depth == self.levels.len() {
                return Ok(node.child);
            }
            self.add(depth, node, out)?;
        }
    }

    /// Like [`finish`](Self::finish), but returns the bucket's value, which holds a small unbounded tree inline.
    pub(super) fn finish_bucket(&mut self, out: &mut Output) -> Result<Bytes> {
        if let [leaf] = &self.levels[..]
            && !self.is_bounded
            && HEADER_LEN + leaf.open_size <= PAGE / 4
        {
            let page = self.build(0, leaf.open.len())?.0.finish_inline();
            return Ok([&BucketHeader::default().encode()[..], &page]
                .concat()
                .into());
        }
        let root = self.finish(out)?;
        let header = BucketHeader { root, sequence: 0 };
        Ok(Bytes::copy_from_slice(&header.encode()))
    }
}
