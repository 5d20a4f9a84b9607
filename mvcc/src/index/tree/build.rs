//! Builds a tree bottom-up from ascending keys. Separate key ranges can be built on separate threads.

use std::mem::take;
use std::sync::Arc;

use super::{Child, Leaf, MAX_ENTRIES, MAX_KEY_BYTES, Node, Stamped, Tree, Weight, separator};
use crate::index::keys::Keys;

#[derive(Debug)]
pub(in crate::index) struct Builder<V> {
    leaves: Vec<Child<V>>,
    /// The first key, the last key, and the separators between the leaves.
    first: Vec<u8>,
    last: Vec<u8>,
    separators: Vec<Vec<u8>>,
    /// The next leaf's keys, and their boundaries there.
    bytes: Vec<u8>,
    bounds: [usize; MAX_ENTRIES + 1],
    values: Vec<V>,
    weights: Vec<Weight>,
}

impl<V: Clone + Stamped> Builder<V> {
    pub(in crate::index) fn new() -> Self {
        Self {
            leaves: Vec::new(),
            first: Vec::new(),
            last: Vec::new(),
            separators: Vec::new(),
            bytes: Vec::new(),
            bounds: [0; MAX_ENTRIES + 1],
            values: Vec::new(),
            weights: Vec::new(),
        }
    }

    /// Adds a key that is greater than all earlier ones.
    #[inline]
    pub(in crate::index) fn push(&mut self, key: &[u8], value: V, weight: u32) {
        let len = self.values.len();
        if len == MAX_ENTRIES || (len > 2 && self.bytes.len() + key.len() > MAX_KEY_BYTES / 2) {
            self.end_leaf();
        }
        if self.values.is_empty() {
            self.values.reserve_exact(MAX_ENTRIES);
            self.weights.reserve_exact(MAX_ENTRIES);
        }
        self.bytes.extend_from_slice(key);
        self.values.push(value);
        self.weights.push(Weight::new(weight));
        self.bounds[self.values.len()] = self.bytes.len();
    }

    fn end_leaf(&mut self) {
        let Some(last) = self.values.len().checked_sub(1) else {
            return;
        };
        let key = |i: usize| &self.bytes[self.bounds[i]..self.bounds[i + 1]];
        if self.leaves.is_empty() {
            self.first = key(0).to_vec();
        } else {
            self.separators
                .push(separator([&self.last, &[]], [key(0), &[]]));
        }
        key(last).clone_into(&mut self.last);
        let keys = Keys::of(0..last + 1, |i| [key(i), &[]]);
        self.values.shrink_to_fit();
        self.weights.shrink_to_fit();
        let leaf = Leaf::of(keys, take(&mut self.values), take(&mut self.weights));
        self.leaves.push(Child::of(Arc::new(Node::Leaf(leaf))));
        self.bytes.clear();
    }

    /// Adds the keys of `next`. `None` if it has none, or if they do not follow the keys so far.
    pub(in crate::index) fn append(&mut self, mut next: Self) -> Option<()> {
        self.end_leaf();
        next.end_leaf();
        next.leaves.first()?;
        if self.leaves.is_empty() {
            self.first = next.first;
        } else if self.last < next.first {
            self.separators
                .push(separator([&self.last, &[]], [&next.first, &[]]));
        } else {
            return None;
        }
        self.last = next.last;
        self.separators.append(&mut next.separators);
        self.leaves.append(&mut next.leaves);
        Some(())
    }

    pub(in crate::index) fn finish(mut self) -> Tree<V> {
        self.end_leaf();
        let mut tree = Tree::new();
        if !self.leaves.is_empty() {
            tree.root = self.leaves.remove(0).node;
            tree.grow(self.separators, self.leaves);
        }
        tree
    }
}
