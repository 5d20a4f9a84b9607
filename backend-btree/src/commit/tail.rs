//! Pairs that come behind all others: from the batch straight into the pages.
//!
//! Used by the pass over a tree for the last leaf of a branch, the place where revisions grow. The pages
//! are, byte for byte, those that lists of elements would give: what belongs together is decided by the
//! same [`Plan`]. Where that shortcut does not apply, a bulk append starts a new leaf instead of being listed, so that
//! the memory of a commit grows with its pages and not with its rows.
use varve_backend::bbolt::{ELEMENT_LEN, HEADER_LEN, PageBuilder};
use varve_backend::{Batch, Bucket, Puts, Result};

use super::apply::ChangeSlice;
use super::direct::{self, Way};
use super::{BULK, Change, Tx};
use crate::content::{Child, Content, Item, Items, item_len, pair_len};
use crate::page::{MAX_DEPTH, Node};
use crate::slice::Slice;
use crate::split::{Fill, Piece, Plan};

#[cfg(test)]
mod tests;

/// So many puts behind all keys are worth looking for the last key, in order not to list them.
const MANY: usize = 64;

/// What became of a leaf with pairs behind it.
pub(super) struct Tail<'c> {
    /// It is full and stays as it is.
    pub(super) stays: bool,
    /// New leaves in its place, or behind it.
    pub(super) written: Vec<Child<'c>>,
}

/// The elements of the new leaves: first those of the old one.
struct Elements<'c> {
    old: Vec<Item<'c>>,
    new: NewRows<'c>,
}

/// Changes that are all puts.
struct NewRows<'c> {
    listed: ChangeSlice<'c>,
    rest: Option<&'c Puts<'c>>,
}

impl<'c> NewRows<'c> {
    /// `None` when not all of them are, or there is none.
    fn new(changes: ChangeSlice<'c>) -> Option<Self> {
        let (listed, rest) = match changes.split_last() {
            Some(((_, Change::Puts(rest)), listed)) => (listed, Some(rest)),
            _ => (changes, None),
        };
        let all = listed.iter().all(|(_, c)| matches!(c, Change::Put { .. }));
        (all && !changes.is_empty()).then_some(Self { listed, rest })
    }

    fn len(&self) -> usize {
        self.listed.len() + self.rest.map_or(0, Puts::len)
    }

    /// Flags, key and value of one of them.
    fn get(&self, index: usize) -> (u32, &'c [u8], &'c [u8]) {
        match (self.listed.get(index), self.rest) {
            (Some((key, Change::Put { flags, value })), _) => (*flags, key, value),
            (None, Some(rest)) => {
                let (key, value) = rest.get(index - self.listed.len());
                (0, key, value)
            }
            _ => unreachable!("all changes are puts"),
        }
    }

    /// Bytes one of them takes.
    fn len_of(&self, index: usize) -> usize {
        let (_, key, value) = self.get(index);
        pair_len(key, value)
    }
}

