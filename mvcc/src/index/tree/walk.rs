//! Visits the entries of a key range, skipping the subtrees that the caller rules out.

use std::ops::ControlFlow;

use super::child::{Child, Held};
use super::stored;
use super::{Bounds, Inner, KeyParts, LazyLocator, Leaf, MAX_CHILDREN, Node, Span, Tree, Value};
use crate::index::page::Page;
use crate::index::pager::{Loaded, NODE_BYTES, Pin};
use crate::varint::Input;

/// The order of a walk.
#[derive(Clone, Copy)]
pub(crate) enum Order<'r> {
    Forward,
    Backward,
    /// Siblings with a lower rank first. The entries of a leaf ascend.
    Ranked(&'r dyn Fn(&Span) -> i64),
}

impl Order<'_> {
    /// The order in which to visit the entries `first..after` of a leaf.
    #[inline]
    fn positions(self, first: usize, after: usize) -> impl Iterator<Item = usize> + use<> {
        let backward = matches!(self, Self::Backward);
        (first..after).map(move |i| if backward { first + after - 1 - i } else { i })
    }
}

/// Ends a walk at a failed read.
fn or_break<T>(read: Loaded<T>) -> ControlFlow<Loaded<()>, T> {
    read.map_or_else(
        |error| ControlFlow::Break(Err(error)),
        ControlFlow::Continue,
    )
}

/// A subtree that a walk is about to enter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Subtree {
    pub span: Span,
    /// Its live entries.
    pub live: usize,
    /// Whether it is known to lie entirely inside the walk's bounds.
    pub inside: bool,
    /// The [`Visited::position`] of its first entry.
    pub position: usize,
}

/// An entry that a walk has reached.
pub(in crate::index) struct Visited<'t, V> {
    pub key: KeyParts<'t>,
    pub value: &'t V,
    pub weight: u32,
    pub locator: LazyLocator<'t>,
    /// The number of entries before it in the tree.
    pub position: usize,
}

/// The bounds of a walk that still cut through a subtree.
#[derive(Clone, Copy)]
struct Edges<'b> {
    start: Option<&'b [u8]>,
    end: Option<&'b [u8]>,
}

/// Its methods break with the outcome of the walk.
struct Walk<'r, E, F> {
    pin: &'r Pin,
    order: Order<'r>,
    enter: E,
    each: F,
}

