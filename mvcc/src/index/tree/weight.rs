//! What the live entries of a range weigh, in the depth of the tree.
//!
//! The writer changes weights in place while snapshots share them: to copy the way to an entry would cost more than the
//! write itself. So what a reader finds may be newer than his snapshot; [`Tree::reweighed`] tells him.

use std::ops::AddAssign;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU32, AtomicU64, Ordering, fence};

use super::{Bounds, Node, Place, Tree, Value};
use crate::index::pager::{Loaded, Pin};

/// What one entry weighs.
#[derive(Debug)]
pub(super) struct Weight(AtomicU32);

impl Weight {
    pub(super) const fn new(weight: u32) -> Self {
        Self(AtomicU32::new(weight))
    }

    pub(super) fn get(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn set(&self, weight: u32) {
        self.0.store(weight, Ordering::Relaxed);
    }
}

impl Clone for Weight {
    fn clone(&self) -> Self {
        Self::new(self.get())
    }
}

/// What a subtree weighs.
#[derive(Debug, Default)]
pub(super) struct Sum(AtomicU64);

impl Sum {
    pub(super) const fn new(sum: u64) -> Self {
        Self(AtomicU64::new(sum))
    }

    pub(super) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// One of the entries weighs something else now.
    pub(super) fn change(&self, was: u32, is: u32) {
        let sum = self.get() + u64::from(is) - u64::from(was);
        self.0.store(sum, Ordering::Relaxed);
    }
}

impl Clone for Sum {
    fn clone(&self) -> Self {
        Self::new(self.get())
    }
}

/// The newest main revision whose weights were changed in place, for a tree and all its snapshots.
#[derive(Clone, Debug, Default)]
pub(super) struct Newest(Arc<AtomicI64>);

impl Newest {
    /// Weights are about to be changed.
    pub(super) fn set(&self, main: i64) {
        self.0.store(main, Ordering::Relaxed);
        // Who finds one of these weights finds this revision, too.
        fence(Ordering::Release);
    }

    /// The newest one that any weight read so far may be of.
    pub(super) fn get(&self) -> i64 {
        fence(Ordering::Acquire);
        self.0.load(Ordering::Relaxed)
    }
}

/// Entries that are live: their number, and what they weigh together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Live {
    pub count: usize,
    pub weight: u64,
}

impl Live {
    /// Of entries that weigh so much each.
    pub(super) fn of(weights: &[Weight]) -> Self {
        let weights = weights.iter().map(Weight::get);
        Self {
            count: weights.clone().filter(|weight| *weight != 0).count(),
            weight: weights.map(u64::from).sum(),
        }
    }
}

impl AddAssign for Live {
    fn add_assign(&mut self, other: Self) {
        self.count += other.count;
        self.weight += other.weight;
    }
}

impl<V: Value> Tree<V> {
    /// The live entries within `bounds`, the first `limit` of them: costs the depth of the tree, not the length of the
    /// range.
    pub(in crate::index) fn live(&self, bounds: Bounds<'_>, limit: usize) -> Loaded<Live> {
        let mut sum = Live::default();
        if bounds.end.is_none_or(|end| end > bounds.start) {
            let (start, end) = (Some(bounds.start), bounds.end);
            let root = self.root.read(&self.pin)?;
            root.add_live(&self.pin, start, end, limit, &mut sum)?;
        }
        Ok(sum)
    }

    /// The newest main revision of which weights may be that were read in this tree before the call.
    pub(in crate::index) fn reweighed(&self) -> i64 {
        self.reweighed.get()
    }

    /// Records that revision `main` updated the live entry at a place in place: its version, and its old and new weight.
    pub(in crate::index) fn update(
        &mut self,
        place: &Place,
        main: i64,
        version: i64,
        (was, is): (u32, u32),
    ) {
        if was != is {
            self.reweighed.set(main);
        }
        let mut child = &self.root;
        let mut children = place.children.iter();
        loop {
            if was != is {
                child.weight.change(was, is);
            }
            let node = child.node();
            node.stamps().touch(main, version);
            match node {
                Node::Inner(inner) => {
                    let i = children
                        .next()
                        .expect("the place has a child for each level");
                    child = &inner.children[usize::from(*i)];
                }
                Node::Leaf(leaf) => {
                    return leaf.weights[place.at.expect("the entry was found")].set(is);
                }
            }
        }
    }
}

impl<V: Value> Node<V> {
    /// Adds the live entries of a range until `sum` has `limit`.
    fn add_live(
        &self,
        pin: &Pin,
        start: Option<&[u8]>,
        end: Option<&[u8]>,
        limit: usize,
        sum: &mut Live,
    ) -> Loaded<()> {
        match self {
            Self::Leaf(leaf) => {
                let (first, after) = leaf.range(start, end);
                // The end may lie before the start, in a node that has neither.
                let weights = leaf.weights.get(first..after).unwrap_or_default();
                let all = Live::of(weights);
                if sum.count + all.count <= limit {
                    *sum += all;
                    return Ok(());
                }
                let live = weights.iter().filter(|weight| weight.get() != 0);
                for weight in live.take(limit - sum.count) {
                    *sum += Live::of(std::slice::from_ref(weight));
                }
            }
            Self::Inner(inner) => {
                let (first, last) = inner.range(start, end);
                #[allow(
                    clippy::needless_range_loop,
                    reason = "the index also identifies the first and last child"
                )]
                for i in first..=last {
                    let child = &inner.children[i];
                    let start = start.filter(|_| i == first);
                    let end = end.filter(|_| i == last);
                    let all = child.live();
                    if start.is_none() && end.is_none() && sum.count + all.count <= limit {
                        *sum += all;
                    } else {
                        child.read(pin)?.add_live(pin, start, end, limit, sum)?;
                    }
                    if sum.count == limit {
                        break;
                    }
                }
            }
        }
        Ok(())
    }
}
