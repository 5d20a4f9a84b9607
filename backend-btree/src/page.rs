//! Reading tree pages: every access is checked, nothing is trusted.
//!
//! Called by lookups, scans, commits and checks, on any thread. A [`Node`] is a leaf or branch page, or
//! the page image of an inline bucket.
//!
//! # Invariants
//! 1. A `Node` lies inside the pages of its meta, carries its own id, and its element array fits.
//! 2. Keys and values handed out lie inside the page.
//! 3. A `Node` matches its checksum, unless its pages defer verification to [`Node::verify_element`].
#![deny(clippy::indexing_slicing, clippy::as_conversions)]
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use varve_backend::bbolt::{
    BRANCH, BUCKET_FLAG, BUCKET_LEN, BranchElement, BucketHeader, ELEMENT_LEN, HEADER_LEN, LEAF,
    LeafElement, PageHeader,
};
use varve_backend::{Error, ErrorKind, Result};

use crate::checksums::{Table, checksum};
use crate::generations::Generations;
use crate::read_ahead::BATCH_PAGES;
use crate::slice::Slice;
use crate::source::{PageBuf, PageSource};

mod verify;

/// No tree of a sound file is this deep: branches have at least two children.
pub(crate) const MAX_DEPTH: usize = 64;

/// In how many parts a page is divided to say where something stands in it.
pub(crate) const SHARES: usize = 1024;
/// Bytes asked for at the beginning of a page, and around the place where a key is expected.
const ASK_HEAD: usize = 256;
const ASK_PAIR: usize = 192;
/// Values from this size on are asked for page by page: no processor foresees a step to another page.
const ASK_VALUE_FROM: usize = 1024;
/// Pages at which a processor stops to read ahead; not the file's, which may be of any size.
const MEMORY_PAGE: usize = 4096;

/// Limits what a prefetch wastes after one huge value. The rest of a larger node is worth a request of its own.
const MAX_ASSUMED_NODE_BYTES: usize = 64 << 10;

/// The pages of one commit.
#[derive(Debug, Clone)]
pub(crate) struct Pages {
    pub(crate) source: Arc<dyn PageSource>,
    pub(crate) path: Arc<Path>,
    pub(crate) page_size: usize,
    /// First page that does not belong to the file's content.
    pub(crate) high_water: u64,
    pub(crate) checksums: Option<Table>,
    /// Only in an engine that uses row locators.
    pub(crate) generations: Option<Generations>,
    /// Whether the caller verifies the elements that it uses; see [`State::lookup`](crate::readers::State::lookup).
    pub(crate) defers_verification: bool,
}

/// Damage found at a place of the file.
#[cold]
#[inline(never)]
pub(crate) fn corrupt(
    path: &Path,
    offset: u64,
    what: &'static str,
    expected: impl Into<String>,
    found: impl ToString,
) -> Error {
    ErrorKind::Corrupt {
        path: PathBuf::from(path),
        offset,
        what,
        expected: expected.into(),
        found: found.to_string(),
    }
    .into()
}

/// A tree page, or an inline one.
#[derive(Clone, Debug)]
pub(crate) struct Node<'a> {
    pages: &'a Pages,
    page: PageBuf<'a>,
    /// Where the page header stands in `page`: 0, or inside a leaf for an inline bucket.
    base: usize,
    /// First byte past what belongs to this page.
    end: usize,
    /// Offset of `page` in the file.
    offset: u64,
    header: PageHeader,
    /// Whether its overflow pages are mapped, and were not requested from disk.
    is_lazy: bool,
}

/// One pair of a leaf, as ranges of the page.
#[derive(Clone, Debug)]
pub(crate) struct LeafEntry {
    pub(crate) flags: u32,
    pub(crate) key: Range<usize>,
    pub(crate) value: Range<usize>,
}

/// The flags of a leaf element.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ElementFlags(u32);

impl ElementFlags {
    pub(crate) fn is_bucket(self) -> bool {
        self.0 & BUCKET_FLAG != 0
    }
}

impl LeafEntry {
    pub(crate) fn is_bucket(&self) -> bool {
        self.flags & BUCKET_FLAG != 0
    }
}

impl Pages {
    pub(crate) fn offset(&self, id: u64) -> u64 {
        id.saturating_mul(u64::try_from(self.page_size).unwrap_or(u64::MAX))
    }

    /// Asks for what a search in a page looks at first: its header and first elements, and the place at
    /// `share` of [`SHARES`] of the page, where the key is if it fills its page evenly. The misses of the
    /// caches thus run beside each other, where one had to wait for the other's answer.
    pub(crate) fn ask(&self, id: u64, share: usize) {
        let offset = self.offset(id);
        self.source.prefetch(offset, ASK_HEAD);
        let at = u64::try_from(self.page_size * share / SHARES).unwrap_or(0);
        self.source.prefetch(offset.saturating_add(at), ASK_PAIR);
    }

