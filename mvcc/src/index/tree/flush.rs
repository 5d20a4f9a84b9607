//! Writes the changed nodes of a tree to the file.
//!
//! Changes do not record the pages that they replace. A flush finds those by walking the previous flush's tree, and
//! stopping at each page that the new tree still has. Pages that were spilled since then are replaced unless the new tree
//! reaches them.
//!
//! Nodes are written level by level, from the leaves up. Inner nodes then share disk pages, so that after a few cold
//! lookups, each further one reads only its leaf.

use std::io;
use std::sync::Arc;

use super::child::{Child, Location};
use super::{Node, Tree, Value, codec};
use crate::index::page::{Extent, Page};
use crate::index::pager::{Ledger, Loaded, Output, Pager};
use crate::index::span::Span;

/// Writes nodes as pages of the next generation.
pub(super) struct PageWriter<'a> {
    pub output: Output<'a>,
    until: i64,
    birth: u64,
    buffer: Vec<u8>,
    /// The size of the level that is being written, or 1 for nodes that may fill any hole.
    group: usize,
}

impl<'a> PageWriter<'a> {
    /// It writes the nodes as of main revision `until`.
    pub(super) fn new(ledger: &'a mut Ledger, pager: &'a Pager, until: i64) -> io::Result<Self> {
        Ok(Self {
            birth: ledger.generation() + 1,
            output: ledger.output(pager)?,
            until,
            buffer: Vec::new(),
            group: 1,
        })
    }

    pub(super) fn write<V: Value>(
        &mut self,
        node: &Node<V>,
        span: Span,
        children: &[Arc<Page>],
    ) -> io::Result<Arc<Page>> {
        self.buffer.clear();
        let (counts, weight) = match node {
            Node::Leaf(leaf) => leaf.encode(self.until, &mut self.buffer),
            Node::Inner(inner) => codec::encode_inner(&inner.keys, children, &mut self.buffer),
        };
        Ok(Arc::new(Page {
            extent: self.output.add(&self.buffer, self.group)?,
            birth: self.birth,
            height: children.first().map_or(0, |child| child.height + 1),
            counts,
            weight,
            span,
            buffer: Box::default(),
        }))
    }
}

struct Flush<'a, 't, V> {
    writer: PageWriter<'a>,
    pager: &'a Pager,
    /// The unchanged pages whose parents changed.
    kept: Vec<Extent>,
    written: Vec<(&'t Node<V>, Arc<Page>)>,
    /// The changed inner nodes in key order, by the height of their children.
    levels: Vec<Vec<Deferred<'t, V>>>,
}

/// A changed inner node that waits for the levels below it.
struct Deferred<'t, V> {
    node: &'t Node<V>,
    span: Span,
    /// `None` for a child that is deferred too.
    children: Vec<Option<Arc<Page>>>,
}

/// The pages of one level's deferred nodes, in key order.
type Level = std::vec::IntoIter<Arc<Page>>;

/// Writes all trees of one file as of main revision `until`, their newest, and returns the number of bytes.
///
/// The writer may continue meanwhile, but the ledger must have been locked while these were the writer's trees.
pub(in crate::index) fn flush<V: Value>(
    trees: &[&Tree<V>],
    until: i64,
    ledger: &mut Ledger,
) -> io::Result<u64> {
    let pager = &*trees[0].pin.pager;
    ledger.collect(pager);
    let previous = ledger.roots().to_vec();
    let mut flush = Flush {
        writer: PageWriter::new(ledger, pager, until)?,
        pager,
        kept: Vec::new(),
        written: Vec::new(),
        levels: Vec::new(),
    };
    let roots = trees.iter().map(|tree| flush.write(&tree.root));
    let roots = roots.collect::<io::Result<_>>()?;
    let Flush {
        writer: PageWriter { output, .. },
        mut kept,
        written,
        ..
    } = { flush };
    kept.sort_unstable();
    let mut replaced = Vec::new();
    for root in &previous {
        visit_pages::<V>(root, pager, &mut |page| {
            let is_replaced = kept.binary_search(&page.extent).is_err();
            replaced.extend(is_replaced.then_some((page.extent, page.birth)));
            is_replaced
        })?;
    }
    let extents = output.finish()?;
    for (node, page) in written {
        *node.origin().0.lock() = Some(page);
    }
    let bytes = extents.iter().map(|extent| u64::from(extent.len)).sum();
    ledger.advance(roots, replaced, &kept, bytes);
    Ok(bytes)
}

impl<'t, V: Value> Flush<'_, 't, V> {
    /// Returns the root's page.
    fn write(&mut self, root: &'t Child<V>) -> io::Result<Arc<Page>> {
        self.writer.group = 1;
        let (root, _) = self.write_leaves(root)?;
        let mut below = Vec::new().into_iter();
        for level in std::mem::take(&mut self.levels) {
            self.writer.group = level.len();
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
        // The previous flush does not know what a spilled page refers to.
        visit_pages::<V>(&page, self.pager, &mut |page| {
            self.kept.push(page.extent);
            page.birth == self.writer.birth
        })?;
        let height = page.height;
        Ok((Some(page), height))
    }

    fn write_changed(&mut self, node: &'t Node<V>) -> io::Result<(Option<Arc<Page>>, u8)> {
        let mut span = node.stamps().get();
        // A node with later updates stays dirty.
        span.written = span.written.min(self.writer.until);
        let Node::Inner(inner) = node else {
            return Ok((Some(self.add(node, span, &[])?), 0));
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
        self.add(inner.node, span, &children)
    }

    fn add(
        &mut self,
        node: &'t Node<V>,
        span: Span,
        children: &[Arc<Page>],
    ) -> io::Result<Arc<Page>> {
        let page = self.writer.write(node, span, children)?;
        self.written.push((node, Arc::clone(&page)));
        Ok(page)
    }
}

/// The page of a child. All leaves have the same depth, so a deferred child is the next one in the level below.
fn resolve(page: Option<Arc<Page>>, below: &mut Level) -> Arc<Page> {
    page.or_else(|| below.next())
        .expect("a page for each deferred child")
}

/// Calls `enter` with a page, and with the pages below each one for which it returns true.
fn visit_pages<V: Value>(
    page: &Arc<Page>,
    pager: &Pager,
    enter: &mut dyn FnMut(&Page) -> bool,
) -> Loaded<()> {
    if enter(page)
        && page.height > 0
        && let Node::Inner(inner) = Node::<V>::read(page, pager)?
    {
        for child in &inner.children {
            if let Location::File(page) = child.location() {
                visit_pages::<V>(page, pager, enter)?;
            }
        }
    }
    Ok(())
}
