//! Reads rows through their [`Locator`]s, without searching the tree.
//!
//! A locator has a row's page, its offset and length there, and a checksum. The checksum covers the key, the value, the
//! bucket and the page's generation. If the page belongs to the snapshot and the checksum matches, the row is current and
//! intact. In any other case the caller searches the tree, which also reports corruption.
//!
//! Locators are not stored, and rows of 64 KiB or more get none.
use varve_backend::{Bucket, Locator};

use crate::generations::Generations;
use crate::page::{LeafEntry, Node, Pages};
use crate::readers::State;
use crate::source::PageBuf;

/// The CPU's own prefetcher takes over in a longer row.
const PREFETCH_BYTES: usize = 512;

/// The key and value of a leaf element, which are adjacent.
#[derive(Clone, Copy)]
struct Extent {
    page: u32,
    start: u16,
    len: u16,
}

fn decode(locator: &Locator) -> (Extent, u32) {
    let [page, range, checksum] = locator.get();
    let (start, len) = ((range >> 16) as u16, (range & 0xffff) as u16);
    (Extent { page, start, len }, checksum)
}

fn mix(hash: u64, word: u64) -> u64 {
    (hash.rotate_left(29) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// The rows of one bucket in one snapshot.
pub(crate) struct LocatedRows<'a> {
    pages: &'a Pages,
    generations: &'a Generations,
    txid: u64,
    bucket_hash: u64,
}

impl<'a> LocatedRows<'a> {
    /// `None` if the engine does not track generations.
    pub(crate) fn new(state: &'a State, bucket: Bucket) -> Option<Self> {
        Some(Self {
            pages: &state.pages,
            generations: state.pages.generations.as_ref()?,
            txid: state.meta.txid,
            bucket_hash: bucket
                .as_bytes()
                .iter()
                .map(|byte| u64::from(*byte))
                .fold(1, mix),
        })
    }

    #[inline]
    pub(crate) fn prefetch(&self, locator: &Locator) {
        let (extent, _) = decode(locator);
        let len = usize::from(extent.len).min(PREFETCH_BYTES);
        self.pages.source.prefetch(self.offset(extent), len);
        std::hint::black_box(self.generations.within(extent.page.into(), self.txid));
    }

    /// Prefetches a batch of rows from disk.
    pub(crate) fn load<'l>(&self, locators: impl Iterator<Item = &'l Locator>) {
        let pages = locators.map(|locator| u64::from(decode(locator).0.page));
        self.pages
            .load(pages.filter(|page| self.generations.within(*page, self.txid).is_some()));
    }

    /// The verified key and value, if the locator is valid for `key`.
    #[inline]
    pub(crate) fn read(&self, key: &[u8], locator: &Locator) -> Option<PageBuf<'a>> {
        let (extent, checksum) = decode(locator);
        let seed = self.seed(extent, key.len())?;
        let row = self
            .pages
            .source
            .read(self.offset(extent), extent.len.into())
            .ok()?;
        (row.starts_with(key) && crc32fast::hash(&row) ^ seed == checksum).then_some(row)
    }

    /// The locator of a leaf element. `None` for a row of 64 KiB or more, whose search costs little in comparison.
    pub(crate) fn locate(&self, leaf: &Node<'_>, entry: &LeafEntry) -> Option<[u32; 3]> {
        let row = leaf.bytes(&(entry.key.start..entry.value.end));
        let offset = leaf.file_offset() + entry.key.start as u64;
        let page = offset >> self.pages.page_size.trailing_zeros();
        let extent = Extent {
            page: u32::try_from(page).ok()?,
            start: u16::try_from(offset - self.pages.offset(page)).ok()?,
            len: u16::try_from(row.len()).ok()?,
        };
        let last = (offset + u64::from(extent.len).saturating_sub(1))
            >> self.pages.page_size.trailing_zeros();
        (page..=last).for_each(|page| self.generations.confirm(page));
        let checksum = self.seed(extent, entry.key.len())? ^ crc32fast::hash(row);
        let range = u32::from(extent.start) << 16 | u32::from(extent.len);
        Some([extent.page, range, checksum])
    }

    fn offset(&self, extent: Extent) -> u64 {
        self.pages.offset(extent.page.into()) + u64::from(extent.start)
    }

    /// A hash of what the row's bytes do not show. `None` unless all pages of the extent belong to the snapshot.
    #[inline]
    fn seed(&self, extent: Extent, key_len: usize) -> Option<u32> {
        let (first, offset) = (u64::from(extent.page), self.offset(extent));
        let generation = self.generations.within(first, self.txid)?;
        let last_byte = offset + u64::from(extent.len.checked_sub(1)?);
        for page in first..last_byte >> self.pages.page_size.trailing_zeros() {
            self.generations.within(page + 1, self.txid)?;
        }
        let words = [key_len as u64, offset, generation];
        Some((words.into_iter().fold(self.bucket_hash, mix) >> 32) as u32)
    }
}
