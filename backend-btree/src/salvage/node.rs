//! Decodes a tree page element by element, so that one corrupt element does not hide the others.
//!
//! bbolt and Varve both store keys and values back to back, directly after the element array. An
//! element is accepted only if it lines up with both of its neighbors.
use std::ops::Range;

use bytes::Bytes;
use varve_backend::Result;
use varve_backend::bbolt::{
    BRANCH, BUCKET_FLAG, BUCKET_LEN, BranchElement, ELEMENT_LEN, HEADER_LEN, LEAF, LeafElement,
    PageHeader,
};

use super::file::PageFile;

#[derive(Clone, Debug)]
pub(super) enum Target {
    Value(Bytes),
    /// A bucket header, followed by the page of an inline bucket.
    Bucket(Bytes),
    Child(u64),
}

#[derive(Clone, Debug)]
pub(super) struct Item {
    /// The file offset of the key.
    pub(super) offset: u64,
    pub(super) key: Bytes,
    pub(super) target: Target,
}

#[derive(Debug)]
pub(super) struct Node {
    pub(super) is_branch: bool,
    /// The pages that its data occupies.
    pub(super) pages: u64,
    pub(super) overflow: u32,
    pub(super) items: Vec<Result<Item>>,
}

/// An element's fields, with offsets from the start of the page.
struct Element {
    data: Range<usize>,
    key_len: usize,
    flags: u32,
    child: u64,
}

impl PageFile {
    pub(super) fn verified_node(&self, id: u64) -> Option<Node> {
        let node = self.has_checksum(id).then(|| self.node(id))?.ok()?;
        self.verify(id, node.overflow).is_ok().then_some(node)
    }

    pub(super) fn node(&self, id: u64) -> Result<Node> {
        let offset = self.offset(id);
        let mut page = self.read(offset, self.page_size)?;
        let header = PageHeader::decode(&page)
            .filter(|header| header.id == id && matches!(header.flags, LEAF | BRANCH))
            .ok_or_else(|| {
                let expected = format!("tree page {id}");
                self.corrupt(offset, "page header", expected, "invalid data")
            })?;
        // The overflow count may be corrupt, so read only as far as the elements reach.
        let span = self.offset(u64::from(header.overflow) + 1);
        let array_end = array_end(usize::from(header.count));
        let extend_to = |page: &mut Vec<u8>, end: usize| {
            let end = span.min(end as u64);
            if end > page.len() as u64 {
                *page = self.read(offset, end)?;
            }
            Ok::<(), varve_backend::Error>(())
        };
        extend_to(&mut page, array_end)?;
        let elements = elements(&page, &header);
        let end = elements.iter().flatten().map(|e| e.data.end).max();
        extend_to(&mut page, end.unwrap_or(0))?;
        Ok(Node::decode(self, offset, &page.into(), &header, elements))
    }
}

impl Node {
    /// Decodes the inline page in a bucket's value. Errors refer to `offset`, that of the bucket's name.
    pub(super) fn inline(file: &PageFile, offset: u64, value: &Bytes) -> Result<Self> {
        let page = value.slice(BUCKET_LEN.min(value.len())..);
        let header = PageHeader::decode(&page).filter(|header| header.flags == LEAF);
        let header = header
            .ok_or_else(|| file.corrupt(offset, "inline bucket", "a leaf", "invalid data"))?;
        let elements = elements(&page, &header);
        let end = match elements.last() {
            Some(last) => last.as_ref().map(|last| last.data.end),
            None => Some(HEADER_LEN),
        };
        let mut node = Self::decode(file, offset, &page, &header, elements);
        if end.is_some_and(|end| end != page.len()) {
            node.items.pop();
            let gap = file.corrupt(offset, "inline bucket", "no trailing data", "some");
            node.items.push(Err(gap));
        }
        Ok(node)
    }

