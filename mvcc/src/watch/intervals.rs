//! Which ranges contain a key: a treap of ranges, each node knowing how far its subtree reaches.
//!
//! Used by `matcher`. Equal ranges share a node, so ten thousand watchers of one prefix are one node.
//!
//! # Invariants
//!
//! 1. In-order traversal ascends by (start, end); priorities form a heap.
//! 2. `reach` is the greatest end in the subtree.

use std::cmp::Ordering;
use std::ops::{Bound, ControlFlow};

use bytes::Bytes;

#[cfg(test)]
mod tests;

/// End of a range; the order of the variants is the order of ends.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum End {
    Before(Bytes),
    Open,
}

impl End {
    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            Self::Before(end) => key < &end[..],
            Self::Open => true,
        }
    }
}

/// Members by range.
#[derive(Debug, Default)]
pub(super) struct Intervals<M> {
    root: Link<M>,
    /// State of the generator of priorities; fixed, so that runs repeat.
    seed: u64,
}

/// Receives the members of one key or range.
pub(super) type Visitor<'a, 'f, M> = dyn FnMut(&'a [M]) -> ControlFlow<()> + 'f;

type Link<M> = Option<Box<Node<M>>>;

#[derive(Debug)]
struct Node<M> {
    start: Bytes,
    end: End,
    reach: End,
    priority: u64,
    members: Vec<M>,
    left: Link<M>,
    right: Link<M>,
}

impl<M> Node<M> {
    fn update(&mut self) {
        let below = [&self.left, &self.right];
        let reach = below.into_iter().flatten().map(|node| &node.reach).max();
        self.reach = match reach {
            Some(reach) if *reach > self.end => reach.clone(),
            _ => self.end.clone(),
        };
    }

    fn child(&mut self, left: bool) -> &mut Link<M> {
        if left {
            &mut self.left
        } else {
            &mut self.right
        }
    }
}

fn merge<M>(left: Link<M>, right: Link<M>) -> Link<M> {
    match (left, right) {
        (None, other) | (other, None) => other,
        (Some(mut left), Some(right)) if left.priority >= right.priority => {
            left.right = merge(left.right.take(), Some(right));
            left.update();
            Some(left)
        }
        (left, Some(mut right)) => {
            right.left = merge(left, right.left.take());
            right.update();
            Some(right)
        }
    }
}

/// Makes the left or right child the root of the subtree.
fn rotate_up<M>(node: &mut Box<Node<M>>, left: bool) {
    let Some(mut other) = node.child(left).take() else {
        return;
    };
    *node.child(left) = other.child(!left).take();
    node.update();
    std::mem::swap(node, &mut other);
    *node.child(!left) = Some(other);
    node.update();
}

impl<M> Intervals<M> {
    pub(super) fn new() -> Self {
        Self {
            root: None,
            seed: 0x9e37_79b9_7f4a_7c15,
        }
    }

    fn next_priority(&mut self) -> u64 {
        self.seed ^= self.seed << 13;
        self.seed ^= self.seed >> 7;
        self.seed ^= self.seed << 17;
        self.seed
    }

    /// Adds a member, and returns its position among the members of the same range.
    pub(super) fn insert(&mut self, start: &Bytes, end: &End, member: M) -> usize {
        let priority = self.next_priority();
        insert(&mut self.root, start, end, priority, member)
    }

    /// Removes the member at `position`, and calls `moved` with the member that takes that position, if any.
    pub(super) fn remove(
        &mut self,
        start: &[u8],
        end: &End,
        position: usize,
        moved: &mut dyn FnMut(&M),
    ) {
        remove(&mut self.root, start, end, position, moved);
    }

    /// Calls `f` with the members of every range that has a key from `first` to `last`, until it breaks.
    pub(super) fn overlapping<'a>(
        &'a self,
        first: &[u8],
        last: Bound<&[u8]>,
        f: &mut Visitor<'a, '_, M>,
    ) -> ControlFlow<()> {
        overlapping(self.root.as_deref(), first, last, f)
    }
}

fn insert<M>(link: &mut Link<M>, start: &Bytes, end: &End, priority: u64, member: M) -> usize {
    let Some(node) = link else {
        *link = Some(Box::new(Node {
            start: start.clone(),
            end: end.clone(),
            reach: end.clone(),
            priority,
            members: vec![member],
            left: None,
            right: None,
        }));
        return 0;
    };
    let order = (start, end).cmp(&(&node.start, &node.end));
    if order == Ordering::Equal {
        node.members.push(member);
        return node.members.len() - 1;
    }
    let left = order == Ordering::Less;
    let position = insert(node.child(left), start, end, priority, member);
    let below = node.child(left).as_ref().map_or(0, |child| child.priority);
    if below > node.priority {
        rotate_up(node, left);
    } else if *end > node.reach {
        node.reach = end.clone();
    }
    position
}

/// Returns whether the subtree's reach may have changed.
fn remove<M>(
    link: &mut Link<M>,
    start: &[u8],
    end: &End,
    position: usize,
    moved: &mut dyn FnMut(&M),
) -> bool {
    let Some(node) = link else { return false };
    let order = (start, end).cmp(&(&node.start[..], &node.end));
    if order == Ordering::Equal {
        remove_member(&mut node.members, position, moved);
        let is_empty = node.members.is_empty();
        if is_empty {
            *link = merge(node.left.take(), node.right.take());
        }
        return is_empty;
    }
    let child = node.child(order == Ordering::Less);
    let changed = remove(child, start, end, position, moved) && node.reach == *end;
    if changed {
        node.update();
    }
    changed
}

/// Removes a member in constant time, and calls `moved` with the member that takes its position, if any.
pub(super) fn remove_member<M>(members: &mut Vec<M>, position: usize, moved: &mut dyn FnMut(&M)) {
    members.swap_remove(position);
    if let Some(member) = members.get(position) {
        moved(member);
    }
}

fn overlapping<'a, M>(
    node: Option<&'a Node<M>>,
    first: &[u8],
    last: Bound<&[u8]>,
    f: &mut Visitor<'a, '_, M>,
) -> ControlFlow<()> {
    let Some(node) = node.filter(|node| node.reach.is_after(first)) else {
        return ControlFlow::Continue(());
    };
    overlapping(node.left.as_deref(), first, last, f)?;
    let starts_before_end = match last {
        Bound::Included(last) => &node.start[..] <= last,
        Bound::Excluded(end) => &node.start[..] < end,
        Bound::Unbounded => true,
    };
    if !starts_before_end {
        return ControlFlow::Continue(());
    }
    if node.end.is_after(first) {
        f(&node.members)?;
    }
    overlapping(node.right.as_deref(), first, last, f)
}
