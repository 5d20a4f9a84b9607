//! Nodes that a commit rewrites although its batch does not change them.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;

/// Why a node is rewritten.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rewrite {
    /// It is copied to other pages as it is.
    Move,
    /// It is packed together with adjacent siblings.
    Repack,
}

/// Valid only for the commit that it was planned on. It includes the ancestors of each node, so a commit finds the nodes
/// by following page IDs down from the roots.
#[derive(Debug, Default)]
pub(crate) struct Rewrites {
    nodes: BTreeMap<u64, Rewrite>,
    buckets: BTreeSet<Bytes>,
    /// The commit does not allocate from free runs that start in this range.
    pub(crate) avoid: Range<u64>,
}

impl Rewrites {
    /// Adds the node at `page`. The root bucket has an empty name.
    pub(crate) fn add(&mut self, bucket: &Bytes, ancestors: &[u64], page: u64, rewrite: Rewrite) {
        for ancestor in ancestors {
            self.nodes.entry(*ancestor).or_insert(Rewrite::Move);
        }
        let entry = self.nodes.entry(page).or_insert(rewrite);
        *entry = rewrite.max(*entry);
        if !bucket.is_empty() && !self.buckets.contains(bucket) {
            self.buckets.insert(bucket.clone());
        }
    }

    pub(crate) fn get(&self, page: u64) -> Option<Rewrite> {
        self.nodes.get(&page).copied()
    }

    pub(crate) fn contains(&self, page: u64) -> bool {
        self.nodes.contains_key(&page)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// The top-level buckets that have such nodes.
    pub(crate) fn buckets(&self) -> impl Iterator<Item = &[u8]> {
        self.buckets.iter().map(|name| &name[..])
    }
}
