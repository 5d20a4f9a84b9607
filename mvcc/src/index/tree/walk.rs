//! Visits the entries of a key range, skipping the subtrees that the caller rules out.

use std::ops::ControlFlow;

use super::child::Child;
use super::{Bounds, Inner, KeyParts, LazyLocator, Leaf, MAX_CHILDREN, Node, Span, Tree, Value};
use crate::index::pager::{Loaded, Pin};

/// The order of a walk.
#[derive(Clone, Copy)]
pub(crate) enum Order<'r> {
    Forward,
    Backward,
    /// Siblings with a lower rank first. The entries of a leaf ascend.
    Ranked(&'r dyn Fn(&Span) -> i64),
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
        match child.read(self.pin).as_deref() {
            Ok(Node::Leaf(leaf)) => self.leaf(leaf, edges, position).map_break(Ok),
            Ok(Node::Inner(inner)) => self.inner(inner, edges, position),
            Err(error) => ControlFlow::Break(Err(*error)),
        }
    }

    fn leaf<V>(&mut self, leaf: &Leaf<V>, edges: Edges<'_>, position: usize) -> ControlFlow<()>
    where
        F: FnMut(Visited<'_, V>) -> ControlFlow<()>,
    {
        let (first, after) = leaf.range(edges.start, edges.end);
        let backward = matches!(self.order, Order::Backward);
        for step in 0..after.saturating_sub(first) {
            let i = if backward {
                after - 1 - step
            } else {
                first + step
            };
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
