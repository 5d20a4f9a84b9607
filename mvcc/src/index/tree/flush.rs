//! Writes the changed nodes of a tree to the file.
//!
//! Changes do not record the pages that they replace. A flush finds those by walking the previous flush's tree, and
//! stopping at each page that the new tree still has.
//!
//! Nodes are written level by level, from the leaves up. Inner nodes then share disk pages, so that after a few cold
//! lookups, each further one reads only its leaf.

use std::io;
use std::sync::Arc;

use super::child::{Child, Location};
use super::{Node, Tree, Value, codec};
use crate::index::keys::Keys;
use crate::index::page::{Counts, Extent, Page};
use crate::index::pager::{Ledger, Loaded, Output, Pager};
use crate::index::span::Span;

struct Flush<'a, 't, V> {
    output: Output<'a>,
    until: i64,
    birth: u64,
    buffer: Vec<u8>,
    /// The unchanged pages whose parents changed.
    kept: Vec<Extent>,
    written: Vec<(&'t Node<V>, Arc<Page>)>,
    /// The changed inner nodes in key order, by the height of their children.
    levels: Vec<Vec<Deferred<'t, V>>>,
    /// The size of the level that is being written, or 1 for the leaves, which may fill any hole.
    group: usize,
}

/// A changed inner node that waits for the levels below it.
struct Deferred<'t, V> {
    node: &'t Node<V>,
    keys: &'t Keys,
    span: Span,
    /// `None` for a child that is deferred too.
    children: Vec<Option<Arc<Page>>>,
}

/// The pages of one level's deferred nodes, in key order.
type Level = std::vec::IntoIter<Arc<Page>>;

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
                levels: Vec::new(),
                group: 1,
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
    /// Returns the root's page.
    fn write(&mut self, root: &'t Child<V>) -> io::Result<Arc<Page>> {
        let (root, _) = self.write_leaves(root)?;
        let mut below = Vec::new().into_iter();
        for level in std::mem::take(&mut self.levels) {
            self.group = level.len();
            let pages = level.into_iter().map(|d| self.write_inner(d, &mut below));
            below = pages.collect::<io::Result<Vec<_>>>()?.into_iter();
        }
        Ok(resolve(root, &mut below))
    }

    /// Writes the changed leaves of a subtree, and defers its changed inner nodes. Returns its page, unless that is
    /// deferred, and its height.
    fn write_leaves(&mut self, child: &'t Child<V>) -> io::Result<(Option<Arc<Page>>, u8)> {
        let page = match child.location() {
            Location::File(page) => Arc::clone(page),
            Location::Memory(node) => match node.clean_page() {
                Some(page) => page,
                None => return self.write_changed(node),
            },
        };
        self.kept.push(page.extent);
        let height = page.height;
        Ok((Some(page), height))
    }

    fn write_changed(&mut self, node: &'t Node<V>) -> io::Result<(Option<Arc<Page>>, u8)> {
        let mut span = node.stamps().get();
        // A node with later updates stays dirty.
        span.written = span.written.min(self.until);
        let inner = match node {
            Node::Leaf(leaf) => {
                let sums = leaf.encode(self.until, &mut self.buffer);
                return Ok((Some(self.add(node, 0, sums, span)?), 0));
            }
            Node::Inner(inner) => inner,
        };
        let (mut children, mut below) = (Vec::with_capacity(inner.children.len()), 0);
        for child in &inner.children {
            let page;
            (page, below) = self.write_leaves(child)?;
            children.push(page);
        }
        let level = usize::from(below);
        if self.levels.len() <= level {
            self.levels.resize_with(level + 1, Vec::new);
        }
        self.levels[level].push(Deferred {
            node,
            keys: &inner.keys,
            span,
            children,
        });
        Ok((None, below + 1))
    }

    fn write_inner(&mut self, inner: Deferred<'t, V>, below: &mut Level) -> io::Result<Arc<Page>> {
        let children = inner.children.into_iter().map(|page| resolve(page, below));
        let (children, mut span) = (children.collect::<Vec<_>>(), inner.span);
        // An update in place may have reached a child after this node's stamps were read.
        let spans = children.iter().map(|page| page.span.written);
        span.written = spans.fold(span.written, i64::max);
        let sums = codec::encode_inner(inner.keys, &children, &mut self.buffer);
        self.add(inner.node, children[0].height + 1, sums, span)
    }

    /// Writes the buffer as the page of `node`.
    fn add(
        &mut self,
        node: &'t Node<V>,
        height: u8,
        (counts, weight): (Counts, u64),
        span: Span,
    ) -> io::Result<Arc<Page>> {
        let page = Arc::new(Page {
            extent: self.output.add(&self.buffer, self.group)?,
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

/// The page of a child. All leaves have the same depth, so a deferred child is the next one in the level below.
fn resolve(page: Option<Arc<Page>>, below: &mut Level) -> Arc<Page> {
    page.or_else(|| below.next())
        .expect("a page for each deferred child")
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