    /// Prefetches a batch of pages from disk. IDs outside this commit are ignored.
    pub(crate) fn load(&self, ids: impl Iterator<Item = u64>) {
        self.load_extents(ids, self.page_size);
    }

    /// Like [`load`](Self::load), for `len` bytes from the start of each page.
    fn load_extents(&self, ids: impl Iterator<Item = u64>, len: usize) {
        let ids = ids.filter(|id| *id < self.high_water);
        let mut offsets = ids.map(|id| self.offset(id));
        self.source.load_pages(&mut offsets, len);
    }

    /// The header of a tree page, checked against its place.
    pub(crate) fn header(&self, id: u64) -> Result<PageHeader> {
        self.checked_header(id).map(|(header, _)| header)
    }

    fn checked_header(&self, id: u64) -> Result<(PageHeader, PageBuf<'_>)> {
        let offset = self.offset(id);
        if id < 2 || id >= self.high_water {
            let expected = format!("2 to {}", self.high_water.saturating_sub(1));
            return Err(corrupt(&self.path, offset, "page reference", expected, id));
        }
        let page = self.source.read(offset, self.page_size)?;
        let header = PageHeader::decode(&page)
            .ok_or_else(|| corrupt(&self.path, offset, "page header", "16 bytes", page.len()))?;
        if header.id != id {
            return Err(corrupt(
                &self.path,
                offset,
                "page id",
                id.to_string(),
                header.id,
            ));
        }
        if header.flags != LEAF && header.flags != BRANCH {
            let found = format!("{:#x}", header.flags);
            return Err(corrupt(
                &self.path,
                offset + 8,
                "page type",
                "leaf or branch",
                found,
            ));
        }
        let last = id.saturating_add(u64::from(header.overflow));
        if last >= self.high_water {
            let expected = format!("pages below {}", self.high_water);
            return Err(corrupt(&self.path, offset + 12, "overflow", expected, last));
        }
        Ok((header, page))
    }

    /// Compares the run at `id` with its checksum, if the file has checksums.
    pub(crate) fn verify(&self, id: u64, bytes: &[u8]) -> Result<()> {
        let Some(table) = &self.checksums else {
            return Ok(());
        };
        let (expected, found) = (table.get(id)?, checksum(bytes));
        if expected == found {
            return Ok(());
        }
        Err(corrupt(
            &self.path,
            self.offset(id),
            "page checksum",
            format!("{expected:#010x}"),
            format!("{found:#010x}"),
        ))
    }

    /// The checksums, if nodes still have to be verified against them.
    fn deferred_checksums(&self) -> Option<&Table> {
        self.checksums.as_ref().filter(|_| self.defers_verification)
    }

    /// Prepares [`Node::verify_element`] for a page that is about to be read.
    pub(crate) fn preload_checksums(&self, id: u64) {
        if let Some(table) = self.deferred_checksums() {
            table.preload(id);
        }
    }

    /// A leaf or branch page.
    pub(crate) fn node(&self, id: u64) -> Result<Node<'_>> {
        self.read_node(id, false)
    }

    /// A node of which the caller needs one element. With deferred verification, the other elements' pages are not read.
    pub(crate) fn node_for_one_key(&self, id: u64) -> Result<Node<'_>> {
        self.read_node(id, self.defers_verification)
    }

    fn read_node(&self, id: u64, may_be_lazy: bool) -> Result<Node<'_>> {
        let (header, first) = self.checked_header(id)?;
        let offset = self.offset(id);
        let (page, is_lazy) = if header.overflow == 0 {
            (first, false)
        } else {
            let overflow = usize::try_from(header.overflow).unwrap_or(usize::MAX);
            let len = overflow.saturating_add(1).saturating_mul(self.page_size);
            match self.source.mapped(offset, len) {
                Some(bytes) if may_be_lazy && header.count > 1 => (PageBuf::Borrowed(bytes), true),
                _ => (self.source.read(offset, len)?, false),
            }
        };
        if !self.defers_verification {
            self.verify(id, &page)?;
        }
        let end = page.len();
        let node = Node {
            pages: self,
            page,
            base: 0,
            end,
            offset,
            header,
            is_lazy,
        };
        node.check_elements()?;
        node.load(&(0..HEADER_LEN + node.count() * ELEMENT_LEN))?;
        if node.is_branch() && node.count() == 0 {
            return Err(node.corrupt(10, "branch page", "at least one child", "none"));
        }
        Ok(node)
    }
}

impl<'a> Node<'a> {
    pub(crate) fn is_branch(&self) -> bool {
        self.header.flags == BRANCH
    }

    pub(crate) fn count(&self) -> usize {
        usize::from(self.header.count)
    }