    fn decode(
        file: &PageFile,
        offset: u64,
        page: &Bytes,
        header: &PageHeader,
        elements: Vec<Option<Element>>,
    ) -> Self {
        let is_branch = header.flags == BRANCH;
        let item = |element: Element| {
            let data = page.get(element.data.clone())?;
            let (key, value) = data.split_at_checked(element.key_len)?;
            let target = match element.flags {
                _ if is_branch => Target::Child(element.child),
                0 => Target::Value(page.slice_ref(value)),
                BUCKET_FLAG => Target::Bucket(page.slice_ref(value)),
                _ => return None,
            };
            Some(Item {
                offset: offset + element.data.start as u64,
                key: page.slice_ref(key),
                target,
            })
        };
        let mut items: Vec<_> = elements.into_iter().map(|e| e.and_then(item)).collect();
        // Of two keys that are out of order, either may be the corrupt one.
        let unordered: Vec<usize> = (1..items.len())
            .filter(|&i| matches!(&items[i - 1..=i], [Some(a), Some(b)] if a.key >= b.key))
            .collect();
        for index in unordered {
            items[index - 1..=index].fill(None);
        }
        let gap = |what, expected| file.corrupt(offset, what, expected, "invalid data");
        let count_is_wrong = items.len() != usize::from(header.count);
        items.dedup_by(|a, b| a.is_none() && b.is_none());
        let mut items: Vec<_> = items
            .into_iter()
            .map(|item| item.ok_or_else(|| gap("page elements", "contiguous, ordered keys")))
            .collect();
        if count_is_wrong {
            items.push(Err(gap("element count", "the size of the element array")));
        }
        Self {
            is_branch,
            pages: (page.len() as u64).div_ceil(file.page_size),
            overflow: header.overflow,
            items,
        }
    }
}

fn array_end(count: usize) -> usize {
    HEADER_LEN + count * ELEMENT_LEN
}

fn element(page: &[u8], header: &PageHeader, index: usize) -> Option<Element> {
    let at = array_end(index);
    let bytes = page.get(at..)?;
    let (pos, key_len, value_len, flags, child) = if header.flags == BRANCH {
        let e = BranchElement::decode(bytes)?;
        (e.pos, e.key_len, 0, 0, e.child)
    } else {
        let e = LeafElement::decode(bytes)?;
        (e.pos, e.key_len, e.value_len, e.flags, 0)
    };
    let key_len = usize::try_from(key_len).ok().filter(|len| *len > 0)?;
    let start = at.checked_add(usize::try_from(pos).ok()?)?;
    let len = key_len.checked_add(usize::try_from(value_len).ok()?)?;
    Some(Element {
        data: start..start.checked_add(len)?,
        key_len,
        flags,
        child,
    })
}

/// The page's elements, with `None` for corrupt ones. The first key's position also gives the element
/// count; if the header disagrees, the count that yields more valid elements is used.
fn elements(page: &[u8], header: &PageHeader) -> Vec<Option<Element>> {
    let with_count = |count: usize| -> Vec<_> {
        let at = |index| element(page, header, index);
        let aligned = |index: usize| {
            let this = at(index)?;
            let expected_start = match index {
                0 => array_end(count),
                _ => at(index - 1)?.data.end,
            };
            let fits_next = index + 1 == count || at(index + 1)?.data.start == this.data.end;
            (this.data.start == expected_start && fits_next).then_some(this)
        };
        (0..count).map(aligned).collect()
    };
    let recorded = with_count(usize::from(header.count));
    let implied = element(page, header, 0)
        .map(|first| (first.data.start - HEADER_LEN) / ELEMENT_LEN)
        .filter(|count| *count != recorded.len() && array_end(*count) <= page.len());
    let valid = |elements: &[Option<Element>]| elements.iter().flatten().count();
    match implied.map(with_count) {
        Some(implied) if valid(&implied) > valid(&recorded) => implied,
        _ => recorded,
    }
}