impl<V: Value> Tree<V> {
    /// Calls `each` with the entries in `bounds` until it breaks, except in subtrees that `enter` rejects.
    pub(in crate::index) fn walk(
        &self,
        bounds: Bounds<'_>,
        order: Order<'_>,
        enter: impl FnMut(&Subtree) -> bool,
        each: impl FnMut(Visited<'_, V>) -> ControlFlow<()>,
    ) -> Loaded<()> {
        if bounds.end.is_some_and(|end| end <= bounds.start) {
            return Ok(());
        }
        let edges = Edges {
            start: Some(bounds.start),
            end: bounds.end,
        };
        let mut walk = Walk {
            pin: &self.pin,
            order,
            enter,
            each,
        };
        let stopped = walk.child(&self.root, edges, 0).break_value();
        stopped.unwrap_or(Ok(()))
    }

    /// Like [`walk`](Self::walk), and stops at the first error of `each`.
    #[inline]
    pub(in crate::index) fn try_walk(
        &self,
        bounds: Bounds<'_>,
        order: Order<'_>,
        enter: impl FnMut(&Subtree) -> bool,
        mut each: impl FnMut(Visited<'_, V>) -> Loaded<ControlFlow<()>>,
    ) -> Loaded<()> {
        let mut outcome = Ok(());
        self.walk(bounds, order, enter, |entry| {
            each(entry).unwrap_or_else(|error| {
                outcome = Err(error);
                ControlFlow::Break(())
            })
        })?;
        outcome
    }
}

impl<E: FnMut(&Subtree) -> bool, F> Walk<'_, E, F> {
    fn child<V: Value>(
        &mut self,
        child: &Child<V>,
        edges: Edges<'_>,
        position: usize,
    ) -> ControlFlow<Loaded<()>>
    where
        F: FnMut(Visited<'_, V>) -> ControlFlow<()>,
    {
        let node = match child.resident() {
            Some(node) => Held::Resident(node),
            None => match or_break(child.read_to_keep(self.pin))? {
                Ok(node) => node,
                Err(page) => return self.stored_leaf(page, edges, position),
            },
        };
        match &*node {
            Node::Leaf(leaf) => self.leaf(leaf, edges, position).map_break(Ok),
            Node::Inner(inner) => self.inner(inner, edges, position),
        }
    }

    /// It is not inlined, because its large stack frame would slow down the walk of a resident tree.
    #[inline(never)]
    fn stored_leaf<V: Value>(
        &mut self,
        page: &Page,
        edges: Edges<'_>,
        position: usize,
    ) -> ControlFlow<Loaded<()>>
    where
        F: FnMut(Visited<'_, V>) -> ControlFlow<()>,
    {
        let pager = &self.pin.pager;
        let scratch = &mut [0; NODE_BYTES];
        let bytes = or_break(pager.read_node(page.extent, scratch))?;
        let mut entries = stored::Selection::default();
        let before = entries.fill::<V>(page, Input(&bytes), [edges.start, edges.end]);
        let position = position + or_break(pager.verified(before))?;
        for i in self.order.positions(0, entries.len()) {
            let (key, value, weight) = or_break(pager.verified(entries.decode(i, page)))?;
            (self.each)(Visited {
                key,
                value: &value,
                weight,
                locator: LazyLocator::NONE,
                position: position + i,
            })
            .map_break(Ok)?;
        }
        ControlFlow::Continue(())
    }

    fn leaf<V>(&mut self, leaf: &Leaf<V>, edges: Edges<'_>, position: usize) -> ControlFlow<()>
    where
        F: FnMut(Visited<'_, V>) -> ControlFlow<()>,
    {
        let (first, after) = leaf.range(edges.start, edges.end);
        for i in self.order.positions(first, after) {
            (self.each)(Visited {
                key: leaf.key(i),
                value: &leaf.values[i],
                weight: leaf.weights[i].get(),
                locator: leaf.locators.at(i),
                position: position + i,
            })?;
        }
        ControlFlow::Continue(())
    }

    fn inner<V: Value>(
        &mut self,
        inner: &Inner<V>,
        edges: Edges<'_>,
        mut position: usize,
    ) -> ControlFlow<Loaded<()>>
    where
        F: FnMut(Visited<'_, V>) -> ControlFlow<()>,
    {
        let (first, last) = inner.range(edges.start, edges.end);
        // The rank, number and position of each child.
        let mut children = [(0, 0, 0); MAX_CHILDREN];
        for (i, child) in inner.children.iter().enumerate().take(last + 1) {
            children[i] = (0, i, position);
            position += child.counts.keys;
        }
        let children = &mut children[first..=last];
        match self.order {
            Order::Forward => {}
            Order::Backward => children.reverse(),
            Order::Ranked(rank) => {
                for child in &mut *children {
                    child.0 = rank(&inner.children[child.1].span());
                }
                children.sort_unstable();
            }
        }
        for &(_, i, position) in &*children {
            let child = &inner.children[i];
            let edges = Edges {
                start: edges.start.filter(|_| i == first),
                end: edges.end.filter(|_| i == last),
            };
            let subtree = Subtree {
                span: child.span(),
                live: child.counts.live,
                inside: edges.start.is_none() && edges.end.is_none(),
                position,
            };
            if (self.enter)(&subtree) {
                self.child(child, edges, position)?;
            }
        }
        ControlFlow::Continue(())
    }
}
