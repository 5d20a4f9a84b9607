//! The cell index of a part in memory, in pages.
//!
//! The first cell of each page is always in memory. A sealed part loads the other cells from its index block when they are
//! needed, and keeps them if the store's memory limit allows. Otherwise it reads and verifies the page on every use.
use std::cell::RefCell;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use varve_backend::{Error, Result};

use crate::content::row_cache::{Pin, RowBudget};
use crate::file::{Buf, DataFile};
use crate::format::block::{ALIGN, HEADER_LEN, Header, Kind};
use crate::format::cells::{Cells, SKIP_BYTES, SPOT_BYTES, Spot, WORD_BYTES, head, shared_len};
use crate::format::wire::u32_at;

#[cfg(test)]
mod tests;

const PAGE_CELLS: usize = 128;

/// Where the index of a part lies in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Extent {
    pub(crate) offset: u64,
    pub(crate) len: u32,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Index {
    len: usize,
    /// The first cell of each page.
    firsts: Arc<Cells>,
    pages: Arc<Vec<Page>>,
    /// The page after `pages`, in a growing part. A commit copies only this one.
    open: Arc<Cells>,
    source: Option<Source>,
}

#[derive(Clone, Debug)]
struct Page {
    cached: OnceLock<Arc<(Cells, Option<Pin>)>>,
    /// Of its heads and spots in the file.
    checksum: u32,
}

/// The index blocks of a sealed part.
#[derive(Clone, Debug)]
struct Source {
    file: Arc<DataFile>,
    budget: Arc<RowBudget>,
    offset: u64,
    /// The offset of the first tail, if their block was intact.
    tails: Option<u64>,
}

impl Page {
    fn of(cells: Cells) -> Self {
        Self {
            cached: OnceLock::from(Arc::new((cells, None))),
            checksum: 0,
        }
    }
}

fn checksum(heads: &[u8], spots: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(heads);
    hasher.update(spots);
    hasher.finalize()
}

fn malformed(file: &DataFile, offset: u64) -> Error {
    file.corrupt(offset, "index", "ascending cells of the bucket", "others")
}

/// The offset and body of the block of tails after an index, if there is an intact one.
fn read_tails(file: &DataFile, index: Extent, bucket: u32, cells: usize) -> Option<(u64, Buf<'_>)> {
    let offset = (index.offset + u64::from(index.len)).next_multiple_of(ALIGN);
    let len = HEADER_LEN + cells * WORD_BYTES;
    Header::read(&file.read(offset, HEADER_LEN).ok()?, file.place(offset))
        .filter(|h| h.kind == Kind::Index && h.bucket == bucket && h.block_len() == len)?;
    let block = file.read(offset, len).ok()?;
    file.verify(&block, offset, "index checksum").ok()?;
    Some((offset + HEADER_LEN as u64, block.slice(HEADER_LEN..len)))
}

impl Index {
    /// Verifies the index block of a sealed part.
    pub(crate) fn load(
        file: &Arc<DataFile>,
        budget: &Arc<RowBudget>,
        extent: Extent,
        bucket: u32,
    ) -> Result<Self> {
        let block = file.read(extent.offset, extent.len as usize)?;
        let parse = || {
            let header = Header::plausible(&block)?;
            let (len, skip) = (header.count as usize, u32_at(&block, HEADER_LEN)? as usize);
            let body = block.get(HEADER_LEN + SKIP_BYTES..)?;
            let (heads, spots) = body.split_at_checked(len.checked_mul(WORD_BYTES)?)?;
            let is_index = header.kind == Kind::Index && header.bucket == bucket;
            if !is_index || spots.len() != len.checked_mul(SPOT_BYTES)? {
                return None;
            }
            let tails = read_tails(file, extent, bucket, len);
            let words = tails.as_ref().map_or(&[][..], |(_, words)| words);
            let firsts = Cells::decode(skip, [heads, spots, words], PAGE_CELLS)?;
            let pages = heads.chunks(PAGE_CELLS * WORD_BYTES);
            let pages = pages.zip(spots.chunks(PAGE_CELLS * SPOT_BYTES));
            let pages = pages.map(|(heads, spots)| Page {
                cached: OnceLock::new(),
                checksum: checksum(heads, spots),
            });
            (firsts.spots().first()?.ordinal == 0).then(|| Self {
                len,
                firsts: Arc::new(firsts),
                pages: Arc::new(pages.collect()),
                open: Arc::default(),
                source: Some(Source {
                    file: Arc::clone(file),
                    budget: Arc::clone(budget),
                    offset: extent.offset,
                    tails: tails.as_ref().map(|(offset, _)| *offset),
                }),
            })
        };
        // In this order, a bit that flips in the map meanwhile cannot enter the checksums of the pages.
        let index = parse();
        // Tails that were only cold must not be remembered as corrupt.
        varve_backend::cached::check_not_missed()?;
        file.verify(&block, extent.offset, "index checksum")?;
        index.ok_or_else(|| malformed(file, extent.offset))
    }