    pub(crate) fn id(&self) -> u64 {
        self.header.id
    }

    /// Pages it takes; an inline node takes none.
    pub(crate) fn page_count(&self) -> u64 {
        if self.base == 0 {
            u64::from(self.header.overflow) + 1
        } else {
            0
        }
    }

    pub(crate) fn page(&self) -> &PageBuf<'a> {
        &self.page
    }

    pub(crate) fn file_offset(&self) -> u64 {
        self.offset
    }

    /// An error at `at` bytes behind this node's header.
    #[cold]
    #[inline(never)]
    pub(crate) fn corrupt(
        &self,
        at: usize,
        what: &'static str,
        expected: impl Into<String>,
        found: impl ToString,
    ) -> Error {
        let at = self
            .offset
            .saturating_add(u64::try_from(self.base + at).unwrap_or(0));
        corrupt(&self.pages.path, at, what, expected, found)
    }

    fn check_elements(&self) -> Result<()> {
        let need = HEADER_LEN + self.count() * ELEMENT_LEN;
        if self.base + need > self.end {
            let expected = format!("elements within {} bytes", self.end - self.base);
            return Err(self.corrupt(10, "element count", expected, self.count()));
        }
        Ok(())
    }

    /// The element array; its length was checked when the node was made.
    fn elements(&self) -> &[[u8; ELEMENT_LEN]] {
        let from = self.base + HEADER_LEN;
        let bytes = self
            .page
            .get(from..from + self.count() * ELEMENT_LEN)
            .unwrap_or(&[]);
        bytes.as_chunks().0
    }

    fn element(&self, index: usize) -> Option<&[u8; ELEMENT_LEN]> {
        self.elements().get(index)
    }

    /// Where `len` bytes lie that begin `pos` bytes behind the start of element `index`, if all of them
    /// are inside the page.
    fn data(&self, index: usize, pos: u32, len: u32) -> Option<Range<usize>> {
        let element = self.base + HEADER_LEN + index * ELEMENT_LEN;
        let start = element.checked_add(usize::try_from(pos).ok()?)?;
        let end = start.checked_add(usize::try_from(len).ok()?)?;
        (end <= self.end).then_some(start..end)
    }

    /// What is wrong with an element that has no place.
    #[cold]
    #[inline(never)]
    fn bad_element(&self, index: usize) -> Error {
        let at = HEADER_LEN + index * ELEMENT_LEN;
        if index >= self.count() {
            return self.corrupt(10, "element", format!("below {}", self.count()), index);
        }
        let expected = format!("data inside the page of {} bytes", self.end - self.base);
        let found = self.element(index).map(|e| e.escape_ascii().to_string());
        self.corrupt(at, "element", expected, found.unwrap_or_default())
    }

    /// Only the flags of a leaf element: does not touch keys or values.
    pub(crate) fn flags(&self, index: usize) -> Result<ElementFlags> {
        self.element(index)
            .and_then(|bytes| LeafElement::decode(bytes))
            .map(|element| ElementFlags(element.flags))
            .ok_or_else(|| self.bad_element(index))
    }

    #[inline]
    fn leaf_entry(&self, index: usize) -> Option<LeafEntry> {
        let element = LeafElement::decode(self.element(index)?)?;
        let key = self.data(index, element.pos, element.key_len)?;
        let end = key
            .end
            .checked_add(usize::try_from(element.value_len).ok()?)?;
        let value = key.end..end;
        (end <= self.end).then_some(LeafEntry {
            flags: element.flags,
            key,
            value,
        })
    }

    #[inline]
    pub(crate) fn leaf(&self, index: usize) -> Result<LeafEntry> {
        self.leaf_entry(index)
            .ok_or_else(|| self.bad_element(index))
    }

    /// Call this before reading a range of a lazy node. A long one is requested from disk at once, instead of by one page
    /// fault after another.
    #[inline]
    pub(crate) fn load(&self, range: &Range<usize>) -> Result<()> {
        if self.is_lazy
            && let Ok(start) = u64::try_from(range.start)
        {
            self.pages.source.read(self.offset + start, range.len())?;
        }
        Ok(())
    }

    /// Asks for the pair of a leaf that is looked at next, if its value is large: for its beginning and for
    /// each page it reaches into. Not for scans: they read ahead as fast as memory gives anyway, and
    /// asking made them slower.
    #[inline]
    pub(crate) fn ask_pair(&self, index: usize) {
        let Some(element) = self.element(index).and_then(|e| LeafElement::decode(e)) else {
            return;
        };
        let value_len = usize::try_from(element.value_len).unwrap_or(0);
        if value_len < ASK_VALUE_FROM || self.is_branch() {
            return;
        }
        let Some(key) = self.data(index, element.pos, element.key_len) else {
            return;
        };
        let (mut at, end) = (key.start, self.end.min(key.end.saturating_add(value_len)));
        while at < end {
            let offset = self.offset.saturating_add(u64::try_from(at).unwrap_or(0));
            self.pages.source.prefetch(offset, ASK_PAIR);
            at = (at / MEMORY_PAGE + 1) * MEMORY_PAGE;
        }
    }

    /// Key range and child of a branch element.
    #[inline]
    pub(crate) fn branch(&self, index: usize) -> Result<(Range<usize>, u64)> {
        let place = |element: BranchElement| {
            Some((
                self.data(index, element.pos, element.key_len)?,
                element.child,
            ))
        };
        self.element(index)
            .and_then(|bytes| BranchElement::decode(bytes))
            .and_then(place)
            .ok_or_else(|| self.bad_element(index))
    }

    /// Prefetches a batch of this branch's children from disk.
    pub(crate) fn load_children(&self, indices: impl Iterator<Item = usize>) {
        self.pages.load(self.children(indices));
    }

    /// Prefetches whole children for a scan. Their sizes are not known yet, so it assumes that of their `sibling`.
    pub(crate) fn load_children_like(&self, sibling: &Self, indices: impl Iterator<Item = usize>) {
        let len = sibling
            .end
            .min(MAX_ASSUMED_NODE_BYTES.max(self.pages.page_size));
        self.pages.load_extents(self.children(indices), len);
    }

    fn children(&self, indices: impl Iterator<Item = usize>) -> impl Iterator<Item = u64> {
        let elements = indices.map_while(|index| BranchElement::decode(self.element(index)?));
        elements.map(|element| element.child)
    }

    /// The child at `index`, for a reader that visits all children in order.
    pub(crate) fn next_child(&self, index: usize) -> Result<u64> {
        if index.is_multiple_of(BATCH_PAGES) {
            self.load_children(index..self.count());
        }
        Ok(self.branch(index)?.1)
    }

    /// Bytes of the page that stay where they are for as long as the source does.
    pub(crate) fn slice(&self, range: &Range<usize>) -> Slice<'a> {
        match &self.page {
            PageBuf::Borrowed(page) => Slice::Lent(page.get(range.clone()).unwrap_or(&[])),
            PageBuf::Owned(page) if range.end <= page.len() => {
                Slice::Kept(page.slice(range.clone()))
            }
            PageBuf::Owned(_) => Slice::Lent(&[]),
        }
    }

    #[inline]
    pub(crate) fn bytes(&self, range: &Range<usize>) -> &[u8] {
        self.page.get(range.clone()).unwrap_or(&[])
    }

    /// The key of an element of either kind.
    #[inline]
    fn key_range(&self, bytes: &[u8; ELEMENT_LEN], index: usize) -> Option<Range<usize>> {
        let (pos, len) = if self.is_branch() {
            let element = BranchElement::decode(bytes)?;
            (element.pos, element.key_len)
        } else {
            let element = LeafElement::decode(bytes)?;
            (element.pos, element.key_len)
        };
        self.data(index, pos, len)
    }

    #[inline]
    pub(crate) fn key(&self, index: usize) -> Result<&[u8]> {
        let range = self
            .element(index)
            .and_then(|bytes| self.key_range(bytes, index))
            .ok_or_else(|| self.bad_element(index))?;
        self.load(&range)?;
        Ok(self.bytes(&range))
    }

    /// The header in a bucket element's value.
    pub(crate) fn bucket_header(&self, entry: &LeafEntry) -> Result<BucketHeader> {
        BucketHeader::decode(self.bytes(&entry.value)).ok_or_else(|| {
            let expected = format!("at least {BUCKET_LEN} bytes");
            self.corrupt(
                entry.value.start - self.base,
                "bucket",
                expected,
                entry.value.len(),
            )
        })
    }

    /// The root node of the bucket an element holds.
    pub(crate) fn bucket_root(&self, entry: &LeafEntry) -> Result<Node<'a>> {
        let header = self.bucket_header(entry)?;
        if header.root != 0 {
            return self.pages.node(header.root);
        }
        let base = entry.value.start + BUCKET_LEN;
        let at = base - self.base;
        let image = self.page.get(base..entry.value.end).unwrap_or(&[]);
        let inline = PageHeader::decode(image)
            .ok_or_else(|| self.corrupt(at, "inline bucket", "a page header", image.len()))?;
        if inline.flags != LEAF {
            let found = format!("{:#x}", inline.flags);
            return Err(self.corrupt(at + 8, "inline bucket", "a leaf", found));
        }
        let node = Node {
            pages: self.pages,
            page: self.page.clone(),
            base,
            end: entry.value.end,
            offset: self.offset,
            header: inline,
            is_lazy: false,
        };
        node.check_elements()?;
        Ok(node)
    }
}
