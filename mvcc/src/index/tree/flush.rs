//! Writes the changed nodes of a tree to the file.
//!
//! Changes do not record the pages that they replace. A flush finds those by walking the previous flush's tree, and
//! stopping at each page that the new tree still has.

use std::io;
use std::sync::Arc;

use super::child::{Child, Location};
use super::{Node, Tree, Value, codec};
use crate::index::page::{Extent, Page};
use crate::index::pager::{Ledger, Loaded, Output, Pager};

struct Flush<'a, 't, V> {
    output: Output<'a>,
    until: i64,
    birth: u64,
    buffer: Vec<u8>,
    /// The unchanged pages whose parents changed.
    kept: Vec<Extent>,
    written: Vec<(&'t Node<V>, Arc<Page>)>,
}

impl<V: Value> Tree<V> {
    /// Writes the tree as of main revision `until`, its newest, and returns the number of bytes.
    ///
    /// The writer may continue meanwhile, but the ledger must have been locked while this was the writer's tree.
    pub(in crate::index) fn flush(&self, until: i64, ledger: &mut Ledger) -> io::Result<u64> {
        let pager = &*self.pin.pager;
        ledger.collect(pager);
        let (previous, birth) = (ledger.root(), ledger.next_generation());
        let (root, replaced, bytes) = {
            let mut flush = Flush {
                output: ledger.output(pager)?,
                until,
                birth,
                buffer: Vec::new(),
                kept: Vec::new(),
                written: Vec::new(),
            };
            let root = flush.write(&self.root)?;
            flush.kept.sort_unstable();
            let mut replaced = Vec::new();
            if let Some(previous) = previous {
                find_replaced::<V>(&previous, &flush.kept, pager, &mut replaced)?;
            }
            let bytes = flush.output.finish()?;
            for (node, page) in flush.written {
                *node.origin().0.lock() = Some(page);
            }
            (root, replaced, bytes)
        };
        ledger.advance(root, replaced);
        Ok(bytes)
    }
}

impl<'t, V: Value> Flush<'_, 't, V> {
    fn write(&mut self, child: &'t Child<V>) -> io::Result<Arc<Page>> {
        let page = match child.location() {
            Location::File(page) => Arc::clone(page),
            Location::Memory(node) => match node.clean_page() {
                Some(page) => page,
                None => return self.write_node(node),
            },
        };
        self.kept.push(page.extent);
        Ok(page)
    }

    fn write_node(&mut self, node: &'t Node<V>) -> io::Result<Arc<Page>> {
        let mut span = node.stamps().get();
        // A node with later updates stays dirty.
        span.written = span.written.min(self.until);
        let (height, (counts, weight)) = match node {
            Node::Leaf(leaf) => (0, leaf.encode(self.until, &mut self.buffer)),
            Node::Inner(inner) => {
                let children = inner.children.iter().map(|child| self.write(child));
                let children = children.collect::<io::Result<Vec<_>>>()?;
                // An update in place may have reached a child after this node's stamps were read.
                let spans = children.iter().map(|page| page.span.written);
                span.written = spans.fold(span.written, i64::max);
                let sums = codec::encode_inner(&inner.keys, &children, &mut self.buffer);
                (children[0].height + 1, sums)
            }
        };
        let page = Arc::new(Page {
            extent: self.output.add(&self.buffer)?,
            birth: self.birth,
            height,
            counts,
            weight,
            span,
        });
        self.buffer.clear();
        self.written.push((node, Arc::clone(&page)));
        Ok(page)
    }
}

fn find_replaced<V: Value>(
    page: &Arc<Page>,
    kept: &[Extent],
    pager: &Pager,
    replaced: &mut Vec<(Extent, u64)>,
) -> Loaded<()> {
    if kept.binary_search(&page.extent).is_ok() {
        return Ok(());
    }
    replaced.push((page.extent, page.birth));
    if page.height > 0
        && let Node::Inner(inner) = Node::<V>::read(page, pager)?
    {
        for child in &inner.children {
            if let Location::File(page) = child.location() {
                find_replaced::<V>(page, kept, pager, replaced)?;
            }
        }
    }
    Ok(())
}