    /// Adds a block with the keys `first..=last` to a growing part, whose first key is `origin`.
    pub(crate) fn push(&mut self, origin: &[u8], first: &[u8], last: &[u8], block: Spot) {
        let skip = shared_len(origin, last);
        if self.len == 0 {
            self.open = Arc::new(Cells::new(skip));
            self.firsts = Arc::new(Cells::new(skip));
        } else if skip < self.firsts.skip() {
            self.shorten_prefix(origin, skip);
        }
        let open = Arc::make_mut(&mut self.open);
        if open.absorb(block) {
            return;
        }
        if open.len() == PAGE_CELLS {
            let full = std::mem::replace(open, Cells::new(self.firsts.skip()));
            Arc::make_mut(&mut self.pages).push(Page::of(full));
        }
        if open.len() == 0 {
            Arc::make_mut(&mut self.firsts).push(first, block);
        }
        open.push(first, block);
        self.len += 1;
    }

    fn shorten_prefix(&mut self, origin: &[u8], skip: usize) {
        Arc::make_mut(&mut self.firsts).shorten_prefix(origin, skip);
        Arc::make_mut(&mut self.open).shorten_prefix(origin, skip);
        for page in Arc::make_mut(&mut self.pages) {
            if let Some(cached) = page.cached.get() {
                let mut cells = cached.0.clone();
                cells.shorten_prefix(origin, skip);
                *page = Page::of(cells);
            }
        }
    }

    pub(crate) const fn finder(&self) -> Finder<'_> {
        Finder {
            index: self,
            uncached: RefCell::new(None),
        }
    }

    fn read_page(&self, source: &Source, number: usize) -> Result<Cells> {
        let file = &source.file;
        let first = number * PAGE_CELLS;
        let count = PAGE_CELLS.min(self.len - first);
        let column = |start: u64, width| file.read(start + (first * width) as u64, count * width);
        let start = source.offset + (HEADER_LEN + SKIP_BYTES) as u64;
        let heads = column(start, WORD_BYTES)?;
        let spots = column(start + (self.len * WORD_BYTES) as u64, SPOT_BYTES)?;
        let tails = source.tails.map(|start| column(start, WORD_BYTES));
        let tails = tails.transpose()?;
        let columns = [&heads[..], &spots[..], tails.as_deref().unwrap_or_default()];
        let cells = Cells::decode(self.firsts.skip(), columns, 1);
        if checksum(&heads, &spots) != self.pages[number].checksum {
            return Err(file.corrupt(source.offset, "index checksum", "a match", "a mismatch"));
        }
        cells.ok_or_else(|| malformed(file, source.offset))
    }
}

/// Searches an index for one operation.
#[derive(Debug)]
pub(crate) struct Finder<'a> {
    index: &'a Index,
    /// The latest page that did not fit into the cache.
    uncached: RefCell<Option<(usize, Cells)>>,
}

