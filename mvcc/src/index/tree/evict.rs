//! Frees a bounded amount of memory: drops unchanged nodes, and *spills* changed ones to the file.

use std::io;

use smallvec::SmallVec;

use super::child::{Child, Location};
use super::flush::PageWriter;
use super::residency::page_bytes;
use super::{Node, Tree, Value};
use crate::index::pager::Ledger;

/// Part of a sweep in key order. Each part continues where the last one ended, so a node stays for about one sweep.
#[derive(Clone, Copy)]
pub(in crate::index) struct Eviction {
    /// The position of the first entry that the sweep has not passed.
    pub cursor: usize,
    pub wanted_bytes: usize,
    pub freed_bytes: usize,
    /// Whether inner nodes go too, once they have no child in memory.
    pub includes_inner: bool,
    /// A node with longer keys would be loaded and evicted again by every operation on it.
    pub max_key_bytes: usize,
}

impl Eviction {
    pub(in crate::index) fn is_done(&self) -> bool {
        self.freed_bytes >= self.wanted_bytes
    }

    /// The replacement of a child whose first entry is at `position`, if anything in it is evicted.
    fn sweep<V: Value>(
        &mut self,
        child: &Child<V>,
        mut position: usize,
        mut writer: Option<&mut PageWriter<'_>>,
    ) -> io::Result<Option<Child<V>>> {
        let end = position + child.counts.keys;
        let Some(node) = child
            .resident()
            .filter(|_| !self.is_done() && end > self.cursor)
        else {
            return Ok(None);
        };
        let (mut copy, mut children) = (None, SmallVec::<[_; 16]>::new());
        let mut is_evictable = true;
        if let Node::Inner(inner) = node {
            is_evictable = self.includes_inner;
            for (i, child) in inner.children.iter().enumerate() {
                let swept = self.sweep(child, position, writer.as_deref_mut())?;
                match swept.as_ref().unwrap_or(child).location() {
                    Location::File(page) if is_evictable => children.push(page.clone()),
                    _ => is_evictable = false,
                }
                if let Some(swept) = swept {
                    copy.get_or_insert_with(|| inner.clone()).children[i] = swept;
                }
                position += child.counts.keys;
            }
        }
        if is_evictable && node.key_bytes() <= self.max_key_bytes {
            let page = match (node.clean_page(), writer) {
                (None, Some(writer)) => Some(writer.write(node, node.stamps().get(), &children)?),
                (page, _) => page,
            };
            if let Some(page) = page {
                let bytes = copy.map_or_else(
                    || node.budgeted_bytes(),
                    |copy| Node::Inner(copy).budgeted_bytes(),
                );
                self.freed_bytes += bytes.saturating_sub(page_bytes(&page));
                self.cursor = end;
                return Ok(Some(Child::stored(page)));
            }
        }
        Ok(copy.map(|mut copy| {
            *copy.origin.0.get_mut() = node.clean_page();
            Child::of(Node::Inner(copy))
        }))
    }
}

impl<V: Value> Tree<V> {
    /// Evicts nodes from the cursor on. `position` is that of the tree's first entry. Snapshots keep their nodes.
    ///
    /// The tree's pin must be of the ledger's generation. A transaction may be open.
    pub(in crate::index) fn evict(
        &mut self,
        eviction: &mut Eviction,
        position: usize,
        ledger: &mut Ledger,
    ) {
        let start = *eviction;
        let mut spill = || {
            let mut writer = PageWriter::new(ledger, &self.pin.pager, i64::MAX)?;
            let root = eviction.sweep(&self.root, position, Some(&mut writer))?;
            let extents = { writer }.output.finish()?;
            ledger.add_spilled(&self.pin.pager, extents);
            io::Result::Ok(root)
        };
        // Nodes that cannot be written stay in memory, but the unchanged ones can still go.
        let swept = spill().or_else(|_| {
            *eviction = start;
            eviction.sweep(&self.root, position, None)
        });
        if let Ok(Some(root)) = swept {
            self.stored_revision = root.span().written;
            self.root = root;
        }
    }
}