impl<'a> Tx<'a> {
    /// The operations of a batch that are puts behind all keys of their bucket, if there are many.
    pub(super) fn behind<'c>(
        &self,
        root: u64,
        batch: &'c Batch,
        bucket: Bucket,
    ) -> Result<Option<Puts<'c>>> {
        if batch.ops_len(bucket) < MANY || direct::is_off() || batch.removes(bucket) {
            return Ok(None);
        }
        let puts = batch.trailing_puts(bucket);
        if puts.len() < MANY {
            return Ok(None);
        }
        let root = match self.element(root, bucket.as_bytes())? {
            Some((leaf, index)) => Some(leaf.bucket_root(&leaf.leaf(index)?)?),
            None => None,
        };
        let Some(mut node) = root.filter(|root| root.count() > 0) else {
            return Ok((puts.len() >= BULK).then_some(puts));
        };
        for _ in 0..MAX_DEPTH {
            let Some(last) = node.count().checked_sub(1) else {
                break;
            };
            if node.is_branch() {
                node = self.pages.node(node.branch(last)?.1)?;
                continue;
            }
            let behind = puts.after(node.key(last)?);
            if behind.len() >= MANY {
                direct::note(Way::Behind);
                return Ok(Some(behind));
            }
            break;
        }
        Ok(None)
    }

    /// Writes pairs that all come behind `leaf`, which has none but clean siblings before it; `None`, and
    /// nothing is done, when the changes are others.
    pub(super) fn tail<'c>(
        &mut self,
        leaf: &Node<'a>,
        new: ChangeSlice<'c>,
        fill: u8,
    ) -> Result<Option<Tail<'c>>>
    where
        'a: 'c,
    {
        let (Some(new), Some(last)) = (NewRows::new(new), leaf.count().checked_sub(1)) else {
            return Ok(None);
        };
        if direct::is_off() || leaf.is_branch() || leaf.key(last)? >= new.get(0).1 {
            return Ok(None);
        }
        let Items::Leaf(old) = Content::load(leaf, 0)?.items else {
            return Ok(None);
        };
        direct::note(Way::Tail);
        let mut elements = Elements { old, new };
        let fill = self.fill(fill);
        let (size, next) = (
            HEADER_LEN + elements.old.iter().map(item_len).sum::<usize>(),
            elements.new.len_of(0),
        );
        let stays = size + next > fill.page_size && Plan::appending(fill, size).is_full(size, next);
        if stays {
            elements.old.clear();
        } else {
            self.release(leaf);
        }
        let written = self.write_elements(&elements, fill)?;
        Ok(Some(Tail { stays, written }))
    }

    /// If the changes end in a bulk append after the last key of `leaf`, writes them to new leaves. Returns the remaining
    /// changes and those leaves. `leaf` is `None` for a new bucket; a branch gets no new leaves.
    pub(super) fn bulk_append<'c>(
        &mut self,
        leaf: Option<&Node<'_>>,
        changes: ChangeSlice<'c>,
        fill: u8,
    ) -> Result<(ChangeSlice<'c>, Vec<Child<'c>>)> {
        let last = match leaf {
            Some(node) if node.is_branch() => return Ok((changes, Vec::new())),
            Some(node) if node.count() > 0 => node.key(node.count() - 1)?,
            _ => &[],
        };
        let appended = changes.iter().rev().take_while(|(key, change)| {
            *key > last && matches!(change, Change::Put { .. } | Change::Puts(_))
        });
        let (before, after) = changes.split_at(changes.len() - appended.count());
        let Some(new) = NewRows::new(after).filter(|puts| puts.len() >= BULK) else {
            return Ok((changes, Vec::new()));
        };
        let elements = Elements {
            old: Vec::new(),
            new,
        };
        Ok((before, self.write_elements(&elements, self.fill(fill))?))
    }

    /// The new root of a bucket that had at most one leaf: its changed `content`, then the leaves of a bulk append.
    pub(super) fn root_over<'c>(
        &mut self,
        content: Content<'c>,
        mut appended: Vec<Child<'c>>,
        fill: u8,
    ) -> Result<Content<'c>>
    where
        'a: 'c,
    {
        if appended.is_empty() {
            return Ok(content);
        }
        let first = match content.items {
            Items::Branch(leaves) => leaves,
            _ if content.len() == 0 => Vec::new(),
            _ => self.write(content, fill)?,
        };
        appended.splice(..0, first);
        let mut root = Content::branch(appended);
        root.appended = true;
        Ok(root)
    }

    fn write_elements<'c>(
        &mut self,
        elements: &Elements<'c>,
        fill: Fill,
    ) -> Result<Vec<Child<'c>>> {
        let count = elements.old.len() + elements.new.len();
        // Whether they are many is known long before all are counted.
        let counted = (0..count).try_fold(HEADER_LEN, |sum, index| {
            let sum = sum + elements.len(index);
            if Plan::is_bulk(fill, sum) {
                Err(sum)
            } else {
                Ok(sum)
            }
        });
        let (Ok(total) | Err(total)) = counted;
        let plan = (total > fill.page_size).then(|| Plan::appending(fill, total));
        let mut written = Vec::new();
        let mut from = 0;
        while from < count {
            let lens = (from..count).map(|index| elements.len(index));
            let piece = match &plan {
                Some(plan) => plan.first(from, lens),
                None => Piece {
                    range: 0..count,
                    size: total,
                },
            };
            let page = self.allocate_node(&piece)?;
            self.out.page(page, |buf| {
                elements.build(&piece, buf).finish(page, fill.page_size)
            })?;
            let key = elements.key(from);
            written.push(Child { key, page });
            from = piece.range.end;
        }
        Ok(written)
    }
}

impl<'c> Elements<'c> {
    /// Bytes one of them takes.
    fn len(&self, index: usize) -> usize {
        match self.old.get(index) {
            Some(item) => item_len(item),
            None => self.new.len_of(index - self.old.len()),
        }
    }

    fn key(&self, index: usize) -> Slice<'c> {
        match (self.old.get(index), index.checked_sub(self.old.len())) {
            (Some(item), _) => item.key.clone(),
            (None, Some(index)) => Slice::Lent(self.new.get(index).1),
            (None, None) => Slice::Lent(&[]),
        }
    }

    fn build(&self, piece: &Piece, buf: Vec<u8>) -> PageBuilder {
        let (from, to) = (piece.range.start, piece.range.end);
        let count =
            u16::try_from(to - from).expect("a piece of a cut has fewer than 65536 elements");
        let data = piece.size - HEADER_LEN - (to - from) * ELEMENT_LEN;
        let mut builder = PageBuilder::leaf_behind(buf, count, data);
        let border = self.old.len();
        for item in &self.old[from.min(border)..to.min(border)] {
            builder.push_leaf(item.flags, &item.key, &item.value);
        }
        for index in from.max(border)..to {
            let (flags, key, value) = self.new.get(index - border);
            builder.push_leaf(flags, key, value);
        }
        builder
    }
}