impl Finder<'_> {
    pub(crate) const fn len(&self) -> usize {
        self.index.len
    }

    #[inline]
    fn in_page<T>(&self, number: usize, look: impl FnOnce(&Cells) -> T) -> Result<T> {
        let (Some(page), open) = (self.index.pages.get(number), &self.index.open) else {
            return Ok(look(&self.index.open));
        };
        if page.cached.get().is_none() {
            self.load(number, page)?;
        }
        Ok(match page.cached.get() {
            Some(cached) => look(&cached.0),
            None => look(self.uncached.borrow().as_ref().map_or(open, |page| &page.1)),
        })
    }

    /// Puts the page into the cache, or else into `uncached`.
    #[inline(never)]
    fn load(&self, number: usize, page: &Page) -> Result<()> {
        let mut uncached = self.uncached.borrow_mut();
        if let Some(source) = &self.index.source
            && uncached.as_ref().is_none_or(|page| page.0 != number)
        {
            let cells = self.index.read_page(source, number)?;
            match source.budget.pin(cells.memory_bytes()) {
                Some(pin) => _ = page.cached.set(Arc::new((cells, Some(pin)))),
                None => *uncached = Some((number, cells)),
            }
        }
        Ok(())
    }

    /// The number of leading cells with some property. `count` counts them in a sequence of cells.
    fn count(&self, count: impl Fn(&Cells) -> usize) -> Result<usize> {
        match count(&self.index.firsts).checked_sub(1) {
            Some(page) => Ok(page * PAGE_CELLS + self.in_page(page, count)?),
            None => Ok(0),
        }
    }

    fn get<T: Copy>(&self, cell: usize, column: impl Fn(&Cells) -> &[T]) -> Result<Option<T>> {
        if cell >= self.len() {
            return Ok(None);
        }
        let at = cell % PAGE_CELLS;
        self.in_page(cell / PAGE_CELLS, |page| column(page).get(at).copied())
    }

    pub(crate) fn spot(&self, cell: usize) -> Result<Option<Spot>> {
        self.get(cell, Cells::spots)
    }

    /// What a key of this part is compared with.
    fn head_of(&self, key: &[u8]) -> u64 {
        head(key, self.index.firsts.skip())
    }

    /// The length of the key prefix that the heads cover.
    pub(crate) fn head_end(&self) -> usize {
        self.index.firsts.skip().saturating_add(WORD_BYTES)
    }

    /// The cells in which a key can stand; of several it is the last whose first key is not greater.
    pub(crate) fn candidates(&self, key: &[u8]) -> Result<Range<usize>> {
        let wanted = self.head_of(key);
        let high = self.count(|cells| cells.heads().partition_point(|head| *head <= wanted))?;
        let mut low = high;
        if high > 0 && self.get(high - 1, Cells::heads)? == Some(wanted) {
            low = self.count(|cells| cells.heads().partition_point(|head| *head < wanted))?;
        }
        Ok(low.saturating_sub(1)..high)
    }

    /// The cell that has the key according to the tails, if there are any.
    pub(crate) fn by_tail(&self, key: &[u8]) -> Result<Option<usize>> {
        if self.index.firsts.tails().is_empty() {
            return Ok(None);
        }
        self.last_up_to(key)
    }

    /// The same, or without tails the last candidate.
    pub(crate) fn last_up_to(&self, key: &[u8]) -> Result<Option<usize>> {
        let (first, second) = (self.head_of(key), head(key, self.head_end()));
        let count = self.count(|cells| cells.count_up_to(first, second))?;
        Ok(count.checked_sub(1))
    }

    /// The cell that holds the pair of this number.
    pub(crate) fn holding(&self, ordinal: u32) -> Result<usize> {
        let count = |cells: &Cells| cells.spots().partition_point(|s| s.ordinal <= ordinal);
        Ok(self.count(count)?.saturating_sub(1))
    }

    /// Where in a block of `count` pairs a key stands if they are evenly spread, as revisions nearly are.
    pub(crate) fn guess(
        &self,
        key: &[u8],
        cell: usize,
        count: usize,
        last: &[u8],
    ) -> Option<usize> {
        let from = self.get(cell, Cells::heads).ok()??;
        let to = self.get(cell + 1, Cells::heads).ok()?;
        let to = to.unwrap_or_else(|| self.head_of(last).saturating_add(1));
        let (offset, width) = (self.head_of(key).checked_sub(from)?, to.checked_sub(from)?);
        let position = (u128::from(offset) * count as u128).checked_div(width.into())?;
        usize::try_from(position).ok()
    }

    /// All cells in one piece.
    pub(crate) fn all(&self) -> Result<Cells> {
        let mut all = Cells::new(self.index.firsts.skip());
        for page in 0..self.index.firsts.len() {
            self.in_page(page, |cells| all.append(cells))?;
        }
        Ok(all)
    }
}
